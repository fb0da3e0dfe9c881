"""Read where and why helm has failed to render a chart, from its error message.

The formats are those of `cleanupParseError` and `cleanupExecError` in pkg/engine/engine.go (Helm
3.19.0). In Helm 4.2.0, the latter is `reformatExecErrorMsg`.
"""

import re

from foretell.frozen import Frozen, NoRepr

_POSITION = re.compile(
    r'(?<![^\s(])[^/\s():"]++/(?P<file>[^\s():]*templates/[^\s():]++)(?::(?P<line>\d{1,6}))?'
)
"""Matches `web/templates/a.yaml:3`, whose first name is that of the chart."""
_NIL_POINTER = re.compile(r"at <\$?\.Values\.(?P<path>[\w.]++)>:\s++nil pointer")
_SYNTAX_ERROR = "parse error at ("
_SCHEMA_ERROR = "values don't meet the specifications of the schema"


class TemplateFailure(Frozen):
    """The details in an error message of helm.

    Attributes:
        lines: The templates that it names, the outermost first, each with a line number. An error
            in a template's YAML output has no line.
        nil_path: The value that a template has read from a map that doesn't exist.
        is_refusal: The chart has rejected its values, with `required`, `fail` or its schema.
        is_syntax_error: A template is invalid, whichever values it gets.
        has_binary_output: A template has printed bytes that YAML doesn't allow.
        schema_words: The words of a schema's message, which include the rejected keys.
    """

    lines: tuple[tuple[str, int | None], ...] = ()
    nil_path: tuple[str, ...] = ()
    is_refusal: bool = False
    is_syntax_error: bool = False
    has_binary_output: bool = False
    schema_words: NoRepr[frozenset[str]] = frozenset()


def read_failure(message: str) -> TemplateFailure:
    """Parse an error message of `helm template`."""
    if _SCHEMA_ERROR in message:
        words = re.findall(r"[\w-]++", message.partition(_SCHEMA_ERROR)[2])
        return TemplateFailure(is_refusal=True, schema_words=frozenset(words))
    if _SYNTAX_ERROR in message:
        return TemplateFailure(is_syntax_error=True)

    lines = [
        (match["file"], int(match["line"]) if match["line"] else None)
        for match in _POSITION.finditer(message)
    ]
    nil_pointer = _NIL_POINTER.search(message) if lines else None
    return TemplateFailure(
        lines=tuple(lines),
        nil_path=tuple(nil_pointer["path"].split(".")) if nil_pointer else (),
        is_refusal="execution error at (" in message,
        has_binary_output="control characters are not allowed" in message,
    )
