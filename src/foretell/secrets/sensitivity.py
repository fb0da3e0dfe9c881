"""Build and combine flags, which say which parts of a value are sensitive.

Flags are nested like the value, as `before_sensitive` is in a Terraform plan. For example,
`{"auth": True}` marks the field `auth` and everything below it. In flags that come from a provider
schema or from `parse_path_rule`, the key "*" stands for every key or index.
"""

from collections.abc import Iterable, Mapping
from itertools import zip_longest
from typing import Any, Final

from foretell.model.inventory import CLUSTER_LABEL
from foretell.text.diff.align import align
from foretell.text.nested import get_field

SensitiveFlags = Any

WILDCARD: Final = "*"
INSIDE_SECRET: Final = "inside secret"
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


def make_manifest_flags(manifest: Mapping[str, Any]) -> SensitiveFlags:
    """Return which fields of a Secret or SecretList are sensitive, or None for other objects."""
    if _get_kind(manifest) == "secretlist":
        return {"items": _make_secret_flags(manifest.get("items"))}
    return _make_secret_flags(manifest) if is_secret_manifest(manifest) else None


def _make_secret_flags(secret: Any) -> SensitiveFlags:
    """Return flags for a Secret's data and for its unknown fields, which may be misplaced data."""
    if isinstance(secret, list):
        return [_make_secret_flags(item) for item in secret]
    if not isinstance(secret, Mapping):
        return INSIDE_SECRET
    flags: SensitiveFlags = dict.fromkeys(secret.keys() - _READABLE_SECRET_FIELDS, INSIDE_SECRET)
    for key in ("data", "stringData"):
        if isinstance(secret.get(key), dict):
            flags[key] = dict.fromkeys(secret[key], True)
            if get_field(secret, "metadata", "labels", CLUSTER_LABEL) == "cluster":
                # Argo CD puts these names into its Applications, where they stay readable.
                flags[key] |= dict.fromkeys(secret[key].keys() & {"name", "project"}, INSIDE_SECRET)
    if isinstance(metadata := secret.get("metadata"), dict):
        unknown = metadata.keys() - _METADATA_FIELDS.split()
        invalid = {key for key in ("labels", "annotations") if isinstance(metadata.get(key), list)}
        flags["metadata"] = dict.fromkeys(unknown | invalid, INSIDE_SECRET)
    return flags


def _get_kind(manifest: Mapping[str, Any]) -> str:
    kind = manifest.get("kind")
    return kind.strip().lower() if isinstance(kind, str) else ""


def merge_flags(first: SensitiveFlags, second: SensitiveFlags) -> SensitiveFlags:
    """Return flags that cover everything that `first` or `second` covers."""
    if not first or not second or first == second:
        return first or second
    match first, second:
        case dict(), dict():
            return {
                key: merge_flags(get_child_flags(first, key), get_child_flags(second, key))
                for key in first | second
            }
        case list(), list():
            return [merge_flags(*items) for items in zip_longest(first, second)]
        case (list(items), {"*": wildcard}) | ({"*": wildcard}, list(items)):
            return [merge_flags(item, wildcard) for item in items]
        case _:
            return True


def get_child_flags(flags: SensitiveFlags, step: str | int) -> SensitiveFlags:
    """Return the flags of one field or list item."""
    if isinstance(flags, dict):
        return merge_flags(flags.get(step), flags.get(WILDCARD))
    if isinstance(flags, list):
        return flags[step] if isinstance(step, int) and step < len(flags) else None
    return flags


def get_field_flags(flags: SensitiveFlags, keys: Iterable[str]) -> Mapping[str, SensitiveFlags]:
    """Return the flags by field name. The result may omit fields that have no flags."""
    if not flags:
        return {}
    if type(flags) is dict and WILDCARD not in flags:
        return flags  # the most common case
    return {key: get_child_flags(flags, key) for key in keys}


def merge_flags_across_sides(
    before: Any, after: Any, old: SensitiveFlags, new: SensitiveFlags
) -> tuple[SensitiveFlags, SensitiveFlags]:
    """Return the (old, new) flags, with a value sensitive on both sides if it is on either.

    `old` and `new` are the flags of `before` and `after`. If a value stops being sensitive,
    Terraform marks it only in `before`, so `after` would reveal it.
    """
    if old == new or True in (old, new):
        return old or new, old or new
    match before, after:
        case dict(), dict():
            keys = before.keys() | after
            old = {key: get_child_flags(old, key) for key in keys}
            new = {key: get_child_flags(new, key) for key in keys}
            for key in keys:
                old[key], new[key] = merge_flags_across_sides(
                    before.get(key), after.get(key), old[key], new[key]
                )
            return old, new
        case list(), list():
            old = [get_child_flags(old, index) for index in range(len(before))]
            new = [get_child_flags(new, index) for index in range(len(after))]
            for i, j in align(before, after):
                if i is not None and j is not None:
                    old[i], new[j] = merge_flags_across_sides(before[i], after[j], old[i], new[j])
            return old, new
        case _:
            return merge_flags(old, new), merge_flags(old, new)


def truncate_sensitive_path(path: Iterable[str | int], flags: SensitiveFlags) -> list[str | int]:
    """Return the path up to the first sensitive value, because keys below it are secret too."""
    visible: list[str | int] = []
    for step in path:
        if flags is True:
            break
        visible.append(step)
        flags = get_child_flags(flags, step)
    return visible


def remove_sensitive_keys(tree: Any, flags: SensitiveFlags) -> Any:
    """Return a tree such as `after_unknown` without the keys inside sensitive values."""
    if not flags or not isinstance(tree, dict | list):
        return tree
    if flags is True:
        return False
    if isinstance(tree, dict):
        field_flags = get_field_flags(flags, tree)
        return tree | {
            key: remove_sensitive_keys(tree[key], field_flags[key])
            for key in field_flags
            if key in tree
        }
    return [
        remove_sensitive_keys(item, get_child_flags(flags, index))
        for index, item in enumerate(tree)
    ]


def normalize_flags(flags: Any) -> SensitiveFlags:
    """Remove false and empty entries from `after_sensitive` or `after_unknown`, for comparison.

    Lists keep their length, because positions matter.
    """
    if not flags:
        return None  # the most common case
    match flags:
        case True:
            return True
        case dict():
            fields = {key: item for key, value in flags.items() if (item := normalize_flags(value))}
            return fields or None
        case list():
            items = [normalize_flags(item) for item in flags]
            return items if any(item is not None for item in items) else None
        case _:
            return None


def read_schema_flags(block: Mapping[str, Any]) -> SensitiveFlags:
    """Return which attributes are sensitive in a block of `terraform providers schema -json`."""
    field_flags: dict[str, SensitiveFlags] = {}
    for name, attribute in _list_schemas(block, "attributes"):
        if attribute.get("sensitive") is True:
            field_flags[name] = True
        elif isinstance(nested := attribute.get("nested_type"), Mapping):
            field_flags[name] = _apply_nesting_mode(nested, read_schema_flags(nested))
    for name, nested in _list_schemas(block, "block_types"):
        field_flags[name] = _apply_nesting_mode(
            nested, read_schema_flags(nested.get("block") or {})
        )
    return {name: flags for name, flags in field_flags.items() if flags}


def _apply_nesting_mode(schema: Mapping[str, Any], flags: SensitiveFlags) -> SensitiveFlags:
    """Apply `flags` to every element, unless the Terraform schema describes a single block."""
    return {WILDCARD: flags} if flags and schema.get("nesting_mode") != "single" else flags


def _list_schemas(block: Mapping[str, Any], key: str) -> Iterable[tuple[str, Mapping[str, Any]]]:
    if isinstance(schemas := block.get(key), Mapping):
        yield from ((name, item) for name, item in schemas.items() if isinstance(item, Mapping))


def parse_path_rule(path: str) -> tuple[str, SensitiveFlags]:
    """Split a path rule `TYPE.attribute.*.field` into the resource type and its flags.

    `*` stands for any type or any element. `env[*].value` equals `env.*.value`.
    """
    resource_type, *steps = path.replace("[", ".").replace("]", "").split(".")
    flags: SensitiveFlags = True
    for step in reversed(steps):
        flags = {step: flags}
    return resource_type, flags
