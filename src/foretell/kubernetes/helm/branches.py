"""Find the code of a Go template that runs only for some values of an input.

    color: red
    {{ $isProd := eq .Values.stage "prod" }}
    {{ if $isProd }}            a branch on `stage`, up to its `end`
    hostNetwork: true
    {{ end }}

One render shows the effect of editing `color`, but not that of editing the branch.
An *action* here lacks its closing `}}`, because `ACTION` doesn't match that.

Source: Go's text/template, "Actions" and "Variables".
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from foretell.kubernetes.helm.actions import ACTION

_KEYWORD = re.compile(rb"\{\{-?\s*+(\w*+)")
_CONDITIONS = (b"if", b"with", b"range")
_VARIABLE = re.compile(rb"\$\w++")
_ASSIGNMENT = re.compile(rb"(?P<variable>\$\w++) *+(?P<operator>:?=)")


@dataclass(slots=True)
class _Block:
    """The code from an `if`, `with`, `range` or `define` to its `end`.

    Attributes:
        branch_start: The offset of its first condition that depends on the input, if any.
        headers: The conditions before that one, as in `if … else if …`.
    """

    headers: list[bytes] = field(default_factory=list)
    branch_start: int | None = None


def find_branches(
    template: bytes, reads_input: Callable[[bytes], bool], *, has_output: bool
) -> Iterator[bytes]:
    """Yield each branch on the input, with the conditions around it and its variables' values.

    Args:
        reads_input: Returns whether an action depends on the input, other than by a variable.
        has_output: The template renders something. So a condition around all of it is true, and
            an edit below that condition shows.

    >>> template = b"a {{if .x}}b{{end}} {{if .y}}c{{end}}"
    >>> list(find_branches(template, lambda action: b".y" in action, has_output=True))
    [b'{{if .y}}c']
    """
    blocks: list[_Block] = []
    assignments: list[tuple[bytes, bytes]] = []  # a variable, and the action that sets it
    dependent_variables = set[bytes]()

    for match in ACTION.finditer(template):
        action = match[0]
        keyword = _KEYWORD.findall(action)[0]
        uses_variable = not dependent_variables.isdisjoint(_VARIABLE.findall(action))

        if assignment := _ASSIGNMENT.search(action):
            assignments.append((assignment["variable"], action))
            # Unlike `:=`, `=` sets a variable that outlives the branch.
            is_in_branch = any(block.branch_start is not None for block in blocks)
            outlives_branch = is_in_branch and assignment["operator"] == b"="
            if uses_variable or outlives_branch or reads_input(action):
                dependent_variables.add(assignment["variable"])

        if keyword in (*_CONDITIONS, b"define", b"block"):
            blocks.append(_Block())
        if not blocks:
            continue

        block = blocks[-1]
        if keyword in (*_CONDITIONS, b"else") and block.branch_start is None:
            if uses_variable or reads_input(action):
                block.branch_start = match.start()
            else:
                block.headers.append(action)
        elif keyword == b"end":
            if block.branch_start is not None:
                code = template[block.branch_start : match.start()]
                rest = template[: block.branch_start] + template[match.start() :]
                if has_output and _is_only_output(code, rest):
                    code = ACTION.findall(code)[0]
                headers = [header for outer in blocks for header in outer.headers]
                yield _add_assignments(b"}}".join((*headers, code)), assignments)
            blocks.pop()


def cut_at_end(code: bytes) -> bytes:
    """Return code that starts inside a block, up to and including the `end` of that block.

    >>> cut_at_end(b"a {{if .x}}b{{end}} c{{end}} d")
    b'a {{if .x}}b{{end}} c{{end}}'
    """
    depth = 1
    for match in ACTION.finditer(code):
        keyword = _KEYWORD.findall(match[0])[0]
        depth += (keyword in (*_CONDITIONS, b"block")) - (keyword == b"end")
        if depth == 0:
            return code[: match.end()] + b"}}"
    return code


def _is_only_output(block: bytes, rest: bytes) -> bool:
    """Return whether a block has no `else`, and the rest of its template prints nothing."""
    if ACTION.sub(b"", rest).strip(b"}- \t\r\n"):
        return False
    for action in ACTION.findall(rest):
        is_silent = _KEYWORD.findall(action)[0] in (*_CONDITIONS, b"end")
        if not (is_silent or _ASSIGNMENT.search(action)):
            return False

    depth = 0
    for keyword in _KEYWORD.findall(block):
        if keyword == b"else" and depth == 1:
            return False
        depth += (keyword in _CONDITIONS) - (keyword == b"end")
    return True


def _add_assignments(code: bytes, assignments: list[tuple[bytes, bytes]]) -> bytes:
    """Prepend the actions that compute the code's variables."""
    variables = set(_VARIABLE.findall(code))
    actions = [code]
    for variable, action in reversed(assignments):
        if variable in variables:
            variables.update(_VARIABLE.findall(action))
            actions.insert(0, action)
    return b"}}".join(actions)
