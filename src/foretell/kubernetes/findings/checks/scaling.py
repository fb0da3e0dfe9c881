"""Checks on the number of pods: autoscalers, quotas and disruption budgets.

`check_*` functions compare the cluster before and after a change. `find_*` functions inspect one
state, and `table.py` drops their pre-existing findings. The old and the new version of a
`ClusterObject` compare equal, so sets and maps of them work across both states.

Source: the Kubernetes docs, "Horizontal Pod Autoscaling" and "Specifying a Disruption Budget".
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import NamedTuple

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.links import list_links
from foretell.kubernetes.findings.pods import DEPLOYMENT, ROLLING_KINDS, STATEFUL_SET
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.objects.quantities import parse_quantity
from foretell.model.finding import Check, Severity
from foretell.prose import Text, compose, join_facts
from foretell.text.nested import get_field, get_map, get_maps

_HPA = ("autoscaling", "HorizontalPodAutoscaler")
AUTOSCALERS = (_HPA, ("keda.sh", "ScaledObject"))
BUDGET = ("policy", "PodDisruptionBudget")
_REPLICAS = ("spec", "replicas")
_PERCENTAGE = re.compile(r"(?:100|[1-9]?[0-9])%")


class _MissingRequest(NamedTuple):
    scaler: ClusterObject
    workload: ClusterObject
    resource: str


class _BlockedEviction(NamedTuple):
    budget: ClusterObject
    workload: ClusterObject
    reason: Text


def check_dropped_replicas(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads that lose the field `replicas`.

    Example: remove `replicas: 4` to hand a Deployment over to an autoscaler. The apply can reset
    the field to its default of 1, which stops three pods until the autoscaler reacts.
    """
    for old, new, _ in cluster.updates:
        is_unset = get_field(new.value, *_REPLICAS) is None
        if new.identity.group_kind in ROLLING_KINDS and is_unset and (old.replicas or 0) > 1:
            message = compose(t"Without `replicas`, {new} can drop from {old.replicas} pods to 1")
            if scalers := _map_autoscalers(cluster.head).get(new):
                message += compose(t", until {scalers[0]} reacts")
            yield new.report(Severity.NOTE, Check.REPLICAS, _REPLICAS, message)


def find_contested_replicas(state: ClusterState) -> Iterator[RawFinding]:
    """Find workloads whose replicas are set by their manifest and an autoscaler, or by two.

        replicas: 2                                    # Deployment/api
        scaleTargetRef: {kind: Deployment, name: api}  # HorizontalPodAutoscaler

    An apply can reset the Deployment to two pods. With a second autoscaler, neither one works.
    """
    for workload, (scaler, *others) in _map_autoscalers(state).items():
        if workload.replicas:
            message = compose(
                t"{workload} sets `replicas`, so each deployment undoes what {scaler} has scaled"
            )
            yield workload.report(Severity.NOTE, Check.REPLICAS, _REPLICAS, message, cause=scaler)
        if others and not workload.is_idle:
            message = compose(t"{scaler} and {others[0]} both scale {workload}, so neither works")
            yield workload.report(Severity.BREAKS, Check.AUTOSCALER, (), message, cause=others[0])


def check_autoscaler_requests(cluster: Transition) -> Iterator[RawFinding]:
    """Find autoscalers that can't compute a utilization, because a container has no request.

    Example: remove `requests: {cpu: 1}` from a Deployment that is scaled on CPU. Utilization is
    usage divided by the request, so the autoscaler stops scaling.
    """
    preexisting = {(old.scaler, old.resource) for old in _list_missing_requests(cluster.base)}
    for scaler, workload, resource in _list_missing_requests(cluster.head):
        if (scaler, resource) in preexisting:
            continue

        has_worked = scaler.identity in cluster.base.objects
        severity = Severity.BREAKS if has_worked else Severity.NOTE
        message = compose(
            t"{scaler} can't scale {workload}: a container has no `requests.{resource}`"
        )
        path = ("spec", "metrics")
        yield scaler.report(severity, Check.AUTOSCALER, path, message, cause=workload)


def _list_missing_requests(state: ClusterState) -> Iterator[_MissingRequest]:
    limit_ranges = state.list_kind(("", "LimitRange"))
    namespaces_with_defaults = {limit_range.identity.namespace for limit_range in limit_ranges}
    for workload, (scaler, *_) in _map_autoscalers(state).items():
        has_pod_level_resources = bool(get_map(workload.pod, "spec", "resources"))
        if has_pod_level_resources or workload.identity.namespace in namespaces_with_defaults:
            continue

        # A limit is also the default of the request.
        container_requests = [
            get_map(container, "resources", "limits") | get_map(container, "resources", "requests")
            for container in get_maps(workload.pod, "spec", "containers")
        ]
        for resource in _list_utilizations(scaler):
            if any(resource not in requests for requests in container_requests):
                yield _MissingRequest(scaler, workload, resource)


def _list_utilizations(scaler: ClusterObject) -> list[str]:
    """Return the resources whose use the autoscaler measures relative to their requests."""
    metrics = get_maps(scaler.value, "spec", "metrics")
    if not metrics and scaler.identity.group_kind == _HPA:
        return ["cpu"]  # the default metric

    resources = (get_map(metric, "resource") for metric in metrics)
    return [
        str(resource.get("name"))
        for resource in resources
        if get_field(resource, "target", "type") == "Utilization"
    ]


def check_lost_autoscalers(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads that lose their autoscaler, and don't get `replicas` in its place.

    Example: delete the HorizontalPodAutoscaler of Deployment/api, and change nothing else. The
    Deployment stays at whatever number of pods it has at that moment.
    """
    still_scaled = _map_autoscalers(cluster.head)
    for old, (scaler, *_) in _map_autoscalers(cluster.base).items():
        new = cluster.head.objects.get(old.identity)
        if new and new not in still_scaled and new.replicas is None:
            message = compose(
                t"{scaler} no longer scales {new}, which keeps its current number of pods"
            )
            yield new.report(Severity.NOTE, Check.AUTOSCALER, (), message, cause=scaler)


def _map_autoscalers(state: ClusterState) -> dict[ClusterObject, list[ClusterObject]]:
    """Map each autoscaled workload to its autoscalers."""
    scalers = defaultdict(list)
    for scaler in state.list_kind(*AUTOSCALERS):
        for link in list_links(scaler):
            if workload := state.find(link.target):
                scalers[workload].append(scaler)
    return dict(scalers)


def find_exceeded_quotas(state: ClusterState) -> Iterator[RawFinding]:
    """Find quotas that the replicas of the known workloads exceed together.

        hard: {requests.cpu: 2}  # ResourceQuota
        replicas: 3              # a Deployment whose pods request 1 CPU each

    The API server accepts the Deployment, but refuses its third pod.
    """
    for quota in state.list_kind(("", "ResourceQuota")):
        spec = get_map(quota.value, "spec")
        if spec.keys() != {"hard"}:
            continue  # a quota with `scopes` or a `scopeSelector` counts only some pods

        workloads = state.select(quota.identity.namespace, {}, (DEPLOYMENT, STATEFUL_SET))
        for key, quantity in get_map(spec, "hard").items():
            limit = parse_quantity(quantity)
            usage = {workload: _measure_usage(workload, str(key)) for workload in workloads}
            if limit is None or sum(usage.values()) <= limit:
                continue

            usage_per_pod = (total / (workload.replicas or 1) for workload, total in usage.items())
            each_pod_fits = 0 <= max(usage_per_pod, default=0) <= limit
            if not each_pod_fits:
                continue  # left to the validation by an API server

            users = [workload for workload in workloads if usage[workload]]
            users.sort(key=lambda workload: -usage[workload])
            message = compose(t"The pods of {join_facts(users)} exceed `{key}` of {quota} together")
            path = ("spec", "hard", key)
            yield quota.report(Severity.NOTE, Check.REFUSED_PODS, path, message, cause=users[0])


def _measure_usage(workload: ClusterObject, quota_key: str) -> Decimal:
    """Return a lower bound for the usage of all replicas, for a key such as `limits.cpu`."""
    replicas = workload.replicas or 0
    if quota_key in ("pods", "count/pods"):
        return Decimal(replicas)

    section, _, resource = quota_key.rpartition(".")  # a bare `cpu` means `requests.cpu`
    amounts = (
        parse_quantity(get_field(container, "resources", section or "requests", resource))
        for container in get_maps(workload.pod, "spec", "containers")
    )
    return sum(filter(None, amounts), Decimal()) * replicas


def check_budgets(cluster: Transition) -> Iterator[RawFinding]:
    """Find pods that can no longer be evicted, so that draining their node hangs.

        minAvailable: 80%  # PodDisruptionBudget
        replicas: 4        # Deployment: was 5

    80% rounds up to all four pods. Kubernetes also refuses to evict a pod that two budgets select.
    """
    # Match on either object, so that renaming the other doesn't make an old problem look new.
    already_blocked = set[ClusterObject]()
    for blocked in _list_blocked_evictions(cluster.base):
        already_blocked.update((blocked.budget, blocked.workload))

    for budget, workload, reason in _list_blocked_evictions(cluster.head):
        if budget in already_blocked or workload in already_blocked:
            continue

        old = cluster.base.objects.get(workload.identity)
        severity = Severity.BREAKS if old and not old.is_idle else Severity.NOTE
        message = compose(t"{reason}, so draining a node hangs")
        yield budget.report(severity, Check.DISRUPTION_BUDGET, ("spec",), message, cause=workload)


def _list_blocked_evictions(state: ClusterState) -> Iterator[_BlockedEviction]:
    budgets = state.list_kind(BUDGET)
    if not budgets:
        return

    scalers = _map_autoscalers(state)
    budget_by_workload: dict[ClusterObject, ClusterObject] = {}
    for budget in budgets:
        spec = get_map(budget.value, "spec")
        selector = spec.get("selector")
        if not isinstance(selector, dict):
            continue

        selected = state.select(budget.identity.namespace, selector, ROLLING_KINDS)
        workloads = [workload for workload in selected if not workload.is_idle]
        for workload in workloads:
            first = budget_by_workload.setdefault(workload, budget)
            if first is not budget:
                reason = compose(t"{first} and {budget} both select the pods of {workload}")
                yield _BlockedEviction(budget, workload, reason)

        pods = _count_min_pods(workloads, scalers)
        if workloads and pods is not None and not _allows_eviction(spec, pods):
            reason = compose(t"{budget} allows no eviction of {workloads[0]}")
            yield _BlockedEviction(budget, workloads[0], reason)


def _count_min_pods(
    workloads: Iterable[ClusterObject], scalers: Mapping[ClusterObject, list[ClusterObject]]
) -> int | None:
    """Return the fewest pods that the workloads run, or None if one has no known minimum."""
    total = 0
    for workload in workloads:
        if workload in scalers:
            scaler = scalers[workload][0]
            default = 1 if scaler.identity.group_kind == _HPA else None  # KEDA's minimum isn't read
            count = get_map(scaler.value, "spec").get("minReplicas", default)
        else:
            default = None if workload.identity.kind == "DaemonSet" else 1
            count = get_map(workload.value, "spec").get("replicas", default)

        if not isinstance(count, int) or count == 0:
            return None
        total += count
    return total


def _allows_eviction(budget_spec: KubeObject, pods: int) -> bool:
    min_available = _to_pod_count(budget_spec.get("minAvailable"), pods)
    max_unavailable = _to_pod_count(budget_spec.get("maxUnavailable"), pods)
    if max_unavailable == 0:
        return False
    return min_available is None or min_available < pods


def _to_pod_count(value: object, pods: int) -> int | None:
    """Convert a number or a percentage to a number of pods. Kubernetes rounds a percentage up.

    >>> _to_pod_count("80%", pods=4)
    4
    """
    if isinstance(value, str) and _PERCENTAGE.fullmatch(value):
        return (int(value.removesuffix("%")) * pods + 99) // 100
    return value if isinstance(value, int) else None
