"""Check whether a version is in a range, as Helm does: https://github.com/Masterminds/semver."""

import re
from collections.abc import Iterable

EXACT_VERSION = re.compile(r"v?\d+\.\d+\.\d+(?:[-+][\w.+-]+)?", re.ASCII)
_VERSION = re.compile(
    r"v?(?P<numbers>(?:\d{1,18}|[xX*])(?:\.(?:\d{1,18}|[xX*])){0,2})"
    r"(?:-(?P<prerelease>[0-9A-Za-z.-]{1,200}))?(?P<build>\+[0-9A-Za-z.-]+)?",
    re.ASCII,
)
_CONDITION = re.compile(rf"(?P<operator>[<>!]?=|=[<>]|~>|[<>~^]?){_VERSION.pattern}", re.ASCII)
_HYPHEN_RANGE = re.compile(r"(?<![^ ,])([^ ,]+) - ")
_SPACE_AFTER_OPERATOR = re.compile(r"(?<=[<>=~^]) ")

_SortKey = tuple[list[int], bool, list[tuple[bool, int, str]]]


def is_in_range(version: str, version_range: str) -> bool:
    """Return whether a range such as `>=1.2 <2 || ^3` allows `version`.

    Return False if the version or the range is invalid.
    """
    parsed = _VERSION.fullmatch(version)
    return parsed is not None and any(
        _meets_all_conditions(parsed, alternative) for alternative in version_range.split("||")
    )


def is_range(text: str) -> bool:
    """Return whether the text is a valid range. A version is one too."""
    return all(map(_parse_conditions, text.split("||")))


def find_newest(versions: Iterable[str], version_range: str) -> str | None:
    """Return the highest version that the range allows."""
    allowed = (_VERSION.fullmatch(item) for item in versions if is_in_range(item, version_range))
    newest = max(filter(None, allowed), key=_make_sort_key, default=None)
    return newest[0] if newest else None


def _parse_conditions(text: str) -> list[re.Match[str]]:
    """Return nothing if one of the conditions is invalid."""
    text = _HYPHEN_RANGE.sub(r">=\1 <=", " ".join(text.split()))
    words = _SPACE_AFTER_OPERATOR.sub("", text).replace(",", " ").split()
    conditions = [match for word in words if (match := _CONDITION.fullmatch(word))]
    return conditions if len(conditions) == len(words) else []


def _meets_all_conditions(version: re.Match[str], text: str) -> bool:
    if not (conditions := _parse_conditions(text)):
        return False
    if version["prerelease"] and not any(condition["prerelease"] for condition in conditions):
        return False
    return all(_meets_condition(version, condition) for condition in conditions)


def _meets_condition(version: re.Match[str], condition: re.Match[str]) -> bool:
    actual, bound = _make_sort_key(version), _make_sort_key(condition)
    numbers = _list_numbers(condition)

    def is_in_series(count: int) -> bool:
        """Return whether the version is at least `bound`, with the same first `count` numbers."""
        return actual >= bound and actual[0][: len(numbers[:count])] == numbers[:count]

    # An incomplete version, such as 1.2 or 1.2.x, equals all versions that start with it.
    is_equal = actual == bound if len(numbers) == 3 else is_in_series(3)
    # With `^`, the numbers up to and including the first nonzero number must match:
    # ^1.2.3 requires 1.x, and ^0.2.3 requires 0.2.x.
    caret_count = next((count for count, number in enumerate(numbers, 1) if number), 3)
    results = {
        ("", "="): is_equal and condition["build"] in (None, version["build"]),
        ("!=",): not is_equal,
        ("<",): actual < bound,
        ("<=", "=<"): actual < bound or is_equal,
        (">",): actual > bound and not is_equal,
        (">=", "=>"): actual >= bound,
        ("~", "~>"): is_in_series(2 if numbers != [0, 0, 0] else 0),  # Helm: ~0.0.0 is >=0.0.0
        ("^",): is_in_series(caret_count),
    }
    return any(is_met for names, is_met in results.items() if condition["operator"] in names)


def _list_numbers(version: re.Match[str]) -> list[int]:
    """Return the major, minor and patch numbers, up to the first wildcard."""
    return [int(n) for n in re.split("[xX*]", version["numbers"])[0].split(".") if n]


def _make_sort_key(version: re.Match[str]) -> _SortKey:
    """Return a key with the order of Semantic Versioning: 1.0.0-2 < 1.0.0-10 < 1.0.0-a < 1.0.0."""
    parts = version["prerelease"].split(".") if version["prerelease"] else []
    prerelease = [(False, int(part), "") if part.isdigit() else (True, 0, part) for part in parts]
    return [*_list_numbers(version), 0, 0, 0][:3], not prerelease, prerelease
