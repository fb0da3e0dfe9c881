"""Hide the differences that ignore rules select."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from foretell.kubernetes.diff.identity import Identity, KubeObject
from foretell.kubernetes.diff.options import IgnoreRule
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import (
    MISSING,
    FieldPath,
    find_by_name,
    find_by_pointer,
    find_differences,
    get_at,
    is_equal,
    replace_at,
)

SUPPRESSED = "<suppressed>"


@dataclass(frozen=True, slots=True)
class FilteredPair:
    """Both versions of an object without their ignored differences."""

    before: KubeObject | None
    after: KubeObject | None
    has_ignored_changes: bool = False


def apply_ignore_rules(
    before: KubeObject | None,
    after: KubeObject | None,
    identity: Identity,
    rules: tuple[IgnoreRule, ...],
) -> FilteredPair:
    """Hide the ignored differences. Unchanged fields and added or deleted objects stay visible."""
    if before is None or after is None:
        return FilteredPair(before, after)
    old, new, has_ignored_changes = before, after, False
    for rule in rules:
        if rule.applies_to(identity):
            old, new, hid_changes = _apply_rule(rule, old, new)
            has_ignored_changes = has_ignored_changes or hid_changes
    if has_ignored_changes:
        paths = list(find_differences(old, new))
        old = _remove_emptied_fields(old, before, paths)
        new = _remove_emptied_fields(new, after, paths)
    return FilteredPair(old, new, has_ignored_changes)


def _apply_rule(
    rule: IgnoreRule, before: KubeObject, after: KubeObject
) -> tuple[KubeObject, KubeObject, bool]:
    """Return both objects without the ignored differences, and whether there were any."""
    replacements = _find_ignored_changes(before, after, rule)
    if replacements:
        before, after = replace_at(before, replacements), replace_at(after, replacements)
    if rule.transform is None:
        return before, after, bool(replacements)
    difference_count = len(list(find_differences(before, after)))
    before, after = rule.transform(before), rule.transform(after)
    remaining_count = len(list(find_differences(before, after)))
    return before, after, bool(replacements) or remaining_count < difference_count


def _remove_emptied_fields(
    value: KubeObject, original: KubeObject, paths: list[FieldPath]
) -> KubeObject:
    """Remove maps and lists that an ignore rule has emptied, such as `annotations: {}`.

    `original` is the object before the rules were applied. Only `paths` are checked.
    """
    emptied: dict[FieldPath, Any] = {
        path: MISSING
        for path in paths
        if get_at(value, path) in ({}, []) and get_at(original, path) not in ({}, [])
    }
    result: KubeObject = replace_at(value, emptied)
    return result


def _find_ignored_changes(
    before: KubeObject, after: KubeObject, rule: IgnoreRule
) -> dict[FieldPath, Any]:
    """Return {path: replacement} for the changed fields that the rule ignores.

    The replacement is MISSING (remove it) if only one side has the field, otherwise a placeholder.
    """
    names = frozenset(rule.names)
    paths: set[FieldPath] = set()
    for side in (before, after):
        for pointer in _list_pointers(rule, side):
            paths.update(find_by_pointer(side, pointer))
        if names:
            paths.update(find_by_name(side, names))
    replacements: dict[FieldPath, Any] = {}
    for path in sorted(paths, key=lambda path: (len(path), repr(path))):
        old, new = get_at(before, path), get_at(after, path)
        has_ignored_parent = any(path[:length] in replacements for length in range(len(path)))
        if not has_ignored_parent and not is_equal(old, new):
            replacements[path] = MISSING if old is MISSING or new is MISSING else SUPPRESSED
    return replacements


def _list_pointers(rule: IgnoreRule, value: KubeObject) -> Iterator[str]:
    """Yield the rule's JSON pointers. For a Secret, `/stringData/…` becomes `/data/…`."""
    for pointer in rule.pointers:
        is_string_data = pointer.startswith("/stringData/") and is_secret_manifest(value)
        yield f"/data{pointer.removeprefix('/stringData')}" if is_string_data else pointer
