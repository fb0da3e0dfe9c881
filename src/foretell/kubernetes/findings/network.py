"""Checks for traffic that stops, or goes elsewhere.

Source: the Kubernetes docs, "Network Policies", "Service" and "Ingress".
"""

from collections import defaultdict
from collections.abc import Iterator

from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ClusterState,
    RawFinding,
    Transition,
    join_objects,
)
from foretell.kubernetes.findings.pods import POD_PATHS
from foretell.kubernetes.findings.selectors import SERVICE
from foretell.model.finding import Check, Severity
from foretell.text.nested import find_strings, get_field, get_map, get_maps

_DNS_PORT = 53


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


def check_lost_addresses(cluster: Transition) -> Iterator[RawFinding]:
    """Find Services that stop being reachable from outside the cluster."""
    for old, item in cluster.list_lasting(SERVICE):
        before, after = (get_field(side.value, "spec", "type") for side in (old, item))
        if before in ("LoadBalancer", "NodePort") and after not in (before, "LoadBalancer"):
            lost = "load balancer and its address" if before == "LoadBalancer" else "node ports"
            message = f"{item} loses its {lost}"
            yield item.report(Severity.NOTE, Check.LOST_ADDRESS, ("spec", "type"), message)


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


def _may_allow_dns(rule: KubeObject) -> bool:
    peers, ports = get_maps(rule, "to"), get_maps(rule, "ports")
    leaves_namespace = not peers or any(peer.keys() - {"podSelector"} for peer in peers)
    return leaves_namespace and (not ports or any(map(_may_be_dns_port, ports)))


def _may_be_dns_port(port: KubeObject) -> bool:
    first, last = port.get("port"), port.get("endPort", port.get("port"))
    if isinstance(first, int) and isinstance(last, int) and not first <= _DNS_PORT <= last:
        return False
    return port.get("protocol") == "UDP"
