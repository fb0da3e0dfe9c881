"""Classify each field of a Flux or Argo CD object as implemented, irrelevant or unsupported.

Foretell reimplements these controllers, so a field that it silently ignored could hide a change.
Tests compare each list with the real CRD. An example:

    AllowList("path prune", irrelevant="interval timeout", sourceRef=AllowList("kind name"))
"""

from collections.abc import Iterator, Sequence

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.kubernetes.sources.fields import Fields

_LONG_NAME = 10


class UndeclaredField(AgentRejected):
    """A Flux object has a misspelled or misplaced field. `schema_path` starts with its kind."""

    schema_path: tuple[str, ...] = ()


class UnlistedField(Frozen):
    """A field that Foretell doesn't know. Without a `fix`, it may come from a newer release."""

    path: str
    fix: str | None


class AllowList:
    """The fields of one map in a CRD. Each string holds field names, separated by spaces.

    Args:
        implemented: Fields that Foretell reads, or passes whole to the tool that reads them.
        irrelevant: Fields that can't change what is deployed.
        unsupported: Fields that make the result Unknown if they're set.
        **nested: The allow-list of each field that is itself a map or a list of maps.
    """

    def __init__(
        self,
        implemented: str = "",
        *,
        irrelevant: str = "",
        unsupported: str = "",
        **nested: AllowList,
    ) -> None:
        self.implemented = implemented.split()
        self.irrelevant = irrelevant.split()
        self.unsupported = unsupported.split()
        self.nested = nested
        self.names = [*self.implemented, *self.irrelevant, *self.unsupported, *nested]

    def check(self, fields: Fields, outer: Sequence[str] = ()) -> list[UnlistedField]:
        """Return the fields that aren't in the list. `outer` has the names one level up.

        Raises NotRenderable if an unsupported field is set, and AgentRejected if a nested one isn't
        a map.
        """
        fields.reject_unsupported(*self.unsupported)
        unlisted = [
            UnlistedField(f"{fields.prefix}{key}", self._suggest_fix(key, outer))
            for key in fields.value
            if key in fields and key not in self.names  # `in fields` is false for a null
        ]
        for key, allow_list in self.nested.items():
            for child in _list_children(fields, key):
                unlisted += allow_list.check(child, self.names)
        return unlisted

    def _suggest_fix(self, key: str, outer: Sequence[str]) -> str | None:
        for name in self.names:
            if _is_misspelling(key, name):
                return f"Did you mean {name}?"
        if key in outer:
            return "Move it one level up"
        if parents := [name for name, child in self.nested.items() if key in child.names]:
            return f"Move it into {' or '.join(parents)}"
        return None


def _is_misspelling(key: str, name: str) -> bool:
    """Return whether two names differ in case, or by one slip. Long ones may have two.

    >>> [_is_misspelling(key, "suspend") for key in ("Suspend", "supsend", "suspendUntil")]
    [True, True, False]
    """
    from rapidfuzz.distance import OSA  # slow to import

    slips = 2 if len(name) >= _LONG_NAME else 1
    return OSA.distance(key.lower(), name.lower(), score_cutoff=slips) <= slips


def _list_children(fields: Fields, key: str) -> Iterator[Fields]:
    if isinstance(fields.value.get(key), list):
        yield from fields.get_maps(key)
    elif key in fields:
        yield fields.get_map(key)
