"""Split the API server's error responses into one problem for each field.

Sources: `Status` in the Kubernetes API reference, `field.Error` in k8s.io/apimachinery, and
`ValidationError` in sigs.k8s.io/structured-merge-diff.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from foretell.kubernetes.findings.validation.dry_run import StepResult
from foretell.text.exact_json import parse_json_container
from foretell.text.nested import FieldPath, get_field, get_maps

UNKNOWN_FIELD = "unknown field"
_MAX_PROBLEMS = 20
_MAX_VALUE_LENGTH = 80
_NO_VALUES = {
    f'"{text}"'
    for text in ("object", "array", "string", "integer", "number", "<secret contents redacted>")
}
"""What the server prints in place of a value."""
_QUOTED = r'"(?>[^"\\]|\\.)*+"'
_ECHO = re.compile(r"(Invalid value|Unsupported value|Duplicate value|Not found): (.*)", re.DOTALL)
_SCALAR = re.compile(rf"({_QUOTED}|[\w.+-]++)(?:: |$)")
_UNKNOWN_FIELD_WARNING = re.compile(r'unknown field \\"([^"\\]++)\\"')
_SCHEMA_ERROR = re.compile(r"failed to create typed patch object \([^)]*+\): (?:errors:\n)?")
_PREFIX = re.compile(
    rf"^[\w.-]++ {_QUOTED} is forbidden: |^\w++ in version {_QUOTED} cannot be handled as a \w++: "
)
_PATTERN_HINT = re.compile(r" \(e\.g\. '| \(regex used for validation is ")
"""Starts the examples and the regular expression that follow a rule for names."""
_SEGMENT = re.compile(rf"\[(?>[^\]\"]|{_QUOTED})*+\]?|[^.\[]++")
_LIST_KEY = re.compile(rf"\b(\w++)=({_QUOTED}|[^,\]]*+)")
_VARIABLE_PARTS = re.compile(rf"{_QUOTED}|\d++")


@dataclass(frozen=True, slots=True)
class FieldProblem:
    """One reason for a refusal, not masked yet. `field` is the server's path, or "".

    `value` is the refused value, if it's short. With `is_strict`, client-side apply accepts it.
    """

    field: str
    reason: str
    value: str = ""
    detail: str = ""
    is_strict: bool = False
    is_in_pod: bool = False

    @property
    def signature(self) -> tuple[bool, str]:
        """What stays the same if the problem occurs again with other values."""
        text = f"{self.reason} {self.detail}" if self.field else self.reason
        return self.is_in_pod, _VARIABLE_PARTS.sub("", text).partition(": ")[0]


def list_problems(result: StepResult) -> list[FieldProblem]:
    """Return the problems of an object and of its pod."""
    strict, lenient = _parse_status(result.server_side), _parse_status(result.client_side)
    if names := _UNKNOWN_FIELD_WARNING.findall(result.warnings):
        # Server-side apply names only some of them.
        strict = [item for item in strict if item.reason != UNKNOWN_FIELD]
        strict += [FieldProblem(name, UNKNOWN_FIELD) for name in names]
    if lenient and not any(item.field for item in lenient):
        # Only server-side apply says which field has a wrong type.
        lenient = [item for item in strict if item.reason.startswith("expected")] or lenient
    if lenient:
        strict = [item for item in strict if item.reason == UNKNOWN_FIELD]
    return [
        *lenient,
        *(replace(item, is_strict=True) for item in strict),
        *(replace(item, is_in_pod=True) for item in _parse_status(result.pod)),
    ][:_MAX_PROBLEMS]


def _parse_status(text: str) -> list[FieldProblem]:
    if not text:
        return []
    status = parse_json_container(text)
    message = str(get_field(status, "message") or "the server gave no reason")
    if match := _SCHEMA_ERROR.match(message):
        lines = (line.strip() for line in message[match.end() :].split("\n"))
        return [_parse_schema_error(line) for line in lines if line.startswith(".")] or [
            FieldProblem("", "it doesn't match the schema")
        ]
    causes = [
        _parse_cause(str(cause.get("field", "")), str(cause.get("message")))
        for cause in get_maps(status, "details", "causes")
        if "some validation rules were not checked" not in str(cause.get("message"))
    ]
    return causes or [FieldProblem("", _get_first_line(_PREFIX.sub("", message)))]


def _parse_schema_error(line: str) -> FieldProblem:
    field, _, reason = line.partition(": ")
    if reason == "field not declared in schema":
        return FieldProblem(field, UNKNOWN_FIELD)
    return FieldProblem(field, reason.partition(", got ")[0])


def _parse_cause(field: str, message: str) -> FieldProblem:
    field = "" if field in ("[]", "<nil>") else field
    if (match := _ECHO.match(message)) is None:
        return FieldProblem(field, _get_first_line(_PREFIX.sub("", message)))
    value, detail = _split_value(match[2])
    detail = _PATTERN_HINT.split(detail)[0]
    if field == "patch":  # the object can't be decoded, and the value is all of it
        return FieldProblem("", _get_first_line(detail))
    is_shown = len(value) <= _MAX_VALUE_LENGTH and "\\" not in value and value not in _NO_VALUES
    return FieldProblem(field, match[1].lower(), value if is_shown else "", _get_first_line(detail))


def _split_value(text: str) -> tuple[str, str]:
    """Split `VALUE: DETAIL`. Drop a value that is a map or a list, such as a whole pod."""
    if match := _SCALAR.match(text):
        return match[1], text[match.end() :]
    with suppress(ValueError, RecursionError):
        return "", text[json.JSONDecoder().raw_decode(text)[1] :].removeprefix(": ")
    # Before 1.34, values are in Go's syntax.
    *values, detail = re.split(r"[})]: ", text)
    return "", detail if values else ""


def _get_first_line(text: str) -> str:
    """Further lines are diffs of the object."""
    return text.partition("\n")[0].strip()


def locate_field(value: Any, field: str) -> FieldPath:
    """Convert one of the server's paths, such as `.ports[name="web"].port` or `ports[0].port`."""
    return tuple(_walk(value, [match[0] for match in _SEGMENT.finditer(field)]))


def _walk(value: Any, segments: list[str]) -> Iterator[str | int]:
    while segments:
        step: str | int = segments.pop(0)
        if isinstance(step, str) and step.startswith("["):
            step = _find_item(value, step[1:-1])
        elif isinstance(value, dict):
            # A key may have dots.
            for count in range(1, len(segments) + 1) if step not in value else ():
                if (key := ".".join([str(step), *segments[:count]])) in value:
                    step, segments = key, segments[count:]
                    break
        yield step
        is_item = isinstance(value, list) and isinstance(step, int) and step < len(value)
        value = value[step] if is_item else get_field(value, str(step))


def _find_item(items: Any, selector: str) -> str | int:
    if selector.isdecimal():
        return int(selector)
    keys = {key: text.strip('"') for key, text in _LIST_KEY.findall(selector)}
    for index, item in enumerate(items if isinstance(items, list) and keys else ()):
        if isinstance(item, dict) and all(str(item.get(k, v)) == v for k, v in keys.items()):
            return index
    return selector
