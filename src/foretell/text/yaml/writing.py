"""Write values as canonical YAML.

Equal values give equal text, and Kubernetes parses that text to the same values.

The layout is that of kubectl: sorted keys, lists without indentation below their key, and multiline
text as a literal block. `quoting.py` formats the scalars.
"""

from typing import Any

from foretell.text.diff.fields import LocatedValue
from foretell.text.nested import FieldPath
from foretell.text.yaml.quoting import format_scalar, quote

_MAX_SIMPLE_KEY_LENGTH = 128
"""YAML limits the length of `key:`. A longer key is written as `? key`, with `:` on a new line."""


def dump(value: Any) -> str:
    """Return the canonical YAML of one document. It ends with a newline.

    >>> print(dump({"ports": [{"port": 80, "name": "http"}], "debug": "no"}), end="")
    debug: "no"
    ports:
    - name: http
      port: 80
    """
    lines: list[str] = []
    if type(value) is dict and value:
        _write_mapping(value, lines, indent="", first_prefix="")
    elif type(value) is list and value:
        _write_list(value, lines, indent="", first_prefix="")
    else:
        lines.append(format_scalar(value, indent=""))
    lines.append("")
    return "\n".join(lines)


def locate_fields(value: Any) -> LocatedValue:
    """Return `value` with the line, from 1, of each of its fields in the text of `dump`.

    It counts lines without writing the document. `test_each_field_is_located_on_its_line` checks
    that the result agrees with `dump`.
    """
    lines: dict[FieldPath, int] = {}

    def visit(node: Any, path: FieldPath, line: int) -> int:
        """Record the node that starts on `line`, and return the line after it."""
        lines[path] = line
        if type(node) not in (dict, list) or not node:
            return line + 1 + format_scalar(node, "").count("\n")

        # Children start on the line below `key:`, but on the same line as a list's `- `.
        if path and isinstance(path[-1], str):
            line += 1
        keys = sorted(node) if type(node) is dict else range(len(node))
        for key in keys:
            if isinstance(key, str) and len(key) > _MAX_SIMPLE_KEY_LENGTH:
                line += 1
            line = visit(node[key], (*path, key), line)
        return line

    visit(value, path=(), line=1)
    return LocatedValue(value, lines)


def _write_mapping(value: dict[str, Any], lines: list[str], indent: str, first_prefix: str) -> None:
    """Append the lines of a mapping.

    The first line starts with `first_prefix`, which ends in `- ` if the mapping is a list item.
    The other keys start with `indent`.
    """
    line_start = first_prefix
    for key in sorted(value):
        child = value[key]
        if len(key) > _MAX_SIMPLE_KEY_LENGTH:
            line = f"{line_start}? {quote(key)}\n{indent}:"
        else:
            line = f"{line_start}{quote(key)}:"
        line_start = indent

        if type(child) is dict and child:
            lines.append(line)
            _write_mapping(child, lines, indent=indent + "  ", first_prefix=indent + "  ")
        elif type(child) is list and child:
            lines.append(line)
            _write_list(child, lines, indent=indent, first_prefix=indent)
        else:
            lines.append(f"{line} {format_scalar(child, indent)}")


def _write_list(value: list[Any], lines: list[str], indent: str, first_prefix: str) -> None:
    line_start = first_prefix
    for child in value:
        line = line_start + "- "
        line_start = indent
        if type(child) is dict and child:
            _write_mapping(child, lines, indent=indent + "  ", first_prefix=line)
        elif type(child) is list and child:
            _write_list(child, lines, indent=indent + "  ", first_prefix=line)
        else:
            lines.append(line + format_scalar(child, indent))
