"""Find the approver rules that protect a stack.

A rule names an environment, but protects the states of that environment's stacks:

    before the merge   live/prod/db   in prod   s3:states/prod/db
    at the tip         live/dev/db2   in dev    s3:states/prod/db   still needs prod's approvers

Each commit has its own `Protection`. An apply must satisfy that of the branch's tip, and that of
each commit from `reader.list_commits_before_merge`.
"""

import posixpath
import re
from collections.abc import Mapping, Sequence
from urllib.parse import unquote

from msgspec import field

from foretell.frozen import Frozen, NoRepr
from foretell.model.inputs.approvers import ApproverRule
from foretell.terraform.graph.expressions import is_known, may_be_equal


class StackIdentity(Frozen):
    """A stack's environment, and where it keeps its state.

    Attributes:
        address: The location of the state, such as `s3:bucket/key`. It may have unknown parts.
        backend_settings: A text that changes with the backend's type, config or workspace.
    """

    environment: str
    address: NoRepr[str]
    backend_settings: NoRepr[str] = ""


class Protection(Frozen):
    """The approver rules of one commit, and its stacks by name."""

    rules: Sequence[ApproverRule]
    stacks: Mapping[str, StackIdentity] = field(default_factory=dict)

    def select_rules(self, name: str, stack: StackIdentity) -> list[ApproverRule]:
        """Return the rules for a stack's environment, and for each one that may have its state.

        Args:
            stack: The stack as it's about to be applied, which may differ from this commit's.
        """
        previous = self.stacks.get(name)
        environments = {stack.environment}
        for other in self.stacks.values():
            if _may_share_state(stack, previous, other):
                environments.add(other.environment)
        return [rule for rule in self.rules if rule.environment in environments]


def _may_share_state(
    stack: StackIdentity, previous: StackIdentity | None, other: StackIdentity
) -> bool:
    """Return whether a stack may have the state of `other`.

    Args:
        previous: The stack of the same name in the commit of `other`, or None if it has none.
    """
    # For an unchanged stack, only known and equal addresses count. Otherwise, all stacks with the
    # backend `pg`, whose addresses are unknown, would always need production's approvers.
    if stack == previous:
        return is_known(stack.address) and stack.address == other.address

    # One state can have many addresses, so a stack that gets another address may now have any.
    if previous and previous.address != stack.address:
        return True
    return may_be_equal(_simplify(stack.address), _simplify(other.address))


def _simplify(address: str) -> str:
    """Remove what a backend may ignore: case, escapes, `..`, and a URL's query and fragment.

    >>> _simplify("s3:states/dev/../%50rod/db?version=2")
    's3:states/prod/db'
    """
    path = re.split("[?#]", address)[0]
    return posixpath.normpath(unquote(path).lower())
