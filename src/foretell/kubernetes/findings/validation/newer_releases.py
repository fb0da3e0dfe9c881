"""Recognize objects that the private API server refuses, but a later Kubernetes accepts.

For example, a Service's name may start with a digit since 1.36. Each entry of `_RELAXATIONS` is a
feature gate, with the release that turns it on by default.

Sources: pkg/features/kube_features.go and pkg/api/pod/util.go (Kubernetes 1.37.0).
"""

import re
from collections.abc import Callable
from typing import NamedTuple

from foretell.kubernetes.findings.validation.refusal import ObjectRefusal
from foretell.text.nested import get_at, get_field

_DNS_LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")


class _Relaxation(NamedTuple):
    minor: int
    explains: Callable[[ObjectRefusal], bool]


def find_accepting_release(refusal: ObjectRefusal, later_releases: range) -> int | None:
    """Return the minor version among `later_releases` since which the object may be valid."""
    for minor, explains in _RELAXATIONS.values():
        if minor in later_releases and explains(refusal):
            return minor
    return None


def _is_service_name(refusal: ObjectRefusal) -> bool:
    kind, path = refusal.resource.identity.kind, refusal.path
    is_own_name = kind == "Service" and path == ("metadata", "name")
    is_backend = kind == "Ingress" and path[-2:] == ("service", "name")
    name = str(get_at(refusal.resource.value, path))
    is_valid = _DNS_LABEL.fullmatch(name) is not None
    return (is_own_name or is_backend) and is_valid and "DNS-1035" in refusal.problem.detail


def _is_env_file(refusal: ObjectRefusal) -> bool:
    value = get_at(refusal.resource.value, refusal.path)
    return refusal.path[-1:] == ("valueFrom",) and bool(get_field(value, "fileKeyRef"))


_RELAXATIONS = {
    "EnvFiles": _Relaxation(35, _is_env_file),
    "RelaxedServiceNameValidation": _Relaxation(36, _is_service_name),
}
