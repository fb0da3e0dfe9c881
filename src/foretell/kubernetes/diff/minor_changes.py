"""Recognize changes that have no effect on a cluster, or a small one.

Each type of minor change has a note for the report, and a normalizer that erases such a change. If
the old and new object are equal after normalization, the change gets the notes of the normalizers
that were needed. For example, `cpu: 0.5` to `cpu: 500m` gets the note `equal quantity`.
"""

from collections.abc import Callable, Iterable
from enum import Enum
from typing import Any

from foretell.kubernetes.diff.identity import GroupKind, KubeObject
from foretell.kubernetes.diff.quantities import normalize_quantities
from foretell.text.nested import (
    is_equal,
    map_strings,
)


class MinorChange(Enum):
    """The types of minor changes, from the most specific to the vaguest. The value is the note."""

    EQUAL_QUANTITY = "equal quantity"
    STATUS = "status"
    EMPTY_FIELDS = "empty fields"
    LABELS = "labels"
    POD_METADATA = "pod metadata"
    REORDERED = "reordered"
    WHITE_SPACE = "white space"


_WITHOUT_EFFECT = frozenset(
    {MinorChange.EQUAL_QUANTITY, MinorChange.STATUS, MinorChange.EMPTY_FIELDS}
)
"""The API server parses quantities, ignores a manifest's status, and doesn't store empty fields."""


def classify_minor_changes(kind: GroupKind, old: KubeObject, new: KubeObject) -> list[MinorChange]:
    """Return the minor changes between two objects, or [] if they also differ in any other way."""
    # These run from top to bottom. Sorting is last, because the others can change the sort order.
    normalizers: dict[MinorChange, Callable[[KubeObject], KubeObject]] = {
        MinorChange.EQUAL_QUANTITY: lambda value: normalize_quantities(value, kind),
        MinorChange.STATUS: lambda value: _remove_status(value, kind),
        MinorChange.EMPTY_FIELDS: lambda value: remove_empty_fields(value, kind),
        MinorChange.LABELS: lambda value: _remove_labels(value, kind),
        MinorChange.POD_METADATA: lambda value: _remove_pod_metadata(value, kind),
        MinorChange.WHITE_SPACE: _remove_white_space,
        MinorChange.REORDERED: _sort_lists,
    }

    def is_equal_ignoring(changes: Iterable[MinorChange]) -> bool:
        normalized_old, normalized_new = old, new
        for change in changes:
            normalized_old = normalizers[change](normalized_old)
            normalized_new = normalizers[change](normalized_new)
        return is_equal(normalized_old, normalized_new)

    needed = list(normalizers)
    if not is_equal_ignoring(needed):
        return []

    # Drop each type that isn't needed to explain the difference. Vague types are dropped first, so
    # an extra space in a label is noted as `labels` and not `white space`.
    for change in reversed(MinorChange):
        others = [other for other in needed if other is not change]
        if is_equal_ignoring(others):
            needed = others
    return needed


def has_no_effect(changes: list[MinorChange]) -> bool:
    """Return whether a result of `classify_minor_changes` leaves the cluster as it is."""
    return bool(changes) and _WITHOUT_EFFECT.issuperset(changes)


def _remove_status(value: KubeObject, kind: GroupKind) -> KubeObject:
    """Remove the status from built-in and `*.k8s.io` kinds. Others may store an applied status."""
    group, _ = kind
    is_custom = "." in group and not group.endswith(".k8s.io")
    if is_custom:
        return value
    return {key: item for key, item in value.items() if key != "status"}


def _remove_labels(value: KubeObject, kind: GroupKind) -> KubeObject:
    """Remove the object's own labels, which each new version of a chart changes.

    The labels of namespaces, nodes and pods stay: selectors depend on them.
    """
    if kind in (("", "Namespace"), ("", "Node"), ("", "Pod")):
        return value
    match value.get("metadata"):
        case {"labels": _, **metadata}:
            return value | {"metadata": metadata}
        case _:
            return value


def _remove_pod_metadata(value: KubeObject, kind: GroupKind) -> KubeObject:
    """Remove a pod template's metadata. Changing it restarts pods with the same spec."""
    group, _ = kind
    if group not in ("apps", "batch"):
        return value
    match value.get("spec"):
        case {"template": {"metadata": _, **template}, **spec}:
            return value | {"spec": {**spec, "template": template}}
        case _:
            return value


def _remove_white_space(value: Any) -> Any:
    return map_strings(value, lambda text: "".join(text.split()))


def _sort_lists(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _sort_lists(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return sorted(map(_sort_lists, value), key=lambda item: (type(item).__name__, repr(item)))
    return value


# Empty fields
#
# The API server stores built-in kinds as Protocol Buffers, which have no null and don't distinguish
# an empty list or map from a missing one. An empty struct such as `emptyDir: {}` can be
# significant.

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
