"""Read resource quantities, so that `0.5` equals `500m`, and `1Gi` equals `1024Mi`.

Mirrors the grammar of `Quantity` in pkg/api/resource/quantity.go (apimachinery 0.34.3).
"""

import re
from decimal import Decimal
from typing import Any

from foretell.kubernetes.objects.identity import GroupKind
from foretell.text.nested import FieldPath, find_by_pointer, get_at, replace_at

_QUANTITY = re.compile(
    r"(?P<number>[+-]?(?:[0-9]{1,40}(?:\.[0-9]{0,40})?|\.[0-9]{1,40}))"
    r"(?:(?P<binary>[KMGTPE]i)|(?P<decimal>[numkMGTPE])|[eE](?P<exponent>[+-]?[0-9]{1,3}))?"
)
_BINARY_EXPONENTS = {"Ki": 1, "Mi": 2, "Gi": 3, "Ti": 4, "Pi": 5, "Ei": 6}
_DECIMAL_EXPONENTS = {"n": -9, "u": -6, "m": -3, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}

# Only the fields below hold quantities. In an environment variable, `1Gi` to `1024Mi` is a change.
_GROUPS_WITH_QUANTITIES = frozenset({"", "apps", "batch", "autoscaling", "policy", "node.k8s.io"})
_POD_SPECS = (
    "/spec",  # Pod; also reaches the `resources` of a PersistentVolumeClaim
    "/spec/template/spec",  # Deployment, Job and other workloads
    "/spec/jobTemplate/spec/template/spec",  # CronJob
    "/template/spec",  # PodTemplate
)
_POD_QUANTITIES = (
    "/containers/*/resources/*/*",
    "/initContainers/*/resources/*/*",
    "/ephemeralContainers/*/resources/*/*",
    "/resources/*/*",
    "/overhead/*",
    "/volumes/*/emptyDir/sizeLimit",
    "/volumes/*/ephemeral/volumeClaimTemplate/spec/resources/*/*",
    "/containers/*/env/*/valueFrom/resourceFieldRef/divisor",
)
_POD_POINTERS = tuple(spec + field for spec in _POD_SPECS for field in _POD_QUANTITIES)
_OTHER_POINTERS: dict[GroupKind, tuple[str, ...]] = {
    ("", "PersistentVolume"): ("/spec/capacity/*",),
    ("", "ResourceQuota"): ("/spec/hard/*",),
    ("", "LimitRange"): ("/spec/limits/*/*/*",),
    ("apps", "StatefulSet"): ("/spec/volumeClaimTemplates/*/spec/resources/*/*",),
    ("autoscaling", "HorizontalPodAutoscaler"): (
        "/spec/metrics/*/*/target/value",
        "/spec/metrics/*/*/target/averageValue",
        "/spec/metrics/*/*/targetValue",  # v2beta1
        "/spec/metrics/*/*/targetAverageValue",
    ),
    ("node.k8s.io", "RuntimeClass"): ("/overhead/podFixed/*",),
}


def parse_quantity(value: object) -> Decimal | None:
    """Return the number that a quantity stands for, or None if it isn't one.

    >>> parse_quantity("500m"), parse_quantity("1Ki"), parse_quantity("1GB")
    (Decimal('0.500'), Decimal('1024'), None)
    """
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        return None
    match = _QUANTITY.fullmatch(str(value))
    if match is None:
        return None

    number = Decimal(match["number"])
    if match["binary"]:
        return number * Decimal(1024) ** _BINARY_EXPONENTS[match["binary"]]
    if match["decimal"]:
        return number.scaleb(_DECIMAL_EXPONENTS[match["decimal"]])
    return number.scaleb(int(match["exponent"] or 0))


def normalize_quantities(value: Any, kind: GroupKind) -> Any:
    """Return `value` with its quantities in canonical form. Custom kinds are left unchanged."""
    group, _ = kind
    if group not in _GROUPS_WITH_QUANTITIES:
        return value
    pointers = (*_POD_POINTERS, *_OTHER_POINTERS.get(kind, ()))
    paths = (path for pointer in pointers for path in find_by_pointer(value, pointer))
    quantities = {path: parse_quantity(get_at(value, path)) for path in paths}
    changes: dict[FieldPath, Any] = {
        path: str(number.normalize()) for path, number in quantities.items() if number is not None
    }
    return replace_at(value, changes) if changes else value
