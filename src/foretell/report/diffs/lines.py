"""Format the lines of a diff for display, and shorten long lines to the part that changed.

A dashboard or a policy may be one line of thousands of characters, in which a small change would be
hard to find.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest

from foretell.report.diffs.signs import move_signs_to_first_column
from foretell.text.diff.blocks import compare_lines
from foretell.text.diff.hunks import remove_header
from foretell.text.diff.matching import measure_common_ends

MAX_LINE_LENGTH = 400
"""The maximum number of characters shown per line. The stored diff is complete."""
_PREFIX_CHARS = 50
"""How much of its beginning a shortened line keeps."""
_CONTEXT_CHARS = 40
"""How much a shortened line keeps on each side of the change."""
_UNPAIRED = range(0)
"""The changed range of a line that has no counterpart to compare with."""


@dataclass(frozen=True, slots=True)
class DiffLine:
    """One line of a diff, including its leading sign, such as `+` or `-`.

    If a `+` line replaces a `-` line, `changed` is the range of characters in which they differ.
    """

    text: str
    changed: range = _UNPAIRED


def format_diff_lines(diff: str, limit: int | None = None) -> tuple[list[DiffLine], int]:
    """Return at most `limit` lines of a diff without its header, and the number of omitted lines.

    The first character of each line is its sign, such as `+` or `-`. Long lines are shortened.
    """
    lines = _split_lines_after_header(diff)
    visible_lines = lines if limit is None else truncate_diff_lines(lines, limit)
    omitted_count = len(lines) - len(visible_lines)
    return [_shorten_line(line) for line in _highlight_changes(visible_lines)], omitted_count


def format_full_diff_lines(diff: str) -> list[DiffLine]:
    """Like `format_diff_lines`, but neither omit nor shorten any line."""
    return list(_highlight_changes(_split_lines_after_header(diff)))


def shorten_lines(diff: str) -> str:
    """Shorten long lines to their changed part, and keep the header and all other lines."""
    lines = diff.split("\n")
    if len(max(lines, key=len)) <= MAX_LINE_LENGTH:
        return diff
    return "\n".join(_shorten_line(line).text for line in _highlight_changes(lines))


def truncate_diff_lines(lines: list[str], limit: int) -> list[str]:
    """Return at most `limit` lines of a diff: the first hunks that fit completely.

    If even the first hunk is too long, it's cut.
    """
    if len(lines) <= limit:
        return lines

    hunk_starts = [index for index, line in enumerate(lines[: limit + 1]) if line.startswith("@@ ")]
    if len(hunk_starts) > 1:
        return lines[: hunk_starts[-1]]
    return _truncate_hunk(lines, limit)


def _truncate_hunk(lines: list[str], limit: int) -> list[str]:
    """Cut a hunk to at most `limit` lines, without making a replacement look like a deletion.

    >>> _truncate_hunk(["-a: 1", "-b: 1", "+a: 2", "+b: 2"], limit=2)
    ['-a: 1', '+a: 2']
    """
    # Find the run of changed lines in which the cut falls.
    start = limit
    while start and lines[start - 1].startswith(("-", "+")):
        start -= 1
    removed = _take_lines_with_sign(lines, start, "-")
    added = _take_lines_with_sign(lines, start + len(removed), "+")
    if not (removed and added):
        return lines[:limit]

    lines_left = limit - start
    if lines_left < 2:  # no room for both a `-` and a `+` line
        return lines[:start]

    # Each sign gets half of the room, plus any that the other doesn't need.
    removed = removed[: max(lines_left // 2, lines_left - len(added))]
    added = added[: lines_left - len(removed)]
    return [*lines[:start], *removed, *added]


def _split_lines_after_header(diff: str) -> list[str]:
    """Return the lines after a diff's header, each with its sign in the first column."""
    return remove_header(move_signs_to_first_column(diff)).removesuffix("\n").split("\n")


def _highlight_changes(lines: Sequence[str]) -> Iterator[DiffLine]:
    """Yield each line of a diff with the range of characters that changed in it."""
    position = 0
    while position < len(lines):
        removed = _take_lines_with_sign(lines, position, "-")
        added = _take_lines_with_sign(lines, position + len(removed), "+")
        block = (
            _highlight_block(removed, added) if removed or added else [DiffLine(lines[position])]
        )
        yield from block
        position += len(block)


def _take_lines_with_sign(lines: Sequence[str], start: int, sign: str) -> Sequence[str]:
    """Return the consecutive lines from `start` that begin with `sign`."""
    end = start
    while end < len(lines) and lines[end].startswith(sign):
        end += 1
    return lines[start:end]


def _highlight_block(removed: Sequence[str], added: Sequence[str]) -> list[DiffLine]:
    """Return the removed lines, then the added ones, each with its changed characters marked."""
    old_ranges = [_UNPAIRED] * len(removed)
    new_ranges = [_UNPAIRED] * len(added)
    if removed and added:
        old_texts = [line[1:] for line in removed]
        new_texts = [line[1:] for line in added]
        for old_index, new_index in pair_changed_lines(old_texts, new_texts):
            if old_index is None or new_index is None:
                continue
            # A space replaces the sign, so that the offsets match the original lines.
            old_ranges[old_index], new_ranges[new_index] = find_changed_ranges(
                f" {old_texts[old_index]}", f" {new_texts[new_index]}"
            )

    return [*map(DiffLine, removed, old_ranges), *map(DiffLine, added, new_ranges)]


def _shorten_line(line: DiffLine) -> DiffLine:
    """Shorten a long line to its beginning and the text around the change.

    original     +{"title": "API", ........ "interval": 30, "unit": "s" ........}
                                            ^ start     ^^ changed     ^ stop
    shortened    +{"title": "API", … "interval": 30, "unit": "s" …
    """
    text = line.text
    changed = line.changed
    if len(text) <= MAX_LINE_LENGTH:
        return line

    start = max(changed.start - _CONTEXT_CHARS, 0)
    prefix = f"{text[:_PREFIX_CHARS]} … " if start > _PREFIX_CHARS else text[:start]
    stop = start + MAX_LINE_LENGTH - len(prefix)
    if changed is not _UNPAIRED:  # not `!=`: all empty ranges are equal
        stop = min(stop, changed.stop + _CONTEXT_CHARS)
    suffix = " …" if stop < len(text) else ""

    # All offsets so far refer to the original line. The highlight refers to the shortened one.
    removed_length = start - len(prefix)
    highlight = range(changed.start - removed_length, min(changed.stop, stop) - removed_length)
    return DiffLine(prefix + text[start:stop] + suffix, highlight)


def pair_changed_lines(
    removed: Sequence[str], added: Sequence[str]
) -> Iterator[tuple[int | None, int | None]]:
    """Yield pairs (index of a removed line, index of the added line that replaces it).

    If a line has no partner, the other index is None. Lines are paired by the text before the first
    colon, because manifests are mostly `key: value`.

    >>> list(pair_changed_lines(["a: 1", "b: 1"], ["b: 2"]))
    [(0, None), (1, 0)]
    """
    old_keys = [line.partition(":")[0] for line in removed]
    new_keys = [line.partition(":")[0] for line in added]
    for block in compare_lines(old_keys, new_keys):
        yield from zip_longest(block.current, block.proposed)


def find_changed_ranges(left: str, right: str) -> tuple[range, range]:
    """Return the ranges in which two lines differ, excluding their common prefix and suffix."""
    prefix, suffix = measure_common_ends(left, right)
    return range(prefix, len(left) - suffix), range(prefix, len(right) - suffix)
