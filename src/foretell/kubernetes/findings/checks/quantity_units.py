"""Check for resource quantities that are valid, but probably have the wrong unit."""

from collections.abc import Iterator
from enum import StrEnum

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.pods import POD_PATHS, list_containers
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.objects.quantities import parse_quantity
from foretell.model.finding import Check, Severity
from foretell.prose import compose
from foretell.text.nested import FieldPath, get_at, get_map

_BYTE_RESOURCES = ("memory", "ephemeral-storage", "storage")
_MIN_PLAUSIBLE_BYTES = 1024**2
_MANY_CPUS = 100
_TOO_MANY_CPUS = 10_000


class _Mistake(StrEnum):
    """The values complete a finding's message."""

    TOO_FEW_BYTES = "which is less than 1 MiB. Use `Mi` or `Gi`"
    MANY_CPUS = "which few nodes have. Use `m` for thousandths"
    TOO_MANY_CPUS = "which no node has. Use `m` for thousandths"


_FATAL_MISTAKES = {
    "limits.memory": _Mistake.TOO_FEW_BYTES,  # the container can't run
    "requests.cpu": _Mistake.TOO_MANY_CPUS,  # the pod can't be scheduled
}


def find_wrong_units(state: ClusterState) -> Iterator[RawFinding]:
    """Find absurd quantities in containers and PersistentVolumeClaims.

        resources: {limits: {memory: 512m}}  # instead of 512Mi

    The API server accepts this limit of half a byte, and the container can't run.
    """
    for workload in state.list_kind(*POD_PATHS):
        for path, container in list_containers(workload.pod):
            yield from _check_container(workload, path, container)

    for claim in state.list_kind(("", "PersistentVolumeClaim")):
        field = ("spec", "resources", "requests", "storage")
        value = get_at(claim.value, field)
        if mistake := _find_mistake("storage", value):
            message = compose(t"{claim} sets `requests.storage` to `{value}`, {mistake}")
            yield claim.report(Severity.NOTE, Check.WRONG_UNIT, field, message)


def _check_container(
    workload: ClusterObject, path: FieldPath, container: KubeObject
) -> Iterator[RawFinding]:
    for section in ("requests", "limits"):
        for resource, value in get_map(container, "resources", section).items():
            mistake = _find_mistake(resource, value)
            if mistake is None:
                continue

            setting = f"{section}.{resource}"
            message = compose(t"{workload} sets `{setting}` to `{value}`, {mistake}")
            severity = Severity.BREAKS if _FATAL_MISTAKES.get(setting) is mistake else Severity.NOTE
            field = (*workload.pod_path, *path, "resources", section, resource)
            yield workload.report(severity, Check.WRONG_UNIT, field, message)


def _find_mistake(resource: str, value: object) -> _Mistake | None:
    amount = parse_quantity(value)
    if not amount:
        return None

    if resource in _BYTE_RESOURCES and amount < _MIN_PLAUSIBLE_BYTES:
        return _Mistake.TOO_FEW_BYTES
    if resource == "cpu" and amount >= _MANY_CPUS:
        return _Mistake.TOO_MANY_CPUS if amount > _TOO_MANY_CPUS else _Mistake.MANY_CPUS
    return None
