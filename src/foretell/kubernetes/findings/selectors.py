"""Checks for selectors that lose their pods, and for ports that pods no longer have."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from foretell.kubernetes.diff.identity import NAMESPACE, GroupKind, KubeObject
from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ClusterState,
    RawFinding,
    Transition,
    join_objects,
)
from foretell.kubernetes.findings.links import list_links, list_parts
from foretell.kubernetes.findings.operators import may_exist_elsewhere
from foretell.kubernetes.findings.pods import (
    POD_PATHS,
    ROLLING_KINDS,
    SERVING_KINDS,
    is_unresolved,
    list_containers,
    list_images,
    list_ports,
    matches_selector,
    mentions_port,
    read_protocol,
)
from foretell.kubernetes.findings.references import is_typo
from foretell.model.finding import Check, Severity
from foretell.text.nested import FieldPath, find_by_pointer, find_strings, get_at, get_map, get_maps

SERVICE = ("", "Service")


class _Selecting(NamedTuple):
    """A selector at `pointer`, for objects of `kinds` in the same namespace."""

    pointer: str
    kinds: Sequence[GroupKind] = tuple(POD_PATHS)


_REQUIRED_AFFINITY = (
    "/spec/template/spec/affinity/podAffinity/requiredDuringSchedulingIgnoredDuringExecution"
)
_MONITORS = {
    ("monitoring.coreos.com", "PodMonitor"): "podMetricsEndpoints",
    ("monitoring.coreos.com", "ServiceMonitor"): "endpoints",
}
_SELECTORS: Mapping[GroupKind, Sequence[_Selecting]] = {
    ("policy", "PodDisruptionBudget"): (_Selecting("/spec/selector"),),
    ("networking.k8s.io", "NetworkPolicy"): (
        _Selecting("/spec/podSelector"),
        _Selecting("/spec/ingress/*/from/*/podSelector"),
        _Selecting("/spec/egress/*/to/*/podSelector"),
        _Selecting("/spec/ingress/*/from/*/namespaceSelector", [NAMESPACE]),
        _Selecting("/spec/egress/*/to/*/namespaceSelector", [NAMESPACE]),
    ),
    **dict.fromkeys(ROLLING_KINDS, (_Selecting(f"{_REQUIRED_AFFINITY}/*/labelSelector"),)),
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


def check_new_services(cluster: Transition) -> Iterator[RawFinding]:
    """Find new Services that select nothing, next to a workload that they were meant for."""
    for service in (item for item in cluster.added if item.identity.group_kind == SERVICE):
        selector, namespace = get_map(service.value, "spec", "selector"), service.identity.namespace
        is_alias = get_map(service.value, "spec").get("type") == "ExternalName"
        if is_alias or list_backends(cluster.after, service, tuple(POD_PATHS)):
            continue
        for item in cluster.after.select(namespace, {}, SERVING_KINDS) if selector else ():
            labels = item.selectable_labels
            wrong = [key for key, value in selector.items() if labels.get(key) != value]
            has_typo = all(is_typo(str(selector[key]), str(labels.get(key, ""))) for key in wrong)
            is_namesake = item.identity.name == service.identity.name
            if (has_typo or is_namesake) and not is_unresolved([selector, labels]):
                label = f"{wrong[0]}: {selector[wrong[0]]}"
                message = f"The selector of {service} matches no known pod: {item} lacks `{label}`"
                is_certain = has_typo and _takes_over_traffic(cluster, service)
                severity = Severity.BREAKS if is_certain else Severity.NOTE
                yield service.report(severity, Check.EMPTY_SELECTOR, ("spec", "selector"), message)
                break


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
        rule = get_at(item.value, path[:-1])
        selects_in_other_namespaces = "namespaceSelector" in rule or "namespaces" in rule
        if (selects_in_other_namespaces and NAMESPACE not in kinds) or is_unresolved(selector):
            continue
        before = cluster.before.select(namespace, old_selector, kinds)
        if not before or cluster.after.select(namespace, selector, kinds):
            continue
        successors = filter(None, (find_successor(cluster, other) for other in before))
        covered = _list_covered(cluster, item, pointer, kinds)
        lost = [other for other in successors if other not in covered]
        if not lost or _has_unresolved_labels(cluster, lost):
            continue
        is_edited = selector != old_selector
        may_match_unseen_objects = is_edited and (
            NAMESPACE in kinds
            or may_exist_elsewhere(cluster, namespace, list(find_strings(selector)))
        )
        severity = Severity.NOTE if may_match_unseen_objects else Severity.BREAKS
        message = f"A selector of {item} no longer matches {join_objects(lost)}"
        yield item.report(
            severity, Check.EMPTY_SELECTOR, path, message, item if is_edited else lost[0]
        )


def check_selected_versions(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects of any kind that still select pods by a version label that changes."""
    findings = []
    for old, workload, _ in cluster.updates:
        before, after = old.selectable_labels, workload.selectable_labels
        versions = {
            key: value
            for key, value in after.items()
            if key.lower().endswith(("version", "chart")) and before.get(key, value) != value
        }
        if not (workload.pod and versions):
            continue
        for item in cluster.after.objects.values():
            if item.pod or item.identity.namespace not in ("", workload.identity.namespace):
                continue
            for path, selector in _find_selectors(item.value.get("spec"), ("spec",)):
                still_matches = matches_selector(selector, before | versions)
                if matches_selector(selector, before) and not still_matches:
                    message = f"{item} still selects the old version label of {workload}"
                    check = Check.EMPTY_SELECTOR
                    findings.append(item.report(Severity.NOTE, check, path, message, workload))
    if findings:
        others = (*check_service_selectors(cluster), *check_other_selectors(cluster))
        reported = {finding.subject for finding in others}
        yield from (finding for finding in findings if finding.subject not in reported)


def _find_selectors(value: object, path: FieldPath) -> Iterator[tuple[FieldPath, KubeObject]]:
    """Yield the maps whose key says that they select by labels, such as a subset's of Istio."""
    key = str(path[-1]).lower()
    if isinstance(value, list):
        for index, element in enumerate(value):
            yield from _find_selectors(element, (*path, index))
    elif isinstance(value, dict) and not key.endswith(("metadata", "values", "schema")):
        if value.keys() & {"matchLabels", "matchExpressions"}:
            yield path, value
            return
        if key.endswith(("selector", "labels")):
            yield path, {"matchLabels": value}
        for name, child in value.items():
            yield from _find_selectors(child, (*path, name))


def find_successor(cluster: Transition, old: ClusterObject) -> ClusterObject | None:
    """Return an object's proposed version. For a workload, it may be a new one with its images."""
    siblings = (item for item in cluster.added if item.identity.scope == old.identity.scope)
    renamed = (
        item for item in siblings if old.pod and list_images(item.pod) == list_images(old.pod)
    )
    return cluster.after.objects.get(old.identity) or next(renamed, None)


def _list_covered(
    cluster: Transition, item: ClusterObject, pointer: str, kinds: Sequence[GroupKind]
) -> set[ClusterObject]:
    """Return the objects that are still selected after the change.

    That can be by any rule of `item`, or by a changed object of its kind, which may replace it.
    """
    covered: set[ClusterObject] = set()
    for peer in cluster.after.list_kind(item.identity.group_kind):
        may_replace_item = cluster.is_changed(peer) and peer.identity.scope == item.identity.scope
        if peer != item and not may_replace_item:
            continue
        for path in find_by_pointer(peer.value, pointer):
            selector = get_at(peer.value, path)
            if isinstance(selector, dict):
                covered.update(cluster.after.select(item.identity.namespace, selector, kinds))
    return covered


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
        old_ports, ports = _list_declared_ports(before), _list_declared_ports(after)
        old_targets = _list_target_ports(old)
        for index, (key, target) in enumerate(_list_target_ports(service).items()):
            worked_before = old_targets.get(key, target) in old_ports
            if not worked_before or target in ports or is_unresolved([target, *ports]):
                continue
            is_renumbered = any(port.isdigit() for port in ports - old_ports)
            has_same_pods = not any(map(cluster.is_changed, after))
            if target.isdigit() and not (is_renumbered or has_same_pods):
                continue
            if any(mentions_port(item.pod, target) for item in after):
                continue
            names = join_objects(after)
            message = f"{service} targets port `{target}`, which {names} doesn't have"
            path = ("spec", "ports", index, "targetPort")
            cause = service if has_same_pods else next(filter(cluster.is_changed, after))
            severity = Severity.NOTE if cluster.input.lacks_related_sources else Severity.BREAKS
            yield service.report(severity, Check.MISSING_KEY_OR_PORT, path, message, cause)


def check_new_target_ports(cluster: Transition) -> Iterator[RawFinding]:
    """Find new Services that target an unknown name, or none of the numbers that pods declare."""
    for service in (item for item in cluster.added if item.identity.group_kind == SERVICE):
        backends = list_backends(cluster.after, service)
        ports = _list_declared_ports(backends)
        targets = list(_list_target_ports(service).values())
        if not backends or is_unresolved([*targets, *ports]):
            continue
        has_working_port = not ports.isdisjoint(targets)
        for index, target in enumerate(targets):
            # A pod can listen on a number that it doesn't declare. That is likely if it declares
            # none at all, or if another port of the Service fits.
            may_listen = target.isdigit() and (has_working_port or not ports)
            if target in ports or may_listen or any(mentions_port(b.pod, target) for b in backends):
                continue
            message = f"{service} targets port `{target}`, which {backends[0]} doesn't declare"
            is_certain = not has_working_port and not target.isdigit()
            is_certain = is_certain and _takes_over_traffic(cluster, service)
            severity = Severity.BREAKS if is_certain else Severity.NOTE
            path = ("spec", "ports", index, "targetPort")
            yield service.report(severity, Check.MISSING_KEY_OR_PORT, path, message)


def check_protocols(cluster: Transition) -> Iterator[RawFinding]:
    """Find ports of Services whose protocol no longer is that of their pods.

    That breaks a port that is targeted by its name. A number may still work, so it gets a note.
    """
    for old, service in cluster.list_lasting(SERVICE):
        before, after = list_backends(cluster.before, old), list_backends(cluster.after, service)
        working_targets = {
            target
            for (_, protocol), target in _list_target_ports(old).items()
            if protocol in _list_protocols(before, target)
        }
        ports = _list_target_ports(service)
        for index, ((_, protocol), target) in enumerate(ports.items()):
            declared = _list_protocols(after, target)
            is_served = any(
                other_target == target and other_protocol in declared
                for (_, other_protocol), other_target in ports.items()
            )
            if target not in working_targets or not declared or is_served:
                continue
            if is_unresolved([protocol, *declared]):
                continue
            message = f"{service} sends {protocol} to port `{target}` of {join_objects(after)}"
            message += f", which is for {min(declared)}"
            severity = Severity.NOTE if target.isdigit() else Severity.BREAKS
            cause = service if cluster.is_changed(service) else after[0]
            path = ("spec", "ports", index, "protocol")
            yield service.report(severity, Check.MISSING_KEY_OR_PORT, path, message, cause)


def check_monitored_ports(cluster: Transition) -> Iterator[RawFinding]:
    """Find monitors that scrape a named port which their Services or pods no longer have."""
    for kind, key in _MONITORS.items():
        for old, item in cluster.list_lasting(kind):
            before, after = (
                _list_monitored(*side) for side in ((cluster.before, old), (cluster.after, item))
            )
            old_ports, ports = (
                {port for other in side for port in list_ports(other.pod) | list_parts(other)}
                for side in (before, after)
            )
            for path in find_by_pointer(item.value, f"/spec/{key}/*/port") if after else ():
                port = str(get_at(item.value, path))
                if port in old_ports - ports and not is_unresolved(list(ports)):
                    message = f"{item} scrapes port `{port}`, which {after[0]} no longer has"
                    check = Check.MISSING_KEY_OR_PORT
                    yield item.report(Severity.BREAKS, check, path, message, after[0])


def _list_monitored(snapshot: ClusterState, monitor: ClusterObject) -> list[ClusterObject]:
    (field,) = _SELECTORS[monitor.identity.group_kind]
    selector = get_map(monitor.value, "spec", "selector")
    return snapshot.select(monitor.identity.namespace, selector, field.kinds)


def list_backends(
    snapshot: ClusterState, service: ClusterObject, kinds: Sequence[GroupKind] = SERVING_KINDS
) -> list[ClusterObject]:
    """Return the workloads whose pods a Service selects."""
    selector = get_map(service.value, "spec", "selector")
    if not selector or get_map(service.value, "spec").get("type") == "ExternalName":
        return []
    return snapshot.select(service.identity.namespace, {"matchLabels": selector}, kinds)


def _list_declared_ports(workloads: Iterable[ClusterObject]) -> set[str]:
    return {port for workload in workloads for port in list_ports(workload.pod)}


def _list_target_ports(service: ClusterObject) -> dict[tuple[str, str], str]:
    """Map the number and protocol of each port to its target."""
    return {
        (str(port.get("port")), read_protocol(port)): str(
            port.get("targetPort") or port.get("port")
        )
        for port in get_maps(service.value, "spec", "ports")
    }


def _list_protocols(workloads: Sequence[ClusterObject], target: str) -> set[str]:
    """Return the protocols for which the workloads declare the port with this name or number."""
    containers = (container for item in workloads for _, container in list_containers(item.pod))
    ports = (port for container in containers for port in get_maps(container, "ports"))
    return {
        read_protocol(port)
        for port in ports
        if target in (port.get("name"), str(port.get("containerPort")))
    }


def _takes_over_traffic(cluster: Transition, service: ClusterObject) -> bool:
    """Return whether an existing route or webhook leaves a known Service for this one."""
    for old, item, _ in cluster.updates:
        targets = {link.path: link.target for link in list_links(old)}
        paths = (link.path for link in list_links(item) if link.target == service.address)
        previous = {targets[path] for path in paths if path in targets} - {service.address}
        if any(map(cluster.before.find, previous)):
            return True
    return False


def _has_unresolved_labels(cluster: Transition, objects: Sequence[ClusterObject]) -> bool:
    successors = (cluster.after.objects.get(item.identity) for item in objects)
    return any(item and is_unresolved(item.selectable_labels) for item in successors)
