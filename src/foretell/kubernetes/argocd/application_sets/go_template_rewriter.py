"""Rewrite an ApplicationSet's Go template, so that Helm evaluates it as Argo CD would.

Both use Go's text/template with the Sprig functions. The rewrite covers three differences:

- Functions that only Helm has, such as `lookup`, are rejected.
- Functions that Helm lacks or implements differently become templates of the chart `go_template/`.
- An ApplicationSet can choose Go's `missingkey` option, and a chart can't. So each field access
  becomes an expression that emulates the option.

As in Go's docs, an *action* is one `{{ ... }}`. It holds a *pipeline* of *commands* that are
separated by `|`, and each command is a list of *operands*.

Mirrors `init` and `Replace` in applicationset/utils/utils.go (Argo CD 3.5.13).
"""

import re
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import Frozen
from foretell.kubernetes.sources.specs import MissingKey
from foretell.text.go_template import COMMENT, TOKEN, TemplateAction, find_actions, split_fields
from foretell.text.nested import get_map

_END = "<end of action>"
_KEYWORDS = frozenset({"if", "else", "range", "with", "template"})
_MAX_DECLARATION_TOKENS = len(("$key", ",", "$value", ":="))
_HELM_ONLY_FUNCTION = re.compile(
    r"""
    # From `funcMap` in pkg/engine/funcs.go (Helm 4.2.0):
    include | required | lookup
    | toToml | fromToml | mustToToml
    | fromJsonArray | toYamlPretty | mustToYaml
    # Argo CD removes this one from Sprig:
    | getHostByName
    # From `funcMap` of Helm 4.3.3. Argo CD has only Sprig's `duration` and `durationRound`:
    | mustToDuration | duration(?!Round$)[A-Z]\w*+
    """,
    re.VERBOSE,
)
_REPLACED_FUNCTIONS = {
    "normalize": 'include "argo.normalize"',
    "slugify": 'include "argo.slugify"',
    "fromYaml": 'include "argo.fromYaml" | fromYaml',
    "fromYamlArray": 'include "argo.fromYamlArray" | fromYamlArray',
    "fromJson": 'include "argo.fromJson" | mustFromJson',
    "tpl": 'include "argo.tpl"',
}
"""Each replacement takes a list of the arguments. `include` returns text, so some parse that."""
_STRING_MAPS = (".metadata.labels", ".metadata.annotations", ".values")
"""Argo CD types these as `map[string]string`, so the zero value for a missing key is "".

In Helm it would be nil. Sprig's `get` returns "" too, so it replaces the lookup.
"""

_COMMENT = re.compile(COMMENT)


class _Operand(Frozen):
    """A word or a pipeline in parentheses, and the fields to look up in it.

    `$cluster.name` has the base `$cluster`, and `.name` has an empty base.
    """

    base: str
    fields: Sequence[str] = ()

    @property
    def receiver(self) -> str:
        """Return the expression that has the fields: `$cluster`, or `.` for `.name`."""
        return self.base or "."

    def __str__(self) -> str:
        return ".".join((self.base, *self.fields))


def rewrite_template(text: str, missing_key: MissingKey) -> str:
    """Return the equivalent template for Helm. Raises AgentRejected if it's invalid.

    >>> rewrite_template("web-{{normalize .values.env}}", missing_key="zero")
    'web-{{ list (get .values "env") | include "argo.normalize" }}'
    """
    pieces = []
    position = 0
    for action in _find_actions(text):
        body = _ActionRewriter(action.tokens, missing_key).rewrite()
        closing = "-}}" if action.right_trim else "}}"
        pieces += [text[position : action.start], "{{", f"{action.left_trim} {body} {closing}"]
        position = action.end
    return "".join(pieces) + text[position:]


def uses_missing_key(text: str, parameters: Mapping[str, Any]) -> bool:
    """Return whether any branch of a template names a parameter that doesn't exist."""
    open_blocks: list[str] = []
    for action in _find_actions(text):
        # `$` always means the parameters. `.` does too, except inside `range` and `with`.
        is_dot_rebound = "range" in open_blocks or "with" in open_blocks
        parameter_names = ("$",) if is_dot_rebound else ("$", ".")
        for operand in map(_parse_operand, action.tokens):
            if operand.fields and operand.receiver in parameter_names:
                *parents, key = operand.fields
                if key not in get_map(parameters, *parents):
                    return True

        if action.keyword in ("if", "range", "with"):
            open_blocks.append(action.keyword)
        elif action.keyword == "end" and open_blocks:
            open_blocks.pop()
    return False


class _ActionRewriter:
    """A recursive descent parser for one action. Each `_read_*` method consumes tokens."""

    def __init__(self, tokens: Sequence[str], missing_key: MissingKey) -> None:
        self._pending = deque(tokens)
        self._missing_key = missing_key

    def rewrite(self) -> str:
        # The whole template is wrapped in a `define`, and definitions can't be nested.
        if self._peek() in ("define", "block"):
            raise NotRenderable(f"the action {self._peek()} in a template isn't supported")

        words = []
        while self._peek() in _KEYWORDS:
            words.append(self._pending.popleft())
        words.append(self._read_pipeline())
        if self._pending:
            raise AgentRejected("failed to parse template: unexpected right paren")
        return " ".join(words)

    def _peek(self) -> str:
        return self._pending[0] if self._pending else _END

    def _is_in_declaration(self) -> bool:
        """Return whether the next token belongs to a prefix like `$name =` or `$key, $value :=`."""
        upcoming = list(islice(self._pending, _MAX_DECLARATION_TOKENS))
        has_assignment = ":=" in upcoming or "=" in upcoming
        return has_assignment and self._peek().startswith(("$", ",", ":=", "="))

    def _read_pipeline(self) -> str:
        declaration = []
        while self._is_in_declaration():
            declaration.append(self._pending.popleft())

        commands = [self._read_command(is_piped=False)]
        while self._peek() == "|":
            self._pending.popleft()
            commands.append(self._read_command(is_piped=True))
        return " ".join((*declaration, " | ".join(commands)))

    def _read_command(self, *, is_piped: bool) -> str:
        operands = []
        while self._pending and not self._peek().startswith(("|", ")")):
            operands.append(self._read_operand())
        if not operands:
            return ""

        # A lone `.name` or `"text"` is a value. A lone word, such as `now`, calls a function.
        first, *arguments = operands
        is_function_name = first.base.isalpha()
        is_call = bool(arguments) or is_piped or is_function_name
        if not is_call:
            return self._rewrite_access(first)

        function = str(first)
        argument_text = " ".join(map(self._rewrite_access, arguments))
        if function in _REPLACED_FUNCTIONS:
            return f"list {argument_text} | {_REPLACED_FUNCTIONS[function]}"
        if function == "index" and len(arguments) == 2 and str(arguments[0]).endswith(_STRING_MAPS):
            return f"get {argument_text}"  # for `index .metadata.labels "env"`
        return f"{function} {argument_text}"

    def _read_operand(self) -> _Operand:
        token = self._pending.popleft()
        if _HELM_ONLY_FUNCTION.fullmatch(token):
            raise AgentRejected(f'failed to parse template: function "{token}" not defined')
        if token != "(":
            return _parse_operand(token)

        pipeline = self._read_pipeline()
        if not self._pending:
            raise AgentRejected("failed to parse template: unclosed left paren")
        _parenthesis, *fields = self._pending.popleft().split(".")  # one token, as in `).name`
        return _Operand(f"({pipeline})", fields)

    def _rewrite_access(self, operand: _Operand) -> str:
        """Return an expression for the operand that treats a missing key as Argo CD does.

        error:    .a.b       ->  (and (include "argo.require" (list . "a" "b")) .a.b)
        zero:     .values.b  ->  (get .values "b"), but .a.b is unchanged
        default:  .a.b       ->  ((.a).b)
        """
        if not operand.fields:
            return operand.base

        if self._missing_key == "error":
            # `argo.require` fails for a missing key. Otherwise, `and` returns its last argument.
            keys = " ".join(f'"{name}"' for name in operand.fields)
            return f'(and (include "argo.require" (list {operand.receiver} {keys})) {operand})'

        if self._missing_key == "zero":
            parent, _, key = str(operand).rpartition(".")
            return f'(get {parent} "{key}")' if parent.endswith(_STRING_MAPS) else str(operand)

        # Without parentheses, Helm fails if a parent is missing. Go's default is "no value".
        opening = "(" * len(operand.fields)
        return opening + operand.base + "".join(f".{name})" for name in operand.fields)


def _find_actions(text: str) -> Iterator[TemplateAction]:
    """Yield the actions, without comments. Raises AgentRejected if one isn't closed."""
    for action in find_actions(text):
        # An unclosed string would absorb the space and the tokens that the rewrite puts after it.
        has_bad_token = any(
            token == ":" or token[0] in "}\\" or TOKEN.fullmatch(f"{token} ")
            for token in action.tokens
        )
        if has_bad_token or not action.is_closed:
            raise AgentRejected("failed to parse template: unclosed action")
        if not _COMMENT.fullmatch(action.body):
            yield action


def _parse_operand(token: str) -> _Operand:
    """Split a field access. Any other token becomes a base without fields."""
    base, *fields = split_fields(token)
    return _Operand(base, fields)
