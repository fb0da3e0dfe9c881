"""Measure how similar two list elements are, to find the edited version of an element."""

from typing import Any, Final

from foretell.text.exact_json import is_same_value, parse_json_container

_MAX_LINES: Final = 2000
"""When two texts are compared, everything after this many lines counts as a single line."""


def measure_similarity(old: object, new: object) -> float:
    """Return the fraction of fields or lines that are equal, from 0 to 1.

    Only maps, multiline strings and strings with a JSON object are compared. Other values score 0.

    >>> measure_similarity({"port": 80, "protocol": "TCP"}, {"port": 81, "protocol": "TCP"})
    0.5
    """
    match old, new:
        case dict(), dict():
            return _measure_field_similarity(old, new)
        case str(), str():
            return _measure_text_similarity(old, new)
        case _:
            return 0


def _measure_text_similarity(old: str, new: str) -> float:
    """Return the fraction of lines, or of JSON fields, that two strings have in common."""
    if "\n" in old and "\n" in new:
        old_lines = set(old.split("\n", _MAX_LINES)) - {""}
        new_lines = set(new.split("\n", _MAX_LINES)) - {""}
        return len(old_lines & new_lines) / max(len(old_lines), len(new_lines), 1)

    old_json = parse_json_container(old)
    new_json = parse_json_container(new)
    if isinstance(old_json, dict) and isinstance(new_json, dict):
        return _measure_field_similarity(old_json, new_json)
    return 0


def _measure_field_similarity(old: dict[str, Any], new: dict[str, Any]) -> float:
    """Return the fraction of non-empty fields that are equal in both objects.

    A field with similar values, such as two partly equal maps, counts as partly equal.
    """
    old = _remove_empty_fields(old)
    new = _remove_empty_fields(new)
    score = sum(
        1 if is_same_value(value, new[key]) else measure_similarity(value, new[key])
        for key, value in old.items()
        if key in new
    )
    return score / max(len(old), len(new), 1)


def _remove_empty_fields(mapping: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in mapping.items() if value not in (None, "", [], {})}
