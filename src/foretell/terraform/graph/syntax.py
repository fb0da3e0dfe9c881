"""Parse Terraform and Terragrunt files into blocks with unevaluated expressions.

An expression is a tree-sitter `Node`, which `expressions.py` can evaluate. Files in HCL's JSON
syntax, such as `main.tf.json`, are first converted to the native syntax, so that the other modules
only handle one syntax.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Any, Final

import tree_sitter_hcl
from tree_sitter import Language, Node, Parser

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.terraform.hcl import format_literal
from foretell.text.memo import remember_texts

_LANGUAGE: Final = Language(tree_sitter_hcl.language())
_FILE: Final = ""
"""The block type that stands for a whole file."""
_LABEL_COUNTS: Final[Mapping[str, Mapping[str, int]]] = {
    _FILE: {"data": 2, "module": 1, "variable": 1, "output": 1, "locals": 0, "terraform": 0},
    "terraform": {"backend": 1, "cloud": 0},
}
"""The number of labels of each block type that is converted from JSON, by the enclosing type.

Blocks and attributes look alike in JSON. A key that isn't listed here becomes an attribute.
"""
_JSON_COMMENT_KEY: Final = "//"
MAX_DEPTH: Final = 400
"""In levels of the syntax tree. A nested block takes two levels, and a nested object four."""
_TEMPLATE_TOKEN: Final = re.compile(r"(\$\$\{|%%\{|[$%]?\{|\})")
"""The escapes `$${` and `%%{`, the openers `${` and `%{`, and plain braces."""
_COMMENT_LINE: Final = re.compile(r"(?m)^[ \t]*+(?:#|//)(?!.*\$\{).*")


class HclBlock(Frozen):
    """A block, or a whole file, whose `type` is "". `attributes` has unevaluated expressions."""

    type: str
    labels: tuple[str, ...]
    attributes: Mapping[str, Node]
    blocks: tuple[HclBlock, ...]


@remember_texts(500_000)  # a tree takes about a hundred times the memory of its text
def parse_file(text: str) -> HclBlock | None:
    """Parse a file in the native syntax. Return None if it's invalid, or nested too deeply."""
    root = _parse_tree(text)
    if root.has_error or _exceeds_depth(root):
        return None
    return _read_block(root, _FILE, labels=())


def is_too_deep(text: str) -> bool:
    """Return whether a file in either syntax is nested too deeply to be read."""
    return _exceeds_depth(_parse_tree(text))


def _parse_tree(text: str) -> Node:
    return Parser(_LANGUAGE).parse(f"{text}\n".encode(errors="replace")).root_node


def _exceeds_depth(root: Node) -> bool:
    level = [root]
    for remaining in range(MAX_DEPTH, 0, -1):
        # A node with few descendants can't reach the limit, so most of the tree is skipped.
        large_nodes = (node for node in level if node.descendant_count > remaining)
        level = [child for node in large_nodes for child in node.children]
        if not level:
            return False
    return True


@cache
def parse_expression(text: str) -> Node:
    """Parse an expression that is a constant in Foretell's code, and therefore valid."""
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


def collect_locals(file: HclBlock) -> dict[str, Node]:
    """Return the expressions in all `locals` blocks of a file, by name."""
    blocks = (block for block in file.blocks if block.type == "locals")
    return {name: node for block in blocks for name, node in block.attributes.items()}


def remove_comment_lines(text: str) -> str:
    """Blank out lines that are only a comment.

    A line with `${` is kept, because in a heredoc it is no comment, and gets evaluated.

    >>> remove_comment_lines("# uses var.a"), remove_comment_lines("# uses ${var.a}")
    ('', '# uses ${var.a}')
    """
    return _COMMENT_LINE.sub("", text)


def convert_to_native(name: str, text: str, *, has_variables: bool = False) -> str:
    """Return a file in the native syntax. For invalid JSON, return a text that won't parse.

    Args:
        name: The file's name. Only a `.json` file is converted.
        has_variables: The file holds plain values, like a `.tfvars.json`, so `${` in its strings
            doesn't start an interpolation.

    >>> print(convert_to_native("main.tf.json", '{"output": {"id": {"value": "${var.id}"}}}'))
    output "id" {
    value = "${var.id}"
    }
    <BLANKLINE>
    """
    if not name.endswith(".json"):
        return text
    try:
        document = json.loads(text)
        if has_variables:
            return "".join(f"{key} = {format_literal(document[key], key)}\n" for key in document)
        return _convert_body(document, _FILE)
    except ValueError, TypeError, AttributeError, RecursionError, AgentRejected:
        return f"! {text}"  # the `!` is a syntax error


def _read_block(node: Node, block_type: str, labels: tuple[str, ...]) -> HclBlock:
    bodies = [child for child in node.named_children if child.type == "body"]
    statements = [statement for body in bodies for statement in list_children(body)]

    attributes = {}
    blocks = []
    for statement in statements:
        # The children are `NAME EXPRESSION` for an attribute, and `TYPE LABEL… BODY` for a block.
        identifier, *rest = list_children(statement)
        if statement.type == "attribute":
            attributes[get_text(identifier)] = rest[0]
        else:
            child_labels = tuple(get_text(part).strip('"') for part in rest if part.type != "body")
            blocks.append(_read_block(statement, get_text(identifier), child_labels))
    return HclBlock(block_type, labels, attributes, tuple(blocks))


def _convert_body(body: Mapping[str, Any], block_type: str) -> str:
    """Convert the content of a block (HCL's json/spec.md, "Structural Elements")."""
    label_counts = _LABEL_COUNTS.get(block_type, {})
    statements: list[str] = []
    for key, value in body.items():
        if key in label_counts:
            statements.extend(_convert_blocks(key, (), value, label_counts[key]))
        elif key != _JSON_COMMENT_KEY:
            statements.append(f"{key} = {_convert_value(value)}\n")
    return "".join(statements)


def _convert_blocks(
    block_type: str, labels: tuple[str, ...], content: Any, label_count: int
) -> Iterator[str]:
    """Yield the blocks in `content`, which has one level of objects for each remaining label."""
    json_objects = content if isinstance(content, list) else [content]
    for json_object in json_objects:
        if len(labels) == label_count:
            header = " ".join((block_type, *map(json.dumps, labels)))
            yield f"{header} {{\n{_convert_body(json_object, block_type)}}}\n"
        else:
            for label, value in json_object.items():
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
    depth = 0  # the number of open braces, from the outermost `${` or `%{` on
    parts = []
    for token in _TEMPLATE_TOKEN.split(template):
        parts.append(token if depth else json.dumps(token, ensure_ascii=False)[1:-1])
        if token in ("${", "%{") or (depth and token == "{"):
            depth += 1
        elif depth and token == "}":
            depth -= 1
    return f'"{"".join(parts)}"'
