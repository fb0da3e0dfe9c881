"""Protect a machine pool from destructive changes of its cluster's exports.

While such a change waits for approval, the pool is *held*: it keeps applying with the previous
exports. Applies must go on because Cluster API rotates the pool's bootstrap data, which new
machines need to join the cluster.
"""

from dataclasses import dataclass
from enum import Enum, auto

from foretell.operator.decisions.history import History
from foretell.operator.decisions.plan import ApprovalReason, PlanPhase, TerraformPlan


@dataclass(frozen=True, slots=True)
class Exports:
    """The hashes of a pool that depend on its cluster's exports."""

    hash: str
    approval_hash: str
    """The hash that an approval refers to: all inputs except the bootstrap data, which rotates."""
    held_inputs_hash: str = ""
    """The inputs hash if the pool keeps its previous exports, or "" if those weren't recorded."""


class ExportsMode(Enum):
    """Which exports a pool's next apply uses, and whether it checks for deletions."""

    UNCHANGED = auto()
    """The exports haven't changed, or this is the first apply. Deletions need no approval."""
    NEW = auto()
    """The apply uses the new exports. It stops if it would delete resources without approval."""
    HELD = auto()
    """The apply uses the previous exports."""
    NEW_WITHOUT_FALLBACK = auto()
    """Like NEW, but the pool can't fall back to the previous exports."""


def choose_exports_mode(
    exports: Exports, history: History, plan: TerraformPlan | None, state_hash: str
) -> ExportsMode:
    """Decide which exports a machine pool's next apply uses, and whether deletions need approval.

    `plan` is the pending or approved plan.
    """
    if history.partial_apply:
        return ExportsMode.NEW_WITHOUT_FALLBACK
    if history.applied is None:
        return ExportsMode.NEW_WITHOUT_FALLBACK if state_hash else ExportsMode.UNCHANGED
    if exports.hash == history.applied.exports_hash:
        return ExportsMode.UNCHANGED
    if history.vanished_apply or not exports.held_inputs_hash:
        return ExportsMode.NEW_WITHOUT_FALLBACK
    is_pending = (
        plan and plan.phase is PlanPhase.PENDING and plan.reason is ApprovalReason.EXPORTS_CHANGE
    )
    if plan and is_pending and plan.inputs_hash == exports.approval_hash:
        return ExportsMode.HELD
    return ExportsMode.NEW
