"""Format the lines of a diff for display, and shorten long lines to the part that changed.

A dashboard or a policy may be one line of thousands of characters, in which a small change would be
hard to find.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest

from foretell.domain.diff import compare_lines

MAX_LINE_LENGTH = 400
"""The maximum number of characters shown per line. The stored diff is complete."""
_PREFIX_CHARS = 50
_CONTEXT_CHARS = 40
_HEADER_LINES = 2
_SIGN = re.compile(r"( +)([-+~])(?= )")
_HEREDOC = re.compile(r'( +(?:[-+~] )?)(?:(?:[\w-]+|"(?:[^"\\]|\\.)*") = )?<<-EOT')


@dataclass(frozen=True, slots=True)
class DiffLine:
    """One line with its sign; `changed` is the part that differs from its counterpart."""

    text: str
    changed: range = range(0)


def format_diff_lines(diff: str, limit: int | None = None) -> tuple[list[DiffLine], int]:
    """Return at most `limit` lines of a diff without its header, and the number of omitted lines.

    The first character of each line is its diff marker, such as `+` or `-`.
    """
    lines = _remove_header(diff).removesuffix("\n").split("\n")
    visible_lines = lines if limit is None else truncate_diff_lines(lines, limit)
    return [_shorten_line(line) for line in _mark_changes(visible_lines)], len(lines) - len(
        visible_lines
    )


def list_diff_lines(diff: str) -> list[DiffLine]:
    """Return all lines of a diff without its header. Long lines aren't shortened."""
    return list(_mark_changes(_remove_header(diff).removesuffix("\n").split("\n")))


def truncate_diff_lines(lines: list[str], limit: int) -> list[str]:
    """Return at most `limit` lines of a diff: the first hunks that fit completely.

    If the first hunk is too long, it's cut, but removed lines never lose all the added lines that
    replace them: that would look like a deletion.
    """
    if len(lines) <= limit:
        return lines
    hunk_starts = [index for index, line in enumerate(lines[: limit + 1]) if line.startswith("@@ ")]
    if len(hunk_starts) > 1:
        return lines[: hunk_starts[-1]]
    start = limit
    while start and lines[start - 1].startswith(("-", "+")):
        start -= 1
    removed = _take_lines_with_sign(lines, start, "-")
    added = _take_lines_with_sign(lines, start + len(removed), "+")
    if not (removed and added):
        return lines[:limit]
    space = limit - start
    if space < 2:
        return lines[:start]
    removed = removed[: max(space // 2, space - len(added))]
    return [*lines[:start], *removed, *added[: space - len(removed)]]


def _remove_header(diff: str) -> str:
    """Remove the header of a unified diff. In Terraform's text, move the signs to the front."""
    return (
        diff.split("\n", _HEADER_LINES)[_HEADER_LINES]
        if diff.startswith("--- ")
        else move_signs_to_first_column(diff)
    )


def move_signs_to_first_column(text: str) -> str:
    """Return a diff with every sign in the first column, where GitHub looks for it to color lines.

    A unified diff already has them there. Terraform writes them after the indentation, and its `~`
    becomes `!`. Inside a heredoc, only a character in Terraform's sign column is a sign, so content
    that starts with `-` or `+` isn't moved.
    """
    if text.startswith(("--- ", "@@ ")):
        return text
    lines = []
    heredoc = None  # the column of the current heredoc's closing `EOT`
    for line in text.split("\n"):
        if heredoc is None:
            sign = _SIGN.match(line)
            opening = _HEREDOC.match(line)
            heredoc = opening.end(1) if opening else None
        else:
            sign = _SIGN.match(line)
            sign = sign if sign and sign.end(1) == heredoc + 2 else None
            if line.startswith("EOT", heredoc):
                heredoc = None
        lines.append(line if sign is None else _put_sign_first(line, sign))
    return "\n".join(lines)


def _put_sign_first(line: str, sign: re.Match[str]) -> str:
    """Move the matched sign in front of the indentation, and write `~` as `!`."""
    return sign[2].replace("~", "!") + sign[1] + line[sign.end() :]


def shorten_lines(diff: str) -> str:
    """Return the diff with long lines shortened to their changed part."""
    lines = diff.split("\n")
    if len(max(lines, key=len)) <= MAX_LINE_LENGTH:
        return diff
    return "\n".join(_shorten_line(line).text for line in _mark_changes(lines))


def _mark_changes(lines: Sequence[str]) -> Iterator[DiffLine]:
    """Compare removed lines with the added ones that follow them."""
    position = 0
    while position < len(lines):
        removed = _take_lines_with_sign(lines, position, "-")
        added = _take_lines_with_sign(lines, position + len(removed), "+")
        yield from _find_changed_parts(removed, added)
        position += len(removed) + len(added)
        if not removed and not added:
            yield DiffLine(lines[position])
            position += 1


def _take_lines_with_sign(lines: Sequence[str], start: int, sign: str) -> Sequence[str]:
    """Return the consecutive lines from `start` that begin with `sign`."""
    end = start
    while end < len(lines) and lines[end].startswith(sign):
        end += 1
    return lines[start:end]


def _find_changed_parts(removed: Sequence[str], added: Sequence[str]) -> Iterator[DiffLine]:
    """Yield the removed lines, then the added ones, each with its changed characters marked."""
    old, new = [range(0)] * len(removed), [range(0)] * len(added)
    if removed and added:
        for i, j in pair_changed_lines(
            [line[1:] for line in removed], [line[1:] for line in added]
        ):
            if i is not None and j is not None:
                # A space replaces the sign, so that the offsets match the original lines.
                old[i], new[j] = find_changed_ranges(f" {removed[i][1:]}", f" {added[j][1:]}")
    yield from map(DiffLine, removed, old)
    yield from map(DiffLine, added, new)


def _shorten_line(line: DiffLine) -> DiffLine:
    """Shorten a long line to its beginning and the text around the change."""
    text, changed = line.text, line.changed
    if len(text) <= MAX_LINE_LENGTH:
        return line
    start = max(changed.start - _CONTEXT_CHARS, 0)
    prefix = f"{text[:_PREFIX_CHARS]} … " if start > _PREFIX_CHARS else text[:start]
    stop = start + MAX_LINE_LENGTH - len(prefix)
    if changed.stop:
        stop = min(stop, changed.stop + _CONTEXT_CHARS)
    offset = len(prefix) - start
    part = range(changed.start + offset, min(changed.stop, stop) + offset)
    return DiffLine(f"{prefix}{text[start:stop]}{' …' if stop < len(text) else ''}", part)


def pair_changed_lines(
    removed: Sequence[str], added: Sequence[str]
) -> Iterator[tuple[int | None, int | None]]:
    """Yield the indices of each removed line and the added line that it became, or None.

    They are paired by their keys, because manifests are mostly `key: value`.
    """
    for block in compare_lines(
        [_read_line_key(line) for line in removed], [_read_line_key(line) for line in added]
    ):
        yield from zip_longest(block.current, block.proposed)


def _read_line_key(line: str) -> str:
    """Return `  image` for `  image: web:1`, or the whole line if it has no key."""
    head, colon, _ = line.partition(":")
    return head if colon else line


def find_changed_ranges(left: str, right: str) -> tuple[range, range]:
    """Return the ranges in which two lines differ, excluding their common prefix and suffix."""
    start = _measure_common_prefix(left, right)
    end = _measure_common_prefix(left[start:][::-1], right[start:][::-1])
    return range(start, len(left) - end), range(start, len(right) - end)


def _measure_common_prefix(left: str, right: str) -> int:
    """Return the number of characters that both texts begin with."""
    pairs = enumerate(zip(left, right, strict=False))
    return next((position for position, (a, b) in pairs if a != b), min(len(left), len(right)))
