"""Evaluate the expressions that say where a state is, as far as that works without Terraform.

Whatever can't be evaluated is UNKNOWN. It's a character, so that a template keeps its known parts:
`"${data.a.b.id}/network"` can't be the key of the database's state.
"""

import json
import posixpath
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from tree_sitter import Node

from foretell.terraform.graph.syntax import get_text, list_children
from foretell.text.patterns import find_all

UNKNOWN: Final = "\0"


class _Missing(str):
    """The value of an attribute that doesn't exist. It's unknown, except to `try`."""

    __slots__ = ()


_MISSING: Final = _Missing(UNKNOWN)
_STEPS: Final = ("get_attr", "index", "splat")
_WRAPPERS: Final = frozenset(
    {"expression", "literal_value", "collection_value", "template_expr", "operation", "for_expr"}
    | {"template_interpolation", "new_index", "for_cond"}
)
_TEMPLATES: Final = ("string_lit", "quoted_template")
_MAX_ITEMS: Final = 1000
_MAX_CHARACTERS: Final = 10_000


def is_known(value: Any) -> bool:
    """Return whether no part of a value is unknown."""
    if isinstance(value, dict):
        return is_known([*value, *value.values()])
    if isinstance(value, list):
        return all(map(is_known, value))
    return not isinstance(value, str) or UNKNOWN not in value


def may_be_equal(first: str, second: str) -> bool:
    """Return whether some values of their unknown parts make two texts equal."""
    if is_known(first) and is_known(second):
        return first == second
    left, right = sorted((first.split(UNKNOWN), second.split(UNKNOWN)), key=len)
    if len(left) > 1:
        starts = sorted((left[0], right[0]), key=len)
        ends = sorted((left[-1], right[-1]), key=len)
        return starts[1].startswith(starts[0]) and ends[1].endswith(ends[0])
    text, position = left[0], len(right[0])
    for part in right[1:-1]:
        if (position := text.find(part, position)) < 0:
            return False
        position += len(part)
    return text.startswith(right[0]) and text[position:].endswith(right[-1])


def convert_to_text(value: Any) -> str:
    """Return a value as a template shows it."""
    if isinstance(value, str):
        return value[:] if len(value) <= _MAX_CHARACTERS else UNKNOWN
    return json.dumps(value) if isinstance(value, int) else UNKNOWN


@dataclass(frozen=True, slots=True)
class Evaluator:
    """Evaluates expressions of one module. `directory` is Terraform's working directory.

    `names` has the values of `var`, `path`, `each` and so on. `local_values` are evaluated once.
    """

    names: Mapping[str, Any] = field(default_factory=dict)
    directory: str = UNKNOWN
    local_expressions: Mapping[str, Node] = field(default_factory=dict)
    local_values: dict[str, Any] = field(default_factory=dict)
    functions: Mapping[str, Callable[..., Any]] = field(default_factory=dict)
    """More functions, such as Terragrunt's. Their arguments may have unknown parts."""

    def bind(self, **names: Any) -> "Evaluator":
        """Return an evaluator that has more names."""
        return replace(self, names={**self.names, **names})

    def evaluate(self, node: Node | None, default: Any = None) -> Any:
        """Return a JSON value that may have unknown parts, or `default` if there is no node."""
        if node is None:
            return default
        try:
            return self._evaluate_term([node])
        except (ValueError, TypeError, LookupError, AttributeError, RecursionError):
            return UNKNOWN

    def _evaluate_term(self, nodes: Sequence[Node]) -> Any:
        """Evaluate a value that is followed by attributes and indexes."""
        first, *steps = nodes
        if first.type == "variable_expr" and get_text(first) == "local":
            value = self.evaluate_local(self._read_step(steps.pop(0)))
        else:
            value = self._evaluate_node(first)
        for step in steps:
            value = _get_item(value, self._read_step(step))
        return value

    def _evaluate_node(self, node: Node) -> Any:
        children = list_children(node)
        if node.type in _WRAPPERS:
            return self._evaluate_term(children)
        if node.type in ("numeric_lit", "bool_lit", "null_lit"):
            return json.loads(get_text(node))
        if node.type == "variable_expr":
            return self.names.get(get_text(node), UNKNOWN)
        if node.type in _TEMPLATES:
            return self._render(node, children)
        method = _METHODS.get(node.type)
        return method(self, node, children) if method else UNKNOWN

    def evaluate_local(self, name: str) -> Any:
        """Return the value of `local.NAME`. Raises KeyError if there is none."""
        if name not in self.local_values:
            self.local_values[name] = UNKNOWN  # ends a cycle
            self.local_values[name] = self.evaluate(self.local_expressions[name])
        return self.local_values[name]

    def _read_step(self, step: Node) -> Any:
        child = list_children(step)[0]
        if child.type == "legacy_index":
            return int(get_text(child)[1:])
        return get_text(child) if step.type == "get_attr" else self.evaluate(child)

    def _render(self, node: Node, parts: Sequence[Node]) -> Any:
        source, position, text = node.text or b"", 1, ""
        if b"~}" in source or b"${~" in source:
            return UNKNOWN
        interpolations = [part for part in parts if part.type != "template_literal"]
        for part in interpolations:
            own = (part.text or b"").lstrip()  # the grammar counts spaces before it
            end = part.end_byte - node.start_byte
            if len(own) == len(source) - 2:
                return self.evaluate(part)
            text += _unescape(source[position : end - len(own)])
            text, position = text + convert_to_text(self.evaluate(part)), end
        return text + _unescape(source[position:-1])

    def _build_tuple(self, _: Node, items: Sequence[Node]) -> Any:
        return [self.evaluate(item) for item in items]

    def _build_object(self, _: Node, elements: Sequence[Node]) -> Any:
        items = {}
        for key, value in map(list_children, elements):
            is_name = re.fullmatch(r"[\w-]+", get_text(key))
            name = get_text(key) if is_name else convert_to_text(self.evaluate(key))
            items[name] = self.evaluate(value)
        return items if is_known(list(items)) else UNKNOWN

    def _choose(self, _: Node, parts: Sequence[Node]) -> Any:
        condition = self.evaluate(parts[0])
        return self.evaluate(parts[1 if condition else 2]) if type(condition) is bool else UNKNOWN

    def _negate(self, _: Node, parts: Sequence[Node]) -> Any:
        value = self._evaluate_term(parts)
        return not value if type(value) is bool else UNKNOWN

    def _operate(self, node: Node, parts: Sequence[Node]) -> Any:
        (operator,) = (child.type for child in node.children if child.type in _OPERATORS)
        start = next(i for i, part in enumerate(parts) if i and part.type not in _STEPS)
        left, right = self._evaluate_term(parts[:start]), self._evaluate_term(parts[start:])
        # Terraform may have converted a variable to another type.
        is_comparable = type(left) is type(right) or left is None or right is None
        is_valid = is_comparable and is_known([left, right])
        return _OPERATORS[operator](left, right) if is_valid else UNKNOWN

    def _repeat(self, node: Node, parts: Sequence[Node]) -> Any:
        *names, collection = list_children(parts[0])
        results = [part for part in parts[1:] if part.type != "for_cond"]
        condition, rows = next((part for part in parts if part.type == "for_cond"), None), []
        for key, value in list_items(self.evaluate(collection), UNKNOWN):
            scope = self.bind(**dict(zip(map(get_text, names[::-1]), (value, key), strict=False)))
            if type(is_kept := scope.evaluate(condition, True)) is not bool:
                return UNKNOWN
            rows += [[scope.evaluate(result) for result in results]] if is_kept else []
        if node.type == "for_tuple_expr":
            return [value for (value,) in rows]
        items = {convert_to_text(key): value for key, value in rows}
        return items if is_known(list(items)) else UNKNOWN

    def _call(self, node: Node, parts: Sequence[Node]) -> Any:
        name = get_text(node).partition("(")[0].strip()
        nodes = list_children(parts[1]) if parts[1:] else []
        arguments = [self.evaluate(item) for item in nodes if item.type != "ellipsis"]
        if nodes and nodes[-1].type == "ellipsis":
            arguments += [value for _, value in list_items(arguments.pop(), UNKNOWN)]
        if name in self.functions:
            return self.functions[name](*arguments)
        if name == "abspath":
            return _make_absolute(self.directory, *arguments)
        if name in _PARTIAL_FUNCTIONS:
            return _PARTIAL_FUNCTIONS[name](*arguments)
        return _FUNCTIONS[name](*arguments) if is_known(arguments) else UNKNOWN


def list_items(collection: Any, list_key: str | None = None) -> Iterator[tuple[Any, Any]]:
    """Yield keys and values. A list's key is `list_key`, or else the value, as in a set.

    Raises TypeError if the collection is unknown or too large.
    """
    if not isinstance(collection, dict | list) or len(collection) > _MAX_ITEMS:
        raise TypeError("the collection is unknown")
    if isinstance(collection, dict):
        return iter(sorted(collection.items()))
    return ((list_key or value, value) for value in collection)


def _unescape(source: bytes) -> str:
    text: str = json.loads(b'"%s"' % source, strict=False)
    return text.replace("$${", "${").replace("%%{", "%{")


def _get_item(value: Any, key: Any) -> Any:
    if value is _MISSING:
        return _MISSING
    if isinstance(value, dict) and is_known(name := convert_to_text(key)):
        return value.get(name, _MISSING)
    return value[key] if isinstance(value, list) and type(key) is int else UNKNOWN


def _make_absolute(directory: str, path: str) -> str:
    """An unknown part may have slashes and `..`, so only the text after it is certain."""
    if is_known(path):
        return posixpath.normpath(posixpath.join(directory, path))
    end = path.rpartition(UNKNOWN)[2]
    return UNKNOWN + end.rpartition("./")[2].rpartition("//")[2]


def _try(*values: Any) -> Any:
    value = next((value for value in values if value is not _MISSING), UNKNOWN)
    return value if is_known(value) else UNKNOWN


def _format(template: str, *values: Any) -> str:
    first, *others = re.split(r"%[sdv]", template)
    if not is_known(template) or "%" in "".join((first, *others)):
        return UNKNOWN
    return first + "".join(convert_to_text(a) + b for a, b in zip(values, others, strict=True))


def _join(separator: str, values: Any) -> str:
    return separator.join(convert_to_text(value) for _, value in list_items(values))


_METHODS: Final[Mapping[str, Callable[[Evaluator, Node, Sequence[Node]], Any]]] = {
    "tuple": Evaluator._build_tuple,
    "object": Evaluator._build_object,
    "conditional": Evaluator._choose,
    "unary_operation": Evaluator._negate,
    "binary_operation": Evaluator._operate,
    "for_tuple_expr": Evaluator._repeat,
    "for_object_expr": Evaluator._repeat,
    "function_call": Evaluator._call,
}
_OPERATORS: Final[Mapping[str, Callable[[Any, Any], Any]]] = {
    "==": lambda left, right: left == right,
    "!=": lambda left, right: left != right,
    "&&": lambda left, right: left & right,
    "||": lambda left, right: left | right,
}
_PARTIAL_FUNCTIONS: Final[Mapping[str, Callable[..., Any]]] = {
    "try": _try,
    "format": _format,
    "join": _join,
    "lookup": lambda items, key, default=UNKNOWN: (
        items.get(key, default) if is_known(key) else UNKNOWN
    ),
    "merge": lambda *maps: {key: value for items in maps for key, value in items.items()},
}
"""Functions whose arguments may have unknown parts."""
_FUNCTIONS: Final[Mapping[str, Callable[..., Any]]] = {
    "basename": posixpath.basename,
    "coalesce": lambda *values: [value for value in values if value not in (None, "")][0],  # noqa: RUF015
    "concat": lambda *lists: [item for items in lists for item in items],
    "keys": sorted,
    "lower": str.lower,
    "regexall": lambda pattern, text: UNKNOWN if "(?P<" in pattern else find_all(pattern, text),
    "replace": lambda text, old, new: UNKNOWN if old[:1] == "/" else text.replace(old, new),
    "split": lambda separator, text: text.split(separator),
    "tomap": dict,
    "toset": lambda values: sorted(set(values)),
    "tostring": convert_to_text,
    "trim": str.strip,
    "trimprefix": str.removeprefix,
    "trimsuffix": str.removesuffix,
    "upper": str.upper,
}
