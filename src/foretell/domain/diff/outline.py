"""Use indentation to find the path of a YAML or HCL line, and the fields that a diff changes."""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import NamedTuple

_LINE = re.compile(
    r"(?P<indent> *)(?P<dashes>(?:- )*)"
    r'(?:(?P<key>"(?:[^"\\]|\\.)*"|[\w./$@-]+)(?P<sign>:(?= |\Z)| =(?= )) *)?(?P<value>.*)',
    re.DOTALL,
)
_HUNK = re.compile(r"@@ -[0-9,]+ \+[0-9,]+ @@ ?(.*)")
_SEGMENT = re.compile(r'(\["(?:[^"\\]|\\.)*"\]|[^.\[]+)|(\[[^\]]{0,300}\])')
_PLAIN_KEY = re.compile(r"[\w$@-]+")
_QUOTE = '"'
_BRACKETS = re.compile(r"|[|>][-+0-9]*|<<-EOT|(?:jsonencode\()?[\[{]|[\]}]\)?,?|EOT")
"""Values that only open or close a block."""
_EMPTY = ("{}", "[]")
_NAME_KEYS = frozenset(("name", "id", "key"))
"""Keys whose value is the name of a list element."""
_MAX_PATH_LENGTH = 120
_PREFIX_LENGTH = 40
"""Characters of a long path that are kept before the ellipsis."""
_ELEMENT_LINES = 60
"""The number of lines to search for an element's name."""


class FieldChange(NamedTuple):
    """A field with its value before and after, None on a side that doesn't have it.

    Elements of lists are in brackets: `spec.containers[web].image`. If `is_partial`, the values are
    only the changed lines of a list or a string. They're equal if these lines move.
    """

    path: str
    before: str | None
    after: str | None
    is_partial: bool = False


_Lines = list[tuple[str, str]]
"""The changed lines of a field, each with its value."""


class _Segment(NamedTuple):
    """One key or list element of a path. `line` is the index of an element's first line.

    The name of an element is only read if it's needed.
    """

    column: int
    text: str
    is_element: bool = False
    line: int | None = None


def find_parent_paths(lines: Sequence[str], indexes: Iterable[int]) -> Iterator[str]:
    """Yield the path of each line's parent keys, "" at the top level. `indexes` must be sorted."""
    segments: list[_Segment] = []
    position = 0
    for index in indexes:
        # A top-level line starts a new path, so the lines before it don't matter.
        previous = reversed(range(position, index))
        start = next((number for number in previous if lines[number][:1].isalnum()), position)
        for number in range(start, index):
            _advance_path(segments, lines, number)
        position = index
        path = _format_path(
            _find_enclosing_segments(segments, lines[index] if index < len(lines) else ""), lines
        )
        if len(path) > _MAX_PATH_LENGTH:
            path = f"{path[:_PREFIX_LENGTH]}…{path[_PREFIX_LENGTH - _MAX_PATH_LENGTH :]}"
        yield path


def find_changed_fields(diff: str) -> Iterator[FieldChange]:
    """Yield the fields whose lines a unified diff adds or removes.

    A multiline string or a list of scalars counts as one field, whose value is the changed lines.
    """
    for header_path, lines in _split_hunks(diff):
        segments = _parse_header_path(header_path, lines)
        before = _read_fields(segments.copy(), lines, "-")
        after = _read_fields(segments.copy(), lines, "+")
        for path in filter(None, before | after):
            old, new = before.get(path, []), after.get(path, [])
            old_value, new_value = _join_values(old, path, after), _join_values(new, path, before)
            is_moved = old == new
            if old_value != new_value or is_moved:
                has_no_key = any(line.strip(" -,") == text.strip(" -,") for line, text in old + new)
                yield FieldChange(path, old_value, new_value, is_partial=has_no_key or is_moved)


def _join_values(lines: _Lines, path: str, other_side: Iterable[str]) -> str | None:
    """Join the values of a field. `{}` and `[]` are ignored if the other side has children."""
    text = ", ".join(value for _, value in lines)
    if text in _EMPTY and any(other.startswith((f"{path}.", f"{path}[")) for other in other_side):
        return None
    return text or None


def _split_hunks(diff: str) -> Iterator[tuple[str, list[str]]]:
    """Yield the path in each hunk's header, and the hunk's lines from its first change on."""
    path: str | None = None
    lines: list[str] = []
    for line in diff.split("\n"):
        if header := _HUNK.fullmatch(line):
            if path is not None:
                yield path, lines
            path, lines = header[1], []
        elif line.startswith(("-", "+")) or (lines and line.startswith(" ")):
            lines.append(line)
    if path is not None:
        yield path, lines


def _read_fields(segments: list[_Segment], lines: Sequence[str], sign: str) -> dict[str, _Lines]:
    """Group a hunk's added or removed lines, as `sign` says, by the path of their field."""
    side_lines = [line for line in lines if line[0] in (" ", sign)]
    contents = [line[1:] for line in side_lines]
    values: dict[str, _Lines] = {}
    for index, line in enumerate(side_lines):
        value = _advance_path(segments, contents, index)
        if line[0] == sign and not _BRACKETS.fullmatch(value):
            values.setdefault(_format_path(segments, contents), []).append((contents[index], value))
    return values


def _parse_header_path(path: str, lines: Sequence[str]) -> list[_Segment]:
    """Parse the path in a hunk's header. Columns are inferred from the first changed line."""
    if not (path and lines):
        return []
    first = lines[0][1:]
    column = _measure_indent(first) + (2 if first.lstrip(" ").startswith("- ") else 0)
    is_hcl = any(match and match["sign"] == " =" for match in map(_LINE.match, lines))
    segments: list[_Segment] = []
    for key, element in reversed(_SEGMENT.findall(path)):
        segments.append(_Segment(column - 2, key or element, is_element=bool(element)))
        column -= 2 if key or is_hcl else 0  # YAML has the dash at the column of the key
    return segments[::-1]


def _measure_indent(line: str) -> int:
    return len(line) - len(line.lstrip(" "))


def _find_enclosing_segments(segments: list[_Segment], line: str) -> list[_Segment]:
    """Return the segments that are parents of `line`."""
    column = _measure_indent(line)
    # A list may start at the column of its key.
    is_element = line.startswith("- ", column)
    return [
        segment
        for segment in segments
        if (segment.column, segment.is_element) < (column, is_element)
    ]


def _advance_path(segments: list[_Segment], lines: Sequence[str], index: int) -> str:
    """Update `segments` to the path of the line at `index`, and return that line's value."""
    match = _LINE.match(lines[index])
    if match is None or not lines[index].strip():
        return ""
    segments[:] = _find_enclosing_segments(segments, lines[index])
    column, key, value = len(match["indent"]), match["key"], match["value"]
    if (match["dashes"] and key) or (value == "{" and not key):
        segments.append(_Segment(column, "", is_element=True, line=index))
    if key:
        text = key if _PLAIN_KEY.fullmatch(key) else f'["{key.strip(_QUOTE)}"]'
        segments.append(_Segment(column + len(match["dashes"]), text))
    return value.removesuffix(",")


def _format_path(segments: Sequence[_Segment], lines: Sequence[str]) -> str:
    path = ""
    for segment in segments:
        text = (
            segment.text if segment.line is None else f"[{_find_element_name(lines, segment.line)}]"
        )
        path += f".{text}" if path and not text.startswith("[") else text
    return path


def _find_element_name(lines: Sequence[str], start: int) -> str:
    """Return the name of the element that starts at a line, "" if it has none."""
    column = _measure_indent(lines[start])
    for number, line in enumerate(islice(lines, start, start + _ELEMENT_LINES)):
        match = _LINE.match(line)
        if match is None or (number and _measure_indent(line) <= column):
            return ""
        if len(match["indent"] + match["dashes"]) == column + 2 and match["key"] in _NAME_KEYS:
            return match["value"].strip('"')
    return ""
