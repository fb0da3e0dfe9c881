"""Checks for NetworkPolicies that start or stop blocking traffic.

A pod is *isolated* in a direction (ingress or egress) if any policy for that direction selects it.
Traffic is then blocked unless a rule of one of those policies allows it.

Source: the Kubernetes docs, "Network Policies".
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from enum import StrEnum

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.pods import POD_PATHS, map_moved_ports
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.finding import Check, Severity
from foretell.prose import compose, join_facts
from foretell.text.nested import find_strings, get_map, get_maps

_DNS_PORT = 53


class _Direction(StrEnum):
    INGRESS = "Ingress"
    EGRESS = "Egress"


def find_blocked_dns(state: ClusterState) -> Iterator[RawFinding]:
    """Find pods whose egress policies don't allow DNS.

        podSelector: {matchLabels: {app: api}}
        policyTypes: [Egress]  # with no rule for UDP port 53

    The pods can't resolve host names, unless a policy outside these manifests allows it.
    """
    for workload, policies in _map_isolated_workloads(state, _Direction.EGRESS).items():
        rules = (rule for policy in policies for rule in get_maps(policy.value, "spec", "egress"))
        if not any(map(_may_allow_dns, rules)):
            policy = policies[0]
            message = compose(
                t"{policy} limits the egress of {workload}, and no known policy allows DNS"
            )
            yield workload.report(Severity.NOTE, Check.NETWORK_POLICY, (), message, cause=policy)


def _may_allow_dns(rule: KubeObject) -> bool:
    # The DNS server is in another namespace, which a `podSelector` alone can't reach.
    destinations = get_maps(rule, "to")
    if destinations and all(destination.keys() <= {"podSelector"} for destination in destinations):
        return False

    ports = get_maps(rule, "ports")
    return not ports or any(map(_may_be_dns_port, ports))


def _may_be_dns_port(port: KubeObject) -> bool:
    if port.get("protocol") != "UDP":
        return False

    first = port.get("port")
    last = port.get("endPort", first)
    if isinstance(first, int) and isinstance(last, int):
        return first <= _DNS_PORT <= last
    return True  # a named port, or all ports


def check_isolated_pods(cluster: Transition) -> Iterator[RawFinding]:
    """Find existing pods that get their first ingress policy.

        podSelector: {matchLabels: {app: api}}
        ingress: [{ports: [{port: 3000}]}]

    The pods accepted all traffic before. Now every other port is blocked.
    """
    already_isolated = _map_isolated_workloads(cluster.base, _Direction.INGRESS)
    workloads_by_policy = defaultdict(list)
    for workload, policies in _map_isolated_workloads(cluster.head, _Direction.INGRESS).items():
        was_open = workload.identity in cluster.base.objects and workload not in already_isolated
        rules = (rule for policy in policies for rule in get_maps(policy.value, "spec", "ingress"))
        if was_open and {} not in rules:  # an empty rule allows everything
            workloads_by_policy[policies[0]].append(workload)

    for policy, workloads in workloads_by_policy.items():
        message = compose(
            t"{policy} blocks all traffic to {join_facts(workloads)} that no rule allows"
        )
        yield policy.report(
            Severity.NOTE, Check.NETWORK_POLICY, ("spec",), message, cause=workloads[0]
        )


def check_lost_policies(cluster: Transition) -> Iterator[RawFinding]:
    """Find pods whose policy is deleted, with no new or edited policy to replace it.

    Example: delete NetworkPolicy/fence, which allows port 3000 of Deployment/api. If it was the
    only policy, the pods accept all traffic. If another one isolates them, port 3000 may close.
    """
    for direction in _Direction:
        new_policies = _map_isolated_workloads(cluster.head, direction)
        workloads_by_loss = defaultdict(list)
        for workload, old_policies in _map_isolated_workloads(cluster.base, direction).items():
            remaining = new_policies.get(workload, [])
            has_replacement = any(map(cluster.is_changed, remaining))
            if has_replacement or workload.identity not in cluster.head.objects:
                continue

            effect = "may lose traffic that it allowed" if remaining else "is unrestricted"
            for policy in old_policies:
                if policy in cluster.removed:
                    workloads_by_loss[policy, effect].append(workload)

        for (policy, effect), workloads in workloads_by_loss.items():
            names = join_facts(workloads)
            message = compose(t"Without {policy}, the {direction.lower()} of {names} {effect}")
            yield policy.report(Severity.NOTE, Check.NETWORK_POLICY, (), message)


def check_allowed_ports(cluster: Transition) -> Iterator[RawFinding]:
    """Find ingress policies that keep the old number of a port, if none allows the new one.

        ports: [{name: web, containerPort: 4000}]  # container: was 3000
        ingress: [{ports: [{port: 3000}]}]         # NetworkPolicy

    Connections to port 4000 are blocked.
    """
    for old, new, _ in cluster.updates:
        moved = map_moved_ports(old.pod, new.pod)
        if not moved:
            continue

        policies = _map_isolated_workloads(cluster.head, _Direction.INGRESS).get(new, [])
        policy_by_port = _map_allowed_ports(policies)
        if policy_by_port is None:
            continue

        for old_port, new_port in moved.items():
            policy = policy_by_port.get(old_port)
            if policy and new_port not in policy_by_port:
                message = compose(t"{policy} still allows port `{old_port}` of {new}")
                message += compose(t", and not its new `{new_port}`")
                path = ("spec", "ingress")
                yield policy.report(Severity.BREAKS, Check.NETWORK_POLICY, path, message, cause=new)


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


def _map_isolated_workloads(
    state: ClusterState, direction: _Direction
) -> dict[ClusterObject, list[ClusterObject]]:
    """Map each workload that is isolated in this direction to the policies that select it."""
    policies = defaultdict(list)
    for policy in state.list_kind(("networking.k8s.io", "NetworkPolicy")):
        spec = get_map(policy.value, "spec")
        default_types = list(_Direction) if spec.get("egress") else [_Direction.INGRESS]
        policy_types = list(find_strings(spec.get("policyTypes"))) or default_types
        if direction not in policy_types:
            continue

        selector = get_map(spec, "podSelector")
        for workload in state.select(policy.identity.namespace, selector, tuple(POD_PATHS)):
            policies[workload].append(policy)
    return dict(policies)
