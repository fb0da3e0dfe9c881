"""The settings of a repository that order its applies. `approvals/order.py` follows them."""

import re
from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Final

from foretell.frozen import Frozen, replace
from foretell.text.stages import STAGES

_WORD: Final = re.compile(r"[A-Z]++(?![a-z])|[A-Z]?[a-z]++")
_STAGE_WORDS: Final = [frozenset(words.split("|")) for words in STAGES]
_PRODUCTION: Final = len(STAGES) - 1


class EnvironmentOrder(Frozen):
    """Decides which environment waits for which.

    Attributes:
        listed: The globs in the order of the inventory's list, if it has one.
        names_production: Whether the name of any environment means production.
        repository: The name that a stack without an environment gets in its place.
    """

    listed: tuple[str, ...] = ()
    names_production: bool = False
    repository: str = ""

    @classmethod
    def from_names(
        cls, listed: Sequence[str], names: Iterable[str], repository: str = ""
    ) -> EnvironmentOrder:
        """Return the order of a repository's environments."""
        order = cls(tuple(listed), repository=repository)
        return replace(order, names_production=_PRODUCTION in map(order._find_stage, names))

    def precedes(self, first: str, second: str) -> bool:
        """Return whether `second` waits for `first`.

        >>> order = EnvironmentOrder()
        >>> order.precedes("tools", "live"), order.precedes("tools", "staging")
        (True, False)
        """
        first_entry = self._find_entry(first)
        second_entry = self._find_entry(second)
        if first_entry is not None and second_entry is None:
            # Only production waits from outside of the list. Others could close a cycle with it.
            return self.is_production(second)
        if first_entry is not None and second_entry is not None and first_entry != second_entry:
            return first_entry < second_entry

        if self.is_production(first) or self.is_production(second):
            return not self.is_production(first)
        first_stage = self._find_stage(first)
        second_stage = self._find_stage(second)
        return first_stage is not None and second_stage is not None and first_stage < second_stage

    def is_production(self, name: str) -> bool:
        """Return whether an environment is production: by its name, or as the last of the list."""
        if self.names_production or not self.listed:
            return self._find_stage(name) == _PRODUCTION
        return self._find_entry(name) == len(self.listed) - 1

    def _find_entry(self, name: str) -> int | None:
        entries = (index for index, glob in enumerate(self.listed) if fnmatchcase(name, glob))
        return next(entries, None)

    def _find_stage(self, name: str) -> int | None:
        # A repository such as `infrastructure-live` has all environments.
        return _read_stage(name.replace("-live", "") if name == self.repository else name)


@lru_cache(maxsize=4096)
def _read_stage(name: str) -> int | None:
    """Return the index in `STAGES` of an environment's name, or None if it has no stage.

    This accepts more spellings than auto-detection, for which `live` is just a common directory.

    >>> [_read_stage(name) for name in ("prodEU2", "live", "live-qa", "pre_prod", "non-prod")]
    [4, 4, 1, 3, None]
    """
    text = " ".join(_WORD.findall(name)).lower()
    text = re.sub(r"\b(non?|not|pre) ?(?:prod|prd|production|live)\b", r"\1prod", text)
    words = {"prod" if word == "live" else word for word in text.split()}
    stage = next((index for index, names in enumerate(_STAGE_WORDS) if words & names), None)
    is_negated = not words.isdisjoint(("noprod", "nonprod", "notprod"))
    return None if is_negated and stage == _PRODUCTION else stage


class OrderEntry(Frozen):
    """A project in `atlantis.yaml`, or a stack of Terramate.

    Attributes:
        workspace: None for all stacks of the directory.
        name: The project's name, if it has one.
        after: The indexes of the entries to apply before it, in the same sequence of entries.
        group: The `execution_order_group` of a project.
        problems: A clause for each part of its order that can't be resolved.
    """

    directory: str
    workspace: str | None = None
    name: str = ""
    after: tuple[int, ...] = ()
    group: int | None = None
    problems: tuple[str, ...] = ()


class OrderSettings(Frozen):
    """The order that the head of a change declares. Removed stacks follow the `base_entries`."""

    environments: EnvironmentOrder = EnvironmentOrder()
    entries: tuple[OrderEntry, ...] = ()
    base_entries: tuple[OrderEntry, ...] = ()
