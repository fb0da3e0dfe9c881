"""Keep a change of line endings from marking every line of a text as changed."""

from typing import Any


def describe_line_endings(old: str, new: str) -> str:
    """Return a note if the line endings change, such as from CRLF to LF, else ""."""
    was = _detect_line_endings(old)
    now = _detect_line_endings(new)
    return f"line endings change from {was} to {now}" if was and now and was != now else ""


def _detect_line_endings(text: str) -> str | None:
    """Return `LF`, `CRLF`, `mostly LF` or `mostly CRLF`, or None for a text without line breaks."""
    crlf_count = text.count("\r\n")
    lf_count = text.count("\n") - crlf_count
    if not (crlf_count or lf_count):
        return None
    ending = "CRLF" if crlf_count > lf_count else "LF"
    return f"mostly {ending}" if crlf_count and lf_count else ending


def unify_line_endings(old: Any, new: Any) -> tuple[Any, Any] | None:
    r"""Convert CRLF to LF in the strings whose line endings differ between two JSON values.

    Returns None if no line endings differ. Also returns None if they are the only difference,
    because the converted values would have an empty diff.

    >>> unify_line_endings({"run.sh": "a\r\nb\r\n"}, {"run.sh": "a\nc\n"})
    ({'run.sh': 'a\nb\n'}, {'run.sh': 'a\nc\n'})
    """
    old_lf, new_lf = _convert_changed_endings_to_lf(old, new)
    if (old_lf, new_lf) == (old, new) or old_lf == new_lf:
        return None
    return old_lf, new_lf


def _convert_changed_endings_to_lf(old: Any, new: Any) -> tuple[Any, Any]:
    match old, new:
        case str(), str() if describe_line_endings(old, new):
            return old.replace("\r\n", "\n"), new.replace("\r\n", "\n")
        case dict(), dict() if old != new:
            common_keys = [key for key in old if key in new]
        case list(), list() if old != new:
            common_keys = list(range(min(len(old), len(new))))
        case _:
            return old, new

    old_lf = old.copy()
    new_lf = new.copy()
    for key in common_keys:
        old_lf[key], new_lf[key] = _convert_changed_endings_to_lf(old[key], new[key])
    return old_lf, new_lf
