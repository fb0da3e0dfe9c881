"""Resolve unquoted YAML scalars to the values that Kubernetes reads.

Kubernetes parses YAML with go-yaml v2, and then converts it to JSON. Both steps affect the value:
the first reads `no` as false and `0644` as 420, and the second turns `1.0` into `1`.

Mirrors `resolve` in resolve.go (go-yaml 2.4.3), and for keys `convertToJSONableObject` in yaml.go
(sigs.k8s.io/yaml 1.6.0).
"""

import math
import re
import struct

Scalar = str | int | float | bool | None

_KEYWORDS: dict[str, Scalar] = {
    **dict.fromkeys(
        ["y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"], True
    ),
    **dict.fromkeys(
        ["n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"], False
    ),
    **dict.fromkeys(["", "~", "null", "Null", "NULL"], None),
    **dict.fromkeys([".nan", ".NaN", ".NAN"], math.nan),
    **dict.fromkeys([".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"], math.inf),
    **dict.fromkeys(["-.inf", "-.Inf", "-.INF"], -math.inf),
}
MAX_INTEGER_DIGITS = 20
"""A longer decimal exceeds 64 bits. Check this first, as `int()` raises above 4,300 digits."""
_INTEGER = re.compile(
    r"(?P<sign>[-+]?)"
    r"(?:0[xX](?P<hex>[0-9a-fA-F]+)"
    r"|0[bB](?P<binary>[01]+)"
    r"|0[oO]?(?P<octal>[0-7]+)"
    r"|(?P<decimal>0|[1-9][0-9]*))"
)
_BASE_BY_GROUP = {"hex": 16, "binary": 2, "octal": 8, "decimal": 10}
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_FLOAT_WITH_LEADING_DOT = re.compile(r"\.[0-9]+(?:_[0-9]+)*(?:[eE][-+]?[0-9]+(?:_[0-9]+)*)?")
"""After a leading dot, `_` is only valid between digits. Other numbers ignore every `_`."""
_VERSION_DEPENDENT = re.compile(r"(?i:y|yes|on|n|no|off)\Z|[0-9]{4}-[0-9]{1,2}-[0-9]")
_INT64 = range(-(2**63), 2**63)
_UINT64 = range(2**64)


def resolve_scalar(text: str) -> Scalar:
    """Return the value of an unquoted scalar without a tag.

    >>> [resolve_scalar(text) for text in ("no", "0644", "1_000", "1.0", "1.2.3")]
    [False, 420, 1000, 1.0, '1.2.3']
    """
    if text in _KEYWORDS:
        return _KEYWORDS[text]

    first = text[0]
    if first == ".":
        return (
            _parse_float(text, on_overflow=text)
            if _FLOAT_WITH_LEADING_DOT.fullmatch(text)
            else text
        )
    if first not in "+-0123456789":
        return text

    digits = text.replace("_", "")
    integer = _parse_integer(digits)
    if integer is not None:
        return integer
    return _parse_float(digits, on_overflow=text) if _FLOAT.fullmatch(digits) else text


def depends_on_version(text: str) -> bool:
    """Return whether go-yaml v3 reads an unquoted scalar differently: `no` as text, or a date."""
    return _VERSION_DEPENDENT.match(text) is not None


def _parse_integer(digits: str) -> int | None:
    """Parse a YAML integer in any base. Return None if it isn't one or exceeds 64 bits."""
    if digits.startswith(("0b-", "0b+")):  # go-yaml reads `0b-1` as `-0b1`
        digits = f"{digits[2]}0b{digits[3:]}"
    match = _INTEGER.fullmatch(digits)
    if match is None or match.lastgroup is None:
        return None

    base = _BASE_BY_GROUP[match.lastgroup]
    magnitude = match[match.lastgroup]
    if base == 10 and len(magnitude) > MAX_INTEGER_DIGITS:
        return None

    # go-yaml tries int64 and then uint64, which allows no sign, not even `+`.
    sign = match["sign"]
    value = int(sign + magnitude, base)
    return value if value in (_INT64 if sign else _UINT64) else None


def _parse_float(digits: str, *, on_overflow: str) -> float | str:
    value = float(digits)
    return on_overflow if math.isinf(value) else value


def to_json_number(value: float) -> int | float:
    """Return the number after a round trip through Go's JSON encoder and Kubernetes' decoder."""
    # Go writes a whole number below 1e21 without a fraction or an exponent.
    if math.isfinite(value) and value.is_integer() and abs(value) < 1e21:
        return int(value)
    return value


def overflow_to_float(value: int) -> int | float:
    """Return `value` unchanged if it fits in 64 bits. Otherwise, round it to a float like Go."""
    if value in _INT64 or value in _UINT64:
        return value
    try:
        return to_json_number(float(value))
    except OverflowError:
        return math.inf


def format_json_key(key: Scalar) -> str | None:
    """Convert a YAML key to a JSON key: `1` becomes `"1"`. None if Kubernetes rejects the key."""
    if isinstance(key, str):
        return key
    if isinstance(key, bool):
        return "true" if key else "false"
    if isinstance(key, int):
        return str(key) if key in _INT64 else None
    return None if key is None else _format_float_key(key)


def _format_float_key(value: float) -> str:
    """Format like Go's `strconv.FormatFloat(value, 'g', -1, 32)`, but write `.inf` and `.nan`."""
    float32 = _round_to_float32(value)
    if math.isnan(float32):
        return ".nan"
    if math.isinf(float32):
        return "-.inf" if float32 < 0 else ".inf"

    # Use the fewest digits that identify the float32. Nine significant digits always do.
    candidates = (f"{float32:.{precision}e}" for precision in range(9))
    text = next(text for text in candidates if _round_to_float32(float(text)) == float32)
    mantissa, exponent = text.split("e")
    if -4 <= int(exponent) < 6:  # the range in which Go's format 'g' writes no exponent
        return _expand_exponent(mantissa, int(exponent))
    return text


def _round_to_float32(value: float) -> float:
    try:
        (float32,) = struct.unpack("<f", struct.pack("<f", value))
    except OverflowError:
        return math.copysign(math.inf, value)
    return float(float32)


def _expand_exponent(mantissa: str, exponent: int) -> str:
    """Write a number without an exponent: mantissa `1.5` with exponent 2 becomes `150`."""
    sign = "-" if mantissa.startswith("-") else ""
    digits = mantissa.removeprefix("-").replace(".", "")
    if exponent < 0:
        return f"{sign}0.{'0' * (-exponent - 1)}{digits}"
    whole = digits[: exponent + 1].ljust(exponent + 1, "0")
    fraction = digits[exponent + 1 :]
    return f"{sign}{whole}.{fraction}" if fraction else f"{sign}{whole}"
