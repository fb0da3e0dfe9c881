"""Identify an element of a list by its fields, so that a diff can show which one changes.

A diff hides unchanged fields, so `port = 80 -> 81` alone could be in any of ten rules. The "key
fields" of an element are the fewest fields whose values no other element of the list shares:

>>> rules = Siblings([{"name": "web", "port": 80}, {"name": "api", "port": 80}])
>>> rules.describe(1)
'{ name = "api", … }'
"""

from collections import Counter
from collections.abc import Collection, Iterator
from itertools import combinations
from typing import Any, Final, NamedTuple

from foretell.secrets.masking import MASKED_VALUE_PATTERN
from foretell.terraform.plan.value_diff.hcl import UNKNOWN, format_key, format_scalar_or_size
from foretell.text.diff.align import IDENTITY_FIELDS
from foretell.text.exact_json import dump_canonical
from foretell.text.wording import shorten

_MAX_CANDIDATE_PATHS: Final = 8
"""If no single field identifies an element, try combinations among this many of its fields."""
_MAX_COMBINED_PATHS: Final = 3
_MAX_VALUE_LENGTH: Final = 80

Path = tuple[str | int, ...]
"""The keys and indexes that lead to a field in an element, such as `("match", 0, "host")`."""


class Siblings:
    """The elements of a list. Finds the fields that identify each element, such as `name`."""

    def __init__(self, elements: list[Any]) -> None:
        self.elements = elements
        self._flattened = [dict(_flatten(element)) for element in elements]
        # A cache for `_is_unique`, which would otherwise scan the list once for each element.
        self._value_counts: dict[tuple[Path, ...], Counter[tuple[str | None, ...]]] = {}

    def find_key_fields(self, index: int, fields: Collection[str]) -> dict[Path, Any]:
        """Return the fewest fields that identify an element, as {path: value}.

        Only the top-level fields named in `fields`, and those nested in them, are considered.
        Return {} if they don't identify the element. If the list has only one element, return a
        field such as `id` or `name`, if there is one.
        """
        values = self._flattened[index]
        paths = sorted((path for path in values if path[0] in fields), key=_rank_identifying_path)
        if len(self.elements) == 1:
            return {path: values[path] for path in paths[:1] if path[-1] in IDENTITY_FIELDS}

        for size in range(1, _MAX_COMBINED_PATHS + 1):
            candidates = paths if size == 1 else paths[:_MAX_CANDIDATE_PATHS]
            for chosen in combinations(candidates, size):
                if self._is_unique(chosen, index):
                    return {path: values[path] for path in chosen}
        return {}

    def describe(self, index: int) -> str:
        """Summarize a list element on one line, such as `{ name = "web", … }`."""
        element = self.elements[index]
        key_fields = self.find_key_fields(index, element) if isinstance(element, dict) else {}
        if not key_fields:
            return shorten(format_scalar_or_size(element), _MAX_VALUE_LENGTH)
        ending = ", …" if len(element) > len(key_fields) else ""
        assignments = ", ".join(format_field(path, value) for path, value in key_fields.items())
        return f"{{ {assignments}{ending} }}"

    def _is_unique(self, paths: tuple[Path, ...], index: int) -> bool:
        """Return whether only the element at `index` has its combination of values at `paths`."""
        if paths not in self._value_counts:
            self._value_counts[paths] = Counter(
                _dump_values_at(values, paths) for values in self._flattened
            )
        return self._value_counts[paths][_dump_values_at(self._flattened[index], paths)] == 1


class Element(NamedTuple):
    """One element of a list: its position, and all elements of that list."""

    siblings: Siblings
    position: int

    def find_key_fields(self, fields: Collection[str]) -> dict[Path, Any]:
        """Return the fewest fields that identify this element, chosen from `fields`."""
        return self.siblings.find_key_fields(self.position, fields)

    @property
    def is_only_element(self) -> bool:
        """Whether the list has no other element."""
        return len(self.siblings.elements) == 1


def _dump_values_at(values: dict[Path, Any], paths: tuple[Path, ...]) -> tuple[str | None, ...]:
    """Return the value at each path as canonical JSON, or None if it's missing."""
    return tuple(dump_canonical(values[path]) if path in values else None for path in paths)


def _flatten(value: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    """Yield the known, unmasked strings and numbers of an object with their paths.

    `path` is empty for the element itself. An element that isn't an object yields nothing.
    """
    match value:
        case dict():
            for name, child in value.items():
                yield from _flatten(child, (*path, name))
        case list() if path:
            for index, child in enumerate(value):
                yield from _flatten(child, (*path, index))
        case None | "" | bool():
            pass
        case _ if path and value is not UNKNOWN and not _is_masked(value):
            yield path, value


def _is_masked(value: Any) -> bool:
    return isinstance(value, str) and MASKED_VALUE_PATTERN.fullmatch(value) is not None


def _rank_identifying_path(path: Path) -> tuple[int, int, str]:
    """Sort key: shallow paths first, then identity fields such as `name`."""
    rank = IDENTITY_FIELDS.index(path[-1]) if path[-1] in IDENTITY_FIELDS else len(IDENTITY_FIELDS)
    return len(path), rank, str(path)


def format_field(path: Path, value: Any) -> str:
    """Format a nested field as an assignment, such as `match[0].host = "a.test"`."""
    first, *others = path
    segments = (
        f"[{segment}]" if isinstance(segment, int) else f".{format_key(segment)}"
        for segment in others
    )
    return f"{format_key(str(first))}{''.join(segments)} = {format_scalar_or_size(value)}"
