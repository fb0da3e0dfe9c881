"""Reduce an object that was read from a cluster to its applied fields.

An API server and its controllers add status, defaults and bookkeeping. These aren't in a manifest,
so a plan would show them as removed if they were compared.
"""

import json
from collections.abc import Iterator
from typing import Any

from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.diff.normalize import remove_empty_metadata
from foretell.kubernetes.diff.secret_values import normalize_secret
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import get_map, get_maps

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_SERVER_METADATA = (
    "creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "generation",
    "managedFields", "resourceVersion", "selfLink", "uid",
)  # fmt: skip


def has_controller(live: KubeObject) -> bool:
    """Return whether a controller owns the object, as a Deployment owns its ReplicaSets."""
    owners = get_maps(live, "metadata", "ownerReferences")
    return any(owner.get("controller") is True for owner in owners)


def records_applied_fields(live: KubeObject) -> bool:
    """Return whether `live` records which fields were applied, and which ones the server added.

    Always true for a ConfigMap or Secret, because the server adds no defaults to their data.
    """
    has_last_applied = LAST_APPLIED in get_map(live, "metadata", "annotations")
    return has_last_applied or bool(_list_applied_parts(live)) or _is_config_map_or_secret(live)


def _is_config_map_or_secret(live: KubeObject) -> bool:
    return live["apiVersion"] == "v1" and live["kind"] in ("ConfigMap", "Secret")


def select_applied(live: KubeObject, desired: KubeObject | None) -> KubeObject:
    """Return `live` with only the fields that were applied earlier, or that `desired` sets.

    If there is no manifest and `live` doesn't record its applied fields, remove only the status,
    empty metadata, and the metadata that the API server sets.
    """
    metadata = {key: item for key, item in live["metadata"].items() if key not in _SERVER_METADATA}
    last_applied = None
    if annotations := dict(get_map(metadata, "annotations")):
        last_applied = _parse_last_applied(annotations.pop(LAST_APPLIED, None))
        metadata["annotations"] = annotations
    value = {key: item for key, item in live.items() if key != "status"} | {"metadata": metadata}
    previously_applied = _list_applied_parts(live)
    if last_applied is not None:
        previously_applied.append(last_applied)
    if desired is None and not previously_applied:
        return remove_empty_metadata(value)
    applied = [*previously_applied] if desired is None else [desired, *previously_applied]
    if not previously_applied and _is_config_map_or_secret(live):
        # The server adds no defaults to a ConfigMap's or Secret's data, so all of it was applied.
        applied.append({key: value[key] for key in ("data", "binaryData") if key in value})
    pruned: KubeObject = {
        **{key: value[key] for key in ("apiVersion", "kind")},
        **_prune(value, applied, drop_injected=bool(previously_applied)),
    }
    pruned["metadata"] = {"name": metadata.get("name")} | pruned.get("metadata", {})
    return remove_empty_metadata(pruned)


def _parse_last_applied(text: Any) -> KubeObject | None:
    """Parse kubectl's last-applied-configuration annotation. Return None if it's invalid."""
    try:
        value = json.loads(text) if isinstance(text, str) else None
    except (ValueError, RecursionError):
        return None
    if not isinstance(value, dict):
        return None
    return normalize_secret(value) if is_secret_manifest(value) else value


def _prune(live: Any, applied: list[Any], *, drop_injected: bool) -> Any:
    """Return the fields of `live` that are in one of the `applied` values.

    With `drop_injected`, also remove list items whose `name` is in none of the `applied` values.
    The cluster added such items, for example the sidecar container of a service mesh.
    """
    drop_injected = drop_injected and all(part is not _APPLIED_AS_WHOLE for part in applied)
    if isinstance(live, dict):
        mappings = [part for part in applied if isinstance(part, dict)]
        if not mappings:
            return live
        return {
            key: _prune(
                item, [part[key] for part in mappings if key in part], drop_injected=drop_injected
            )
            for key, item in live.items()
            if any(key in part for part in mappings)
        }
    if isinstance(live, list):
        lists = [part for part in applied if isinstance(part, list)]
        if not lists:
            return live
        matches = [
            (item, _find_matching_items(item, index, lists)) for index, item in enumerate(live)
        ]
        return [
            _prune(item, applied_items, drop_injected=drop_injected)
            for item, applied_items in matches
            if applied_items or not drop_injected or not _has_name(item)
        ]
    return live


def _has_name(item: Any) -> bool:
    return isinstance(item, dict) and "name" in item


def _find_matching_items(item: Any, index: int, lists: list[list[Any]]) -> list[Any]:
    """Find an item in other lists: by its name if it has one, otherwise by its index."""
    if not _has_name(item):
        return [items[index] for items in lists if index < len(items)]
    return [
        other_item
        for items in lists
        for other_item in items
        if _has_name(other_item) and other_item["name"] == item["name"]
    ]


# `metadata.managedFields`: see "Server-Side Apply" in the Kubernetes documentation, and `FieldsV1`
# in its API reference. `f:` is a field, `k:` a list item by its keys, `v:` a list item by its
# value.

_APPLIED_AS_WHOLE: Any = object()
"""Stands for a map or list that was applied as a whole."""
_APPLYING_MANAGERS = (
    *("helm", "kubectl", "argocd", "flux", "kustomize", "pulumi", "terraform", "hashicorp"),
)
"""Name prefixes of field managers that apply manifests without server-side apply."""


def _list_applied_parts(live: KubeObject) -> list[Any]:
    """Return the parts of `live` that were applied, one for each field manager."""
    return [
        _select_fields(live, entry["fieldsV1"])
        for entry in get_maps(live, "metadata", "managedFields")
        if isinstance(entry.get("fieldsV1"), dict) and _is_from_apply(entry)
    ]


def _is_from_apply(entry: dict[str, Any]) -> bool:
    """Return whether a `managedFields` entry comes from applying a manifest."""
    if entry.get("subresource"):
        return False
    manager = str(entry.get("manager", "")).lower()
    return entry.get("operation") == "Apply" or manager.startswith(_APPLYING_MANAGERS)


def _select_fields(value: Any, fields: dict[str, Any]) -> Any:
    """Return the parts of `value` that a `fieldsV1` tree of `managedFields` lists.

    A map or list that is listed without subfields becomes `_APPLIED_AS_WHOLE`.
    """
    if not fields:
        return _APPLIED_AS_WHOLE if isinstance(value, dict | list) else value
    if isinstance(value, dict):
        return {
            key: _select_fields(item, fields[f"f:{key}"])
            for key, item in value.items()
            if isinstance(fields.get(f"f:{key}"), dict)
        }
    if isinstance(value, list):
        return [part for item in value for part in _select_list_item(item, fields)]
    return value


def _select_list_item(item: Any, fields: dict[str, Any]) -> Iterator[Any]:
    """Yield the managed fields of a list item, if a `k:` or `v:` entry of `fieldsV1` selects it."""
    for key, subfields in fields.items():
        prefix, _, selector_json = key.partition(":")
        if prefix not in ("k", "v") or not isinstance(subfields, dict):
            continue
        selector = json.loads(selector_json)
        if prefix == "v" and selector == item:
            yield item
            return
        if prefix == "k" and isinstance(item, dict) and selector.items() <= item.items():
            yield _select_fields(item, subfields)
            return
