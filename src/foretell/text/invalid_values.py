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
_BOUNDS: Final = {
    "greater_than": ("more than", "gt"),
    "greater_than_equal": ("at least", "ge"),
    "less_than": ("less than", "lt"),
    "less_than_equal": ("at most", "le"),
}
_LENGTHS: Final = {"short": ("at least", "min_length"), "long": ("at most", "max_length")}


def describe_invalid_value(detail: Mapping[str, Any]) -> str:
    """Describe one entry of `ValidationError.errors()`. The text doesn't add the value."""
    kind = detail["type"]
    context = detail.get("ctx", {})
    if kind == "missing":
        return "missing, but required"

    # Treat `datetime_from_date_parsing` as `datetime_parsing`, and `int_from_float` as `int_type`.
    plain_kind = kind.replace("_from_date", "").replace("_from_float", "_type")
    prefix, _, suffix = plain_kind.rpartition("_")
    if suffix in ("type", "parsing") and prefix in _EXPECTED_TYPES:
        return f"expected {_EXPECTED_TYPES[prefix]}"
    if kind in _BOUNDS:
        words, key = _BOUNDS[kind]
        return f"expected {words} {context[key]}"
    if prefix.endswith("too") and suffix in _LENGTHS:  # `too_long` or `string_too_long`
        words, key = _LENGTHS[suffix]
        is_text = prefix != "too" or context.get("field_type") == "Value"  # a secret is a "Value"
        return f"expected {words} {format_count(context[key], 'character' if is_text else 'item')}"
    if kind == "string_pattern_mismatch":
        return f"expected a string that matches {context['pattern']}"

    message = str(detail["msg"]).removeprefix("Value error, ").removeprefix("Assertion failed, ")
    return message.replace("Input should be", "expected")
