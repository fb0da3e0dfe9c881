"""Split a unified diff into hunks, and find the changed fields that each one shows."""

import re
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from foretell.text.diff.fields import FieldChange

_HUNK_HEADER = re.compile(
    r"@@ -(?P<old>\d{1,9})(?P<old_is_empty>,0)?\S* \+(?P<new>\d{1,9})(?P<new_is_empty>,0)?"
)
"""Matches the start of `@@ -12,7 +12,8 @@`, in which each range is `LINE,COUNT` or `LINE`."""


class Hunk(NamedTuple):
    """A hunk with its header line. `fields` is empty if it's unknown what the hunk changes."""

    text: str
    fields: tuple[FieldChange, ...]

    def list_changed_lines(self) -> list[str]:
        """Return the removed and added lines, with their signs."""
        return [line for line in self.text.split("\n") if line.startswith(("+", "-"))]


def split_hunks(diff: str) -> tuple[str, list[str]]:
    """Split a diff into its header and its hunks. Joining them restores the diff."""
    header, *hunks = diff.split("\n@@ ")
    if not hunks:
        return diff, []
    return f"{header}\n", [*(f"@@ {hunk}\n" for hunk in hunks[:-1]), f"@@ {hunks[-1]}"]


def sort_hunks_by_line(diff: str) -> str:
    """Sort the hunks by their first line. A diff of several files is returned unchanged."""
    header, hunks = split_hunks(diff)
    is_one_file = not any("\n+++ " in hunk for hunk in hunks)
    return header + "".join(sorted(hunks, key=read_starts)) if is_one_file else diff


def has_hunks(diff: str) -> bool:
    """Return whether a diff has at least one `@@` hunk after its header."""
    return "\n@@ " in diff


def remove_header(diff: str) -> str:
    """Remove the `---` and `+++` lines, which contain the object's name and namespace."""
    return diff.split("\n", 2)[-1] if diff.startswith("--- ") else diff


def assign_fields(hunks: Sequence[str], fields: Iterable[FieldChange]) -> list[Hunk]:
    """Return each hunk with the fields on its lines. The hunks must be in their original order.

    A field belongs to the last hunk that starts at or before its line, or else to the first hunk,
    so none is lost. A moved list element can be in two: at its old line and at its new line.
    """
    if len(hunks) < 2:
        return [Hunk(text, tuple(fields)) for text in hunks]

    old_starts, new_starts = zip(*map(read_starts, hunks), strict=True)
    fields_by_hunk: list[list[FieldChange]] = [[] for _ in hunks]
    for field in fields:
        indexes = set()
        if field.old_line:
            indexes.add(_find_hunk_index(old_starts, field.old_line))
        if field.new_line:
            indexes.add(_find_hunk_index(new_starts, field.new_line))
        for index in indexes or {0}:
            fields_by_hunk[index].append(field)
    return [Hunk(text, tuple(fields_by_hunk[index])) for index, text in enumerate(hunks)]


def _find_hunk_index(hunk_starts: Sequence[int], line: int) -> int:
    return max(bisect_right(hunk_starts, line) - 1, 0)


def read_starts(hunk: str) -> tuple[int, int]:
    """Return a hunk's first old line and first new line, or zeros if its header is malformed."""
    header = _HUNK_HEADER.match(hunk)
    if header is None:
        return 0, 0

    # An empty range has the number of the line above it: `-4,0` is an insertion at line 5.
    old_start = int(header["old"]) + (1 if header["old_is_empty"] else 0)
    new_start = int(header["new"]) + (1 if header["new_is_empty"] else 0)
    return old_start, new_start
