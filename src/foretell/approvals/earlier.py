"""Find the other pull requests whose changes an apply of a stack would carry out too.

A run applies the branch's tip, so a stack's plan has all changes since its last apply:

    #13   changes db   is applied now, with the change of #12
    #12   changes db   wasn't applied
    #11   changes db   was applied, or found the stack up to date

Anybody with write access can delete a pull request's records, so git determines which pull requests
have changed a stack.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from foretell.approvals.discussion import Discussion
from foretell.approvals.reader import MergeReader
from foretell.approvals.stacks import ComparedStacks, MergedTarget
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.terraform.graph.states import StateLocation
from foretell.terraform.plan.parts import PlanParts

_States = Mapping[str, StateLocation]
"""The stacks to follow, by the names that they have now."""


class StackEdit(Frozen):
    """A merged pull request's edit of one stack.

    Attributes:
        name: The stack's name at that merge.
        compared: The stacks before and after that merge. None if an inventory is invalid.
    """

    discussion: Discussion
    name: str
    compared: ComparedStacks | None

    @property
    def target(self) -> MergedTarget | None:
        return self.compared.targets.get(self.name) if self.compared else None

    @property
    def parts(self) -> PlanParts | None:
        record = self.discussion.head_record
        return record.parts.get(self.name) if record else None


async def find_other_edits(
    reader: MergeReader, own: Discussion | None, states: _States
) -> dict[str, list[StackEdit]]:
    """Return the edits of each stack, the oldest first. One that was applied can come first.

    Args:
        own: The pull request that applies the stacks, or None for one that is still open.
    """
    window = reader.window
    tip = window.tip.commit
    position = window.discussions.index(own) if own else -1
    # A pull request with the same merged commit was a part of this one.
    older = [
        other
        for other in window.list_since_first_record()[position + 1 :]
        if own is None or other.pull.commit != own.pull.commit
    ]

    states_by_last_apply = defaultdict[int, dict[str, StateLocation]](dict)
    for name, state in states.items():
        applies = (index for index, other in enumerate(older) if other.has_applied(name))
        states_by_last_apply[next(applies, len(older))][name] = state

    found = []
    base = await reader.find_base(own.pull) if own else tip
    for last_apply, group in states_by_last_apply.items():
        start = older[last_apply].pull.commit if older[last_apply:] else None
        found += await _list_edits(reader, older[:last_apply], group, (start, base))

    # A newer pull request claims the stacks that it changes, but only if the job can find them.
    if own:
        newer = window.discussions[:position]
        found += await _list_edits(reader, newer, states, (own.pull.commit, tip))

    edits: dict[str, list[StackEdit]] = {name: [] for name in states}
    for name, edit in found:
        if edit.discussion.has_applied(edit.name):  # under the name that it had then
            edits[name].clear()
        edits[name].append(edit)
    return edits


async def _list_edits(
    reader: MergeReader,
    discussions: Sequence[Discussion],
    states: _States,
    span: tuple[str | None, str],
) -> list[tuple[str, StackEdit]]:
    """Return the edits of these pull requests, the oldest first, with their stacks' names now.

    A comparison is slow, and usually finds nothing. So this compares the whole `span`, and then
    bisects it.

    Args:
        span: A commit before the pull requests, or None for the base of the oldest, and one after.
    """
    if not (discussions and states):
        return []

    start, end = span
    start = start or await reader.find_base(discussions[-1].pull)
    # A change and its revert cancel out, although a failed apply may have carried out the first.
    recorded = {name for discussion in discussions for name in discussion.list_recorded_stacks()}
    with suppress(InvalidRequest):  # with an invalid inventory, nothing can be ruled out
        changed = _find_old_names(states, await reader.compare_some(start, end, states), listed=())
        states = {name: states[name] for name in states if name in changed or name in recorded}

    if len(discussions) == 1:
        return await _read_edits(reader, discussions[0], states) if states else []
    middle = len(discussions) // 2
    commit = discussions[middle].pull.commit
    older = await _list_edits(reader, discussions[middle:], states, (start, commit))
    return older + await _list_edits(reader, discussions[:middle], states, (commit, end))


async def _read_edits(
    reader: MergeReader, discussion: Discussion, states: _States
) -> list[tuple[str, StackEdit]]:
    pull = discussion.pull
    record = discussion.head_record
    try:
        compared = await reader.compare(await reader.find_base(pull), pull.commit)
    except InvalidRequest:  # an inventory is invalid, so only a record can rule out a stack
        names = (name for name in states if not record or name in record.stacks)
        return [(name, StackEdit(discussion, name, None)) for name in names]

    old_names = _find_old_names(states, compared, listed=record.stacks if record else ())
    return [
        (name, StackEdit(discussion, old, compared))
        for name, old in old_names.items()
        if not compared.targets[old].is_removed  # it's back, so nothing is left of its removal
    ]


def _find_old_names(
    states: _States, compared: ComparedStacks, listed: Collection[str]
) -> dict[str, str]:
    """Return the name that each affected stack has in a comparison of earlier commits."""
    affected = compared.list_affected(listed)
    names = {name: _find_old_name(name, state, compared.targets) for name, state in states.items()}
    return {name: old for name, old in names.items() if old and old in affected}


def _find_old_name(
    name: str, state: StateLocation, old_targets: Mapping[str, MergedTarget]
) -> str | None:
    """Return the name of a stack at an earlier commit. A renamed one is found by its state."""
    if name in old_targets:
        return name
    same_state = [old for old in old_targets if old_targets[old].state.is_certainly(state)]
    return min(same_state, key=lambda old: old_targets[old].is_removed, default=None)
