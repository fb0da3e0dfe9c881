"""Checks for autoscalers, quotas and disruption budgets.

Source: the Kubernetes docs, "Horizontal Pod Autoscaling" and "Specifying a Disruption Budget".
"""

from collections import defaultdict
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

from foretell.kubernetes.diff.quantities import parse_quantity
from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ClusterState,
    RawFinding,
    Transition,
    join_objects,
)
from foretell.kubernetes.findings.links import list_links
from foretell.kubernetes.findings.pods import DEPLOYMENT, ROLLING_KINDS, STATEFUL_SET
from foretell.model.finding import Check, Severity
from foretell.text.nested import get_field, get_map, get_maps

AUTOSCALERS = (("autoscaling", "HorizontalPodAutoscaler"), ("keda.sh", "ScaledObject"))
BUDGET = ("policy", "PodDisruptionBudget")
_REPLICAS = ("spec", "replicas")
_PERCENTAGES = {f"{number}%": number for number in range(101)}


def check_dropped_replicas(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads that lose the field `replicas`, which resets it to 1."""
    for old, item, _ in cluster.updates:
        is_unset = get_field(item.value, *_REPLICAS) is None
        if item.identity.group_kind in ROLLING_KINDS and is_unset and (old.replicas or 0) > 1:
            message = f"Without `replicas`, {item} can drop from {old.replicas} pods to 1"
            if scalers := _map_autoscalers(cluster.after).get(item):
                message += f", until {scalers[0]} reacts"
            yield item.report(Severity.NOTE, Check.REPLICAS, _REPLICAS, message)


def find_contested_replicas(snapshot: ClusterState) -> Iterator[RawFinding]:
    """Find workloads whose replicas are set by their manifest and an autoscaler, or by two."""
    for item, (scaler, *others) in _map_autoscalers(snapshot).items():
        if item.replicas:
            message = f"{item} sets `replicas`, so each deployment undoes what {scaler} has scaled"
            yield item.report(Severity.NOTE, Check.REPLICAS, _REPLICAS, message, scaler)
        if others and not item.is_idle:
            message = f"{scaler} and {others[0]} both scale {item}, so neither works"
            yield item.report(Severity.BREAKS, Check.AUTOSCALER, (), message, others[0])


def check_autoscaler_requests(cluster: Transition) -> Iterator[RawFinding]:
    """Find autoscalers that can't compute a utilization, because a container has no request."""
    known = {(scaler.identity, name) for scaler, _, name in _list_missing_requests(cluster.before)}
    for scaler, item, name in _list_missing_requests(cluster.after):
        if (scaler.identity, name) not in known:
            has_worked = scaler.identity in cluster.before.objects
            severity = Severity.BREAKS if has_worked else Severity.NOTE
            message = f"{scaler} can't scale {item}: a container has no `requests.{name}`"
            yield scaler.report(severity, Check.AUTOSCALER, ("spec", "metrics"), message, item)


def check_lost_autoscalers(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads that lose their autoscaler, and don't get `replicas` in its place."""
    scaled = _map_autoscalers(cluster.after)
    for old, (scaler, *_) in _map_autoscalers(cluster.before).items():
        item = cluster.after.objects.get(old.identity)
        if item and item not in scaled and item.replicas is None:
            message = f"{scaler} no longer scales {item}, which keeps its current number of pods"
            yield item.report(Severity.NOTE, Check.AUTOSCALER, (), message, scaler)


def find_exceeded_quotas(snapshot: ClusterState) -> Iterator[RawFinding]:
    """Find quotas that the replicas of the known workloads exceed together."""
    for quota in snapshot.list_kind(("", "ResourceQuota")):
        spec = get_map(quota.value, "spec")
        if spec.keys() != {"hard"}:
            continue  # with scopes, it counts only some pods
        workloads = snapshot.select(quota.identity.namespace, {}, (DEPLOYMENT, STATEFUL_SET))
        for name, text in get_map(spec, "hard").items():
            uses = {item: _measure_use(item, str(name)) for item in workloads}
            limit = parse_quantity(text)
            largest = max((use / (item.replicas or 1) for item, use in uses.items()), default=0)
            # The API server reports a pod that exceeds it alone.
            if limit is not None and 0 <= largest <= limit < sum(uses.values()):
                users = sorted(filter(uses.get, uses), key=lambda item: -uses[item])
                message = f"The pods of {join_objects(users)} exceed `{name}` of {quota} together"
                path = ("spec", "hard", name)
                yield quota.report(Severity.NOTE, Check.REFUSED_PODS, path, message, users[0])


def check_budgets(cluster: Transition) -> Iterator[RawFinding]:
    """Find pods that can no longer be evicted."""
    known = {side for *sides, _ in _list_blocked_evictions(cluster.before) for side in sides}
    for budget, item, reason in _list_blocked_evictions(cluster.after):
        if known.isdisjoint((budget, item)):
            old = cluster.before.objects.get(item.identity)
            severity = Severity.BREAKS if old and not old.is_idle else Severity.NOTE
            message = f"{reason}, so draining a node hangs"
            yield budget.report(severity, Check.DISRUPTION_BUDGET, ("spec",), message, item)


def _measure_use(item: ClusterObject, name: str) -> Decimal:
    """Return the least that a workload's pods use of a quota's resource, such as `limits.cpu`."""
    bound, _, resource = name.rpartition(".")
    values = (
        get_field(container, "resources", bound or "requests", resource)
        for container in get_maps(item.pod, "spec", "containers")
    )
    amounts = [Decimal(1)] if name in ("pods", "count/pods") else map(parse_quantity, values)
    return sum(filter(None, amounts), Decimal()) * (item.replicas or 0)


def _map_autoscalers(snapshot: ClusterState) -> dict[ClusterObject, list[ClusterObject]]:
    scalers = defaultdict(list)
    for scaler in snapshot.list_kind(*AUTOSCALERS):
        for link in list_links(scaler):
            if target := snapshot.find(link.target):
                scalers[target].append(scaler)
    return dict(scalers)


def _list_missing_requests(
    snapshot: ClusterState,
) -> Iterator[tuple[ClusterObject, ClusterObject, str]]:
    """Yield an autoscaler, its workload, and a resource that one of the containers lacks."""
    with_defaults = {item.identity.namespace for item in snapshot.list_kind(("", "LimitRange"))}
    for item, scalers in _map_autoscalers(snapshot).items():
        if item.identity.namespace in with_defaults or get_map(item.pod, "spec", "resources"):
            continue
        # A limit is also the default of the request.
        requests = [
            get_map(container, "resources", "limits") | get_map(container, "resources", "requests")
            for container in get_maps(item.pod, "spec", "containers")
        ]
        for name in _list_utilizations(scalers[0]):
            if any(name not in resources for resources in requests):
                yield scalers[0], item, name


def _list_utilizations(scaler: ClusterObject) -> list[str]:
    """Return the resources whose use the autoscaler measures relative to their requests."""
    metrics = get_maps(scaler.value, "spec", "metrics")
    if not metrics:
        return ["cpu"] if scaler.identity.group_kind == AUTOSCALERS[0] else []
    resources = (get_map(metric, "resource") for metric in metrics)
    return [
        str(resource.get("name"))
        for resource in resources
        if get_field(resource, "target", "type") == "Utilization"
    ]


def _list_blocked_evictions(
    snapshot: ClusterState,
) -> Iterator[tuple[ClusterObject, ClusterObject, str]]:
    """Yield a budget, a workload whose pods it never lets go, and the reason."""
    budgets = snapshot.list_kind(BUDGET)
    scalers = _map_autoscalers(snapshot) if budgets else {}
    first_budgets: dict[ClusterObject, ClusterObject] = {}
    for budget in budgets:
        spec = get_map(budget.value, "spec")
        if not isinstance(selector := spec.get("selector"), dict):
            continue
        selected = snapshot.select(budget.identity.namespace, selector, ROLLING_KINDS)
        workloads = [item for item in selected if not item.is_idle]
        for item in workloads:
            if (first := first_budgets.setdefault(item, budget)) is not budget:
                yield budget, item, f"{first} and {budget} both select the pods of {item}"
        counts = [_count_pods(item, scalers.get(item, [])) for item in workloads]
        if counts and all(counts) and not _allows_eviction(spec, sum(counts)):
            yield budget, workloads[0], f"{budget} allows no eviction of {workloads[0]}"


def _count_pods(item: ClusterObject, scalers: list[ClusterObject]) -> int:
    """Return the fewest pods that the workload has, or 0 if that is unknown."""
    if scalers:
        is_keda = scalers[0].identity.group_kind != AUTOSCALERS[0]
        count = get_map(scalers[0].value, "spec").get("minReplicas", 0 if is_keda else 1)
    else:
        default = 0 if item.identity.kind == "DaemonSet" else 1
        count = get_map(item.value, "spec").get("replicas", default)
    return count if isinstance(count, int) else 0


def _allows_eviction(spec: dict[str, Any], pods: int) -> bool:
    minimum, maximum = (_resolve(spec.get(key), pods) for key in ("minAvailable", "maxUnavailable"))
    return maximum != 0 and (minimum is None or minimum < pods)


def _resolve(value: Any, pods: int) -> int | None:
    """Return a number of pods. Kubernetes rounds a percentage up."""
    if isinstance(value, str) and value in _PERCENTAGES:
        return (_PERCENTAGES[value] * pods + 99) // 100
    return value if isinstance(value, int) else None
