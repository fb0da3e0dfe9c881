"""Checks for Services and Prometheus monitors that send traffic to a port which doesn't exist.

A Service's *backends* are the workloads whose pods it selects, and a *target* is a `targetPort`: a
name or a number, as a string. A name works only if a container declares it. But a container can
listen on a number that it doesn't declare, so a finding about a number needs more evidence.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.kubernetes.findings.checks.selectors import (
    POD_MONITOR,
    SERVICE,
    SERVICE_MONITOR,
    list_backends,
    list_monitored,
    takes_over_traffic,
)
from foretell.kubernetes.findings.cluster import ClusterObject, RawFinding
from foretell.kubernetes.findings.links import list_parts
from foretell.kubernetes.findings.pods import (
    is_unresolved,
    list_containers,
    list_ports,
    mentions_port,
    read_protocol,
)
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.prose import compose, join_facts
from foretell.text.nested import find_by_pointer, get_at, get_maps

_ENDPOINT_FIELDS = {POD_MONITOR: "podMetricsEndpoints", SERVICE_MONITOR: "endpoints"}


class _ServicePort(NamedTuple):
    number: str
    protocol: str


def check_target_ports(cluster: Transition) -> Iterator[RawFinding]:
    """Find ports of Services that led to a port of their pods, and no longer do.

        ports: [{name: main, containerPort: 3000}]  # container: the name was `web`
        ports: [{port: 80, targetPort: web}]        # Service

    Port 80 has no endpoints, so connections to it fail.
    """
    # An application that the plan has skipped may have another backend with the port.
    severity = Severity.NOTE if cluster.input.lacks_related_sources else Severity.BREAKS
    for old, service in cluster.list_lasting(SERVICE):
        backends = list_backends(cluster.head, service)
        changed_backend = next(filter(cluster.is_changed, backends), None)
        if not backends or not (changed_backend or cluster.is_changed(service)):
            continue

        old_targets = _map_target_ports(old)
        old_declared = _list_declared_ports(list_backends(cluster.base, old))
        declared = _list_declared_ports(backends)
        has_new_number = any(port.isdigit() for port in declared - old_declared)
        for index, (port, target) in enumerate(_map_target_ports(service).items()):
            old_target = old_targets.get(port, target)  # for an added port, its own target
            if old_target not in old_declared:
                continue  # no evidence that it ever worked
            if target in declared or is_unresolved([target, *declared]):
                continue
            # A pod that drops `containerPort: 3000`, and declares no new number, may still use it.
            may_listen = target.isdigit() and changed_backend and not has_new_number
            if may_listen or _is_in_settings(backends, target):
                continue

            names = join_facts(backends)
            message = compose(t"{service} targets port `{target}`, which {names} doesn't have")
            path = ("spec", "ports", index, "targetPort")
            cause = changed_backend or service
            yield service.report(severity, Check.MISSING_KEY_OR_PORT, path, message, cause=cause)


def check_new_target_ports(cluster: Transition) -> Iterator[RawFinding]:
    """Find new Services that target an unknown name, or none of the numbers that pods declare.

        ports: [{name: web, containerPort: 3000}]  # container
        ports: [{port: 80, targetPort: http}]      # new Service

    Port 80 has no endpoints. That breaks traffic only if an existing route switches to the Service.
    """
    for service in cluster.added:
        if service.identity.group_kind != SERVICE:
            continue
        backends = list_backends(cluster.head, service)
        declared = _list_declared_ports(backends)
        targets = list(_map_target_ports(service).values())
        if not backends or is_unresolved([*targets, *declared]):
            continue

        has_working_port = not declared.isdisjoint(targets)
        for index, target in enumerate(targets):
            # An undeclared number probably works if the pods declare no ports at all, or if
            # another port of the Service fits.
            may_listen = target.isdigit() and (has_working_port or not declared)
            if target in declared or may_listen or _is_in_settings(backends, target):
                continue

            is_unreachable = not has_working_port and not target.isdigit()
            breaks_traffic = is_unreachable and takes_over_traffic(cluster, service)
            severity = Severity.BREAKS if breaks_traffic else Severity.NOTE
            # The verb is a fact, so that an override tells this finding from a removed port.
            message = compose(
                t"{service} targets port `{target}`, which {backends[0]} doesn't {'declare'}"
            )
            path = ("spec", "ports", index, "targetPort")
            yield service.report(severity, Check.MISSING_KEY_OR_PORT, path, message)


def _is_in_settings(backends: Sequence[ClusterObject], target: str) -> bool:
    """Return whether a setting like `--listen=:3000` suggests that a pod uses the port."""
    return any(mentions_port(backend.pod, target) for backend in backends)


def check_protocols(cluster: Transition) -> Iterator[RawFinding]:
    """Find ports of Services whose protocol no longer matches that of their pods.

        ports: [{name: web, containerPort: 3000}]            # container: TCP by default
        ports: [{port: 80, targetPort: web, protocol: UDP}]  # Service: was TCP

    A name resolves only with the same protocol, so port 80 has no endpoints. A numeric target may
    still work, and gets a note.
    """
    for old, service in cluster.list_lasting(SERVICE):
        backends = list_backends(cluster.head, service)
        worked_before = _list_working_targets(old, list_backends(cluster.base, old))
        broken_targets = worked_before - _list_working_targets(service, backends)
        for index, (port, target) in enumerate(_map_target_ports(service).items()):
            if target not in broken_targets:
                continue
            pod_protocols = _list_protocols(backends, target)
            if not pod_protocols or is_unresolved([port.protocol, *pod_protocols]):
                continue

            message = compose(
                t"{service} sends {port.protocol} to port `{target}` of {join_facts(backends)}, "
                t"which is for {min(pod_protocols)}"
            )
            severity = Severity.NOTE if target.isdigit() else Severity.BREAKS
            cause = service if cluster.is_changed(service) else backends[0]
            path = ("spec", "ports", index, "protocol")
            yield service.report(severity, Check.MISSING_KEY_OR_PORT, path, message, cause=cause)


def _list_working_targets(service: ClusterObject, backends: Sequence[ClusterObject]) -> set[str]:
    """Return the targets that at least one port of the Service reaches with a declared protocol."""
    return {
        target
        for port, target in _map_target_ports(service).items()
        if port.protocol in _list_protocols(backends, target)
    }


def _list_protocols(workloads: Sequence[ClusterObject], target: str) -> set[str]:
    """Return the protocols for which the workloads declare the port with this name or number."""
    containers = (
        container for workload in workloads for _, container in list_containers(workload.pod)
    )
    ports = (port for container in containers for port in get_maps(container, "ports"))
    return {
        read_protocol(port)
        for port in ports
        if target in (port.get("name"), str(port.get("containerPort")))
    }


def check_monitored_ports(cluster: Transition) -> Iterator[RawFinding]:
    """Find monitors that scrape a named port which their Services or pods no longer have.

        ports: [{name: main, containerPort: 3000}]  # container: the name was `web`
        podMetricsEndpoints: [{port: web}]          # PodMonitor

    Prometheus stops collecting the metrics of these pods.
    """
    for kind, endpoint_field in _ENDPOINT_FIELDS.items():
        for old, monitor in cluster.list_lasting(kind):
            monitored = list_monitored(cluster.head, monitor)
            ports = _list_scrapable_ports(monitored)
            lost_ports = _list_scrapable_ports(list_monitored(cluster.base, old)) - ports
            if not monitored or not lost_ports or is_unresolved(list(ports)):
                continue

            for path in find_by_pointer(monitor.value, f"/spec/{endpoint_field}/*/port"):
                port = str(get_at(monitor.value, path))
                if port in lost_ports:
                    cause = monitored[0]
                    message = compose(
                        t"{monitor} scrapes port `{port}`, which {cause} no longer has"
                    )
                    yield monitor.report(
                        Severity.BREAKS, Check.MISSING_KEY_OR_PORT, path, message, cause=cause
                    )


def _list_scrapable_ports(monitored: Sequence[ClusterObject]) -> set[str]:
    """Return the port names and numbers of Services or workloads."""
    service_ports = {port for service in monitored for port in list_parts(service)}
    return service_ports | _list_declared_ports(monitored)


def _list_declared_ports(workloads: Iterable[ClusterObject]) -> set[str]:
    return {port for workload in workloads for port in list_ports(workload.pod)}


def _map_target_ports(service: ClusterObject) -> dict[_ServicePort, str]:
    """Map each port of a Service to its target, which defaults to the port's own number.

    Keep the order of `spec.ports`: callers use a position as the index in a finding's path.
    """
    targets = {}
    for entry in get_maps(service.value, "spec", "ports"):
        port = _ServicePort(str(entry.get("port")), read_protocol(entry))
        targets[port] = str(entry.get("targetPort") or port.number)
    return targets
