"""Describe why pydantic rejects a value, for files, settings, options and requests."""

from collections.abc import Mapping
from typing import Any, Final

from foretell.text.wording import format_count

_EXPECTED_TYPES: Final = {
    "string": "a string",
    "int": "a whole number",
    "float": "a number",
    "bool": "true or false",
    "dict": "a map",
    "model": "a map",
    "model_attributes": "a map",
    "list": "a list",
    "tuple": "a list",
    "path": "a path",
    "uuid": "an id (a UUID)",
    "url": "a URL",
    "time_delta": "a duration such as PT90S, or a number of seconds",
    "datetime": "a time such as 2030-01-31T12:00:00Z",
}
"""By the prefix of pydantic's errors, as in `int_type` and `int_parsing`."""
_EQUIVALENT_ERRORS: Final = {
    "int_from_float": "int_type",
    "datetime_from_date_parsing": "datetime_parsing",
    "date_from_datetime_parsing": "datetime_parsing",
}
_BOUNDS: Final = {
    "greater_than": ("more than", "gt"),
    "greater_than_equal": ("at least", "ge"),
    "less_than": ("less than", "lt"),
    "less_than_equal": ("at most", "le"),
}
"""The wording of each error, and the key of its limit in the error's context."""


def describe_invalid_value(detail: Mapping[str, Any]) -> str:
    """Describe one entry of `ValidationError.errors()`. The text doesn't add the value."""
    kind = detail["type"]
    context = detail.get("ctx", {})
    if kind == "missing":
        return "missing, but required"

    prefix, _, suffix = _EQUIVALENT_ERRORS.get(kind, kind).rpartition("_")
    if suffix in ("type", "parsing") and prefix in _EXPECTED_TYPES:
        return f"expected {_EXPECTED_TYPES[prefix]}"
    if kind in _BOUNDS:
        words, key = _BOUNDS[kind]
        return f"expected {words} {context[key]}"
    if kind.endswith("too_short"):
        return f"expected at least {format_count(context['min_length'], _get_unit(kind, context))}"
    if kind.endswith("too_long"):
        return f"expected at most {format_count(context['max_length'], _get_unit(kind, context))}"
    if kind == "string_pattern_mismatch":
        return f"expected a string that matches {context['pattern']}"

    message = str(detail["msg"]).removeprefix("Value error, ").removeprefix("Assertion failed, ")
    return message.replace("Input should be", "expected")


def _get_unit(kind: str, context: Mapping[str, Any]) -> str:
    """Return the unit of a length. A `str` gives `string_too_long`, and a list `too_long`."""
    is_secret = context.get("field_type") == "Value"  # a `SecretStr` gives `too_long` as well
    return "item" if kind in ("too_short", "too_long") and not is_secret else "character"
