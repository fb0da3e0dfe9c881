"""Hide the differences that ignore rules select."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from foretell.formats.kubernetes.identity import Identity
from foretell.formats.kubernetes.options import IgnoreRule
from foretell.formats.kubernetes.path import (
    MISSING,
    Path,
    find_by_name,
    find_by_pointer,
    find_differences,
    get_at,
    is_equal,
    replace_at,
)
from foretell.formats.secrets.members import is_secret_manifest

SUPPRESSED = "<suppressed>"

Value = dict[str, Any]


@dataclass(frozen=True, slots=True)
class FilteredPair:
    """Both versions of an object without ignored differences; `is_filtered` if there were any."""

    before: Value | None
    after: Value | None
    is_filtered: bool = False


def hide_ignored(
    before: Value | None, after: Value | None, identity: Identity, rules: tuple[IgnoreRule, ...]
) -> FilteredPair:
    """Hide the ignored differences. Unchanged fields and added or deleted objects stay visible."""
    if before is None or after is None:
        return FilteredPair(before, after)
    old, new, is_filtered = before, after, False
    for rule in rules:
        if rule.selects(identity):
            old, new, has_effect = _apply_rule(rule, old, new)
            is_filtered = is_filtered or has_effect
    if is_filtered:
        paths = list(find_differences(old, new))
        old, new = _remove_emptied(old, before, paths), _remove_emptied(new, after, paths)
    return FilteredPair(old, new, is_filtered)


def _apply_rule(rule: IgnoreRule, before: Value, after: Value) -> tuple[Value, Value, bool]:
    """Return both objects without the ignored differences, and whether there were any."""
    changes = _find_ignored_changes(before, after, rule)
    if changes:
        before, after = replace_at(before, changes), replace_at(after, changes)
    if rule.edit is None:
        return before, after, bool(changes)
    difference_count = len(list(find_differences(before, after)))
    before, after = rule.edit(before), rule.edit(after)
    return (
        before,
        after,
        bool(changes) or difference_count > len(list(find_differences(before, after))),
    )


def _remove_emptied(value: Value, original: Value, paths: list[Path]) -> Value:
    """Remove maps that are empty because of a rule, such as `annotations: {}`."""
    emptied: dict[Path, Any] = {
        path: MISSING
        for path in paths
        if get_at(value, path) in ({}, []) and get_at(original, path) not in ({}, [])
    }
    result: Value = replace_at(value, emptied)
    return result


def _find_ignored_changes(before: Value, after: Value, rule: IgnoreRule) -> dict[Path, Any]:
    """Return a marker for each changed path that the rule selects."""
    names = frozenset(rule.names)
    paths: set[Path] = set()
    for side in (before, after):
        for pointer in _list_pointers(rule, side):
            paths.update(find_by_pointer(side, pointer))
        if names:
            paths.update(find_by_name(side, names))
    changes: dict[Path, Any] = {}
    for path in sorted(paths, key=lambda path: (len(path), repr(path))):
        old, new = get_at(before, path), get_at(after, path)
        is_inside_other = any(path[:length] in changes for length in range(len(path)))
        if not is_inside_other and not is_equal(old, new):
            changes[path] = MISSING if old is MISSING or new is MISSING else SUPPRESSED
    return changes


def _list_pointers(rule: IgnoreRule, value: Value) -> Iterator[str]:
    """Yield the rule's JSON pointers. For a Secret, `/stringData/…` becomes `/data/…`."""
    for pointer in rule.pointers:
        is_string_data = pointer.startswith("/stringData/") and is_secret_manifest(value)
        yield f"/data{pointer.removeprefix('/stringData')}" if is_string_data else pointer
