"""Read which fields of a live object were applied, from its `metadata.managedFields`.

The result for each field manager is a *template*: a copy of the object with only its fields.
"""

import json
from collections.abc import Iterator
from typing import Any

from foretell.kubernetes.diff.identity import KubeObject
from foretell.text.nested import get_maps

_APPLYING_MANAGERS = (
    "helm", "kubectl", "argocd", "flux", "kustomize", "pulumi", "terraform", "hashicorp",
)  # fmt: skip
"""Name prefixes of field managers that apply manifests without server-side apply."""
_CLIENT_SIDE_MANAGERS = ("kubectl", "argocd")
"""Name prefixes of the field managers whose tools write the last-applied annotation.

This includes `kubectl-rollout`: the next apply keeps its fields, which aren't in the annotation."""
APPLIED_AS_WHOLE = object()
"""In a template, stands for a map or list that `managedFields` lists without its contents."""


def read_managed_templates(live: KubeObject, *, skip_client_side: bool = False) -> list[Any]:
    """Return a template for each field manager that applied a manifest.

    Args:
        skip_client_side: Leave out the managers that use client-side apply. Their entries also
            list the server's defaults, so the last-applied annotation is more exact.
    """
    return [
        _select_fields(live, entry["fieldsV1"])
        for entry in get_maps(live, "metadata", "managedFields")
        if isinstance(entry.get("fieldsV1"), dict) and _is_from_apply(entry, skip_client_side)
    ]


def _is_from_apply(entry: dict[str, Any], skip_client_side: bool) -> bool:
    """Return whether a `managedFields` entry comes from applying a manifest."""
    if entry.get("subresource"):  # such as `status` or `scale`
        return False
    if entry.get("operation") == "Apply":
        return True

    manager = str(entry.get("manager", "")).lower()
    if skip_client_side and manager.startswith(_CLIENT_SIDE_MANAGERS):
        return False
    return manager.startswith(_APPLYING_MANAGERS)


def _select_fields(value: Any, fields: dict[str, Any]) -> Any:
    """Return the fields of `value` that a `fieldsV1` tree of `managedFields` lists.

    In that tree, `f:image` selects a field, `k:{"name":"web"}` a list item by its keys, and `v:"a"`
    a list item by its value. See `FieldsV1` in pkg/apis/meta/v1/types.go (apimachinery 0.34.3). Its
    `i:` prefix, which selects by index, isn't supported.
    """
    if not fields:
        return APPLIED_AS_WHOLE if isinstance(value, dict | list) else value
    if isinstance(value, dict):
        return {
            key: _select_fields(item, fields[f"f:{key}"])
            for key, item in value.items()
            if isinstance(fields.get(f"f:{key}"), dict)
        }
    if isinstance(value, list):
        return [selected for item in value for selected in _select_list_item(item, fields)]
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
