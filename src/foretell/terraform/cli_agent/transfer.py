"""Carry Terraform's plans from a CI job without Foretell's secrets to the job that comments.

A plan has unmasked secrets, and many people can download a job's artifacts, so each file is
encrypted. The first job runs code of the pull request, so the second one trusts a file no more than
any other output of Terraform.
"""

import os
from pathlib import Path
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, NoRepr, asdict, replace
from foretell.model.digest import derive_key, digest
from foretell.model.inputs.context import Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.terraform.plan.stack_result import StackOutcome
from foretell.terraform.stack import Stack

_NONCE_BYTES: Final = 12
_HINT: Final = "Run both jobs again, with the same options and FORETELL_TRANSFER_KEY"


class _SavedRun(Frozen):
    """A file's content: either `outcome` and the digest of its `stack`, or an `error` message."""

    outcome: StackOutcome | None = None
    stack: str = ""
    error: str = ""


class PlanTransfer(Frozen):
    """A directory with one file for each target. `key` has at least 32 bytes."""

    directory: Path
    key: NoRepr[bytes]

    def save(self, context: DispatchContext, stack: Stack, outcome: StackOutcome) -> None:
        """Write a target's plan."""
        self._write(context, _SavedRun(outcome, digest("stack1", stack.scope)))

    def save_error(self, context: DispatchContext, message: str) -> None:
        """Write why a target has no plan. `load` raises that error."""
        self._write(context, _SavedRun(error=message))

    def load(self, context: DispatchContext, stack: Stack) -> StackOutcome:
        """Return the saved plan. Raises AgentRejected if there is none for the stack's files."""
        first, second = self._list_paths(context)
        file = second if second.is_file() else first
        if not file.is_file():
            raise AgentRejected(
                f"the job that runs Terraform saved no plan for this target. {_HINT}"
            )

        content = file.read_bytes()
        try:
            nonce = content[:_NONCE_BYTES]
            encrypted = content[_NONCE_BYTES:]
            decrypted = self._make_cipher().decrypt(nonce, encrypted, file.name.encode())
            saved = msgspec.json.decode(decrypted, type=_SavedRun)
        except InvalidTag, ValueError, msgspec.DecodeError:
            raise AgentRejected(f"cannot decrypt the saved plan. {_HINT}") from None

        if saved.outcome is None:
            raise AgentRejected(saved.error)
        if saved.stack != digest("stack1", stack.scope):
            raise AgentRejected(f"the stack's files changed since its plan was saved. {_HINT}")
        return saved.outcome

    def _write(self, context: DispatchContext, saved: _SavedRun) -> None:
        first, second = self._list_paths(context)
        file = second if first.exists() else first
        nonce = os.urandom(_NONCE_BYTES)
        content = msgspec.json.encode(saved)
        # The file's name is authenticated too, so a renamed file can't pass for another target's.
        file.write_bytes(nonce + self._make_cipher().encrypt(nonce, content, file.name.encode()))

    def _make_cipher(self) -> AESGCM:
        return AESGCM(derive_key(self.key, "plan transfer"))

    def _list_paths(self, context: DispatchContext) -> tuple[Path, Path]:
        """Name the file after the target's configs, which are the same in both jobs.

        A stacked pull request has a second plan for another base, whose name includes that base.
        """
        sides = [
            side and asdict(replace(side, version=Version(""), checkout=None))
            for side in (context.current, context.proposed)
        ]
        name = digest("plan", context.agent.name, sides).replace(":", "-")
        base = context.base.revision if context.base else ""
        return self.directory / name, self.directory / f"{base}-{name}"
