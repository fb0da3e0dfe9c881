"""List the differences between the changes of two plans.

The plans must be unmasked, so that a changed secret is a difference. The result is safe to show:
it has masked addresses and attribute paths, but no values. For example:

    aws_instance.web: different values for ami, tags.team
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import reduce
from itertools import zip_longest
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.secrets.sensitivity import merge_flags, normalize_flags, truncate_sensitive_path
from foretell.terraform.plan.hash import (
    Path,
    find_changed_leaves,
    select_hashed_changes,
    serialize_change,
)
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.redaction import DEFAULT_RULES, MaskingRules, collect_secrets
from foretell.text.exact_json import dump_canonical
from foretell.text.ordering import make_natural_sort_key

ONLY_FIRST: Final = "only in the first plan"
ONLY_SECOND: Final = "only in the second plan"
ACTIONS_DIFFER: Final = "different actions"
VALUES_DIFFER: Final = "different values"


class Difference(Frozen):
    """An address where two plans differ. `paths` are the differing attributes, such as `a.b[0]`."""

    address: str
    description: str
    paths: tuple[str, ...] = ()

    def __str__(self) -> str:
        suffix = f" for {', '.join(self.paths)}" if self.paths else ""
        return f"{self.address}: {self.description}{suffix}"


def compare(
    first: ParsedPlan, second: ParsedPlan, rules: MaskingRules = DEFAULT_RULES
) -> tuple[Difference, ...]:
    """Return the differences sorted by address, or () if both plans make the same changes.

    Besides what the plan hash covers, this compares deferred changes, provider actions, and whether
    the plans are complete. Raises InvalidRequest for redacted plans.
    """
    if first.redacted or second.redacted or first.is_hcp_redacted or second.is_hcp_redacted:
        raise InvalidRequest("redacted plans cannot be compared, because their values are missing")

    differences = [
        *_compare_changes(first, second),
        *_compare_actions_and_deferred_changes(first, second),
        *_compare_completeness(first, second),
    ]
    if not differences:
        return ()

    mask = collect_secrets(first, second, rules=rules).mask_text
    differences.sort(key=lambda difference: make_natural_sort_key(difference.address))
    return tuple(
        Difference(
            mask(difference.address), difference.description, tuple(map(mask, difference.paths))
        )
        for difference in differences
    )


def _compare_changes(first: ParsedPlan, second: ParsedPlan) -> Iterator[Difference]:
    first_groups = _group_by_address(first)
    second_groups = _group_by_address(second)
    for key in first_groups.keys() | second_groups.keys():
        address, _deposed = key
        for first_change, second_change in zip_longest(
            first_groups.get(key, []), second_groups.get(key, [])
        ):
            if second_change is None:
                yield Difference(address, ONLY_FIRST)
            elif first_change is None:
                yield Difference(address, ONLY_SECOND)
            elif first_change.actions != second_change.actions:
                yield Difference(address, ACTIONS_DIFFER)
            elif serialize_change(first_change) != serialize_change(second_change):
                paths = _find_differing_paths(first_change, second_change)
                yield Difference(address, VALUES_DIFFER, tuple(paths))


def _group_by_address(plan: ParsedPlan) -> dict[tuple[str, str], list[Change]]:
    """Group the changes by address and deposed key. Normally, each group has one change."""
    changes: dict[tuple[str, str], list[Change]] = {}
    for change in select_hashed_changes(plan):
        changes.setdefault((change.address, change.deposed), []).append(change)
    return changes


def _find_differing_paths(first: Change, second: Change) -> Iterator[str]:
    """Yield the attribute paths where two changes with the same actions differ.

    The keys of a sensitive map are secret too: if `data` is sensitive, yield `data`, not `data.x`.
    """
    if dump_canonical(first.importing) != dump_canonical(second.importing):
        yield "(import)"
    if first.previous_address != second.previous_address:
        yield "(previous address)"

    all_flags = [
        normalize_flags(flags)
        for change in (first, second)
        for flags in (change.before_sensitive, change.after_sensitive)
    ]
    sensitive = reduce(merge_flags, all_flags)
    paths = {
        tuple(truncate_sensitive_path(path, sensitive)) for path in _compare_leaves(first, second)
    }
    yield from map(format_path, sorted(paths, key=_make_path_sort_key))


def _compare_leaves(first: Change, second: Change) -> set[Path]:
    """Return the paths of the innermost values that two plans change differently."""
    if first.actions in (("create",), ("read",)):
        # A new object has no old values, so compare only the new values.
        return (
            _compare_json(first.after, second.after)
            | _compare_flags(first.after_unknown, second.after_unknown)
            | _compare_flags(first.after_sensitive, second.after_sensitive)
        )

    first_leaves = dict(find_changed_leaves(first))
    second_leaves = dict(find_changed_leaves(second))
    return {path for path, _ in first_leaves.items() ^ second_leaves.items()}


def _compare_flags(first: Any, second: Any) -> set[Path]:
    return _compare_json(normalize_flags(first), normalize_flags(second))


def _compare_json(first: Any, second: Any) -> set[Path]:
    """Return the paths where two JSON values differ. None counts as an empty object."""
    # Treat the values as the two sides of an update, to compare them exactly as the hash does.
    update = Change(
        address="",
        actions=("update",),
        before={} if first is None else first,
        after={} if second is None else second,
    )
    return {path for path, _ in find_changed_leaves(update)}


@dataclass(frozen=True, slots=True, repr=False)
class _UnhashedEntry:
    """A provider action or a deferred change. The plan hash covers neither."""

    address: str
    canonical_json: str


def _compare_actions_and_deferred_changes(
    first: ParsedPlan, second: ParsedPlan
) -> Iterator[Difference]:
    """Yield the provider actions and deferred changes that only one of the plans has."""
    first_entries = list(_list_unhashed_entries(first))
    second_entries = list(_list_unhashed_entries(second))
    for address in _list_unmatched_addresses(first_entries, second_entries):
        yield Difference(address, ONLY_FIRST)
    for address in _list_unmatched_addresses(second_entries, first_entries):
        yield Difference(address, ONLY_SECOND)


def _list_unhashed_entries(plan: ParsedPlan) -> Iterator[_UnhashedEntry]:
    for action in (*plan.action_invocations, *plan.deferred_action_invocations):
        yield _UnhashedEntry(f"action {action.address}", dump_canonical(action.entry))
    for deferred in plan.deferred:
        content = [deferred.reason, serialize_change(deferred.change)]
        yield _UnhashedEntry(f"deferred {deferred.change.address}", dump_canonical(content))


def _list_unmatched_addresses(
    entries: list[_UnhashedEntry], others: list[_UnhashedEntry]
) -> list[str]:
    other_contents = {other.canonical_json for other in others}
    return [entry.address for entry in entries if entry.canonical_json not in other_contents]


def _compare_completeness(first: ParsedPlan, second: ParsedPlan) -> Iterator[Difference]:
    for status, in_first, in_second in (
        ("errored", first.errored is True, second.errored is True),
        ("incomplete", first.complete is False, second.complete is False),
    ):
        if in_first != in_second:
            which_plan = ONLY_FIRST if in_first else ONLY_SECOND
            yield Difference("(the whole plan)", f"{status} {which_plan}")


def format_path(path: Path) -> str:
    """Return the path as `a.b[0]`, or "(the whole value)" if it is empty."""
    text = "".join(
        f"[{segment}]" if isinstance(segment, int) else f".{segment}" for segment in path
    )
    return text.removeprefix(".") or "(the whole value)"


def _make_path_sort_key(path: Path) -> list[tuple[int, int, str]]:
    """Return a key that sorts list indexes numerically, and before names."""
    return [(0, segment, "") if isinstance(segment, int) else (1, 0, segment) for segment in path]
