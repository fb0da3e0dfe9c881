"""Remove the empty fields that the API server doesn't store.

It stores built-in kinds as Protocol Buffers, which have no null and don't distinguish an empty list
or map from a missing one. An empty struct such as `emptyDir: {}` can be significant.
"""

from typing import Any

from foretell.kubernetes.objects.identity import GroupKind, KubeObject

_BUILT_IN_GROUPS = frozenset(
    f"{name}.k8s.io"
    for name in [
        "admissionregistration",
        "certificates",
        "coordination",
        "discovery",
        "flowcontrol.apiserver",
        "networking",
        "node",
        "rbac.authorization",
        "resource",
        "scheduling",
        "storage",
    ]
) | {"", "apps", "autoscaling", "batch", "policy"}
"""`apiextensions.k8s.io` is left out because a CRD's schema can have null or `[]` as a default."""
MAP_FIELDS = frozenset(
    [
        "annotations",
        "binaryData",
        "capacity",
        "data",
        "hard",
        "labels",
        "limits",
        "matchLabels",
        "nodeSelector",
        "overhead",
        "parameters",
        "requests",
        "stringData",
    ]
)
"""Fields that hold a map with arbitrary keys. In a map, null means an empty string or zero."""
_ALWAYS_PRESENT = frozenset(("resources", "status", "strategy", "updateStrategy"))
"""Structs that the server adds if they're missing."""


def remove_empty_fields(value: KubeObject, kind: GroupKind) -> KubeObject:
    """Remove the empty fields that the API server doesn't store. Custom kinds stay as they are."""
    group, _ = kind
    result: KubeObject = _strip_empty(value) if group in _BUILT_IN_GROUPS else value
    return result


def _strip_empty(value: Any, parent_key: str | None = None) -> Any:
    if isinstance(value, list):
        return [_strip_empty(item) for item in value]
    if not isinstance(value, dict):
        return value
    items = {key: _strip_empty(item, key) for key, item in value.items()}
    return {key: item for key, item in items.items() if not _is_empty(item, key, parent_key)}


def _is_empty(value: object, key: str, parent: str | None) -> bool:
    """Return whether the API server treats this value of `parent.key` like a missing field."""
    if value is None:
        return parent not in MAP_FIELDS
    return value == [] or (value == {} and (key in MAP_FIELDS or key in _ALWAYS_PRESENT))
