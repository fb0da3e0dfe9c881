"""Write settings as compact lines of YAML, for the lists that people check and correct."""

import json
import re
from collections.abc import Iterable

from foretell.text.yaml.writing import dump

_INDENT = "  "
_PLAIN_TEXT = re.compile(r"[\w./][\w./-]*+")


def format_pair(key: str, value: object, width: int) -> list[str]:
    """Return the lines of a key and its value, which is in block style if it exceeds `width`."""
    name = format_flow(key)
    inner_width = width - len(_INDENT)
    line = f"{name}: {format_flow(value)}"
    if len(line) > width and (block := _format_block(value, inner_width)):
        return [f"{name}:", *_indent(block)]
    return [line]


def _format_block(value: object, width: int) -> list[str]:
    """Return a map or list in block style. Scalars, `{}` and `[]` have none, and give no lines."""
    lines = []
    if isinstance(value, dict):
        for key, child in value.items():
            lines += format_pair(key, child, width)
    elif isinstance(value, list):
        inner_width = width - len("- ")
        for element in value:
            flow = format_flow(element)
            block = _format_block(element, inner_width) if len(flow) > inner_width else []
            first, *rest = block or [flow]
            lines += [f"- {first}", *_indent(rest)]
    return lines


def _indent(lines: Iterable[str]) -> list[str]:
    return [_INDENT + line for line in lines]


def format_flow(value: object) -> str:
    """Return YAML on one line, quoting the strings that YAML could misread.

    >>> print(format_flow({"environments": ["prod", "true", "{{ name }}"]}))
    {environments: [prod, "true", "{{ name }}"]}
    """
    if isinstance(value, dict):
        pairs = (f"{format_flow(key)}: {format_flow(child)}" for key, child in value.items())
        return f"{{{', '.join(pairs)}}}"
    if isinstance(value, list):
        return f"[{', '.join(map(format_flow, value))}]"
    if isinstance(value, str) and _PLAIN_TEXT.fullmatch(value) and dump(value).strip() == value:
        return str(value)
    return json.dumps(value, ensure_ascii=not str(value).isprintable())
