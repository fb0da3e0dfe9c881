"""Split the API server's error responses into one problem for each field.

A response is a `Status` document in one of three forms:

- A schema error of server-side apply, with one line of `message` for each field:
  `.spec.prots: field not declared in schema`.
- A validation error, with one entry of `details.causes` for each field:
  `Invalid value: -1: must be greater than or equal to 0`.
- Only a `message`, as from admission: `pods "web" is forbidden: violates PodSecurity ...`.

An error can echo a whole object with its secrets, so only short scalar values are kept. The format
of a cause mirrors `ErrorBody` in pkg/util/validation/field/errors.go (apimachinery 0.34.3).
"""

import json
import re
from contextlib import suppress
from dataclasses import dataclass, replace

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
_REASON_WITH_VALUE = re.compile(
    r"(Invalid value|Unsupported value|Duplicate value|Not found): (.*)", re.DOTALL
)
_SCALAR = re.compile(rf"({_QUOTED}|[\w.+-]++)(?:: |$)")
_UNKNOWN_FIELD_WARNING = re.compile(r'unknown field \\"([^"\\]++)\\"')
_SCHEMA_ERROR = re.compile(r"failed to create typed patch object \([^)]*+\): (?:errors:\n)?")
_PREFIX = re.compile(
    rf"^[\w.-]++ {_QUOTED} is forbidden: |^\w++ in version {_QUOTED} cannot be handled as a \w++: "
)
"""Matches an introduction that only names the object, such as `pods "web" is forbidden: `."""
_PATTERN_HINT = re.compile(r" \(e\.g\. '| \(regex used for validation is ")
"""Starts the examples and the regular expression that follow a rule for names."""
_SEGMENT = re.compile(rf"\[(?>[^\]\"]|{_QUOTED})*+\]?|[^.\[]++")
"""Splits `.ports[name="web"].port` into `ports`, `[name="web"]` and `port`."""
_LIST_KEY = re.compile(rf"\b(\w++)=({_QUOTED}|[^,\]]*+)")
_VARIABLE_PARTS = re.compile(rf"{_QUOTED}|\d++")


@dataclass(frozen=True, slots=True)
class FieldProblem:
    """One reason for a refusal, not masked yet. Parts that the error lacks are empty.

    Attributes:
        field: The path in the server's notation. `locate_field` converts it.
        reason: A category such as `invalid value`, or else the first line of the message.
        value: The refused value, if it's a short scalar. A string keeps its quotes.
        detail: The broken rule, such as `must be greater than or equal to 0`.
        is_server_side_only: Client-side apply tolerates the problem, as with an unknown field.
        is_in_pod: The workload was accepted, but a pod made from its template wasn't.
    """

    field: str
    reason: str
    value: str = ""
    detail: str = ""
    is_server_side_only: bool = False
    is_in_pod: bool = False

    @property
    def signature(self) -> tuple[bool, str]:
        """A key that is equal for problems which differ only in their numbers and quoted values."""
        text = f"{self.reason} {self.detail}" if self.field else self.reason
        return self.is_in_pod, _VARIABLE_PARTS.sub("", text).partition(": ")[0]


def list_problems(result: StepResult) -> list[FieldProblem]:
    """Merge the errors of server-side apply, client-side apply and the pod, without repeats."""
    server_side = _parse_status(result.server_side)
    client_side = _parse_status(result.client_side)

    # Server-side apply names only some unknown fields. The client-side warnings have them all.
    if names := _UNKNOWN_FIELD_WARNING.findall(result.warnings):
        server_side = [problem for problem in server_side if problem.reason != UNKNOWN_FIELD]
        server_side += [FieldProblem(name, UNKNOWN_FIELD) for name in names]

    if client_side:
        # For a wrong type ("expected string"), only server-side apply names the field.
        type_errors = [problem for problem in server_side if problem.reason.startswith("expected")]
        if type_errors and not any(problem.field for problem in client_side):
            client_side = type_errors
        # The object fails either way, so server-side apply adds only its unknown fields.
        server_side = [problem for problem in server_side if problem.reason == UNKNOWN_FIELD]

    problems = [
        *client_side,
        *(replace(problem, is_server_side_only=True) for problem in server_side),
        *(replace(problem, is_in_pod=True) for problem in _parse_status(result.pod)),
    ]
    return problems[:_MAX_PROBLEMS]


def _parse_status(text: str) -> list[FieldProblem]:
    if not text:
        return []
    status = parse_json_container(text)
    message = str(get_field(status, "message") or "the server gave no reason")

    if match := _SCHEMA_ERROR.match(message):
        lines = (line.strip() for line in message[match.end() :].split("\n"))
        problems = [_parse_schema_error(line) for line in lines if line.startswith(".")]
        return problems or [FieldProblem(field="", reason="it doesn't match the schema")]

    causes = [
        _parse_cause(str(cause.get("field", "")), str(cause.get("message")))
        for cause in get_maps(status, "details", "causes")
        # This cause only notes that a CRD's CEL rules were skipped because of the other errors.
        if "some validation rules were not checked" not in str(cause.get("message"))
    ]
    return causes or [FieldProblem(field="", reason=_get_first_line(_PREFIX.sub("", message)))]


def _parse_schema_error(line: str) -> FieldProblem:
    field, _, reason = line.partition(": ")
    if reason == "field not declared in schema":
        return FieldProblem(field, UNKNOWN_FIELD)
    return FieldProblem(field, reason.partition(", got ")[0])


def _parse_cause(field: str, message: str) -> FieldProblem:
    if field in ("[]", "<nil>"):  # how the server prints an empty path
        field = ""
    match = _REASON_WITH_VALUE.match(message)
    if match is None:
        return FieldProblem(field, _get_first_line(_PREFIX.sub("", message)))

    reason, value_and_detail = match.groups()
    value, detail = _split_value(value_and_detail)
    detail = _get_first_line(_PATTERN_HINT.split(detail)[0])
    if field == "patch":  # the object can't be decoded, and the value is all of it
        return FieldProblem(field="", reason=detail)

    # Masking might not recognize a secret that has Go's escape sequences.
    is_shown = len(value) <= _MAX_VALUE_LENGTH and "\\" not in value and value not in _NO_VALUES
    return FieldProblem(field, reason.lower(), value if is_shown else "", detail)


def _split_value(text: str) -> tuple[str, str]:
    """Split `VALUE: DETAIL`. Drop a value that is a map or a list, such as a whole pod.

    >>> _split_value("-1: must be positive"), _split_value('{"app": "web"}: is immutable')
    (('-1', 'must be positive'), ('', 'is immutable'))
    """
    if match := _SCALAR.match(text):
        return match[1], text[match.end() :]
    with suppress(ValueError, RecursionError):
        _, json_end = json.JSONDecoder().raw_decode(text)
        return "", text[json_end:].removeprefix(": ")
    # Before Kubernetes 1.34, values are in Go's syntax, such as `[]string{"a"}` or `[]string(nil)`.
    *values, detail = re.split(r"[})]: ", text)
    return "", detail if values else ""


def _get_first_line(text: str) -> str:
    """Drop the diff of the object that can follow a message."""
    return text.partition("\n")[0].strip()


def locate_field(manifest: object, field: str) -> FieldPath:
    """Convert a path in the server's notation to keys and indexes. The field needn't exist.

    >>> locate_field({"ports": [{"name": "dns"}, {"name": "web"}]}, '.ports[name="web"].port')
    ('ports', 1, 'port')
    >>> locate_field({"data": {"app.yaml": ""}}, ".data.app.yaml")
    ('data', 'app.yaml')
    """
    segments: list[str] = _SEGMENT.findall(field)
    path = []
    node = manifest
    while segments:
        if segments[0].startswith("["):
            step = _resolve_brackets(node, segments.pop(0)[1:-1])
        else:
            step, segments = _split_key(node, segments)
        path.append(step)

        if isinstance(node, list) and isinstance(step, int) and step < len(node):
            node = node[step]
        else:
            node = get_field(node, str(step))
    return tuple(path)


def _split_key(node: object, segments: list[str]) -> tuple[str, list[str]]:
    """Return the next key and the remaining segments. A key with dots spans several segments."""
    if isinstance(node, dict):
        for count in range(1, len(segments) + 1):
            key = ".".join(segments[:count])
            if key in node:
                return key, segments[count:]
    return segments[0], segments[1:]


def _resolve_brackets(node: object, selector: str) -> str | int:
    """Return the list index for `0` or `name="web"`. Any other selector is the key of a map."""
    if selector.isdecimal():
        return int(selector)
    wanted = {key: text.strip('"') for key, text in _LIST_KEY.findall(selector)}
    if not wanted or not isinstance(node, list):
        return selector

    for index, entry in enumerate(node):
        # The selector can have defaults that the manifest omits, such as `protocol="TCP"`.
        if isinstance(entry, dict) and all(
            str(entry[key]) == wanted[key] for key in wanted if key in entry
        ):
            return index
    return selector
