"""Checks for traffic that stops, or goes elsewhere.

Source: the Kubernetes docs, "Network Policies", "Service" and "Ingress".
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator

from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ClusterState,
    RawFinding,
    Transition,
    join_objects,
)
from foretell.kubernetes.findings.operators import is_created_again
from foretell.kubernetes.findings.pods import POD_PATHS, list_moved_ports, list_settings
from foretell.kubernetes.findings.references import find_renamed
from foretell.kubernetes.findings.selectors import SERVICE
from foretell.model.finding import Check, Severity
from foretell.text.nested import FieldPath, find_strings, get_field, get_map, get_maps

_DNS_PORT = 53
_HOST = re.compile(r"(://|@)?(?<![\w.-])([\w.-]++)(:\d)?")


def find_blocked_dns(snapshot: ClusterState) -> Iterator[RawFinding]:
    """Find pods whose egress policies don't allow DNS. Policies elsewhere may still allow it."""
    for item, policies in _map_policies(snapshot, "Egress").items():
        rules = (rule for policy in policies for rule in get_maps(policy.value, "spec", "egress"))
        if not any(map(_may_allow_dns, rules)):
            message = f"{policies[0]} limits the egress of {item}, and no known policy allows DNS"
            yield item.report(Severity.NOTE, Check.NETWORK_POLICY, (), message, policies[0])


def check_isolated_pods(cluster: Transition) -> Iterator[RawFinding]:
    """Find existing pods that get their first ingress policy, which blocks all other traffic."""
    isolated = {item.identity for item in _map_policies(cluster.before, "Ingress")}
    by_policy = defaultdict(list)
    for item, policies in _map_policies(cluster.after, "Ingress").items():
        rules = (rule for policy in policies for rule in get_maps(policy.value, "spec", "ingress"))
        was_open = item.identity in cluster.before.objects and item.identity not in isolated
        if was_open and all(rules):  # an empty rule allows everything
            by_policy[policies[0]].append(item)
    for policy, items in by_policy.items():
        message = f"{policy} blocks all traffic to {join_objects(items)} that no rule allows"
        yield policy.report(Severity.NOTE, Check.NETWORK_POLICY, ("spec",), message, items[0])


def check_lost_policies(cluster: Transition) -> Iterator[RawFinding]:
    """Find pods that lose a policy, and get no other one in its place."""
    for direction in ("Ingress", "Egress"):
        after = _map_policies(cluster.after, direction)
        by_loss = defaultdict(list)
        for item, old_policies in _map_policies(cluster.before, direction).items():
            remaining = after.get(item, [])
            has_replacement = any(map(cluster.is_changed, remaining))
            if has_replacement or item.identity not in cluster.after.objects:
                continue
            is_isolated = bool(remaining)
            for policy in old_policies:
                if policy in cluster.removed:
                    by_loss[policy, is_isolated].append(item)
        for (policy, is_isolated), items in by_loss.items():
            effect = "may lose traffic that it allowed" if is_isolated else "is unrestricted"
            message = f"Without {policy}, the {direction.lower()} of {join_objects(items)} {effect}"
            yield policy.report(Severity.NOTE, Check.NETWORK_POLICY, (), message)


def check_allowed_ports(cluster: Transition) -> Iterator[RawFinding]:
    """Find ingress policies that keep the old number of a port, if none allows the new one."""
    for old, item, _ in cluster.updates:
        moved = list_moved_ports(old.pod, item.pod)
        policies = _map_policies(cluster.after, "Ingress").get(item, []) if moved else []
        allowed = _map_allowed_ports(policies)
        if allowed is None:
            continue
        for number, new in moved.items():
            if (policy := allowed.get(number)) and new not in allowed:
                message = (
                    f"{policy} still allows port `{number}` of {item}, and not its new `{new}`"
                )
                path = ("spec", "ingress")
                yield policy.report(Severity.BREAKS, Check.NETWORK_POLICY, path, message, item)


def _map_allowed_ports(policies: Iterable[ClusterObject]) -> dict[str, ClusterObject] | None:
    """Map each port number that ingress rules allow to its policy.

    Return None if a rule may allow more: it has a port's name, a range, or no ports at all.
    """
    allowed = {}
    for policy in policies:
        for rule in get_maps(policy.value, "spec", "ingress"):
            ports = get_maps(rule, "ports")
            if not ports:
                return None
            for port in ports:
                number = str(port.get("port"))
                if not number.isdigit() or "endPort" in port:
                    return None
                allowed[number] = policy
    return allowed


def check_lost_addresses(cluster: Transition) -> Iterator[RawFinding]:
    """Find Services that stop being reachable from outside the cluster."""
    for old, item in cluster.list_lasting(SERVICE):
        before, after = (get_field(side.value, "spec", "type") for side in (old, item))
        if before in ("LoadBalancer", "NodePort") and after not in (before, "LoadBalancer"):
            lost = "external address" if before == "LoadBalancer" else "node ports"
            message = f"{item} is no longer a `{before}`, and loses its {lost}"
            yield item.report(Severity.NOTE, Check.LOST_ADDRESS, ("spec", "type"), message)
    for old in cluster.removed:
        is_balanced = get_field(old.value, "spec", "type") == "LoadBalancer"
        if is_balanced and (new := find_renamed(cluster, old)):
            message = f"{new} replaces {old}, so its `LoadBalancer` can get another address"
            yield new.report(Severity.NOTE, Check.LOST_ADDRESS, ("metadata", "name"), message)


def check_exposed_services(cluster: Transition) -> Iterator[RawFinding]:
    """Find Services that more clients can reach than before."""
    for old, item in cluster.list_lasting(SERVICE):
        before, after = (get_map(side.value, "spec") for side in (old, item))
        type_ = after.get("type")
        if type_ not in ("LoadBalancer", "NodePort"):
            continue
        path: FieldPath
        if before.get("type") not in (type_, "LoadBalancer"):
            path = ("spec", "type")
            message = f"{item} becomes a `{type_}`, which is reachable from outside the cluster"
        elif type_ == "LoadBalancer" and _is_internal(old) and not _is_internal(item):
            path = ("metadata", "annotations")
            message = f"The load balancer of {item} is no longer internal, and may become public"
        elif type_ == "LoadBalancer" and _limits_sources(old) and not _limits_sources(item):
            path = ("spec", "loadBalancerSourceRanges")
            message = f"The load balancer of {item} now accepts traffic from all addresses"
        else:
            continue
        yield item.report(Severity.NOTE, Check.EXPOSED, path, message)


def check_host_names(cluster: Transition) -> Iterator[RawFinding]:
    """Find the DNS name of a removed Service in containers, ConfigMaps and other Services."""
    for service in (item for item in cluster.removed if item.identity.group_kind == SERVICE):
        if is_created_again(cluster, service.address):
            continue
        for item in cluster.after.list_kind(SERVICE, ("", "ConfigMap"), *POD_PATHS):
            alias = get_field(item.value, "spec", "externalName")
            texts = find_strings([alias, item.value.get("data"), list_settings(item.pod)])
            if any(_has_host(text, service, item.identity.namespace) for text in texts):
                message = f"{item} still has the host name of {service}, which this change removes"
                is_certain = alias and not cluster.input.has_render_problems
                severity = Severity.BREAKS if is_certain else Severity.NOTE
                yield item.report(severity, Check.MISSING_OBJECT, (), message, service)


def find_duplicate_routes(snapshot: ClusterState) -> Iterator[RawFinding]:
    """Find Ingresses of one class with the same host and path."""
    first_users: dict[str, ClusterObject] = {}
    for item in snapshot.list_kind(("networking.k8s.io", "Ingress")):
        if any(str(key).endswith("/canary") for key in item.annotations):
            continue
        class_name = get_field(item.value, "spec", "ingressClassName") or item.annotations.get(
            "kubernetes.io/ingress.class"
        )
        for rule in get_maps(item.value, "spec", "rules"):
            for path in get_maps(rule, "http", "paths"):
                url = f"{rule.get('host', '*')}{path.get('path', '/')}"
                first = first_users.setdefault(f"{class_name} {path.get('pathType')} {url}", item)
                if first is not item:
                    message = f"{first} and {item} both route `{url}`"
                    field = ("spec", "rules")
                    yield item.report(Severity.NOTE, Check.DUPLICATE_ROUTE, field, message, first)


def _map_policies(
    snapshot: ClusterState, direction: str
) -> dict[ClusterObject, list[ClusterObject]]:
    """Return the workloads that policies isolate in this direction, each with those policies."""
    policies = defaultdict(list)
    for policy in snapshot.list_kind(("networking.k8s.io", "NetworkPolicy")):
        spec = get_map(policy.value, "spec")
        default = ["Ingress", *(["Egress"] if spec.get("egress") else [])]
        if direction in (list(find_strings(spec.get("policyTypes"))) or default):
            selector = get_map(spec, "podSelector")
            for item in snapshot.select(policy.identity.namespace, selector, tuple(POD_PATHS)):
                policies[item].append(policy)
    return dict(policies)


def _is_internal(service: ClusterObject) -> bool:
    """Source: the Kubernetes docs, "Service", "Internal load balancer"."""
    return any(
        str(value).lower() == "internal" or ("internal" in str(key) and value != "false")
        for key, value in service.annotations.items()
    )


def _limits_sources(service: ClusterObject) -> bool:
    annotation = service.annotations.get("service.beta.kubernetes.io/load-balancer-source-ranges")
    ranges = get_field(service.value, "spec", "loadBalancerSourceRanges") or annotation
    return bool(ranges) and not any(text.endswith("/0") for text in find_strings(ranges))


def _has_host(text: str, service: ClusterObject, namespace: str) -> bool:
    """Return whether a text in `namespace` names the Service. A bare name needs a URL or a port."""
    name, home = service.identity.name, service.identity.namespace
    return name in text and any(
        f"{host}.".startswith(f"{name}.{home}.svc.")
        or host == f"{name}.{home}"
        or (host == name and namespace == home and bool(scheme or port))
        for scheme, host, port in _HOST.findall(text)
    )


def _may_allow_dns(rule: KubeObject) -> bool:
    peers, ports = get_maps(rule, "to"), get_maps(rule, "ports")
    leaves_namespace = not peers or any(peer.keys() - {"podSelector"} for peer in peers)
    return leaves_namespace and (not ports or any(map(_may_be_dns_port, ports)))


def _may_be_dns_port(port: KubeObject) -> bool:
    first, last = port.get("port"), port.get("endPort", port.get("port"))
    if isinstance(first, int) and isinstance(last, int) and not first <= _DNS_PORT <= last:
        return False
    return port.get("protocol") == "UDP"
