"""Hide the differences that ignore rules select.

An ignored field is made equal in the old and the new object. With a rule for `/spec/replicas`:

    old     new         both become
    2       3           <suppressed>
    2       (absent)    (absent)
    2       2           2

A rule with a `transform`, such as a jq expression, removes its fields even if they are unchanged.
"""

from collections.abc import Iterator

from foretell.frozen import Frozen
from foretell.kubernetes.diff.options import IgnoreRule
from foretell.kubernetes.objects.identity import Identity, KubeObject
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


class FilteredPair(Frozen):
    """Both versions of an object without their ignored differences."""

    old: KubeObject | None
    new: KubeObject | None
    has_ignored_changes: bool = False


def apply_ignore_rules(
    original_old: KubeObject | None,
    original_new: KubeObject | None,
    identity: Identity,
    rules: tuple[IgnoreRule, ...],
) -> FilteredPair:
    """Hide the ignored differences. An added or deleted object stays as it is."""
    if original_old is None or original_new is None:
        return FilteredPair(original_old, original_new)

    old = original_old
    new = original_new
    has_ignored_changes = False
    for rule in rules:
        if not rule.applies_to(identity):
            continue
        if replacements := _find_ignored_changes(old, new, rule):
            old = replace_at(old, replacements)
            new = replace_at(new, replacements)
            has_ignored_changes = True
        if rule.transform is not None:
            # A transform doesn't report the fields that it removes, so count the differences.
            difference_count = _count_differences(old, new)
            old = rule.transform(old)
            new = rule.transform(new)
            has_ignored_changes |= _count_differences(old, new) < difference_count

    if has_ignored_changes:
        # Ignoring an object's first annotation would still leave `annotations: {}` as a change.
        remaining = list(find_differences(old, new))
        old = _remove_emptied_fields(old, original_old, remaining)
        new = _remove_emptied_fields(new, original_new, remaining)
    return FilteredPair(old, new, has_ignored_changes)


def _count_differences(old: KubeObject, new: KubeObject) -> int:
    return len(list(find_differences(old, new)))


def _remove_emptied_fields(
    value: KubeObject, original: KubeObject, paths: list[FieldPath]
) -> KubeObject:
    """Remove the maps and lists at `paths` that are empty now, but weren't in `original`."""
    emptied: dict[FieldPath, object] = {
        path: MISSING
        for path in paths
        if get_at(value, path) in ({}, []) and get_at(original, path) not in ({}, [])
    }
    result: KubeObject = replace_at(value, emptied)
    return result


def _find_ignored_changes(
    old: KubeObject, new: KubeObject, rule: IgnoreRule
) -> dict[FieldPath, object]:
    """Return {path: replacement} for the ignored fields that change. MISSING removes a field."""
    names = frozenset(rule.names)
    paths: set[FieldPath] = set()
    for manifest in (old, new):
        for pointer in _list_pointers(rule, manifest):
            paths.update(find_by_pointer(manifest, pointer))
        if names:
            paths.update(find_by_name(manifest, names))

    # Visit parents first, because replacing a parent covers its children.
    replacements: dict[FieldPath, object] = {}
    for path in sorted(paths, key=lambda path: (len(path), repr(path))):
        old_value = get_at(old, path)
        new_value = get_at(new, path)
        has_ignored_parent = any(path[:length] in replacements for length in range(len(path)))
        if not has_ignored_parent and not is_equal(old_value, new_value):
            is_added_or_removed = old_value is MISSING or new_value is MISSING
            replacements[path] = MISSING if is_added_or_removed else SUPPRESSED
    return replacements


def _list_pointers(rule: IgnoreRule, value: KubeObject) -> Iterator[str]:
    """Yield the rule's JSON pointers, adjusted for Secrets, whose `stringData` is in `data` now."""
    for pointer in rule.pointers:
        is_string_data = pointer.startswith("/stringData/") and is_secret_manifest(value)
        yield f"/data{pointer.removeprefix('/stringData')}" if is_string_data else pointer
