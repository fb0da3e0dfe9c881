"""Rule 1: marks say which parts of a value are secret. A mark has the shape of its value.

As in the JSON of plans (`before_sensitive`, `sensitive_values`), `true` covers everything below it.
Marks from schemas and path rules use "*" for every key or index.
"""

from collections.abc import Iterable, Mapping
from itertools import zip_longest
from typing import Any, Final

from foretell.formats.align import align

Mark = Any

WILDCARD: Final = "*"
SECRET_FIELDS: Final = "secret fields"
"""Marks all scalars below it as the fields of a secret. Their keys stay readable."""
ADDRESS: Final = "address"
"""The address of a Terraform resource. Its type and names stay readable."""
PUBLIC: Final = "public"
"""Marks a value that is never secret, such as the type of a resource."""
CACHEABLE: Final = "cacheable"
"""Marks a tree that many resources share, such as `after_unknown`, so that it's masked once."""

_READABLE_SECRET_FIELDS: Final = frozenset({"apiVersion", "kind", "type", "immutable"})
_METADATA_FIELDS: Final = """
    name namespace generateName labels annotations finalizers ownerReferences managedFields uid
    resourceVersion generation selfLink creationTimestamp deletionTimestamp
    deletionGracePeriodSeconds
"""


def is_secret_manifest(value: Any) -> bool:
    """Return whether this is a Kubernetes Secret in any API group, and not a reference to one."""
    return (
        isinstance(value, Mapping)
        and _get_kind(value) == "secret"
        and any(key.lower() in ("metadata", "data", "stringdata") for key in value)
    )


def mark_manifest(manifest: Mapping[str, Any]) -> Mark:
    """Return the mark of a Kubernetes Secret or SecretList, or None for any other object."""
    if _get_kind(manifest) == "secretlist":
        return {"items": _mark_secret(manifest.get("items"))}
    return _mark_secret(manifest) if is_secret_manifest(manifest) else None


def _mark_secret(secret: Any) -> Mark:
    """Mark the data of a Secret, and unknown fields, which may be misspelled or misplaced data."""
    if isinstance(secret, list):
        return [_mark_secret(item) for item in secret]
    if not isinstance(secret, Mapping):
        return SECRET_FIELDS
    mark: Mark = dict.fromkeys(secret.keys() - _READABLE_SECRET_FIELDS, SECRET_FIELDS)
    for key in ("data", "stringData"):
        if isinstance(secret.get(key), dict):
            mark[key] = dict.fromkeys(secret[key], True)
    if isinstance(metadata := secret.get("metadata"), dict):
        unknown = metadata.keys() - _METADATA_FIELDS.split()
        invalid = {key for key in ("labels", "annotations") if isinstance(metadata.get(key), list)}
        mark["metadata"] = dict.fromkeys(unknown | invalid, SECRET_FIELDS)
    return mark


def _get_kind(manifest: Mapping[str, Any]) -> str:
    kind = manifest.get("kind")
    return kind.strip().lower() if isinstance(kind, str) else ""


def merge_marks(first: Mark, second: Mark) -> Mark:
    """Return the union of two marks."""
    if not first or not second or first == second:
        return first or second
    match first, second:
        case dict(), dict():
            return {
                key: merge_marks(get_child_mark(first, key), get_child_mark(second, key))
                for key in first | second
            }
        case list(), list():
            return [merge_marks(*items) for items in zip_longest(first, second)]
        case (list(items), {"*": wildcard_mark}) | ({"*": wildcard_mark}, list(items)):
            return [merge_marks(item, wildcard_mark) for item in items]
        case _:
            return True


def get_child_mark(mark: Mark, step: str | int) -> Mark:
    """Return the mark of one field or list item."""
    if isinstance(mark, dict):
        return merge_marks(mark.get(step), mark.get(WILDCARD))
    if isinstance(mark, list):
        return mark[step] if isinstance(step, int) and step < len(mark) else None
    return mark


def get_field_marks(mark: Mark, keys: Iterable[str]) -> Mapping[str, Mark]:
    """Return the mark of each field that has one."""
    if not mark:
        return {}
    if type(mark) is dict and WILDCARD not in mark:
        return mark  # the most common case
    return {key: get_child_mark(mark, key) for key in keys}


def share_marks(before: Any, after: Any, old: Mark, new: Mark) -> tuple[Mark, Mark]:
    """Merge the sensitivity marks of both sides of a change, and return them for each side.

    If a value stops being sensitive, only the old side is marked.
    """
    if old == new or True in (old, new):
        return old or new, old or new
    match before, after:
        case dict(), dict():
            keys = before.keys() | after
            old = {key: get_child_mark(old, key) for key in keys}
            new = {key: get_child_mark(new, key) for key in keys}
            for key in keys:
                old[key], new[key] = share_marks(
                    before.get(key), after.get(key), old[key], new[key]
                )
            return old, new
        case list(), list():
            old = [get_child_mark(old, index) for index in range(len(before))]
            new = [get_child_mark(new, index) for index in range(len(after))]
            for i, j in align(before, after):
                if i is not None and j is not None:
                    old[i], new[j] = share_marks(before[i], after[j], old[i], new[j])
            return old, new
        case _:
            return merge_marks(old, new), merge_marks(old, new)


def truncate_path_at_mark(path: Iterable[str | int], mark: Mark) -> list[str | int]:
    """Return the path up to the first mark, because keys below it are secret too."""
    visible: list[str | int] = []
    for step in path:
        if mark is True:
            break
        visible.append(step)
        mark = get_child_mark(mark, step)
    return visible


def remove_marked_keys(tree: Any, mark: Mark) -> Any:
    """Return a tree such as `after_unknown` without the keys that are marked."""
    if not mark or not isinstance(tree, dict | list):
        return tree
    if mark is True:
        return False
    if isinstance(tree, dict):
        marks = get_field_marks(mark, tree)
        return tree | {
            key: remove_marked_keys(tree[key], marks[key]) for key in marks if key in tree
        }
    return [
        remove_marked_keys(item, get_child_mark(mark, index)) for index, item in enumerate(tree)
    ]


def normalize_mark(mark: Any) -> Mark:
    """Remove parts of a mark that mark nothing, so that equal marks compare equal.

    Lists keep their length, because positions matter.
    """
    if not mark:
        return None  # the most common case
    match mark:
        case True:
            return True
        case dict():
            kept = {key: inner for key, value in mark.items() if (inner := normalize_mark(value))}
            return kept or None
        case list():
            items = [normalize_mark(item) for item in mark]
            return items if any(item is not None for item in items) else None
        case _:
            return None


def read_schema_marks(block: Mapping[str, Any]) -> Mark:
    """Return the marks of a block of `terraform providers schema -json`."""
    marks: dict[str, Mark] = {}
    for name, attribute in _list_schemas(block, "attributes"):
        if attribute.get("sensitive") is True:
            marks[name] = True
        elif isinstance(nested := attribute.get("nested_type"), Mapping):
            marks[name] = _apply_nesting_mode(nested, read_schema_marks(nested))
    for name, nested in _list_schemas(block, "block_types"):
        marks[name] = _apply_nesting_mode(nested, read_schema_marks(nested.get("block") or {}))
    return {name: mark for name, mark in marks.items() if mark}


def _apply_nesting_mode(schema: Mapping[str, Any], mark: Mark) -> Mark:
    return {WILDCARD: mark} if mark and schema.get("nesting_mode") != "single" else mark


def _list_schemas(block: Mapping[str, Any], key: str) -> Iterable[tuple[str, Mapping[str, Any]]]:
    if isinstance(schemas := block.get(key), Mapping):
        yield from ((name, item) for name, item in schemas.items() if isinstance(item, Mapping))


def parse_path_rule(path: str) -> tuple[str, Mark]:
    """Split a path rule `TYPE.attribute.*.field` into the resource type and its mark.

    `*` stands for any type or any element. `env[*].value` equals `env.*.value`.
    """
    resource_type, *steps = path.replace("[", ".").replace("]", "").split(".")
    mark: Mark = True
    for step in reversed(steps):
        mark = {step: mark}
    return resource_type, mark
