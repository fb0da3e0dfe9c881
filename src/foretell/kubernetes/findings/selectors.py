"""Checks for selectors that lose their pods, and for ports that pods no longer have."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from foretell.kubernetes.diff.identity import GroupKind
from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ClusterState,
    RawFinding,
    Transition,
    join_objects,
)
from foretell.kubernetes.findings.operators import may_exist_elsewhere
from foretell.kubernetes.findings.pods import (
    POD_PATHS,
    SERVING_KINDS,
    is_unresolved,
    list_containers,
    list_ports,
)
from foretell.model.finding import Check, Severity
from foretell.text.nested import find_by_pointer, find_strings, get_at, get_map, get_maps

SERVICE = ("", "Service")


class _Selecting(NamedTuple):
    """A selector at `pointer`, for objects of `kinds` in the same namespace."""

    pointer: str
    kinds: Sequence[GroupKind] = tuple(POD_PATHS)


_SELECTORS: Mapping[GroupKind, Sequence[_Selecting]] = {
    ("policy", "PodDisruptionBudget"): (_Selecting("/spec/selector"),),
    ("networking.k8s.io", "NetworkPolicy"): (
        _Selecting("/spec/podSelector"),
        _Selecting("/spec/ingress/*/from/*/podSelector"),
        _Selecting("/spec/egress/*/to/*/podSelector"),
    ),
    ("monitoring.coreos.com", "PodMonitor"): (_Selecting("/spec/selector"),),
    ("monitoring.coreos.com", "ServiceMonitor"): (_Selecting("/spec/selector", [SERVICE]),),
}


def check_service_selectors(cluster: Transition) -> Iterator[RawFinding]:
    """Find Services that had running pods, and select none afterwards."""
    for old, service in cluster.list_lasting(SERVICE):
        selector = get_map(service.value, "spec", "selector")
        before = [item for item in list_backends(cluster.before, old) if not item.is_idle]
        if not (before and selector) or list_backends(cluster.after, service):
            continue
        if is_unresolved(selector) or _has_unresolved_labels(cluster, before):
            continue
        message = f"The selector of {service} no longer matches {join_objects(before)}"
        is_certain = not may_exist_elsewhere(
            cluster, service.identity.namespace, list(find_strings(selector))
        )
        message += ", so it has no endpoints" if is_certain else ", or any other known pod"
        severity = Severity.BREAKS if is_certain else Severity.NOTE
        cause = service if cluster.is_changed(service) else before[0]
        yield service.report(severity, Check.EMPTY_SELECTOR, ("spec", "selector"), message, cause)


def check_other_selectors(cluster: Transition) -> Iterator[RawFinding]:
    """Find budgets, policies and monitors that select nothing, although their objects remain."""
    for kind, fields in _SELECTORS.items():
        for old, item in cluster.list_lasting(kind):
            for pointer, kinds in fields:
                yield from _check_selector(cluster, old, item, pointer, kinds)


def _check_selector(
    cluster: Transition,
    old: ClusterObject,
    item: ClusterObject,
    pointer: str,
    kinds: Sequence[GroupKind],
) -> Iterator[RawFinding]:
    namespace = item.identity.namespace
    paths, old_paths = (list(find_by_pointer(side.value, pointer)) for side in (item, old))
    for path in paths if paths == old_paths else ():  # otherwise, the rules can't be paired
        selector, old_selector = get_at(item.value, path), get_at(old.value, path)
        if not isinstance(selector, dict) or not isinstance(old_selector, dict):
            continue
        if "namespaceSelector" in get_at(item.value, path[:-1]) or is_unresolved(selector):
            continue
        before = cluster.before.select(namespace, old_selector, kinds)
        lost = [other for other in before if other.identity in cluster.after.objects]
        if not lost or cluster.after.select(namespace, selector, kinds):
            continue
        if _has_unresolved_labels(cluster, lost):
            continue
        is_edited = selector != old_selector
        is_open = is_edited and may_exist_elsewhere(
            cluster, namespace, list(find_strings(selector))
        )
        severity = Severity.NOTE if is_open else Severity.BREAKS
        message = f"A selector of {item} no longer matches {join_objects(lost)}"
        yield item.report(
            severity, Check.EMPTY_SELECTOR, path, message, item if is_edited else lost[0]
        )


def check_added_backends(cluster: Transition) -> Iterator[RawFinding]:
    """Find Services that start to send traffic to a second workload."""
    for old, service in cluster.list_lasting(SERVICE):
        before = {item.identity for item in list_backends(cluster.before, old, tuple(POD_PATHS))}
        after = list_backends(cluster.after, service, tuple(POD_PATHS))
        added = [item for item in after if item.identity not in before and not item.is_hook]
        if added and any(item.identity in before for item in after):
            message = f"{service} now also selects the pods of {join_objects(added)}"
            cause = service if cluster.is_changed(service) else added[0]
            path = ("spec", "selector")
            yield service.report(Severity.NOTE, Check.WIDER_SELECTOR, path, message, cause)


def check_target_ports(cluster: Transition) -> Iterator[RawFinding]:
    """Find ports of Services that led to a port of their pods, and no longer do.

    A pod can listen on a number that it doesn't declare, so a number needs more evidence.
    """
    for old, service in cluster.list_lasting(SERVICE):
        before, after = list_backends(cluster.before, old), list_backends(cluster.after, service)
        if not (after and any(map(cluster.is_changed, (service, *after)))):
            continue
        old_ports, ports = (
            {port for item in side for port in list_ports(item.pod)} for side in (before, after)
        )
        old_targets = _list_target_ports(old)
        for index, (key, target) in enumerate(_list_target_ports(service).items()):
            held = old_targets.get(key, target) in old_ports
            if not held or target in ports or is_unresolved([target, *ports]):
                continue
            is_renumbered = any(port.isdigit() for port in ports - old_ports)
            has_same_pods = not any(map(cluster.is_changed, after))
            if target.isdigit() and not (is_renumbered or has_same_pods):
                continue
            names = join_objects(after)
            message = f"{service} targets port `{target}`, which {names} doesn't have"
            path = ("spec", "ports", index, "targetPort")
            cause = service if has_same_pods else next(filter(cluster.is_changed, after))
            yield service.report(Severity.BREAKS, Check.MISSING_KEY_OR_PORT, path, message, cause)


def find_probes_without_port(snapshot: ClusterState) -> Iterator[RawFinding]:
    """Find probes that name a port which their container doesn't have."""
    for item in snapshot.list_kind(*POD_PATHS):
        for path, container in list_containers(item.pod):
            names = [port.get("name") for port in get_maps(container, "ports")]
            for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
                for action in ("httpGet", "tcpSocket"):
                    port = get_map(container, probe, action).get("port")
                    is_name = isinstance(port, str) and not port.isdigit()
                    if is_name and port not in names and not is_unresolved([port, *names]):
                        message = f"The `{probe}` of {item} uses port `{port}`, which doesn't exist"
                        field = (*item.pod_path, *path, probe, action, "port")
                        yield item.report(
                            Severity.BREAKS, Check.MISSING_KEY_OR_PORT, field, message
                        )


def list_backends(
    snapshot: ClusterState, service: ClusterObject, kinds: Sequence[GroupKind] = SERVING_KINDS
) -> list[ClusterObject]:
    """Return the workloads whose pods a Service selects."""
    selector = get_map(service.value, "spec", "selector")
    if not selector or get_map(service.value, "spec").get("type") == "ExternalName":
        return []
    return snapshot.select(service.identity.namespace, {"matchLabels": selector}, kinds)


def _list_target_ports(service: ClusterObject) -> dict[tuple[str, str], str]:
    """Map the number and protocol of each port to its target."""

    def read_key(port: Mapping[str, Any]) -> tuple[str, str]:
        return str(port.get("port")), str(port.get("protocol", "TCP"))

    ports = get_maps(service.value, "spec", "ports")
    return {read_key(port): str(port.get("targetPort") or port.get("port")) for port in ports}


def _has_unresolved_labels(cluster: Transition, objects: Sequence[ClusterObject]) -> bool:
    successors = (cluster.after.objects.get(item.identity) for item in objects)
    return any(item and is_unresolved(item.selectable_labels) for item in successors)
