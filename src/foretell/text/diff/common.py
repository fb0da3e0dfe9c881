"""Reduce a diff to the lines that several copies of a change have in common.

A report shows one diff for all targets that get the same change. Their unchanged lines may differ,
and a reader would take the first target's for those of all:

    test                        prod                        shown for both
     data:                       data:                       data:
    -  adminPage: closed        -  adminPage: closed        -  adminPage: closed
    +  adminPage: open          +  adminPage: open          +  adminPage: open
       allowFrom: 10.0.0.0/8       allowFrom: 0.0.0.0/0

Context ends at the first line that another copy lacks. If that line is between two changes, their
hunk is split.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby

from foretell.text.diff.hunks import Hunk, Patch, assign_fields
from foretell.text.diff.unified import add_heading, format_hunk_header

VARIES = "(varies)"
"""Replaces a value in a changed line if it differs between the copies, like a checksum."""


def keep_common_lines(patch: Patch, others: Iterable[Patch]) -> Patch:
    """Return `patch` without the lines that one of the `others` lacks. Indentation may differ.

    The `others` must have the same changed lines in the same order, apart from their values.
    """
    own_parts = _split_at_changes(patch)
    copies = [_split_at_changes(other) for other in others]
    if all(parts == own_parts for parts in copies):
        return patch

    is_common = (
        flag
        for own, *other_parts in zip(own_parts, *copies, strict=True)
        for flag in _mark_common(own, other_parts)
    )
    hunks: list[Hunk] = []
    for hunk in patch.hunks:
        next(is_common)  # its header
        hunks += _trim_hunk(hunk, [next(is_common) for _ in hunk.rows])
    return patch.with_hunks(hunks)


def _split_at_changes(patch: Patch) -> list[list[str]]:
    """Return the lines before the first changed line, that line, those after it, and so on."""
    parts: list[list[str]] = [[]]
    for hunk in patch.hunks:
        for row in ("@@", *hunk.rows):
            line = row[:1] + row[1:].lstrip()
            if _is_changed(row):
                parts += [[line], []]
            else:
                parts[-1].append(line)
    return parts


def _mark_common(own: Sequence[str], others: Sequence[Sequence[str]]) -> Iterator[bool]:
    """Yield for each line whether it's in the prefix or the suffix that all copies share."""
    start = _count_equal([own, *others])
    stop = len(own) - _count_equal([lines[::-1] for lines in (own, *others)])
    return (not start <= index < stop for index in range(len(own)))


def _count_equal(copies: Sequence[Sequence[str]]) -> int:
    """Count the leading lines that are the same in all copies."""
    columns = enumerate(zip(*copies, strict=False))
    return next((index for index, lines in columns if len(set(lines)) > 1), min(map(len, copies)))


def _trim_hunk(hunk: Hunk, is_common: Sequence[bool]) -> list[Hunk]:
    """Return a hunk for each run of changed and common lines."""
    if all(is_common):
        return [hunk]

    marked_rows = (
        (common or _is_changed(row), row if common else _hide_value(row))
        for row, common in zip(hunk.rows, is_common, strict=True)
    )
    hunks = []
    old = range(hunk.old - 1, hunk.old - 1)
    new = range(hunk.new - 1, hunk.new - 1)
    for is_kept, run in groupby(marked_rows, key=lambda pair: pair[0]):
        rows = [row for _, row in run]
        old = range(old.stop, old.stop + sum(row.startswith((" ", "-")) for row in rows))
        new = range(new.stop, new.stop + sum(row.startswith((" ", "+")) for row in rows))
        if is_kept and any(map(_is_changed, rows)):
            hunks.append(Hunk.read("\n".join([format_hunk_header(old, new), *rows, ""])))
    return list(map(add_heading, assign_fields(hunks, hunk.fields)))


def _hide_value(row: str) -> str:
    return f"{row.rpartition(': ')[0]}: {VARIES}" if _is_changed(row) else row


def _is_changed(row: str) -> bool:
    return row.startswith(("+", "-"))
