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

from foretell.frozen import Frozen, replace
from foretell.kubernetes.findings.validation.dry_run import StepErrors
from foretell.text.exact_json import parse_json_container
from foretell.text.nested import get_field, get_maps

UNKNOWN_FIELD = "unknown field"
_MAX_VALUE_LENGTH = 80
_NO_VALUES = {
    f'"{text}"'
    for text in ("object", "array", "string", "integer", "number", "<secret contents redacted>")
}
"""What the server prints in place of a value."""
QUOTED = r'"(?>[^"\\]|\\.)*+"'
_REASON_WITH_VALUE = re.compile(
    r"(?P<reason>Invalid value|Unsupported value|Duplicate value|Not found): (?P<rest>.*)",
    re.DOTALL,
)
_SCALAR = re.compile(rf"(?P<value>{QUOTED}|[\w.+-]++)(?:: |$)")
"""Captures `-1` in `-1: must be positive`, or a quoted string in its place."""
_GO_VALUE_END = re.compile(rf"{QUOTED}|(?P<end>[}})]: )")
"""Captures `}: ` or `): `. It also matches strings, to skip these characters inside them."""
_UNKNOWN_FIELD_WARNING = re.compile(r'unknown field \\"([^"\\]++)\\"')
r"""Captures the path in the header `299 - "unknown field \"spec.prots\""`."""
_SCHEMA_ERROR = re.compile(r"failed to create typed patch object \([^)]*+\): (?:errors:\n)?")
"""Starts a schema error. The parentheses name the object: `(app/web; /v1, Kind=Service)`."""
_FORBIDDEN = rf"[\w.-]++ {QUOTED} is forbidden: "
"""Matches `pods "web" is forbidden: `."""
_UNDECODABLE = rf"\w++ in version {QUOTED} cannot be handled as a \w++: "
"""Matches `Service in version "v1" cannot be handled as a Service: `."""
_INTRODUCTION = re.compile(f"^{_FORBIDDEN}|^{_UNDECODABLE}")
_PATTERN_HINT = re.compile(r" \(e\.g\. '| \(regex used for validation is ")
"""Starts the examples and the regular expression that follow a rule for names."""
_VARIABLE_PARTS = re.compile(rf"{QUOTED}|\d++")


class FieldProblem(Frozen):
    """One reason for a refusal, not masked yet. Parts that the error lacks are empty.

    Attributes:
        field: The path in the server's notation. `refusal.py` converts it.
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
    def is_too_long(self) -> bool:
        return "too long" in f"{self.reason} {self.detail}".lower()

    def is_like(self, other: FieldProblem) -> bool:
        """Return whether both break the same rule, even if with different values."""
        return self.is_in_pod == other.is_in_pod and self._rule == other._rule

    @property
    def _rule(self) -> str:
        """The text up to `: `, without numbers and quoted values.

        This survives an edit of the value. The price is that a policy's message is dropped too, so
        a new denial counts as pre-existing if that policy already denies the object.
        """
        text = f"{self.reason} {self.detail}" if self.field else self.reason
        return _VARIABLE_PARTS.sub("", text).partition(": ")[0]


def list_problems(errors: StepErrors) -> list[FieldProblem]:
    """Merge the errors of server-side apply, client-side apply and the pod, without repeats."""
    server_side = _parse_server_side(errors)
    client_side = _parse_status(errors.client_side)

    # For a wrong type ("expected string"), only server-side apply names the field.
    type_errors = [problem for problem in server_side if problem.reason.startswith("expected")]
    lacks_fields = client_side and not any(problem.field for problem in client_side)
    with_either_apply = type_errors if type_errors and lacks_fields else client_side

    # If the object fails either way, server-side apply adds only its unknown fields.
    unknown_fields = [problem for problem in server_side if problem.reason == UNKNOWN_FIELD]
    server_side_only = unknown_fields if client_side else server_side

    return [
        *with_either_apply,
        *(replace(problem, is_server_side_only=True) for problem in server_side_only),
        *(replace(problem, is_in_pod=True) for problem in _parse_status(errors.pod)),
    ]


def _parse_server_side(errors: StepErrors) -> list[FieldProblem]:
    problems = _parse_status(errors.server_side)
    # Server-side apply names only some unknown fields. The client-side warnings have them all.
    unknown_names = _UNKNOWN_FIELD_WARNING.findall(errors.warnings)
    if not unknown_names:
        return problems
    others = [problem for problem in problems if problem.reason != UNKNOWN_FIELD]
    return others + [FieldProblem(name, UNKNOWN_FIELD) for name in unknown_names]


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
    return causes or [
        FieldProblem(field="", reason=_get_first_line(_INTRODUCTION.sub("", message)))
    ]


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
        return FieldProblem(field, _get_first_line(_INTRODUCTION.sub("", message)))

    value, detail = _split_value(match["rest"])
    detail = _get_first_line(_PATTERN_HINT.split(detail)[0])
    if field == "patch":  # the object can't be decoded, and the value is all of it
        return FieldProblem(field="", reason=detail)

    # Masking might not recognize a secret that has Go's escape sequences.
    is_shown = len(value) <= _MAX_VALUE_LENGTH and "\\" not in value and value not in _NO_VALUES
    return FieldProblem(field, match["reason"].lower(), value if is_shown else "", detail)


def _split_value(text: str) -> tuple[str, str]:
    """Split `VALUE: DETAIL`. Drop a value that is a map or a list, such as a whole pod.

    >>> _split_value("-1: must be positive"), _split_value('{"app": "web"}: is immutable')
    (('-1', 'must be positive'), ('', 'is immutable'))
    """
    if match := _SCALAR.match(text):
        return match["value"], text[match.end() :]
    return "", _skip_structured_value(text)


def _skip_structured_value(text: str) -> str:
    """Return the text after a leading map or list, or nothing if its end can't be found."""
    with suppress(ValueError, RecursionError):
        _, json_end = json.JSONDecoder().raw_decode(text)
        return text[json_end:].removeprefix(": ")
    # Before Kubernetes 1.34, values are in Go's syntax, such as `[]string{"a"}` or `[]string(nil)`.
    ends = [match.end() for match in _GO_VALUE_END.finditer(text) if match["end"]]
    return text[ends[-1] :] if ends else ""


def _get_first_line(text: str) -> str:
    """Drop the diff of the object that can follow a message."""
    return text.partition("\n")[0].strip()
