"""Have Helm evaluate the Go templates of an ApplicationSet (Argo CD's docs, "Go Template").

Both use Go's text/template with Sprig. But each adds functions of its own, and Helm treats missing
keys differently. So each template is rewritten into one that means the same to Helm, with the help
of the chart in `go_template/`.
"""

import json
import re
from base64 import b64decode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.sources.fields import Fields
from foretell.text.nested import get_map

GO_TEMPLATE_CHART = Path(__file__).with_name("go_template")
_COMMENT = re.compile(r"(?s)\{\{(?:-\s)?/\*.*?\*/(?:\s-)?\}\}")
_START = re.compile(r"\{\{(?:-\s)?")
_TOKEN = re.compile(
    r"""\s*+( (?<=\s)-\}\} | \}\} | := | [(|,=] | \)[\w.]*+
            | "(?>[^"\\\n]|\\.)*+" | '(?>[^'\\\n]|\\.)*+' | `[^`]*+` | [^\s"'`()|,=:}]++ )""",
    re.VERBOSE,
)
_FIELDS = re.compile(r"(\$\w*+|[^\W\d]\w*+)?((?>\.[^\W\d]\w*+)++)")
_KEYWORDS = frozenset({"if", "else", "range", "with", "template"})
_HELM_FUNCTION = re.compile(
    r"include|tpl|required|lookup|getHostByName|(?:to|from|mustTo)Toml|fromJsonArray|toYamlPretty"
    r"|mustTo(?:Yaml|Duration)|duration(?!Round$)[A-Z]\w*+"
)
_REPLACED_FUNCTIONS = {
    "normalize": "",
    "slugify": "",
    "fromYaml": " | fromYaml",
    "fromYamlArray": " | fromYamlArray",
    "fromJson": " | mustFromJson",
}
"""Each has a template in the chart. A template returns text, which the given command parses."""
_STRING_MAPS = (".metadata.labels", ".metadata.annotations", ".values")
"""In Argo CD, these parameters are maps of strings, whose zero value is the empty string."""
_ERROR_PREFIX = re.compile(r"(?:>|:\d{1,9}\)?):\s")


@dataclass(frozen=True, slots=True)
class GoTemplateJob:
    """Templates to render with the same `parameters`, which are JSON."""

    templates: tuple[str, ...] = field(repr=False)
    parameters: str = field(repr=False)
    missing_key: str


def read_missing_key_option(options: Sequence[str]) -> str:
    """Return the value of `missingkey`, the only option of text/template."""
    values = [option.removeprefix("missingkey=") for option in options]
    if set(values) & set(options) or not set(values) <= {"default", "invalid", "zero", "error"}:
        raise AgentRejected("spec.goTemplateOptions: expected missingkey=default, zero or error")
    return values[-1] if values else "default"


def make_chart_values(jobs: Sequence[GoTemplateJob]) -> dict[str, str]:
    """Return the values for the chart. Raises AgentRejected for an invalid template."""
    templates = dict.fromkeys(text for job in jobs for text in job.templates)
    names = {text: f"t{number}" for number, text in enumerate(templates)}
    definitions = (
        f'{{{{ define "{name}" }}}}{rewrite_template(text, jobs[0].missing_key)}{{{{ end }}}}'
        for text, name in names.items()
    )
    calls = [
        {
            "templates": [names[text] for text in job.templates],
            "parameters": json.loads(job.parameters),
        }
        for job in jobs
    ]
    return {
        "program": "".join(definitions) + '{{ include "argo.run" . }}',
        "jobs": json.dumps(calls),
    }


def read_chart_output(output: str) -> list[list[str]]:
    """Return the rendered templates of each job."""
    encoded = Fields.parse(output, "the rendered template").get_str("texts")
    try:
        return list(json.loads(b64decode(encoded)))
    except ValueError:
        raise AgentRejected("failed to parse template: unexpected {{end}}") from None


def describe_template_error(message: str) -> str:
    """Return the reason in helm's error, without the template that helm quotes in front of it."""
    return f"failed to execute go template: {_ERROR_PREFIX.split(message)[-1].strip()}"


def rewrite_template(text: str, missing_key: str) -> str:
    """Return the template for Helm. Raises AgentRejected if it's invalid."""
    parts, position = [], 0
    while start := _START.search(text, position):
        if comment := _COMMENT.match(text, start.start()):
            parts.append(text[position : comment.end()])
            position = comment.end()
            continue
        tokens, end = _split_action(text, start.end())
        action = _ActionRewriter(tokens[:-1], missing_key).rewrite()
        parts.append(f"{text[position : start.end()]} {action} {tokens[-1]}")
        position = end
    return "".join(parts) + text[position:]


def uses_missing_key(text: str, parameters: Mapping[str, Any]) -> bool:
    """Return whether any branch of a template names a parameter that doesn't exist."""
    position = 0
    blocks: list[str] = []
    while start := _START.search(text, position):
        if comment := _COMMENT.match(text, start.start()):
            position = comment.end()
            continue
        tokens, position = _split_action(text, start.end())
        is_dot_at_top = {"range", "with"}.isdisjoint(blocks)
        for chain in filter(None, map(_FIELDS.fullmatch, tokens)):
            *parents, key = chain[2].split(".")[1:]
            starts_at_top = chain[1] == "$" or (is_dot_at_top and not chain[1])
            if starts_at_top and key not in get_map(parameters, *parents):
                return True
        if tokens[0] in ("if", "range", "with"):
            blocks.append(tokens[0])
        elif tokens[0] == "end":
            del blocks[-1:]
    return False


def _split_action(text: str, position: int) -> tuple[list[str], int]:
    """Return the tokens up to and including `}}`, and the position after that."""
    tokens = []
    while token := _TOKEN.match(text, position):
        tokens.append(token[1])
        position = token.end()
        if token[1].endswith("}}"):
            return tokens, position
    raise AgentRejected("failed to parse template: unclosed action")


@dataclass(frozen=True, slots=True)
class _Operand:
    """A word or a pipeline in parentheses, and the fields to look up in it."""

    base: str
    fields: Sequence[str] = ()

    def __str__(self) -> str:
        return ".".join((self.base, *self.fields))


class _ActionRewriter:
    """Rewrites the tokens between `{{` and `}}` (the docs of text/template, "Pipelines")."""

    def __init__(self, tokens: Sequence[str], missing_key: str) -> None:
        self._pending, self._missing_key = list(reversed(tokens)), missing_key

    def rewrite(self) -> str:
        if self._peek() in ("define", "block"):
            raise NotRenderable(f"the action {self._peek()} in a template isn't supported")
        words = []
        while self._peek() in _KEYWORDS:
            words.append(self._pending.pop())
        words.append(self._read_pipeline())
        if self._pending:
            raise AgentRejected("failed to parse template: unexpected right paren")
        return " ".join(words)

    def _peek(self) -> str:
        return self._pending[-1] if self._pending else ""

    def _read_pipeline(self) -> str:
        declaration = []
        while not {":=", "="}.isdisjoint(self._pending[-4:]) and self._peek()[0] in "$,:=":
            declaration.append(self._pending.pop())
        commands = [self._read_command(is_piped=False)]
        while self._peek() == "|":
            self._pending.pop()
            commands.append(self._read_command(is_piped=True))
        return " ".join((*declaration, " | ".join(commands)))

    def _read_command(self, *, is_piped: bool) -> str:
        operands = []
        while self._peek()[:1] not in ("", "|", ")"):
            operands.append(self._read_operand())
        if not operands or (len(operands) == 1 and not (is_piped or operands[0].base.isalpha())):
            return "".join(map(self._look_up, operands))
        function, arguments = str(operands[0]), " ".join(map(self._look_up, operands[1:]))
        if (parser := _REPLACED_FUNCTIONS.get(function)) is not None:
            return f'list {arguments} | include "argo.{function}"{parser}'
        if function == "index" and len(operands) == 3 and str(operands[1]).endswith(_STRING_MAPS):
            function = "get"
        return f"{function} {arguments}"

    def _read_operand(self) -> _Operand:
        token = self._pending.pop()
        if _HELM_FUNCTION.fullmatch(token):
            raise AgentRejected(f'failed to parse template: function "{token}" not defined')
        if token == "(":
            pipeline = self._read_pipeline()
            if not self._pending:
                raise AgentRejected("failed to parse template: unclosed left paren")
            return _Operand(f"({pipeline})", self._pending.pop().split(".")[1:])
        chain = _FIELDS.fullmatch(token)
        return _Operand(chain[1] or "", chain[2].split(".")[1:]) if chain else _Operand(token)

    def _look_up(self, operand: _Operand) -> str:
        """Return an expression for the operand that treats a missing key as Argo CD does."""
        if not operand.fields:
            return operand.base
        if self._missing_key == "error":
            keys = " ".join(f'"{name}"' for name in operand.fields)
            return f'(and (include "argo.require" (list {operand.base or "."} {keys})) {operand})'
        if self._missing_key == "zero":
            parent, _, key = str(operand).rpartition(".")
            return f'(get {parent} "{key}")' if parent.endswith(_STRING_MAPS) else str(operand)
        # Parentheses turn Helm's nil into Go's "no value", whose fields are no value too.
        fields = "".join(f".{name})" for name in operand.fields)
        return f"{'(' * len(operand.fields)}{operand.base}{fields}"
