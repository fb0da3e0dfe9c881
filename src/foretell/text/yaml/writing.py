"""Write values as canonical YAML.

Equal values give equal text, and Kubernetes parses that text to the same values.

The layout is that of kubectl: sorted keys, lists without indentation below their key, and multiline
text as a literal block. Text is quoted if a YAML reader could misread it, or if it has characters
that a reviewer can't see, such as bidirectional marks.
"""

import re
from functools import lru_cache
from typing import Any

from foretell.text.diff.fields import LocatedValue
from foretell.text.nested import FieldPath
from foretell.text.yaml.scalar import resolve_scalar

_PLAIN = re.compile(
    r"(?!---|\.\.\.)(?:[A-Za-z0-9_/.$(+~^;\\<\u00a1-\U0010ffff]|-(?=[^ ]))"
    r"(?:[^ :#\n\t]|:(?=[^ \n])| (?=[^#])|(?<! )#)*"
)
_SPECIAL_IN_YAML_1_1 = re.compile(
    r"[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?"  # a number with base 60
    r"|[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}.*"  # a date
    r"|<<|[-+]?\.(?:inf|Inf|INF|nan|NaN|NAN)|0[oO][0-9]+"
)
_ESCAPES = {'"': '\\"', "\\": "\\\\", "\n": "\\n", "\t": "\\t", "\r": "\\r", "\0": "\\0"}
_NEEDS_ESCAPE = re.compile(r'["\\]|[^ -~]')
_LINE = re.compile(r"[^\n]*\n|[^\n]+")
_LEADING_SPACE = re.compile(r"\A ")
_MAX_SIMPLE_KEY_LENGTH = 128
_MAX_PLAIN_LENGTH = 4096
"""Longer strings are always quoted, because matching `_PLAIN` takes memory for each character."""


def dump(value: Any) -> str:
    """Return the canonical YAML of one document. It ends with a newline."""
    return Writer().dump(value)


class Writer:
    """Writes documents, and finds the line of each field in them."""

    def dump(self, value: Any) -> str:
        """Return the canonical YAML of `value`. It ends with a newline."""
        lines: list[str] = []
        if type(value) is dict and value:
            self._write_mapping(value, lines, "", "")
        elif type(value) is list and value:
            self._write_list(value, lines, "", "")
        else:
            lines.append(self._format_scalar(value, ""))
        lines.append("")
        return "\n".join(lines)

    def locate(self, value: Any) -> LocatedValue:
        """Return `value` with the line of each of its fields in the text of `dump`."""
        lines: dict[FieldPath, int] = {}

        def visit(item: Any, path: FieldPath, line: int) -> int:
            """Record the item that starts on `line`, and return the line after it."""
            lines[path] = line
            if type(item) not in (dict, list) or not item:
                return line + 1 + self._format_scalar(item, "").count("\n")
            if path and isinstance(path[-1], str):  # the children start below the key
                line += 1
            for key in sorted(item) if type(item) is dict else range(len(item)):
                is_long_key = isinstance(key, str) and len(key) > _MAX_SIMPLE_KEY_LENGTH
                line = visit(item[key], (*path, key), line + is_long_key)
            return line

        visit(value, (), 1)
        return LocatedValue(value, lines)

    def _write_mapping(
        self, value: dict[str, Any], lines: list[str], indent: str, first_prefix: str
    ) -> None:
        """Append the lines of a mapping.

        The first line starts with `first_prefix`, which ends in `- ` if the mapping is a list item.
        The other keys start with `indent`.
        """
        line_start = first_prefix
        for key in sorted(value):
            item = value[key]
            line = line_start + self._format_key(key, indent)
            line_start = indent
            if type(item) is dict and item:
                lines.append(line)
                self._write_mapping(item, lines, indent + "  ", indent + "  ")
            elif type(item) is list and item:
                lines.append(line)
                self._write_list(item, lines, indent, indent)
            else:
                lines.append(f"{line} {self._format_scalar(item, indent)}")

    def _write_list(
        self, value: list[Any], lines: list[str], indent: str, first_prefix: str
    ) -> None:
        line_start = first_prefix
        for item in value:
            line = line_start + "- "
            line_start = indent
            if type(item) is dict and item:
                self._write_mapping(item, lines, indent + "  ", line)
            elif type(item) is list and item:
                self._write_list(item, lines, indent + "  ", line)
            else:
                lines.append(line + self._format_scalar(item, indent))

    def _format_key(self, key: str, indent: str) -> str:
        """Return `key:`, or YAML's explicit form `? key` with `:` on the next line if it's long."""
        if len(key) > _MAX_SIMPLE_KEY_LENGTH:
            return f"? {_quote(key)}\n{indent}:"
        return _quote(key) + ":"

    def _format_scalar(self, value: Any, indent: str) -> str:
        if type(value) is str:
            if "\n" in value and _can_be_literal_block(value):
                return _format_block(value, indent + "  ")
            if "\n" in value.strip("\n"):
                return _format_quoted_lines(value, indent + "  ")
            return _quote(value)
        if value is None:
            return "null"
        if isinstance(value, bool):
            return "true" if value else "false"
        if isinstance(value, dict | list):
            return "{}" if isinstance(value, dict) else "[]"
        return repr(value)


def _quote(text: str) -> str:
    """Return the text on one line, with quotes if it needs them."""
    return _quote_short(text) if len(text) <= _MAX_SIMPLE_KEY_LENGTH else _quote_any(text)


def _quote_any(text: str) -> str:
    if not text.isprintable():
        return _quote_with_escapes(text)
    if len(text) > _MAX_PLAIN_LENGTH or not _PLAIN.fullmatch(text):
        has_quote = "'" in text
        return f"'{text}'" if text and not has_quote else _quote_with_escapes(text)
    if type(resolve_scalar(text)) is not str or _SPECIAL_IN_YAML_1_1.fullmatch(text):
        return _quote_with_escapes(text)
    return text


_quote_short = lru_cache(maxsize=16_384)(_quote_any)


def _quote_with_escapes(text: str) -> str:
    return '"' + _NEEDS_ESCAPE.sub(_escape, text) + '"'


def _escape(match: re.Match[str]) -> str:
    character = match.group()
    if character in _ESCAPES:
        return _ESCAPES[character]
    if character.isprintable():
        return character
    code = ord(character)
    if code < 256:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 65536 else f"\\U{code:08x}"


def _format_quoted_lines(text: str, indent: str) -> str:
    """Format `text` as a double-quoted YAML string that spans several lines.

    This keeps diffs small for strings that can't be written as a block scalar (`|`).
    A backslash at the end of a line joins it with the next one.
    """
    lines = [_quote_with_escapes(line)[1:-1] for line in _LINE.findall(text)]
    lines = [_LEADING_SPACE.sub(r"\\ ", line) for line in lines]
    continuation = "\\\n" + indent
    return f'"{continuation.join(lines)}"'


def _can_be_literal_block(text: str) -> bool:
    """Return whether the text can be written as a `|` block, which has no escapes."""
    return text.replace("\n", "").replace("\t", "").isprintable() and text.strip(" \n") != ""


def _format_block(text: str, indent: str) -> str:
    """Format a `|` block scalar, with an indentation indicator if it begins with white space."""
    indentation = "2" if text[0] in " \n\t" else ""
    body = text.rstrip("\n")
    newlines = len(text) - len(body)
    chomping = {0: "-", 1: ""}.get(newlines, "+")
    lines = [indent + line if line else "" for line in body.split("\n")]
    trailing_blank_lines = [""] * (newlines - 1)
    return "\n".join([f"|{indentation}{chomping}", *lines, *trailing_blank_lines])
