"""Read a Rego module's syntax tree: its package, its rules, and its references.

The tree is the result of OPA's `rego.parse_module`. It has no line numbers, so a reference is
looked up in the text.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

Segment = str | int | None
"""One step of a path: the key for `.name`, `_ANY_INDEX` for `[_]` or `[3]`, and None for `[x]`."""
RefPath = tuple[Segment, ...]
_ANY_INDEX: Final = 0
_UNKNOWN_PATH: Final[RefPath] = ()
"""The path of a variable that isn't bound to a reference."""

FORBIDDEN_FUNCTIONS: Final = {
    "http.send": "rules can't access the network",
    "net.lookup_ip_addr": "rules can't access the network",
    "json.match_schema": "a schema can refer to files and URLs",
    "json.verify_schema": "a schema can refer to files and URLs",
}

_DENY: Final = re.compile(r"(deny|violation)(_[a-zA-Z0-9]+)*")
_WARN: Final = re.compile(r"warn(_[a-zA-Z0-9]+)*")
_PACKAGE: Final = re.compile(r"\A(?>\s|#[^\n]*\n)*+package\s+")


@dataclass(frozen=True, slots=True)
class Reference:
    """A reference in a rule, such as `change.after`.

    Suppose that the rule has `some change in input.manifest.changes`. Then `literal_path` is
    `change.after`, as written, and `path` is `input.manifest.changes[_].after`.
    `variable_path_length` is the number of segments that replaced the variable, here 4. If the
    variable's value isn't known, `path` is ().
    """

    literal_path: RefPath
    path: RefPath
    variable_path_length: int


@dataclass(frozen=True, slots=True)
class Module:
    """A parsed Rego module. `rules` are the names of all rules except functions."""

    text: str
    package: tuple[str, ...]
    rules: Sequence[str]
    functions: Sequence[str]
    references: Sequence[Reference]
    replaces_input: bool

    @property
    def deny_rules(self) -> list[str]:
        """The names of the `deny` and `violation` rules, by Conftest's naming convention."""
        return [name for name in self.rules if _DENY.fullmatch(name)]

    @property
    def warn_rules(self) -> list[str]:
        return [name for name in self.rules if _WARN.fullmatch(name)]

    @property
    def can_rename_package(self) -> bool:
        """Return whether the module behaves the same in another package."""
        depends_on_package = any(
            reference.literal_path[0] == "data"
            or reference.literal_path[:2] == ("rego", "metadata")
            for reference in self.references
        )
        return not depends_on_package and _PACKAGE.match(self.text) is not None

    def with_package_prefix(self, name: str) -> "Module":
        """Return a copy with the package renamed to `name.PACKAGE`. Line numbers don't change."""
        text = _PACKAGE.sub(lambda match: f"{match[0]}{name}.", self.text, count=1)
        return replace(self, text=text, package=(self.package[0], name, *self.package[1:]))

    def format_rule_reference(self, rule: str) -> str:
        """Return the query for one of this module's rules, such as `data["main"]["deny"]`."""
        return "data" + "".join(f"[{json.dumps(part)}]" for part in (*self.package[1:], rule))

    def format_rule_entry(self, rule: str) -> str:
        """Return a query's map entry from a rule's name to `[value]`, or `[]` if it's undefined.

        Without the list, one undefined rule would make the whole query undefined.
        """
        return f"{json.dumps(rule)}: [x | x := {self.format_rule_reference(rule)}]"

    def find_line(self, reference: Reference) -> int:
        """Return the number of the first line that contains the whole reference, or 0."""
        first, *segments = reference.literal_path
        pattern = re.escape(str(first)) + "".join(map(_make_segment_pattern, segments))
        for number, line in enumerate(self.text.split("\n"), 1):
            if re.search(rf"(?<![\w.]){pattern}(?!\w)", line.partition("#")[0]):
                return number
        return 0


def _make_segment_pattern(segment: Segment) -> str:
    """Return a regular expression for one segment of a reference: `.key`, `["key"]` or `[...]`."""
    if isinstance(segment, str):
        key = re.escape(segment)
        return rf"(?:\.{key}|\[[\"`]{key}[\"`]\])"
    return r"\[[^\]]*\]"


def read_module(tree: Mapping[str, Any], text: str) -> Module:
    """Build a Module from a syntax tree. Raises RecursionError if it's nested too deeply."""
    rules = tree.get("rules", [])
    bindings: dict[str, RefPath] = {}
    references = []
    for entry in tree.get("imports", []):
        path = _read_path(entry["path"])
        bindings[entry.get("alias") or str(path[-1])] = path
        references.append(Reference(path, path, 1))
    references += _read_references(rules, bindings)
    policy_rules = [rule for rule in rules if not rule["head"].get("name", "").startswith("test_")]
    heads = [rule["head"] for rule in rules]
    return Module(
        text=text,
        package=tuple(part["value"] for part in tree["package"]["path"]),
        rules=list(dict.fromkeys(head["ref"][0]["value"] for head in heads if "args" not in head)),
        functions=[head["ref"][0]["value"] for head in heads if "args" in head],
        references=references,
        replaces_input=_replaces_input(policy_rules),
    )


def _read_references(node: Any, bindings: Mapping[str, RefPath]) -> Iterator[Reference]:
    """Yield the references in a node. `bindings` maps the variables in scope to their paths."""
    if isinstance(node, list):
        for item in node:
            yield from _read_references(item, bindings)
    elif isinstance(node, dict) and "body" in node:
        yield from _read_body(node, bindings)
    elif isinstance(node, dict):
        if node.get("type") == "ref" and (path := _read_path(node)):
            yield _expand_variable(path, bindings)
        if path := _read_object_get(node.get("terms") or node.get("value")):
            yield replace(_expand_variable(path, bindings), literal_path=path[:-1])
        for value in node.values():
            yield from _read_references(value, bindings)


def _read_object_get(call: Any) -> RefPath:
    """Return the path `a.b.key` for the call `object.get(a.b, "key", …)`, and otherwise ()."""
    match call:
        case [function, parent, {"type": "string", "value": key}, _]:
            path = _read_path(parent)
            return (*path, key) if path and _read_path(function) == ("object", "get") else ()
        case _:
            return ()


def _read_body(node: Mapping[str, Any], bindings: Mapping[str, RefPath]) -> Iterator[Reference]:
    """Yield the references in a rule, comprehension or `every`. Each opens a new variable scope."""
    # `declared` pairs each declaration, such as `x` or `[key, value]`, with the path of its value.
    function_args = node.get("head", {}).get("args")
    declared: list[tuple[Any, RefPath]] = [(function_args, _UNKNOWN_PATH)]
    if "domain" in node:  # every key, value in domain { … }
        declared.append(([node["key"], node["value"]], _UNKNOWN_PATH))
    for expression in node["body"]:
        declared += _read_declarations(expression["terms"])
    scope = dict(bindings)
    for pattern, _ in declared:  # local variables shadow outer ones
        scope |= dict.fromkeys(_find_bound_variables(pattern), _UNKNOWN_PATH)
    for pattern, path in declared:
        if path and isinstance(pattern, dict) and pattern["type"] == "var":
            scope[pattern["value"]] = _expand_variable(path, scope).path
        if path and path[-1] == _ANY_INDEX:
            # `some x in input.a` reads `input.a[_]`, although the source only says `input.a`.
            yield replace(_expand_variable(path, scope), literal_path=path[:-1])
    for key, value in node.items():
        # The domain of `every` and an `else` branch are outside the body's scope.
        yield from _read_references(value, bindings if key in ("domain", "else") else scope)


def _read_declarations(terms: Any) -> list[tuple[Any, RefPath]]:
    """Return the variables or patterns that `some` or `:=` declares, each with its value's path."""
    match terms:
        case {"symbols": [{"type": "call", "value": [_, *keys, value, collection]}]}:
            path = _read_path(collection)
            return [(keys, _UNKNOWN_PATH), (value, (*path, _ANY_INDEX) if path else _UNKNOWN_PATH)]
        case {"symbols": symbols}:
            return [(symbols, _UNKNOWN_PATH)]
        case [{"type": "ref", "value": [{"value": "assign"}]}, pattern, value]:
            return [(pattern, _read_path(value))]
        case _:
            return []


def _find_bound_variables(pattern: Any) -> Iterator[str]:
    """Yield the variable names in the syntax tree of a pattern such as `[key, value]`."""
    match pattern:
        case {"type": "var", "value": name}:
            yield name
        case {"type": "ref"}:
            pass
        case {"value": [*children]} | [*children]:
            for child in children:
                yield from _find_bound_variables(child)
        case _:
            pass


def _read_path(term: Any) -> RefPath:
    """Return the path of a reference, or () for any other term."""
    match term:
        case {"type": "var", "value": name}:
            return (name,)
        case {"type": "ref", "value": [{"type": "var", "value": name}, *segments]}:
            return (name, *map(_read_segment, segments))
        case _:
            return ()


def _read_segment(term: Any) -> Segment:
    """Return one segment of a reference: its key, `_ANY_INDEX`, or None if it's computed."""
    match term:
        case {"type": "string", "value": key}:
            return str(key)
        case {"type": "number"}:
            return _ANY_INDEX
        case {"type": "var", "value": name} if name.startswith("$"):  # the wildcard `_`
            return _ANY_INDEX
        case _:
            return None


def _expand_variable(path: RefPath, bindings: Mapping[str, RefPath]) -> Reference:
    """Replace the variable at the start of `path` with the path that it's bound to."""
    variable, *segments = path
    prefix = bindings.get(str(variable), (variable,))
    return Reference(path, (*prefix, *segments) if prefix else _UNKNOWN_PATH, len(prefix))


def _replaces_input(node: Any) -> bool:
    """Return whether the node has `with input as …`. Then the fields of `input` are unknown."""
    if isinstance(node, list):
        return any(map(_replaces_input, node))
    if not isinstance(node, dict):
        return False
    targets = (_read_path(entry["target"])[:1] for entry in node.get("with", ()))
    return ("input",) in targets or any(map(_replaces_input, node.values()))
