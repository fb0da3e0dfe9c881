"""Find the objects that a plan destroys only to create them at another address.

If someone renames `aws_s3_bucket.old` to `aws_s3_bucket.new` without a `moved` block, Terraform
plans an unrelated deletion and creation. This module pairs the two by their values. That is a
guess, so an ambiguous pair is dropped.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from foretell.frozen import replace
from foretell.terraform.plan.ordering import group_moves
from foretell.terraform.plan.plan import Change
from foretell.terraform.plan.resource_types import NAME_SCOPES, UNIQUE_NAMES
from foretell.terraform.plan.value_diff.value_changes import is_reformatted

_MAX_COMPARISONS: Final = 10_000
"""Skip a resource type if its deletions times its creations exceed this number."""


class MovedBlock(NamedTuple):
    """A `moved` block to suggest: its `from` and `to`, and the renames that it covers."""

    old_address: str
    new_address: str
    renames: list[Change]


def find_renames(changes: Sequence[Change]) -> list[Change]:
    """Return the deletions that look like renames, as if they were moves.

    Each is a copy of the deletion with the deleted address in `previous_address`, and the created
    one in `address`.
    """
    deletions_by_type = defaultdict[str, list[Change]](list)
    creations_by_type = defaultdict[str, list[Change]](list)
    for change in changes:
        if change.actions == ("delete",) and not change.deposed:
            deletions_by_type[change.type].append(change)
        elif change.actions == ("create",):
            creations_by_type[change.type].append(change)

    renames = []
    for resource_type, deletions in deletions_by_type.items():
        creations = creations_by_type[resource_type]
        if len(deletions) * len(creations) > _MAX_COMPARISONS:
            continue
        for old, new in _pair(deletions, creations):
            renames.append(replace(old, address=new.address, previous_address=old.address))
    return renames


def group_renames(renames: list[Change]) -> Iterator[MovedBlock]:
    """Yield the `moved` blocks for the result of `find_renames`. A renamed module needs one."""
    for (old, new), group in group_moves(renames).items():
        is_module = _is_module_address(old) and _is_module_address(new)
        if is_module and all(rename.reason == "delete_because_no_module" for rename in group):
            yield MovedBlock(old, new, group)
        else:
            for rename in group:
                yield MovedBlock(rename.previous_address, rename.address, [rename])


def _is_module_address(address: str) -> bool:
    """Return whether the address ends with `module.NAME`."""
    return address.split(".")[-2:-1] == ["module"]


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
        same_name = [other for other in others if other.name == change.name]
        best = same_name or others
        return best[0] if len(best) == 1 else None

    return ((old, new) for old, new in pairs if choose(old) is new and choose(new) is old)


def _is_same_object(old: Change, new: Change) -> bool:
    """Compare by unique name and location if the new object has such a name, else by all values."""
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
            return all(_has_match(before, planned) for planned in after)
        case _:
            are_both_empty = not before and not after  # such as null and ""
            return before == after or are_both_empty or is_reformatted(before, after)


def _has_match(elements: list[Any], planned: Any) -> bool:
    return any(_matches(element, planned) for element in elements)
