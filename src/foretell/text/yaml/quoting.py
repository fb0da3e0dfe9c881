"""Format scalars for YAML output, with quotes only where they are needed.

Text is quoted if a YAML reader could misread it. Characters that a reviewer can't see, such as
bidirectional marks, are escaped.
"""

import re
from functools import lru_cache

from foretell.text.yaml.scalar import resolve_scalar

_PLAIN = re.compile(
    r"(?!---|\.\.\.)"  # not a document marker
    r"(?:[A-Za-z0-9_/.$(+~^;\\<\u00a1-\U0010ffff]|-(?=[^ ]))"  # no indicator such as `*` or `- `
    r"(?:[^ :#\n\t]|:(?=[^ \n])| (?=[^#])|(?<! )#)*"  # no `: ` or ` #`, and no final `:` or space
)
"""Text that is valid YAML syntax without quotes."""
_SPECIAL_IN_YAML_1_1 = re.compile(
    r"[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?"  # a number with base 60
    r"|[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}.*"  # a date
    r"|<<"  # the merge key
    r"|[-+]?\.(?:inf|Inf|INF|nan|NaN|NAN)"  # infinity, or not a number
    r"|0[oO][0-9]+"  # looks like an octal number
)
_ESCAPES = {'"': '\\"', "\\": "\\\\", "\n": "\\n", "\t": "\\t", "\r": "\\r", "\0": "\\0"}
_MAY_NEED_ESCAPE = re.compile(r'["\\]|[^ -~]')
_LINE = re.compile(r"[^\n]*\n|[^\n]+")
_LEADING_SPACE = re.compile(r"\A ")
_INDENT = "  "
_MAX_CACHED_LENGTH = 128
_MAX_PLAIN_LENGTH = 4096
"""Longer strings are always quoted, because matching `_PLAIN` takes memory for each character."""


def format_scalar(value: object, indent: str) -> str:
    """Format a scalar, or an empty map or list. `indent` is that of its key or its `- `."""
    if type(value) is str:
        if "\n" in value and _can_be_literal_block(value):
            return _format_block(value, indent + _INDENT)
        has_inner_newline = "\n" in value.strip("\n")
        if has_inner_newline:
            return _format_quoted_lines(value, indent + _INDENT)
        return quote(value)
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, dict | list):
        return "{}" if isinstance(value, dict) else "[]"
    return repr(value)


def quote(text: str) -> str:
    """Return the text on one line, with quotes if it needs them.

    >>> print(quote("nginx:1.27"), quote("*.example.com"), quote("1.27"))
    nginx:1.27 '*.example.com' "1.27"
    """
    return _quote_cached(text) if len(text) <= _MAX_CACHED_LENGTH else _quote_uncached(text)


def _quote_uncached(text: str) -> str:
    if not text or not text.isprintable():
        return _quote_with_escapes(text)
    if len(text) > _MAX_PLAIN_LENGTH or not _PLAIN.fullmatch(text):
        return _quote_with_escapes(text) if "'" in text else f"'{text}'"
    # The syntax needs no quotes, but `true` or `12:30` could be read as another type.
    if type(resolve_scalar(text)) is not str or _SPECIAL_IN_YAML_1_1.fullmatch(text):
        return _quote_with_escapes(text)
    return text


_quote_cached = lru_cache(maxsize=16_384)(_quote_uncached)


def _quote_with_escapes(text: str) -> str:
    return '"' + _MAY_NEED_ESCAPE.sub(_escape, text) + '"'


def _escape(match: re.Match[str]) -> str:
    character = match.group()
    if character in _ESCAPES:
        return _ESCAPES[character]
    if character.isprintable():
        return character
    code = ord(character)
    if code <= 0xFF:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"


def _format_quoted_lines(text: str, indent: str) -> str:
    """Format `text` as a double-quoted YAML string that spans several lines.

    This keeps diffs small for strings that can't be written as a block scalar (`|`).
    A backslash at the end of a line joins it with the next one.
    """
    lines = [_MAY_NEED_ESCAPE.sub(_escape, line) for line in _LINE.findall(text)]
    # An unescaped leading space would be dropped as indentation.
    lines = [_LEADING_SPACE.sub(r"\\ ", line) for line in lines]
    continuation = "\\\n" + indent
    return f'"{continuation.join(lines)}"'


def _can_be_literal_block(text: str) -> bool:
    """Return whether the text can be written as a `|` block, which has no escapes."""
    return text.replace("\n", "").replace("\t", "").isprintable() and text.strip(" \n") != ""


def _format_block(text: str, indent: str) -> str:
    """Format a `|` block scalar."""
    # YAML infers the indentation from the first line, so state it if that starts with white space.
    indentation = str(len(_INDENT)) if text[0] in " \n\t" else ""

    # The chomping indicator preserves the final newlines: `|-` none, `|` one, and `|+` all.
    body = text.rstrip("\n")
    newlines = len(text) - len(body)
    chomping = {0: "-", 1: ""}.get(newlines, "+")

    lines = [indent + line if line else "" for line in body.split("\n")]
    trailing_blank_lines = [""] * (newlines - 1)
    return "\n".join([f"|{indentation}{chomping}", *lines, *trailing_blank_lines])
