"""The string operators of Flux's variable substitution, such as `${FILE%.*}` and `${ZONE:0:2}`.

Mirrors `lookupFunc` in template.go, and the functions in funcs.go (fluxcd/pkg/envsubst 1.7.1).
"""

import re
from collections.abc import Callable, Mapping, Sequence

from foretell.text.patterns import matches_glob

LENGTH = "length"
"""The operator of `${#NAME}`. It needs a name, because `#` is that of `${NAME#prefix}`."""
_INTEGER = re.compile(r"[-+]?[0-9]{1,18}")
_CONVERSIONS: Mapping[str, Callable[[str], str]] = {
    LENGTH: lambda value: str(len(value.encode())),
    ",": lambda value: value[:1].lower() + value[1:],
    "^": lambda value: value[:1].upper() + value[1:],
    ",,": str.lower,
    "^^": str.upper,
}


def apply_operator(operator: str, value: str, arguments: Sequence[str]) -> str:
    """Return the result of an operator. `variables.py` handles defaults, such as `:-`, itself.

    >>> apply_operator("%", "web.tar.gz", [".*"])  # ${FILE%.*}
    'web.tar'
    >>> apply_operator("//", "eu-west-1", ["-", "_"])  # ${ZONE//-/_}
    'eu_west_1'
    """
    if operator.startswith("#"):
        return _trim_start(value, arguments[0], longest=operator == "##")
    if operator.startswith("%"):
        # Like Flux, trim a suffix by reversing both the value and the pattern.
        return _trim_start(value[::-1], arguments[0][::-1], longest=operator == "%%")[::-1]
    if operator.startswith("/"):
        return _replace(operator, value, *arguments)
    if operator == ":":
        return _substring(value, arguments)
    return _CONVERSIONS.get(operator, str)(value)


def estimate_cost(value: str, operator: str, arguments: Sequence[str]) -> int:
    """Return how many characters an operator reads or writes at most."""
    if operator == "//" and len(arguments) == 2:
        old, new = arguments
        return len(value) + value.count(old) * len(new)
    if operator.startswith(("#", "%")):
        cost_per_prefix = len(value) + len(arguments[0])
        return len(value) * cost_per_prefix
    return len(value)


def _trim_start(value: str, glob: str, *, longest: bool) -> str:
    lengths = range(len(value), 0, -1) if longest else range(1, len(value) + 1)
    for length in lengths:
        if matches_glob(value[:length], glob):
            return value[length:]
    return value


def _replace(operator: str, value: str, old: str, new: str | None = None) -> str:
    """Replace the first match (`/`), all matches (`//`), a prefix (`/#`) or a suffix (`/%`)."""
    if operator in ("/", "//"):
        return value.replace(old, new or "", 1 if operator == "/" else -1)
    if new is None:  # in Flux, `${NAME/#prefix/}` removes nothing
        return value
    if operator == "/#" and value.startswith(old):
        return new + value.removeprefix(old)
    if operator == "/%" and value.endswith(old):
        return value.removesuffix(old) + new
    return value


def _substring(value: str, arguments: Sequence[str]) -> str:
    """Return the bytes at an offset, optionally with a length. Negative ones count from the end."""
    if not all(map(_INTEGER.fullmatch, arguments)):
        return value
    offset = int(arguments[0])
    length = int(arguments[1]) if len(arguments) > 1 else None
    return value.encode()[offset:][:length].decode(errors="replace")
