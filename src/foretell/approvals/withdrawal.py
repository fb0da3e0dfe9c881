"""A *withdrawal* is a fact that voids the approvals of a change, such as its failure in staging.

A request for a 🚀 signs the withdrawals that it knows. Any other one voids its 🚀.
"""

from collections.abc import Callable, Collection
from enum import StrEnum
from typing import assert_never

import msgspec

from foretell.model.digest import digest
from foretell.model.pull_request_history import Vote

StackLabel = Callable[[str], str]
"""Formats a stack's name for people."""


class Cause(StrEnum):
    """What has happened. Signed records store these values."""

    CANCELED = "canceled"
    FAILED = "failed"
    NOT_APPLIED = "not applied"
    FAILED_PRECURSOR = "failed precursor"


class Withdrawal(msgspec.Struct, frozen=True, array_like=True, order=True):
    """One reason for a new approval. It's stored as an array, so only append fields.

    Attributes:
        number: The pull request that was canceled, or whose change didn't get through `stack`.
        stack: The stack of an earlier environment, or "" for a cancellation.
        failed_in: The last pull request whose apply failed there, or 0. So each further failure is
            another withdrawal.
    """

    cause: Cause
    number: int
    stack: str = ""
    failed_in: int = 0

    def describe(self, label: StackLabel) -> str:
        """Return a clause for people.

        >>> Withdrawal(Cause.FAILED, 1, "staging", failed_in=1).describe(str)
        "the change of pull request 1 failed in staging, and wasn't resumed"
        """
        change = f"the change of pull request {self.number}"
        stack = label(self.stack)
        match self.cause:
            case Cause.CANCELED:
                return f"pull request {self.number} was canceled with {Vote.SKIP}"
            case Cause.FAILED if self.failed_in != self.number:
                return (
                    f"{change} failed in {stack} with pull request {self.failed_in}, and wasn't "
                    "resumed"
                )
            case Cause.FAILED:
                return f"{change} failed in {stack}, and wasn't resumed"
            case Cause.NOT_APPLIED:
                return f"{change} isn't applied to {stack}, which comes first"
            case Cause.FAILED_PRECURSOR:
                return f"the apply of pull request {self.number} failed in {stack}"
            case _:
                assert_never(self.cause)

    def is_in_digests(self, digests: Collection[bytes], label: StackLabel) -> bool:
        """Return whether a request in the older format, with digests of sentences, knows it.

        These sentences are a part of that format, so never reword them. It had none for a failed
        precursor, which therefore doesn't void such a request.
        """
        change = f"the change of pull request {self.number}"
        together = "" if self.failed_in == self.number else f" with pull request {self.failed_in}"
        sentence = {
            Cause.CANCELED: f"pull request {self.number} was canceled with 👎",
            Cause.FAILED: f"{change} failed in {label(self.stack)}{together}, and wasn't resumed",
            Cause.NOT_APPLIED: f"{change} isn't applied to {label(self.stack)}, which comes first",
        }.get(self.cause)
        return sentence is None or bytes.fromhex(digest("withdrawal1", sentence)[-16:]) in digests
