"""Choose and sort the hunks of a change by the fields that they show."""

from collections.abc import Iterable
from dataclasses import replace

from foretell.model.impact import MINOR_RANK, rank_by_risk, rank_fields
from foretell.model.result import ResourceChange
from foretell.text.diff.hunks import Hunk, assign_fields, split_hunks


def list_hunks(change: ResourceChange) -> list[Hunk]:
    """Return the hunks of a change, or [] if its diff isn't a unified one."""
    _, hunks = split_hunks(change.diff)
    return assign_fields(hunks, change.fields)


def keep_hunks(change: ResourceChange, hunks: Iterable[Hunk]) -> ResourceChange:
    """Return the change with only these hunks and their fields."""
    hunks = list(hunks)
    header, _ = split_hunks(change.diff)
    fields = {id(field): field for hunk in hunks for field in hunk.fields}
    diff = header + "".join(hunk.text for hunk in hunks)
    return replace(change, diff=diff, fields=tuple(fields.values()))


def sort_hunks(change: ResourceChange) -> tuple[str, list[float]]:
    """Return the diff with its most dangerous hunks first, and the risk rank of each hunk.

    `patch` may reject that order.
    """
    hunks, rank = list_hunks(change), rank_by_risk(change)
    if len(hunks) < 2 or rank >= MINOR_RANK:
        return change.diff, [rank] * len(hunks)
    ranked = [(rank_fields(change.kind, hunk.fields), hunk) for hunk in hunks]
    ranked.sort(key=lambda pair: pair[0])
    return keep_hunks(change, (hunk for _, hunk in ranked)).diff, [rank for rank, _ in ranked]
