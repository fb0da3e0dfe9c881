"""Recognize changes that have no effect on a cluster, or a small one.

Each type of minor change has a note for the report, and a normalizer that erases such a change. If
the old and new object are equal after normalization, the change gets the notes of the normalizers
that were needed. For example, `cpu: 0.5` to `cpu: 500m` gets the note `equal quantity`.
"""

from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from typing import Any

from foretell.kubernetes.objects.empty_fields import remove_empty_fields
from foretell.kubernetes.objects.identity import GroupKind, KubeObject
from foretell.kubernetes.objects.quantities import normalize_quantities
from foretell.text.nested import get_map, is_equal, map_strings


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
    may_store_status = "." in group and not group.endswith(".k8s.io")
    if may_store_status:
        return value
    return _without(value, "status")


def _remove_labels(value: KubeObject, kind: GroupKind) -> KubeObject:
    """Remove the object's own labels, which each new version of a chart changes.

    The labels of namespaces, nodes and pods stay: selectors depend on them.
    """
    if kind in (("", "Namespace"), ("", "Node"), ("", "Pod")):
        return value
    metadata = get_map(value, "metadata")
    if "labels" not in metadata:
        return value
    return value | {"metadata": _without(metadata, "labels")}


def _remove_pod_metadata(value: KubeObject, kind: GroupKind) -> KubeObject:
    """Remove a pod template's metadata. Changing it restarts pods with the same spec."""
    group, _ = kind
    if group not in ("apps", "batch"):
        return value
    template = get_map(value, "spec", "template")
    if "metadata" not in template:
        return value
    spec = value["spec"] | {"template": _without(template, "metadata")}
    return value | {"spec": spec}


def _without(fields: Mapping[str, Any], removed: str) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if key != removed}


def _remove_white_space(value: Any) -> Any:
    return map_strings(value, lambda text: "".join(text.split()))


def _sort_lists(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _sort_lists(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return sorted(map(_sort_lists, value), key=lambda item: (type(item).__name__, repr(item)))
    return value
