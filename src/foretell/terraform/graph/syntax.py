"""Parse configuration and variables files, in HCL's native syntax and in its JSON syntax."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any, Final

import tree_sitter_hcl
from tree_sitter import Language, Node, Parser

from foretell.errors import AgentRejected
from foretell.terraform.hcl import format_literal

_LANGUAGE: Final = Language(tree_sitter_hcl.language())
_LABEL_COUNTS: Final[Mapping[str, Mapping[str, int]]] = {
    "": {"data": 2, "module": 1, "variable": 1, "output": 1, "locals": 0, "terraform": 0},
    "terraform": {"backend": 1},
}
"""The blocks that Foretell reads in a JSON file, by the type of the block around them."""
_MAX_DEPTH: Final = 400
"""In nodes of the syntax tree. A block takes two, and an object four."""
_TEMPLATE_TOKEN: Final = re.compile(r"(\$\$\{|%%\{|[$%]?\{|\})")


@dataclass(frozen=True, slots=True)
class HclBlock:
    """A block, or a whole file, whose `type` is "". `attributes` has unevaluated expressions."""

    type: str
    labels: tuple[str, ...]
    attributes: Mapping[str, Node]
    blocks: tuple["HclBlock", ...]


def parse_file(text: str) -> HclBlock | None:
    """Parse a file in the native syntax. Return None if it's invalid, or nested too deeply."""
    root = _parse_tree(text)
    return None if root.has_error or _exceeds_depth(root) else _read_block(root, "", ())


def is_too_deep(text: str) -> bool:
    """Return whether a file in either syntax is nested too deeply to be read."""
    return _exceeds_depth(_parse_tree(text))


def _parse_tree(text: str) -> Node:
    return Parser(_LANGUAGE).parse(f"{text}\n".encode(errors="replace")).root_node


def _exceeds_depth(root: Node) -> bool:
    level = [root]
    for remaining in range(_MAX_DEPTH, 0, -1):
        level = [node for up in level if up.descendant_count > remaining for node in up.children]
        if not level:
            return False
    return True


@cache
def parse_expression(text: str) -> Node:
    """Parse an expression of Foretell's own."""
    file = parse_file(f"value = {text}")
    assert file is not None, "the expression is valid"
    return file.attributes["value"]


def get_text(node: Node) -> str:
    """Return the source of a node."""
    return (node.text or b"").decode(errors="replace")


def list_children(node: Node) -> list[Node]:
    """Return the named children, without comments and delimiters."""
    return [
        child
        for child in node.named_children
        if child.type != "comment" and not child.type.endswith(("_start", "_end"))
    ]


def list_attributes(blocks: Iterable[HclBlock]) -> Iterator[tuple[str, Node]]:
    """Yield the names and expressions in blocks, at any depth."""
    for block in blocks:
        yield from block.attributes.items()
        yield from list_attributes(block.blocks)


def convert_to_native(name: str, text: str, *, has_variables: bool = False) -> str:
    """Return a file in the native syntax. Invalid JSON is returned as it is, so it won't parse."""
    if not name.endswith(".json"):
        return text
    try:
        document = json.loads(text)
        if has_variables:  # their strings aren't templates
            return "".join(f"{key} = {format_literal(document[key], key)}\n" for key in document)
        return _convert_body(document, "")
    except (ValueError, TypeError, AttributeError, RecursionError, AgentRejected):
        return f"! {text}"


def _read_block(node: Node, block_type: str, labels: tuple[str, ...]) -> HclBlock:
    attributes, blocks = {}, []
    bodies = (child for child in node.named_children if child.type == "body")
    for item in (item for body in bodies for item in list_children(body)):
        first, *others = list_children(item)
        if item.type == "attribute":
            attributes[get_text(first)] = others[0]
        else:
            names = tuple(get_text(label).strip('"') for label in others if label.type != "body")
            blocks.append(_read_block(item, get_text(first), names))
    return HclBlock(block_type, labels, attributes, tuple(blocks))


def _convert_body(body: Mapping[str, Any], block_type: str) -> str:
    """Source: HCL's json/spec.md, "Structural Elements"."""
    counts = _LABEL_COUNTS.get(block_type, {})
    return "".join(
        "".join(_convert_blocks(key, (), value, counts[key]))
        if key in counts
        else f"{key} = {_convert_value(value)}\n"
        for key, value in body.items()
        if key != "//"
    )


def _convert_blocks(
    block_type: str, labels: tuple[str, ...], content: Any, label_count: int
) -> Iterator[str]:
    for item in content if isinstance(content, list) else [content]:
        if len(labels) == label_count:
            header = " ".join((block_type, *map(json.dumps, labels)))
            yield f"{header} {{\n{_convert_body(item, block_type)}}}\n"
        else:
            for label, value in item.items():
                yield from _convert_blocks(block_type, (*labels, label), value, label_count)


def _convert_value(value: Any) -> str:
    match value:
        case str():
            return _convert_template(value)
        case list():
            return f"[{', '.join(map(_convert_value, value))}]"
        case dict():
            items = (f"{_convert_value(key)} = {_convert_value(value[key])}" for key in value)
            return f"{{{', '.join(items)}}}"
        case _:
            return json.dumps(value)


def _convert_template(template: str) -> str:
    """Quote a template. Only the text outside of `${…}` and `%{…}` is escaped."""
    depth, parts = 0, []
    for token in _TEMPLATE_TOKEN.split(template):
        parts.append(token if depth else json.dumps(token, ensure_ascii=False)[1:-1])
        if token in ("${", "%{") or (depth and token == "{"):
            depth += 1
        elif depth and token == "}":
            depth -= 1
    return f'"{"".join(parts)}"'
