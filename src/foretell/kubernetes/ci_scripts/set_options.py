"""Write out the `--set` options that a variable certainly holds where a script uses it.

    ARGS="--set a=1"
    if [ "$STAGE" = preview ]; then ARGS+=" --set b=2"; fi
    helm upgrade web . $ARGS

The last line becomes `helm upgrade web . $ARGS --set a=`, so `a` counts like the command's own
option. No condition is evaluated: after a branch, a variable keeps only the options that it has
both with and without that branch. Values are left out, because they may be secrets.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from foretell.text.nested import get_field

if TYPE_CHECKING:
    from tree_sitter import Node

type Variables = dict[str, frozenset[str]]
"""The options of each variable, such as `{"ARGS": {"image.tag="}}`."""
type Uses = dict[int, frozenset[str]]
"""The options of each variable that a script uses, by the offset after the reference."""

SET_OPTION = re.compile(r"""--set(?:-\w++)?[ =]++["']?([\w.-]++=)""")
"""Captures `image.tag=` in `--set-string "image.tag=1"`."""
_REFERENCE = re.compile(
    r"""(?<![^\s("])\$(?:(\w++)|\{(\w++)(?:\[[@*]\])?\}|\{\{ *+(env\.\w++) *+\}\})(?![^\s;&|)"])"""
)
"""Matches `$A`, `${A}`, `${A[@]}` and `${{ env.A }}`, unless it's only a part of a word."""
_TEMPLATE = re.compile(r"(?s)\$?\{\{.{0,200}?\}\}|<< [\w. -]++>>")
_EXPANSION = re.compile(r"\$?\{[^{}]*+\}|\$\([^()]*+\)|`[^`]*+`")
_OVERWRITE = re.compile(r"""(?<![\w${/.-])(\w++)(?!\+=|=["(]{1,2}\$\{?\1\b)""")
"""Captures a name without `$`, as in `A=1`, `unset A` and `read A`, unless it's appended to."""
_SEQUENCES = {"program", "compound_statement", "declaration_command", "variable_assignments"}
_ALTERNATIVES = {"elif_clause", "else_clause"}
_REPEATED = {"function_definition", "for_statement", "c_style_for_statement", "while_statement"}
_MAX_DEPTH = 50
_MAX_NESTING = 8
_MAX_VARIABLES = 50
_MAX_OPTIONS = 100
_MAX_USES = 200


def read_variables(values: Mapping[str, object], outer: Variables) -> Variables:
    """Return the `outer` variables, overridden by those of an `env` or `variables` map."""
    variables = dict(outer)
    for name, value in values.items():
        text = get_field(value, "value") or value
        options = _read_options(text, variables) if isinstance(text, str) else frozenset()
        for alias in (name, f"env.{name}"):
            _store(variables, alias, options)
    return variables


def read_assignments(script: str) -> Variables:
    """Return the variables at the end of a script."""
    tracker = _Tracker(script, {})
    tracker.run()
    return tracker.variables


def _store(variables: Variables, name: str, options: frozenset[str]) -> None:
    variables.pop(name, None)
    if 0 < len(options) <= _MAX_OPTIONS and len(variables) < _MAX_VARIABLES:
        variables[name] = options


def _read_options(value: str, variables: Variables) -> frozenset[str]:
    """Return the options in a variable's value, without those inside an expansion.

    >>> sorted(_read_options('"$A --set b=$B ${C:+--set c=${C}}"', {"A": frozenset({"a="})}))
    ['a=', 'b=']
    """
    if "--set" not in value and not variables:
        return frozenset()

    value = _REFERENCE.sub(lambda match: _format(variables.get(_get_name(match), ())), value)
    for _ in range(_MAX_NESTING):
        value = _EXPANSION.sub("*", value)
    value = re.split(r"\$[({]|`", value)[0]  # an expansion whose end is unknown
    return frozenset(SET_OPTION.findall(value))


def _get_name(reference: re.Match[str]) -> str:
    return reference[1] or reference[2] or reference[3]


def _format(options: Iterable[str]) -> str:
    return "".join(f" --set {option} " for option in sorted(options))


def intersect[Key](
    first: dict[Key, frozenset[str]], second: dict[Key, frozenset[str]]
) -> dict[Key, frozenset[str]]:
    """Return the options that two possible runs of a script have in common."""
    return {key: options & second[key] for key, options in first.items() if key in second}


def list_overwritten(script: str) -> set[str]:
    """Return the names of the variables that may lose their value in a script, and other words."""
    return set(_OVERWRITE.findall(script))


def write_options(script: str, variables: Variables) -> str:
    """Return a script that runs on its own, with the options after each use of a variable."""
    return insert_options(script, find_uses([script], variables)[0])


def insert_options(script: str, uses: Uses) -> str:
    """Return a script with the options after each use of a variable."""
    parts = []
    position = 0
    for offset, options in sorted(uses.items()):
        parts += [script[position:offset], _format(options)]
        position = offset
    return "".join([*parts, script[position:]])


def find_uses(scripts: Sequence[str], variables: Variables) -> list[Uses]:
    """Return the uses in each script. They share a shell, which starts with `variables`."""
    text = "\n".join(scripts)
    may_have_uses = "helm" in text and (variables or "--set" in text) and _REFERENCE.search(text)
    uses = _Tracker(text, variables).run() if may_have_uses else {}

    uses_by_script = []
    start = 0
    for script in scripts:
        end = start + len(script)
        uses_by_script.append({at - start: uses[at] for at in uses if start < at <= end})
        start = end + 1
    return uses_by_script


class _Tracker:
    """Follows a script's statements in order, and records the options at each reference."""

    def __init__(self, script: str, variables: Variables) -> None:
        self._script = script
        self.variables = dict(variables)
        self._uses: Uses = {}
        self._references = list(_REFERENCE.finditer(script))[::-1]
        self._overwritten_by_function: dict[str, set[str]] = {}
        self._last_overwrites = {match[1]: match.start() for match in _OVERWRITE.finditer(script)}

    def run(self) -> Uses:
        from foretell.kubernetes.ci_scripts.shell import parse_script  # loads the grammar

        root = parse_script(_TEMPLATE.sub(lambda match: "*" * len(match[0]), self._script))
        if root is None or root.has_error:
            self._forget(self._last_overwrites)
        else:
            self._visit(root, depth=0)
        self._record_uses(len(self._script))
        return self._uses

    def _visit(self, node: Node, depth: int) -> None:
        self._record_uses(node.start_byte)
        if node.type == "variable_assignment":
            self._assign(node)
        elif depth > _MAX_DEPTH or not node.child_count:
            self._visit_text(node)
        elif node.type in _SEQUENCES:
            for child in node.children:
                self._visit(child, depth + 1)
        else:
            self._visit_branch(node, depth)

    def _visit_branch(self, node: Node, depth: int) -> None:
        """Visit a statement whose assignments may be skipped, or may only last until its end."""
        before = dict(self.variables)
        if node.type in _REPEATED:  # it may also run after a later assignment
            overwrites = self._last_overwrites
            self._forget([name for name in before if overwrites.get(name, -1) >= node.start_byte])

        for child in node.children:
            # An assignment in front of a command doesn't apply to the command's arguments.
            if child.type in _ALTERNATIVES or child.type in ("||", "|", "command_name"):
                self.variables = intersect(self.variables, before)
            self._visit(child, depth + 1)
        self._record_uses(node.end_byte)

        self.variables = intersect(self.variables, before)
        if node.type == "function_definition":
            name = self._get_text(node.child_by_field_name("name"))
            self._overwritten_by_function[name] = list_overwritten(self._get_text(node))
            self.variables = before

    def _visit_text(self, node: Node) -> None:
        """Forget the variables that a word may overwrite, as in `unset A` or a function's call."""
        is_reference = self._script.endswith(("$", "{", "{#"), 0, node.start_byte)
        if node.child_count or (node.type in ("word", "variable_name") and not is_reference):
            for name in list_overwritten(self._get_text(node)):
                self._forget([name, *self._overwritten_by_function.get(name, ())])

    def _assign(self, node: Node) -> None:
        self._record_uses(node.end_byte)
        target, _, value = self._get_text(node).partition("=")
        name = target.removesuffix("+")
        options = _read_options(value, self.variables)
        if target.endswith("+"):
            options |= self.variables.get(name, frozenset())

        self._forget([name.partition("[")[0]])
        _store(self.variables, name, options)

    def _record_uses(self, end: int) -> None:
        while self._references and self._references[-1].start() < end:
            reference = self._references.pop()
            options = self.variables.get(_get_name(reference))
            if options and len(self._uses) < _MAX_USES:
                self._uses[self._find_word_end(reference)] = options

    def _find_word_end(self, reference: re.Match[str]) -> int:
        start, end = reference.span()
        is_quoted = self._script[start - 1 : start] == self._script[end : end + 1] == '"'
        return end + is_quoted

    def _forget(self, names: Iterable[str]) -> None:
        for name in names:
            self.variables.pop(name, None)

    def _get_text(self, node: Node | None) -> str:
        return self._script[node.start_byte : node.end_byte] if node else ""
