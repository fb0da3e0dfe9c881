"""Protect a machine pool from destructive changes of its cluster's exports.

A cluster's *exports* are the output `exports` of its Terraform module, and an input of each of its
pools. So an edit of the cluster can replace a pool's resources although nobody edited the pool.

While such a change waits for approval, the pool is *held*: it keeps applying with the previous
exports. Applies must go on because Cluster API rotates the pool's bootstrap data, which new
machines need to join the cluster.
"""

from enum import Enum, auto

from foretell.frozen import Frozen
from foretell.operator.decisions.history import History
from foretell.operator.decisions.plan import ApprovalReason, PlanPhase, TerraformPlan


class Exports(Frozen):
    """The hashes of a pool that depend on its cluster's exports."""

    hash: str
    """The hash of the cluster's current exports."""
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

    Args:
        plan: The pending or approved plan.
        state_hash: The inputs hash of the Terraform state, or "" if there is none.
    """
    # Some resources may already use other exports than the last successful apply did. So check for
    # deletions even if the exports have changed back since.
    if history.partial_apply:
        return ExportsMode.NEW_WITHOUT_FALLBACK

    # With a state but no recorded apply, the previous exports are unknown.
    if history.applied is None:
        return ExportsMode.NEW_WITHOUT_FALLBACK if state_hash else ExportsMode.UNCHANGED

    if exports.hash == history.applied.exports_hash:
        return ExportsMode.UNCHANGED
    if history.vanished_apply or not exports.held_inputs_hash:
        return ExportsMode.NEW_WITHOUT_FALLBACK

    awaits_approval = (
        plan is not None
        and plan.phase is PlanPhase.PENDING
        and plan.covers(ApprovalReason.EXPORTS_CHANGE, exports.approval_hash)
    )
    return ExportsMode.HELD if awaits_approval else ExportsMode.NEW
