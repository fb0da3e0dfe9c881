"""Prepare a diff for display: limit its size, and highlight the characters that changed.

`limit_line_count` drops whole lines. `limit_line_width` cuts a long line, such as a dashboard's
JSON, to the part that changed. `format_diff_lines` applies both limits and adds the highlights.
"""

from collections.abc import Iterator, Sequence
from itertools import zip_longest

from foretell.frozen import Frozen
from foretell.report.diffs.signs import move_signs_to_first_column
from foretell.text.diff.blocks import compare_lines
from foretell.text.diff.hunks import Hunk, remove_header
from foretell.text.diff.matching import measure_common_ends

MAX_LINE_LENGTH = 400
"""The maximum number of characters shown per line. The stored diff is complete."""
_PREFIX_CHARS = 50
"""How much of its beginning a shortened line keeps."""
_CONTEXT_CHARS = 40
"""How much a shortened line keeps on each side of the change."""


class DiffLine(Frozen):
    """One line of a diff, including its leading sign, such as `+` or `-`.

    If a `+` line replaces a `-` line, `changed` has the offsets in `text` at which they differ.
    It's empty if the other line only has extra characters, and None if there is no other line.
    """

    text: str
    changed: range | None = None

    @property
    def header(self) -> Hunk | None:
        """The hunk that this line starts, if any."""
        return Hunk.read(self.text) if self.text.startswith("@@ ") else None


def format_diff_lines(diff: str, limit: int | None = None) -> tuple[list[DiffLine], int]:
    """Return at most `limit` lines of a diff without its header, and count the omitted lines."""
    lines = _split_lines_after_header(diff)
    visible_lines = lines if limit is None else limit_line_count(lines, limit)
    omitted_count = len(lines) - len(visible_lines)
    return [_cut_around_change(line) for line in _highlight_changes(visible_lines)], omitted_count


def format_full_diff_lines(diff: str) -> list[DiffLine]:
    """Like `format_diff_lines`, but neither omit nor shorten any line."""
    return list(_highlight_changes(_split_lines_after_header(diff)))


def limit_line_width(diff: str) -> str:
    """Shorten long lines to their changed part, and keep the header and all other lines."""
    lines = diff.split("\n")
    if len(max(lines, key=len)) <= MAX_LINE_LENGTH:
        return diff
    return "\n".join(_cut_around_change(line).text for line in _highlight_changes(lines))


def limit_line_count(lines: list[str], limit: int) -> list[str]:
    """Return at most `limit` lines of a diff: the first hunks that fit completely.

    If even the first hunk is too long, it's cut.
    """
    if len(lines) <= limit:
        return lines

    hunk_starts = [index for index, line in enumerate(lines[: limit + 1]) if line.startswith("@@ ")]
    if len(hunk_starts) > 1:
        return lines[: hunk_starts[-1]]
    return _limit_hunk_lines(lines, limit)


def _limit_hunk_lines(lines: list[str], limit: int) -> list[str]:
    """Cut a hunk to at most `limit` lines, without making a replacement look like a deletion.

    >>> _limit_hunk_lines(["-a: 1", "-b: 1", "+a: 2", "+b: 2"], limit=2)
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
    return remove_header(move_signs_to_first_column(diff)).removesuffix("\n").split("\n")


def _highlight_changes(lines: Sequence[str]) -> Iterator[DiffLine]:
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
    end = start
    while end < len(lines) and lines[end].startswith(sign):
        end += 1
    return lines[start:end]


def _highlight_block(removed: Sequence[str], added: Sequence[str]) -> list[DiffLine]:
    """Return the removed lines, then the added ones, each with its changed characters marked."""
    old_lines = [DiffLine(text) for text in removed]
    new_lines = [DiffLine(text) for text in added]
    if removed and added:
        old_texts = [text[1:] for text in removed]
        new_texts = [text[1:] for text in added]
        for old_index, new_index in pair_changed_lines(old_texts, new_texts):
            if old_index is None or new_index is None:
                continue
            # A space replaces the sign, so that the offsets match `DiffLine.text`.
            old_range, new_range = find_changed_ranges(
                f" {old_texts[old_index]}", f" {new_texts[new_index]}"
            )
            old_lines[old_index] = DiffLine(removed[old_index], old_range)
            new_lines[new_index] = DiffLine(added[new_index], new_range)
    return old_lines + new_lines


def _cut_around_change(line: DiffLine) -> DiffLine:
    """Shorten a long line to its beginning and the text around the change.

    original     +{"title": "API", ........ "interval": 30, "unit": "s" ........}
    shortened    +{"title": "API", … "interval": 30, "unit": "s" …
    """
    text = line.text
    changed = line.changed
    if len(text) <= MAX_LINE_LENGTH:
        return line
    if changed is None:
        return DiffLine(f"{text[:MAX_LINE_LENGTH]} …")

    leading = text[: changed.start]
    if len(leading) > _PREFIX_CHARS + _CONTEXT_CHARS:
        leading = f"{leading[:_PREFIX_CHARS]} … {leading[-_CONTEXT_CHARS:]}"

    rest = text[changed.start :]
    kept = rest[: min(len(changed) + _CONTEXT_CHARS, MAX_LINE_LENGTH - len(leading))]
    ellipsis = " …" if len(kept) < len(rest) else ""
    highlight = range(len(leading), len(leading) + min(len(changed), len(kept)))
    return DiffLine(leading + kept + ellipsis, highlight)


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
