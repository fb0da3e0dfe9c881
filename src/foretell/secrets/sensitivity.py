"""Build and combine *flags*, which mark the sensitive parts of a JSON value.

Flags are nested like the value, in the format of `before_sensitive` in a Terraform plan:

    None, False or empty    nothing is marked
    True                    the whole value is sensitive, including its keys
    {"auth": True}          flags for each field
    [None, True]            flags for each list item
    {"*": {"pin": True}}    the same flags for every field or item

In place of True, a leaf can be `INSIDE_SECRET`, `ADDRESS`, `PUBLIC` or `CACHEABLE`. `Walker`
compares these markers by identity, so always use the constants.

Flags come from Terraform plans, provider schemas (`read_schema_flags`), configured paths
(`parse_path_rule`) and Kubernetes Secrets (`make_manifest_flags`).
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
        return [_make_secret_flags(element) for element in secret]
    if not isinstance(secret, Mapping):
        return INSIDE_SECRET

    flags: SensitiveFlags = dict.fromkeys(secret.keys() - _READABLE_SECRET_FIELDS, INSIDE_SECRET)
    for key in ("data", "stringData"):
        if isinstance(secret.get(key), dict):
            flags[key] = _make_data_flags(secret, secret[key])
    if isinstance(secret.get("metadata"), dict):
        flags["metadata"] = _make_metadata_flags(secret["metadata"])
    return flags


def _make_data_flags(secret: Mapping[str, Any], entries: dict[str, Any]) -> SensitiveFlags:
    """Mark each entry separately, so that the keys stay readable."""
    flags: SensitiveFlags = dict.fromkeys(entries, True)
    if get_field(secret, "metadata", "labels", CLUSTER_LABEL) == "cluster":
        # Argo CD copies a cluster's name and project into Applications. With this weaker marker,
        # the copies stay readable.
        flags |= dict.fromkeys(entries.keys() & {"name", "project"}, INSIDE_SECRET)
    return flags


def _make_metadata_flags(metadata: dict[str, Any]) -> SensitiveFlags:
    unknown = metadata.keys() - _METADATA_FIELDS.split()
    malformed = {key for key in ("labels", "annotations") if isinstance(metadata.get(key), list)}
    return dict.fromkeys(unknown | malformed, INSIDE_SECRET)


def _get_kind(manifest: Mapping[str, Any]) -> str:
    kind = manifest.get("kind")
    return kind.strip().lower() if isinstance(kind, str) else ""


def merge_flags(first: SensitiveFlags, second: SensitiveFlags) -> SensitiveFlags:
    """Return flags that cover everything that `first` or `second` covers.

    >>> merge_flags([{"a": True}, None], {"*": {"b": True}})
    [{'a': True, 'b': True}, {'b': True}]
    """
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
        case (list(items), {"*": _} as by_index) | ({"*": _} as by_index, list(items)):
            return [
                merge_flags(item, get_child_flags(by_index, index))
                for index, item in enumerate(items)
            ]
        case _:
            return True  # one is True, or their shapes conflict: mask the whole value


def get_child_flags(flags: SensitiveFlags, step: str | int) -> SensitiveFlags:
    """Return the flags of one field or list item."""
    if isinstance(flags, dict):
        # A configured path such as `env[0]` has its index as a string key.
        return merge_flags(flags.get(str(step)), flags.get(WILDCARD))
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
    old: Any, new: Any, old_flags: SensitiveFlags, new_flags: SensitiveFlags
) -> tuple[SensitiveFlags, SensitiveFlags]:
    """Return (old flags, new flags), in which a part is marked if either input marks it.

    If a value stops being sensitive, Terraform marks only the old value, so the new one would
    reveal it. The two results can differ, because list items may have moved.
    """
    if True in (old_flags, new_flags):
        return True, True
    if old_flags == new_flags:
        return old_flags, new_flags

    match old, new:
        case dict(), dict():
            keys = old.keys() | new
            old_flags = {key: get_child_flags(old_flags, key) for key in keys}
            new_flags = {key: get_child_flags(new_flags, key) for key in keys}
            for key in keys:
                old_flags[key], new_flags[key] = merge_flags_across_sides(
                    old.get(key), new.get(key), old_flags[key], new_flags[key]
                )
            return old_flags, new_flags
        case list(), list():
            old_flags = [get_child_flags(old_flags, index) for index in range(len(old))]
            new_flags = [get_child_flags(new_flags, index) for index in range(len(new))]
            for old_index, new_index in align(old, new):
                if old_index is not None and new_index is not None:
                    old_flags[old_index], new_flags[new_index] = merge_flags_across_sides(
                        old[old_index], new[new_index], old_flags[old_index], new_flags[new_index]
                    )
            return old_flags, new_flags
        case _:
            return merge_flags(old_flags, new_flags), merge_flags(old_flags, new_flags)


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
    """Replace each sensitive subtree of `after_unknown` with False, as its keys may be secret.

    >>> remove_sensitive_keys({"id": True, "tokens": {"abc": True}}, {"tokens": True})
    {'id': True, 'tokens': False}
    """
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
            fields = {}
            for key, child in flags.items():
                if normalized := normalize_flags(child):
                    fields[key] = normalized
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
    is_repeated = schema.get("nesting_mode") not in ("single", "group")
    return {WILDCARD: flags} if flags and is_repeated else flags


def _list_schemas(block: Mapping[str, Any], key: str) -> Iterable[tuple[str, Mapping[str, Any]]]:
    if isinstance(schemas := block.get(key), Mapping):
        yield from ((name, item) for name, item in schemas.items() if isinstance(item, Mapping))


def parse_path_rule(path: str) -> tuple[str, SensitiveFlags]:
    """Split a path to mask into its resource type and flags. `*` is any type or element.

    >>> parse_path_rule("my_job.env[*].value")
    ('my_job', {'env': {'*': {'value': True}}})
    """
    resource_type, *steps = path.replace("[", ".").replace("]", "").split(".")
    flags: SensitiveFlags = True
    for step in reversed(steps):
        flags = {step.strip('"'): flags}
    return resource_type, flags
