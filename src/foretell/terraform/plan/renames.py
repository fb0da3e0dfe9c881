"""Find the objects that a plan destroys only to create them at another address."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from foretell.terraform.plan.plan import Change
from foretell.terraform.plan.plan_text import group_moves
from foretell.terraform.plan.resource_types import NAME_SCOPES, UNIQUE_NAMES
from foretell.terraform.plan.value_changes import is_reformatted

_MAX_COMPARISONS: Final = 10_000


def find_renames(changes: Sequence[Change]) -> list[Change]:
    """Return the deletions that look like renames, as moves: `address` is the new one."""
    deleted, created = defaultdict[str, list[Change]](list), defaultdict[str, list[Change]](list)
    for change in changes:
        if change.actions == ("delete",) and not change.deposed:
            deleted[change.type].append(change)
        elif change.actions == ("create",):
            created[change.type].append(change)
    return [
        replace(old, address=new.address, previous_address=old.address)
        for kind in deleted
        if len(deleted[kind]) * len(created[kind]) <= _MAX_COMPARISONS
        for old, new in _pair(deleted[kind], created[kind])
    ]


def group_renames(renames: list[Change]) -> Iterator[tuple[str, str, list[Change]]]:
    """Yield `from`, `to` and the objects of each `moved` block. A renamed module needs only one."""
    for (old, new), group in group_moves(renames).items():
        is_module = all(path.split(".")[-2:-1] == ["module"] for path in (old, new))
        if is_module and all(item.reason == "delete_because_no_module" for item in group):
            yield old, new, group
        else:
            yield from ((item.previous_address, item.address, [item]) for item in group)


def _pair(deleted: list[Change], created: list[Change]) -> Iterator[tuple[Change, Change]]:
    """Yield the pairs in which each has only the other as a candidate."""
    pairs = [(old, new) for old in deleted for new in created if _is_same_object(old, new)]
    candidates = defaultdict[int, list[Change]](list)
    for old, new in pairs:
        candidates[id(old)].append(new)
        candidates[id(new)].append(old)

    def choose(change: Change) -> Change | None:
        others = candidates[id(change)]
        # The objects of a renamed module can look alike, but keep their own names.
        others = [other for other in others if other.name == change.name] or others
        return others[0] if len(others) == 1 else None

    return ((old, new) for old, new in pairs if choose(old) is new and choose(new) is old)


def _is_same_object(old: Change, new: Change) -> bool:
    if not (isinstance(old.before, dict) and isinstance(new.after, dict)):
        return False
    unique_name = UNIQUE_NAMES.get(old.type)
    if unique_name and new.after.get(unique_name.attribute):
        identifying_keys = (unique_name.attribute, *NAME_SCOPES)
        return _matches(old.before, {key: new.after.get(key) for key in identifying_keys})
    return _matches(old.before, new.after)


def _matches(before: Any, after: Any) -> bool:
    """Return whether an object has all planned values. Those known only after apply are null."""
    match before, after:
        case _, None:
            return True
        case dict(), dict():
            return all(_matches(before.get(key), value) for key, value in after.items())
        case list(), list() if after:
            return all(any(_matches(old, new) for old in before) for new in after)
        case _:
            return before == after or not (before or after) or is_reformatted(before, after)
