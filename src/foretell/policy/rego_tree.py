"""Read a Rego module's syntax tree: its package, its rules, and its references.

A *reference* is a dotted name, such as `input.plan.changes` or the function `http.send`. Other
modules check the references of an untrusted rule before it runs: for forbidden functions, and for
fields that don't exist. A reference that is missed here escapes those checks. So the search visits
every node of the tree, whatever its type.

The tree is JSON from OPA. To see one, run `opa parse --format=json FILE`. `input.a[_]` becomes:

    {"type": "ref", "value": [{"type": "var", "value": "input"},
                              {"type": "string", "value": "a"},
                              {"type": "var", "value": "$0"}]}

This module reduces that to the *path* `("input", "a", ANY_INDEX)`.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from foretell.frozen import Frozen, replace
from foretell.policy.rego import ANY_INDEX, Definition, Module, Reference, RefPath, Segment

_UNKNOWN_PATH: Final[RefPath] = ()
"""The path of a value that isn't a reference, such as a literal or a call's result. It's falsy."""
_Bindings = Mapping[str, RefPath]
"""The variables in scope, each with the path of its value."""


class _VariableDeclaration(Frozen):
    """Local variables that a function's arguments, `every`, `some` or `:=` declare.

    Attributes:
        pattern: The syntax tree of one variable, or of several as in `[key, value]`.
        value_path: The path of the value that they get.
        is_unification: It uses `=`, which only compares a variable that already has a value.
    """

    pattern: Any
    value_path: RefPath = _UNKNOWN_PATH
    is_unification: bool = False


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
        replaces_input="input" in _find_replaced_names(non_test_rules),
        definitions=_DefinitionReader(rules, imports).read_all(),
    )


class _DefinitionReader:
    """Reads each rule after the rules that it uses, because those may be constants."""

    def __init__(self, rules: Sequence[Any], imports: _Bindings) -> None:
        self._unread = _group_branches(rules)
        self._bindings = dict(imports)
        self._definitions: dict[str, list[Definition]] = {}

    def read_all(self) -> dict[str, list[Definition]]:
        self._read_rules(list(self._unread))
        return self._definitions

    def _read_rules(self, names: Sequence[str]) -> None:
        for name in names:
            if branches := self._unread.pop(name, None):
                self._definitions[name] = list(map(self._read_branch, branches))
                if path := _read_constant(branches, self._bindings):
                    self._bindings[name] = path

    def _read_branch(self, branch: Any) -> Definition:
        branch = _remove_optional_reads(branch)
        head = branch["head"]
        is_partial = "key" in head
        if any(_find_replaced_names(branch)):  # `with` can give a constant any value
            return Definition(is_partial=is_partial)

        names = _list_nonlocal_names(branch)
        self._read_rules(names)

        conditions = {_read_condition(expression["terms"]) for expression in branch["body"]}
        return Definition(
            references=list(_read_references(branch, self._bindings)),
            dependencies=[name for name in names if name in self._definitions],
            conditions=[name for name in names if (name,) in conditions],
            is_false=not is_partial and head.get("value", {}).get("value") is False,
            is_partial=is_partial,
        )


def _list_nonlocal_names(branch: Any) -> list[str]:
    """Return the names that a rule uses, except for its own variables."""
    names = {node["value"] for node in _walk(branch) if node.get("type") == "var"}
    for declaration in _list_declarations(branch):
        if not declaration.is_unification:
            names -= set(_find_bound_variables(declaration.pattern))
    return sorted(names)


def _read_condition(terms: Any) -> RefPath:
    """Return the path `a` if an expression is `a == true`, `a(…)` or `a`."""
    match terms:
        case [{"value": [{"value": "equal" | "eq"}]}, operand, {"value": True}]:
            return _read_path(operand)
        case [function, *_]:
            return _read_path(function)
        case _:
            return _read_path(terms)


def _group_branches(rules: Sequence[Any]) -> dict[str, list[Any]]:
    """Group the rules by name, with each `else` branch as a rule of its own."""
    branches: dict[str, list[Any]] = {}
    for rule in rules:
        name = rule["head"]["ref"][0]["value"]
        branch = rule
        while branch:
            branches.setdefault(name, []).append({"head": branch["head"], "body": branch["body"]})
            branch = branch.get("else")
    return branches


def _read_constant(branches: Sequence[Any], bindings: _Bindings) -> RefPath:
    """Return the path of a rule's value, if it has only one, as in `tfplan := input`."""
    match branches:
        case [{"head": {"ref": [_name], "value": value}} as rule] if path := _read_path(value):
            if "args" in rule["head"] or any(_find_replaced_names(rule)):
                return _UNKNOWN_PATH
            return _expand_variable(path, _make_scope(rule, bindings)).path
        case _:
            return _UNKNOWN_PATH


def _remove_optional_reads(node: Any) -> Any:
    """Return a copy of a node without negated expressions and the keys of `object.get`."""
    match node:
        case {"negated": True}:
            return {"terms": []}
        case [function, parent, _key, default] if _read_object_get(node):
            return _remove_optional_reads([function, parent, default])
        case list():
            return list(map(_remove_optional_reads, node))
        case dict():
            return {key: _remove_optional_reads(child) for key, child in node.items()}
        case _:
            return node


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
    """Return the path `a.b.key` if `call` is `object.get(a.b, "key", …)`."""
    match call:
        case [function, parent, {"type": "string", "value": key}, _default]:
            path = _read_path(parent)
            is_object_get = _read_path(function) == ("object", "get")
            return (*path, key) if path and is_object_get else _UNKNOWN_PATH
        case _:
            return _UNKNOWN_PATH


def _read_body(node: Mapping[str, Any], bindings: _Bindings) -> Iterator[Reference]:
    """Yield the references in a rule, comprehension or `every`. Each opens a new variable scope."""
    scope = _make_scope(node, bindings)
    for declaration in _list_declarations(node):
        if declaration.value_path[-1:] == (ANY_INDEX,):
            yield _make_implied_reference(declaration.value_path, scope)

    for key, child in node.items():
        is_outside_scope = key in ("domain", "else")  # `every x in DOMAIN`, and an `else` branch
        yield from _read_references(child, bindings if is_outside_scope else scope)


def _make_scope(node: Mapping[str, Any], bindings: _Bindings) -> _Bindings:
    """Return the variables inside a rule, comprehension or `every`."""
    declarations = _list_declarations(node)

    # Local variables hide outer ones of the same name, in the whole body.
    scope = dict(bindings)
    for declaration in declarations:
        if not declaration.is_unification:
            scope |= dict.fromkeys(_find_bound_variables(declaration.pattern), _UNKNOWN_PATH)

    if (domain := _read_path(node.get("domain"))) and node["value"]["type"] == "var":
        scope[node["value"]["value"]] = _expand_variable((*domain, None), bindings).path

    # Bind them in source order, because one can build on another: `a := input.a; b := a.b`.
    for declaration in declarations:
        match declaration.pattern:
            case {"type": "var", "value": name} if declaration.value_path and not scope.get(name):
                scope[name] = _expand_variable(declaration.value_path, scope).path
            case _:
                pass
    return scope


def _list_declarations(node: Mapping[str, Any]) -> list[_VariableDeclaration]:
    """Return the declarations of a rule, comprehension or `every`, in source order."""
    function_args = node.get("head", {}).get("args")
    declarations = [_VariableDeclaration(function_args)]
    if "domain" in node:  # every key, value in domain { … }
        declarations.append(_VariableDeclaration([node["key"], node["value"]]))
    for expression in node["body"]:
        if not expression.get("negated"):
            declarations += _read_declarations(expression["terms"])
    return declarations


def _read_declarations(terms: Any) -> list[_VariableDeclaration]:
    """Return the declarations in the `terms` of one expression."""
    match terms:
        # some key, value in collection
        case {"symbols": [{"type": "call", "value": [_operator, *keys, value, collection]}]}:
            path = _read_path(collection)
            element_path = (*path, ANY_INDEX) if path else _UNKNOWN_PATH
            return [_VariableDeclaration(keys), _VariableDeclaration(value, element_path)]
        # some x, y
        case {"symbols": symbols}:
            return [_VariableDeclaration(symbols)]
        # pattern := value
        case [{"type": "ref", "value": [{"value": "assign"}]}, pattern, value]:
            return [_VariableDeclaration(pattern, _read_path(value))]
        # variable = value
        case [{"type": "ref", "value": [{"value": "eq"}]}, pattern, value]:
            if _read_path(pattern) in (("input",), ("data",)):  # these always have a value
                return []
            return [_VariableDeclaration(pattern, _read_path(value), is_unification=True)]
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
    """Return the path of a reference, or `_UNKNOWN_PATH` for any other term."""
    match term:
        case {"type": "var", "value": name}:
            return (name,)
        case {"type": "ref", "value": [{"type": "var", "value": name}, *segments]}:
            return (name, *map(_read_segment, segments))
        case _:
            return _UNKNOWN_PATH


def _read_segment(term: Any) -> Segment:
    """Return one segment of a reference: its key, `ANY_INDEX`, or None if it's computed."""
    match term:
        case {"type": "string", "value": key}:
            return str(key)
        case {"type": "number"}:
            return ANY_INDEX
        case {"type": "var", "value": name} if name.startswith("$"):  # the wildcard `_`
            return ANY_INDEX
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


def _find_replaced_names(tree: Any) -> Iterator[Segment]:
    """Yield the first segment of the target of each `with TARGET as …`."""
    for node in _walk(tree):
        for entry in node.get("with", ()):
            yield from _read_path(entry["target"])[:1]


def _walk(node: Any) -> Iterator[Mapping[str, Any]]:
    """Yield all maps in a syntax tree."""
    if isinstance(node, dict):
        yield node
        node = list(node.values())
    if isinstance(node, list):
        for child in node:
            yield from _walk(child)
