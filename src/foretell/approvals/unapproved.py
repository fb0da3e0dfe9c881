"""Find the unapproved changes that applying a stack would carry out too.

A run applies the branch's tip, and only the approvals of the newest pull request count for a stack.
Its reviewer reads a plan that has all changes since the last apply, but reviews only its code:

    #13   changes db   reviewed by alice   needs a 🚀, from somebody other than alice
    #12   changes db   by alice, and merged without a review
    #11   changes db   applied

A change is *unapproved* if it got neither a review that covers it nor a 🚀. It stays so until the
stack is applied, is found up to date, or gets a 🚀. A 👎 doesn't remove it from the branch. An
approval that has expired still counts here, and an empty plan needs none.

Anybody with write access can delete a pull request's records, so git determines which pull requests
have changed a stack.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from foretell.approvals.decisions import Approvals, UnapprovedChanges
from foretell.approvals.discussion import Discussion
from foretell.approvals.reader import MergeReader
from foretell.approvals.records import NO_CHANGES
from foretell.approvals.stacks import ComparedStacks, MergedTarget
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen

_NO_EXPIRY: Final = datetime.min.replace(tzinfo=UTC)


class _Change(Frozen):
    """A pull request that has changed some of the stacks.

    Attributes:
        names: The name that each of them had at its merge, by the name that it has now.
        targets: The stacks at its merge, by their names at that time.
    """

    discussion: Discussion
    names: Mapping[str, str]
    targets: Mapping[str, MergedTarget]


async def find_unapproved_changes(
    reader: MergeReader,
    discussion: Discussion,
    discussions: Sequence[Discussion],
    targets: Mapping[str, MergedTarget],
) -> dict[str, UnapprovedChanges]:
    """Return an entry for each of a pull request's targets. `discussions` are newest first."""
    position = discussions.index(discussion)
    first_record = max((i for i, one in enumerate(discussions) if one.has_records), default=0)
    # A pull request with the same merged commit was a part of this one.
    older = [
        other
        for other in discussions[position + 1 : first_record + 1]
        if other.pull.commit != discussion.pull.commit
    ]

    targets_by_last_apply = defaultdict[int, dict[str, MergedTarget]](dict)
    for name, target in targets.items():
        applies = (index for index, other in enumerate(older) if other.has_applied(name))
        targets_by_last_apply[next(applies, len(older))][name] = target

    changes = []
    base = await reader.find_base(discussion.pull)
    for last_apply, group in targets_by_last_apply.items():
        start = older[last_apply].pull.commit if older[last_apply:] else None
        changes += await _list_changes(reader, older[:last_apply], group, (start, base))

    # A newer pull request claims the stacks that it changes, but only if the job can find them.
    newer = discussions[:position]
    changes += await _list_changes(reader, newer, targets, (discussion.pull.commit, reader.tip))

    unapproved = dict.fromkeys(targets, UnapprovedChanges())
    for change in changes:
        earlier = {old_name: unapproved[name] for name, old_name in change.names.items()}
        approvals = await reader.read_approvals(
            change.discussion, change.targets, earlier, _NO_EXPIRY
        )
        for name, old_name in change.names.items():
            unapproved[name] = _add_change(unapproved[name], change, old_name, approvals)
    return unapproved


async def _list_changes(
    reader: MergeReader,
    discussions: Sequence[Discussion],
    targets: Mapping[str, MergedTarget],
    span: tuple[str | None, str],
) -> list[_Change]:
    """Return those of the pull requests that change any of the targets, the oldest first.

    A comparison is slow, and usually finds nothing. So this compares the whole `span`, and then
    bisects it.

    Args:
        span: A commit before the pull requests, or None for the base of the oldest, and one after.
    """
    if not (discussions and targets):
        return []

    start, end = span
    start = start or await reader.find_base(discussions[-1].pull)
    # A change and its revert cancel out, although a failed apply may have carried out the first.
    recorded = {name for discussion in discussions for name in discussion.list_recorded_stacks()}
    with suppress(InvalidRequest):  # with an invalid inventory, nothing can be ruled out
        compared = await reader.repository.compare(start, end)
        changed = _find_old_names(targets, compared, listed=())
        targets = {name: targets[name] for name in targets if name in changed or name in recorded}

    if len(discussions) == 1:
        return await _read_change(reader, discussions[0], targets) if targets else []
    middle = len(discussions) // 2
    commit = discussions[middle].pull.commit
    older = await _list_changes(reader, discussions[middle:], targets, (start, commit))
    return older + await _list_changes(reader, discussions[:middle], targets, (commit, end))


async def _read_change(
    reader: MergeReader, discussion: Discussion, targets: Mapping[str, MergedTarget]
) -> list[_Change]:
    """Return a pull request's change of the targets, or an empty list if it has none."""
    pull = discussion.pull
    record = discussion.head_record
    try:
        compared = await reader.repository.compare(await reader.find_base(pull), pull.commit)
    except InvalidRequest:  # an inventory is invalid, so only a record can rule out a stack
        names = {name: name for name in targets if not record or name in record.stacks}
        old_targets = targets
    else:
        names = _find_old_names(targets, compared, listed=record.stacks if record else ())
        old_targets = compared.targets

    # If a removed stack is back, nothing is left of its removal.
    names = {name: old for name, old in names.items() if not old_targets[old].is_removed}
    change = _Change(discussion, names, {old: old_targets[old] for old in names.values()})
    return [change] if names else []


def _find_old_names(
    targets: Mapping[str, MergedTarget], compared: ComparedStacks, listed: Collection[str]
) -> dict[str, str]:
    """Return the name that each affected target has in a comparison of earlier commits."""
    affected = compared.list_affected(listed)
    names = {name: _find_old_name(name, targets[name], compared.targets) for name in targets}
    return {name: old for name, old in names.items() if old and old in affected}


def _find_old_name(
    name: str, target: MergedTarget, old_targets: Mapping[str, MergedTarget]
) -> str | None:
    """Return the name of a stack at an earlier commit. A renamed one is found by its state."""
    if name in old_targets:
        return name
    same_state = [old for old in old_targets if old_targets[old].state.is_certainly(target.state)]
    return min(same_state, key=lambda old: old_targets[old].is_removed, default=None)


def _add_change(
    earlier: UnapprovedChanges, change: _Change, name: str, approvals: Approvals
) -> UnapprovedChanges:
    """Return the unapproved changes of the stack `name` after one more pull request."""
    discussion = change.discussion
    approved = approvals.select(name)
    if discussion.has_applied(name) or any(
        plan in approvals.approved_by_reaction for plan in approved
    ):
        return UnapprovedChanges()

    record = discussion.head_record
    before_merge = record.stacks.get(name) if record else None
    reviewed_digest = before_merge.approval if before_merge else None
    posted = [
        plan for plans in discussion.posted_plans.values() for plan in plans if plan.stack == name
    ]
    # The review didn't cover the change if the plan was different at the first attempt to apply it.
    has_new_plan = any(
        plan.receipts == 0 and plan.plan.approval != reviewed_digest for plan in posted
    )
    if (approved or before_merge == NO_CHANGES) and not has_new_plan:
        return earlier

    may_take_over = change.targets[name].may_take_over or bool(
        record and name in record.shared_states
    )
    if approvals.is_reviewed and not (before_merge or posted or may_take_over):
        return earlier  # there was no plan to approve

    has_reaction = any(plan.stack == name for plan in approvals.approved_by_reaction)
    barred = frozenset[str]() if approvals.is_reviewed or has_reaction else approvals.authors
    return UnapprovedChanges(
        pulls=(*earlier.pulls, discussion.pull.number),
        barred=earlier.barred | barred,
        may_take_over=earlier.may_take_over or may_take_over,
    )
