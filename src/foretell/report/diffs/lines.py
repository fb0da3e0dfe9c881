"""Prepare a diff for display: limit its size, and highlight the characters that changed.

`limit_line_count` drops whole lines. `limit_line_width` cuts a long line, such as a dashboard's
JSON, to the parts that changed. `format_diff_lines` applies both limits and adds the highlights.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import zip_longest

from foretell.frozen import Frozen
from foretell.report.diffs.signs import move_signs_to_first_column
from foretell.text.diff.blocks import compare_lines
from foretell.text.diff.hunks import Hunk, remove_header
from foretell.text.diff.shortening import (
    MAX_LINE_LENGTH,
    MarkedText,
    join_marked,
    mark_changes,
    shorten_changed_lines,
    shorten_new_line,
    shorten_unchanged_line,
)

_STRING_CONTENT = r'(?:[^"\\]++|\\.)*+'
_UPDATED_STRING = re.compile(
    rf"""(?P<start>!\ ++(?:(?:[\w-]++|"{_STRING_CONTENT}")\ =\ )?")
        (?P<old>{_STRING_CONTENT})(?P<arrow>"\ ->\ ")(?P<new>{_STRING_CONTENT})(?P<end>".*+)""",
    re.VERBOSE,
)
"""Terraform prints both values on one line: `! ami = "a" -> "b" # forces replacement`."""

_Compare = Callable[[str, str], tuple[MarkedText, MarkedText]]


class DiffLine(Frozen):
    """One line of a diff, including its leading sign, such as `+` or `-`.

    Attributes:
        changed: The offsets in `text` at which it differs from its other version, if it has one. A
            range is empty where only the other version has characters.
    """

    text: str
    changed: tuple[range, ...] = ()

    @property
    def header(self) -> Hunk | None:
        """The hunk that this line starts, if any."""
        return Hunk.read(self.text) if self.text.startswith("@@ ") else None


def format_diff_lines(diff: str, limit: int | None = None) -> tuple[list[DiffLine], int]:
    """Return at most `limit` lines of a diff without its header, and count the omitted lines."""
    lines = _split_lines_after_header(diff)
    visible_lines = lines if limit is None else limit_line_count(lines, limit)
    omitted_count = len(lines) - len(visible_lines)
    return list(_shorten_lines(visible_lines)), omitted_count


def format_full_diff_lines(diff: str) -> list[DiffLine]:
    """Like `format_diff_lines`, but neither omit nor shorten any line."""
    return list(_highlight_changes(_split_lines_after_header(diff), mark_changes))


def limit_line_width(diff: str) -> str:
    """Shorten long lines to their changed parts, and keep the header and all other lines."""
    lines = diff.split("\n")
    if len(max(lines, key=len)) <= MAX_LINE_LENGTH:
        return diff
    shortened = _shorten_lines(move_signs_to_first_column(diff).split("\n"))
    return "\n".join(map(_restore_sign, (line.text for line in shortened), lines, strict=True))


def _restore_sign(text: str, original: str) -> str:
    """Move a sign back to its column in Terraform's output."""
    if text[:1] == original[:1]:
        return text
    unindented = original.lstrip(" ")
    indentation = len(original) - len(unindented)
    return original[: indentation + 1] + text[1:].removeprefix(" " * indentation)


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


def _shorten_lines(lines: Sequence[str]) -> Iterator[DiffLine]:
    for line in _highlight_changes(lines, shorten_changed_lines):
        if line.changed or len(line.text) <= MAX_LINE_LENGTH:
            yield line
        elif line.text.startswith(" "):
            yield DiffLine(shorten_unchanged_line(line.text))
        else:
            yield DiffLine(shorten_new_line(line.text))


def _highlight_changes(lines: Sequence[str], compare: _Compare) -> Iterator[DiffLine]:
    position = 0
    while position < len(lines):
        removed = _take_lines_with_sign(lines, position, "-")
        # `\ No newline at end of file` can come between a line and its replacement.
        notes = _take_lines_with_sign(lines, position + len(removed), "\\")
        added = _take_lines_with_sign(lines, position + len(removed) + len(notes), "+")
        old_lines, new_lines = _highlight_block(removed, added, compare)

        block = [*old_lines, *map(DiffLine, notes), *new_lines]
        yield from block or [_highlight_update(lines[position], compare)]
        position += len(block) or 1


def _take_lines_with_sign(lines: Sequence[str], start: int, sign: str) -> Sequence[str]:
    end = start
    while end < len(lines) and lines[end].startswith(sign):
        end += 1
    return lines[start:end]


def _highlight_block(
    removed: Sequence[str], added: Sequence[str], compare: _Compare
) -> tuple[list[DiffLine], list[DiffLine]]:
    """Return the removed and the added lines, with the changes of those that replace each other."""
    old_lines = [DiffLine(text) for text in removed]
    new_lines = [DiffLine(text) for text in added]
    if removed and added:
        old_texts = [text[1:] for text in removed]
        new_texts = [text[1:] for text in added]
        for old_index, new_index in pair_changed_lines(old_texts, new_texts):
            if old_index is None or new_index is None:
                continue
            old, new = compare(old_texts[old_index], new_texts[new_index])
            old_lines[old_index] = DiffLine(*join_marked([MarkedText("-"), old]))
            new_lines[new_index] = DiffLine(*join_marked([MarkedText("+"), new]))
    return old_lines, new_lines


def _highlight_update(line: str, compare: _Compare) -> DiffLine:
    """Return a line with the changes between its two values, if it's `_UPDATED_STRING`."""
    match = _UPDATED_STRING.fullmatch(line)
    if match is None:
        return DiffLine(line)
    old, new = compare(match["old"], match["new"])
    start, arrow, end = map(MarkedText, match.group("start", "arrow", "end"))
    return DiffLine(*join_marked([start, old, arrow, new, end]))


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
