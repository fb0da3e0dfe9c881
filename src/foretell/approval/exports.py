"""Guard a machine pool against destructive changes of its cluster's exports.

While such a change waits for approval, the pool is *held*: it keeps applying with the previous
exports, so that its bootstrap data doesn't expire.
"""

from dataclasses import dataclass
from enum import Enum, auto

from foretell.approval.history import History
from foretell.approval.plan import Phase, Plan, Reason


@dataclass(frozen=True, slots=True)
class Exports:
    """The hashes of a pool that depend on its cluster's exports."""

    hash: str
    approval_hash: str
    """The inputs hash without the bootstrap data, which rotates."""
    held_inputs_hash: str = ""
    """The inputs hash with the applied exports, or "" if they weren't recorded."""


class ExportsMode(Enum):
    """Which exports a pool's next apply uses, and whether it checks for deletions."""

    UNCHANGED = auto()
    """The exports are the applied ones, or this is the first apply. Nothing is guarded."""
    GUARDED = auto()
    """The apply uses the new exports, and stops before it deletes without approval."""
    HELD = auto()
    """The apply uses the previous exports."""
    GUARDED_NO_FALLBACK = auto()
    """Like GUARDED, but the pool can't fall back to the previous exports."""


def choose_exports_mode(
    exports: Exports, history: History, plan: Plan | None, state_hash: str
) -> ExportsMode:
    """Decide which exports a machine pool's next apply uses, and whether that apply is guarded.

    A guarded apply stops before unapproved deletions. `plan` is the pending or approved plan.
    """
    if history.partial_apply:
        return ExportsMode.GUARDED_NO_FALLBACK
    if history.applied is None:
        return ExportsMode.GUARDED_NO_FALLBACK if state_hash else ExportsMode.UNCHANGED
    if exports.hash == history.applied.exports_hash:
        return ExportsMode.UNCHANGED
    if history.vanished_apply or not exports.held_inputs_hash:
        return ExportsMode.GUARDED_NO_FALLBACK
    is_pending = plan and plan.phase is Phase.PENDING and plan.reason is Reason.EXPORTS_CHANGE
    if plan and is_pending and plan.inputs_hash == exports.approval_hash:
        return ExportsMode.HELD
    return ExportsMode.GUARDED
