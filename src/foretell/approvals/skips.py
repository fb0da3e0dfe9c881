"""Decide which of its affected stacks a merged pull request must not apply.

The apply uses the branch's tip, where later changes may have removed a stack, or restored one. A
stack is destroyed only by the pull request that removed it and asked for that, and only if the tip
still agrees:

    #11   edits db                          skips db
    #12   removes db, with a request        destroys db, unless the tip has db or lacks the entry
    #13   was planned before #12's merge    skips db, and doesn't take it from #12
"""

from collections.abc import Collection, Mapping

from foretell.approvals.schedule import StackProgress, StackState
from foretell.approvals.stacks import ComparedStacks


def list_skipped(
    names: Collection[str],
    *,
    at_merge: ComparedStacks,
    at_tip: ComparedStacks,
    claims: Mapping[str, int],
) -> dict[str, StackProgress]:
    """Return the stacks to skip, each with the reason.

    Args:
        at_merge, at_tip: Compare the pull request's base with its merged commit, and with the tip.
        claims: The newer pull request that decides about a stack instead.
    """
    removals = at_merge.removals
    skipped = {}
    for name in sorted(names):
        if reason := _explain_skip(name, removals, at_tip, claims):
            was_present = name in at_merge.targets and not at_merge.targets[name].is_removed
            is_claimed = was_present or name in removals
            skipped[name] = StackProgress(StackState.SKIPPED, reason, is_claimed=is_claimed)
    return skipped


def _explain_skip(
    name: str, removals: Mapping[str, bool], at_tip: ComparedStacks, claims: Mapping[str, int]
) -> str | None:
    if name in at_tip.heirs:
        return f"removed, but {at_tip.heirs[name]}"

    target = at_tip.targets.get(name)
    if name in removals:
        is_requested = removals[name]
        if not is_requested:
            return "removed without a request in `destroy`, so its resources stay"
        if not (target and target.destroys):
            is_back = target is not None and not target.is_removed
            cause = "has the stack again" if is_back else "no longer has its entry in `destroy`"
            return f"the destruction is skipped, because the branch {cause}"
    elif target and target.is_removed:
        return "the branch no longer has it, and this pull request doesn't destroy it"

    if name in claims:
        return f"taken over by pull request {claims[name]}"
    return None if target else "the inventory doesn't plan it"
