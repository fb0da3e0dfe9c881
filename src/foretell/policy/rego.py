"""Read a Rego module's syntax tree: its package, its rules, and its references.

A *reference* is a dotted name, such as `input.plan.changes` or the function `http.send`. Other
modules check the references of an untrusted rule before it runs: for `FORBIDDEN_FUNCTIONS`, and for
fields that don't exist. A reference that is missed here escapes those checks. So the search visits
every node of the tree, whatever its type.

The tree is JSON from OPA. To see one, run `opa parse --format=json FILE`. `input.a[_]` becomes:

    {"type": "ref", "value": [{"type": "var", "value": "input"},
                              {"type": "string", "value": "a"},
                              {"type": "var", "value": "$0"}]}

This module reduces that to the *path* `("input", "a", _ANY_INDEX)`. The tree has no line numbers,
so `Module.find_line` searches the text.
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
"""The path of a value that isn't a reference, such as a literal or the result of a call."""
_Bindings = Mapping[str, RefPath]
"""The variables in scope, each with the path of its value."""

FORBIDDEN_FUNCTIONS: Final = {
    "http.send": "rules can't access the network",
    "net.lookup_ip_addr": "rules can't access the network",
    "json.match_schema": "a schema can refer to files and URLs",
    "json.verify_schema": "a schema can refer to files and URLs",
}

_DENY: Final = re.compile(r"(deny|violation)(_[a-zA-Z0-9]+)*")
_WARN: Final = re.compile(r"warn(_[a-zA-Z0-9]+)*")
_PACKAGE: Final = re.compile(r"\A(?>\s|#[^\n]*\n)*+package\s+")
"""The start of a module up to its package name. Only whitespace and comments may come before."""


@dataclass(frozen=True, slots=True)
class Reference:
    """A reference in a rule, such as `change.after`.

    The examples assume that the rule also has `some change in input.manifest.changes`.

    Attributes:
        literal_path: The reference as it's written: `change.after`.
        path: The same with its variable expanded: `input.manifest.changes[_].after`. It's () if
            the variable's value is unknown.
        variable_path_length: The number of segments that replaced the variable, here 4.
    """

    literal_path: RefPath
    path: RefPath
    variable_path_length: int


@dataclass(frozen=True, slots=True)
class Module:
    """A parsed Rego module.

    Attributes:
        package: The package's full path, such as `("data", "main")` for `package main`.
        rules: The names of all rules except functions.
        replaces_input: Whether a rule other than a test has `with input as …`.
    """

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
        """Whether the module behaves the same in another package."""
        depends_on_package = any(
            reference.literal_path[0] == "data"
            or reference.literal_path[:2] == ("rego", "metadata")
            for reference in self.references
        )
        return not depends_on_package and _PACKAGE.match(self.text) is not None

    def with_package_prefix(self, name: str) -> "Module":
        r"""Return a copy with the package renamed to `name.PACKAGE`. Line numbers don't change.

        >>> text = "# package old\npackage main"
        >>> module = Module(text, ("data", "main"), [], [], [], replaces_input=False)
        >>> print(module.with_package_prefix("rule0").text)
        # package old
        package rule0.main
        """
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
            code = line.partition("#")[0]
            if re.search(rf"(?<![\w.]){pattern}(?!\w)", code):
                return number
        return 0


def _make_segment_pattern(segment: Segment) -> str:
    """Return a regular expression for one segment of a reference: `.key`, `["key"]` or `[...]`."""
    if isinstance(segment, str):
        key = re.escape(segment)
        return rf"(?:\.{key}|\[[\"`]{key}[\"`]\])"
    return r"\[[^\]]*\]"


@dataclass(frozen=True, slots=True)
class _VariableDeclaration:
    """Local variables that a function's arguments, `every`, `some` or `:=` declare.

    Attributes:
        pattern: The syntax tree of one variable, or of several as in `[key, value]`.
        value_path: The path of the value that they get.
    """

    pattern: Any
    value_path: RefPath = _UNKNOWN_PATH


def read_module(tree: Mapping[str, Any], text: str) -> Module:
    """Build a Module from a syntax tree. Raises RecursionError if it's nested too deeply."""
    imports: dict[str, RefPath] = {}
    references = []
    for statement in tree.get("imports", []):
        path = _read_path(statement["path"])
        imports[statement.get("alias") or str(path[-1])] = path
        references.append(Reference(literal_path=path, path=path, variable_path_length=1))

    rules = tree.get("rules", [])
    references += _read_references(rules, imports)

    heads = [rule["head"] for rule in rules]
    rule_names = [head["ref"][0]["value"] for head in heads if "args" not in head]
    function_names = [head["ref"][0]["value"] for head in heads if "args" in head]
    non_test_rules = [
        rule for rule in rules if not rule["head"].get("name", "").startswith("test_")
    ]
    return Module(
        text=text,
        package=tuple(part["value"] for part in tree["package"]["path"]),
        rules=list(dict.fromkeys(rule_names)),
        functions=function_names,
        references=references,
        replaces_input=_replaces_input(non_test_rules),
    )


def _read_references(node: Any, bindings: _Bindings) -> Iterator[Reference]:
    """Yield the references in a node and in all of its descendants."""
    if isinstance(node, list):
        for child in node:
            yield from _read_references(child, bindings)
    elif isinstance(node, dict) and "body" in node:
        yield from _read_body(node, bindings)
    elif isinstance(node, dict):
        if node.get("type") == "ref" and (path := _read_path(node)):
            yield _expand_variable(path, bindings)

        # A call is under "terms" if it's a whole expression, and under "value" if it's nested.
        if path := _read_object_get(node.get("terms") or node.get("value")):
            yield _make_implied_reference(path, bindings)

        for child in node.values():
            yield from _read_references(child, bindings)


def _read_object_get(call: Any) -> RefPath:
    """Return the path `a.b.key` for the call `object.get(a.b, "key", …)`, and otherwise ()."""
    match call:
        case [function, parent, {"type": "string", "value": key}, _default]:
            path = _read_path(parent)
            return (*path, key) if path and _read_path(function) == ("object", "get") else ()
        case _:
            return ()


def _read_body(node: Mapping[str, Any], bindings: _Bindings) -> Iterator[Reference]:
    """Yield the references in a rule, comprehension or `every`. Each opens a new variable scope."""
    declarations = _list_declarations(node)

    # Local variables hide outer ones of the same name, in the whole body.
    scope = dict(bindings)
    for declaration in declarations:
        scope |= dict.fromkeys(_find_bound_variables(declaration.pattern), _UNKNOWN_PATH)

    # Bind them in source order, because one can build on another: `a := input.a; b := a.b`.
    for declaration in declarations:
        path = declaration.value_path
        if path == _UNKNOWN_PATH:
            continue
        pattern = declaration.pattern
        if isinstance(pattern, dict) and pattern["type"] == "var":
            scope[pattern["value"]] = _expand_variable(path, scope).path
        if path[-1] == _ANY_INDEX:
            yield _make_implied_reference(path, scope)

    for key, child in node.items():
        is_outside_scope = key in ("domain", "else")  # `every x in DOMAIN`, and an `else` branch
        yield from _read_references(child, bindings if is_outside_scope else scope)


def _list_declarations(node: Mapping[str, Any]) -> list[_VariableDeclaration]:
    """Return the declarations of a rule, comprehension or `every`, in source order."""
    function_args = node.get("head", {}).get("args")
    declarations = [_VariableDeclaration(function_args)]
    if "domain" in node:  # every key, value in domain { … }
        declarations.append(_VariableDeclaration([node["key"], node["value"]]))
    for expression in node["body"]:
        declarations += _read_declarations(expression["terms"])
    return declarations


def _read_declarations(terms: Any) -> list[_VariableDeclaration]:
    """Return the declarations in the `terms` of one expression."""
    match terms:
        # some key, value in collection
        case {"symbols": [{"type": "call", "value": [_operator, *keys, value, collection]}]}:
            path = _read_path(collection)
            element_path = (*path, _ANY_INDEX) if path else _UNKNOWN_PATH
            return [_VariableDeclaration(keys), _VariableDeclaration(value, element_path)]
        # some x, y
        case {"symbols": symbols}:
            return [_VariableDeclaration(symbols)]
        # pattern := value
        case [{"type": "ref", "value": [{"value": "assign"}]}, pattern, value]:
            return [_VariableDeclaration(pattern, _read_path(value))]
        case _:
            return []


def _find_bound_variables(pattern: Any) -> Iterator[str]:
    """Yield the variable names in the syntax tree of a pattern such as `[key, value]`."""
    match pattern:
        case {"type": "var", "value": name}:
            yield name
        case {"type": "ref"}:
            pass  # a reference reads variables, and declares none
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


def _expand_variable(path: RefPath, bindings: _Bindings) -> Reference:
    """Replace the variable at the start of `path` with the path that it's bound to."""
    variable, *segments = path
    prefix = bindings.get(str(variable), (variable,))
    expanded = (*prefix, *segments) if prefix else _UNKNOWN_PATH
    return Reference(literal_path=path, path=expanded, variable_path_length=len(prefix))


def _make_implied_reference(path: RefPath, bindings: _Bindings) -> Reference:
    """Return a reference whose last segment isn't written as part of it.

    `some x in input.a` reads `input.a[_]`, and `object.get(input.a, "b", 0)` reads `input.a.b`.
    In both cases, `find_line` must search for `input.a`.
    """
    return replace(_expand_variable(path, bindings), literal_path=path[:-1])


def _replaces_input(node: Any) -> bool:
    """Return whether the node has `with input as …`. Then the fields of `input` are unknown."""
    if isinstance(node, list):
        return any(map(_replaces_input, node))
    if not isinstance(node, dict):
        return False
    targets = (_read_path(entry["target"])[:1] for entry in node.get("with", ()))
    return ("input",) in targets or any(map(_replaces_input, node.values()))
