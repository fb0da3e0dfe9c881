"""Split a unified diff into hunks, and find the changed fields that each one shows."""

import re
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from foretell.text.diff.fields import FieldChange

_STARTS = re.compile(r"@@ -(\d{1,9})(,0)?\S* \+(\d{1,9})(,0)?")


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
    """Return the diff of one file with its hunks in the order of that file."""
    header, hunks = split_hunks(diff)
    is_one_file = not any("\n+++ " in hunk for hunk in hunks)
    return header + "".join(sorted(hunks, key=_read_starts)) if is_one_file else diff


def has_hunks(diff: str) -> bool:
    """Return whether a diff has at least one `@@` hunk after its header."""
    return "\n@@ " in diff


def remove_header(diff: str) -> str:
    """Remove the `---` and `+++` lines, which contain the object's name and namespace."""
    return diff.split("\n", 2)[-1] if diff.startswith("--- ") else diff


def assign_fields(hunks: Sequence[str], fields: Iterable[FieldChange]) -> list[Hunk]:
    """Return each hunk with the fields on its lines. The hunks must be in their original order.

    A field belongs to the last hunk that starts at or before its line, so none is lost. A moved
    element can be in two hunks.
    """
    if len(hunks) < 2:
        return [Hunk(text, tuple(fields)) for text in hunks]
    old_starts, new_starts = zip(*map(_read_starts, hunks), strict=True)
    fields_by_hunk: list[list[FieldChange]] = [[] for _ in hunks]
    for field in fields:
        sides = (old_starts, field.old_line), (new_starts, field.new_line)
        indexes = {max(bisect_right(starts, line) - 1, 0) for starts, line in sides if line}
        for index in indexes or {0}:
            fields_by_hunk[index].append(field)
    return [Hunk(text, tuple(found)) for text, found in zip(hunks, fields_by_hunk, strict=True)]


def _read_starts(hunk: str) -> tuple[int, int]:
    """Return a hunk's first line on each side. An empty range names the line before it."""
    match = _STARTS.match(hunk)
    if match is None:
        return 0, 0
    return int(match[1]) + bool(match[2]), int(match[3]) + bool(match[4])
