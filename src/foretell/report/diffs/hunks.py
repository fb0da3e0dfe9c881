"""Filter and sort the hunks (`@@` sections) of an object's diff, along with their fields."""

from collections.abc import Iterable

from foretell.frozen import replace
from foretell.model.change import ResourceChange
from foretell.model.impact import MINOR_RANK, rank_by_risk, rank_fields
from foretell.text.diff.fields import FieldChange
from foretell.text.diff.hunks import Hunk, assign_fields, split_hunks


def list_hunks(change: ResourceChange) -> list[Hunk]:
    """Return the hunks of a change, or [] if its diff isn't a unified one."""
    _, hunks = split_hunks(change.diff)
    return assign_fields(hunks, change.fields)


def keep_hunks(change: ResourceChange, hunks: Iterable[Hunk]) -> ResourceChange:
    """Return the change with only these of its hunks, and their fields."""
    hunks = list(hunks)
    header, _ = split_hunks(change.diff)
    diff = header + "".join(hunk.text for hunk in hunks)
    return replace(change, diff=diff, fields=_merge_fields(hunks))


def sort_hunks(change: ResourceChange) -> tuple[str, list[float]]:
    """Return the diff with its most dangerous hunks first, and the risk rank of each hunk.

    A lower rank is more dangerous. The diff is only for display: `patch` may reject this order.
    """
    hunks = list_hunks(change)
    change_rank = rank_by_risk(change)
    if len(hunks) < 2 or change_rank >= MINOR_RANK:
        return change.diff, [change_rank] * len(hunks)

    ranks = [rank_fields(change.kind, hunk.fields) for hunk in hunks]
    order = sorted(range(len(hunks)), key=lambda index: ranks[index])
    reordered = keep_hunks(change, (hunks[index] for index in order))
    return reordered.diff, [ranks[index] for index in order]


def _merge_fields(hunks: Iterable[Hunk]) -> tuple[FieldChange, ...]:
    """Return the fields of all hunks, taking each from the first hunk that has it.

    A moved list element can be in two hunks: those of its old and its new line. Fields are assigned
    to hunks by these line numbers alone, so the same pair in a later hunk is always a repeat.
    """
    first_hunk_by_lines: dict[tuple[int | None, int | None], int] = {}
    fields = []
    for index, hunk in enumerate(hunks):
        for field in hunk.fields:
            first_index = first_hunk_by_lines.setdefault((field.old_line, field.new_line), index)
            if index == first_index:
                fields.append(field)
    return tuple(fields)
