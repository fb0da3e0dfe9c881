"""Checks for label selectors that stop matching their pods, or start to match others.

Kubernetes accepts a selector that matches nothing, and the manifests don't show all pods: operators
create some too. So these checks need evidence, such as a match before the change, or a typo. They
skip unresolved labels, such as `app: ${APP}`.

A Service's *backends* are the workloads whose pods it selects. To check the selector of another
kind, add it to `_SELECTOR_FIELDS`.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.links import list_links
from foretell.kubernetes.findings.operators import may_exist_elsewhere
from foretell.kubernetes.findings.pods import (
    POD_PATHS,
    ROLLING_KINDS,
    SERVING_KINDS,
    is_unresolved,
    matches_selector,
)
from foretell.kubernetes.findings.renames import find_successor, is_typo
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import NAMESPACE, GroupKind, KubeObject
from foretell.model.finding import Check, Severity
from foretell.model.results.change import IF_PRUNED
from foretell.prose import Text, compose, join_facts
from foretell.text.nested import (
    FieldPath,
    find_by_pointer,
    find_strings,
    get_at,
    get_field,
    get_map,
)

SERVICE = ("", "Service")
POD_MONITOR = ("monitoring.coreos.com", "PodMonitor")
SERVICE_MONITOR = ("monitoring.coreos.com", "ServiceMonitor")
_WORKLOAD_KINDS = tuple(POD_PATHS)
_SELECTOR = ("spec", "selector")
_SELECT_ALL: KubeObject = {}
_MONITORED_KINDS = {POD_MONITOR: _WORKLOAD_KINDS, SERVICE_MONITOR: (SERVICE,)}


class _SelectorField(NamedTuple):
    pointer: str  # a JSON pointer, in which `*` matches every entry
    selected_kinds: Sequence[GroupKind] = _WORKLOAD_KINDS

    @property
    def selects_namespaces(self) -> bool:
        return NAMESPACE in self.selected_kinds


_REQUIRED_AFFINITY = (
    "/spec/template/spec/affinity/podAffinity/requiredDuringSchedulingIgnoredDuringExecution"
)
_SELECTOR_FIELDS: Mapping[GroupKind, Sequence[_SelectorField]] = {
    ("policy", "PodDisruptionBudget"): (_SelectorField("/spec/selector"),),
    ("networking.k8s.io", "NetworkPolicy"): (
        _SelectorField("/spec/podSelector"),
        _SelectorField("/spec/ingress/*/from/*/podSelector"),
        _SelectorField("/spec/egress/*/to/*/podSelector"),
        _SelectorField("/spec/ingress/*/from/*/namespaceSelector", [NAMESPACE]),
        _SelectorField("/spec/egress/*/to/*/namespaceSelector", [NAMESPACE]),
    ),
    **dict.fromkeys(ROLLING_KINDS, (_SelectorField(f"{_REQUIRED_AFFINITY}/*/labelSelector"),)),
    **{
        kind: (_SelectorField("/spec/selector", selected),)
        for kind, selected in _MONITORED_KINDS.items()
    },
}


def check_service_selectors(cluster: Transition) -> Iterator[RawFinding]:
    """Find Services that had running pods, and select none afterwards.

        labels: {app: backend}  # pod template: was `api`
        selector: {app: api}    # Service

    The Service has no endpoints, so connections to it fail.
    """
    for old, service in cluster.list_lasting(SERVICE):
        # This includes the leftover selector of a Service that becomes an `ExternalName`.
        selector = get_map(service.value, *_SELECTOR)
        old_backends = [
            backend for backend in list_backends(cluster.base, old) if not backend.is_idle
        ]
        if not old_backends or not selector or list_backends(cluster.head, service):
            continue
        if is_unresolved(selector) or _has_unresolved_labels(cluster, old_backends):
            continue

        message = _describe_lost_backends(cluster, service, old_backends)
        if may_exist_elsewhere(cluster, service.identity.namespace, list(find_strings(selector))):
            severity = Severity.NOTE
            message += Text.of(". It selects no other known pod")
        else:
            severity = Severity.BREAKS
            message += Text.of(", so it has no endpoints")
        cause = service if cluster.is_changed(service) else old_backends[0]
        yield service.report(severity, Check.EMPTY_SELECTOR, _SELECTOR, message, cause=cause)


def _describe_lost_backends(
    cluster: Transition, service: ClusterObject, backends: Sequence[ClusterObject]
) -> Text:
    lasting = [backend for backend in backends if backend.identity in cluster.head.objects]
    if lasting:
        return compose(t"The selector of {service} no longer matches {join_facts(lasting)}")

    message = compose(
        t"{service} loses the pods of {join_facts(backends)}, which this change deletes"
    )
    if any(map(cluster.needs_pruning, backends)):
        message += compose(t" {IF_PRUNED}")
    return message


def check_new_services(cluster: Transition) -> Iterator[RawFinding]:
    """Find new Services that select nothing, although a workload has their name or similar labels.

        labels: {app: storefront}   # pod template
        selector: {app: storefrnt}  # new Service

    The Service has no endpoints. That breaks traffic only if an existing route switches to it.
    """
    for service in cluster.added:
        if service.identity.group_kind != SERVICE:
            continue
        selector = _read_active_selector(service)
        if selector is None or list_backends(cluster.head, service, _WORKLOAD_KINDS):
            continue

        for workload in cluster.head.select(service.identity.namespace, _SELECT_ALL, SERVING_KINDS):
            labels = workload.selectable_labels
            wrong_keys = [key for key, value in selector.items() if labels.get(key) != value]
            if not wrong_keys:  # the selector has a null, as a missing Helm value leaves it
                continue

            has_typo = all(
                is_typo(str(selector[key]), str(labels.get(key, ""))) for key in wrong_keys
            )
            is_intended = has_typo or workload.identity.name == service.identity.name
            if not is_intended or is_unresolved([selector, labels]):
                continue

            label = f"{wrong_keys[0]}: {selector[wrong_keys[0]]}"
            message = compose(
                t"The selector of {service} matches no known pod: {workload} lacks `{label}`"
            )
            is_certain = has_typo and takes_over_traffic(cluster, service)
            severity = Severity.BREAKS if is_certain else Severity.NOTE
            yield service.report(severity, Check.EMPTY_SELECTOR, _SELECTOR, message)
            break


def check_added_backends(cluster: Transition) -> Iterator[RawFinding]:
    """Find Services that start to select another workload, beside an existing backend.

    Example: copy Deployment/api to `worker`, and keep the pod label `app: api`. Service/api then
    sends some of its requests to the workers.
    """
    for old, service in cluster.list_lasting(SERVICE):
        old_backends = set(list_backends(cluster.base, old, _WORKLOAD_KINDS))
        backends = list_backends(cluster.head, service, _WORKLOAD_KINDS)
        added = [new for new in backends if new not in old_backends and not new.is_hook]
        if added and old_backends.intersection(backends):
            message = compose(t"{service} now also selects the pods of {join_facts(added)}")
            cause = service if cluster.is_changed(service) else added[0]
            yield service.report(
                Severity.NOTE, Check.WIDER_SELECTOR, _SELECTOR, message, cause=cause
            )


def check_other_selectors(cluster: Transition) -> Iterator[RawFinding]:
    """Find selectors in `_SELECTOR_FIELDS` that match nothing, although their old matches remain.

        labels: {app: backend}               # pod template: was `api`
        selector: {matchLabels: {app: api}}  # PodDisruptionBudget

    The budget no longer protects the pods. Likewise, a policy or a monitor no longer covers them.
    """
    for kind, fields in _SELECTOR_FIELDS.items():
        for old, new in cluster.list_lasting(kind):
            for field in fields:
                yield from _check_selector_field(cluster, old, new, field)


def _check_selector_field(
    cluster: Transition, old: ClusterObject, new: ClusterObject, field: _SelectorField
) -> Iterator[RawFinding]:
    namespace = new.identity.namespace
    for path, old_selector, selector in _pair_selectors(old, new, field):
        old_matches = cluster.base.select(namespace, old_selector, field.selected_kinds)
        if not old_matches or cluster.head.select(namespace, selector, field.selected_kinds):
            continue

        lost = _list_lost_matches(cluster, new, field, old_matches)
        if not lost or _has_unresolved_labels(cluster, lost):
            continue

        # An edited selector may be aimed at a Namespace or at pods outside the manifests.
        is_edited = selector != old_selector
        may_match_elsewhere = is_edited and (
            field.selects_namespaces
            or may_exist_elsewhere(cluster, namespace, list(find_strings(selector)))
        )
        severity = Severity.NOTE if may_match_elsewhere else Severity.BREAKS
        message = compose(t"A selector of {new} no longer matches {join_facts(lost)}")
        cause = new if is_edited else lost[0]
        yield new.report(severity, Check.EMPTY_SELECTOR, path, message, cause=cause)


def _pair_selectors(
    old: ClusterObject, new: ClusterObject, field: _SelectorField
) -> Iterator[tuple[FieldPath, KubeObject, KubeObject]]:
    """Yield the path, the old value and the new value of each selector that can be evaluated."""
    paths = list(find_by_pointer(new.value, field.pointer))
    if paths != list(find_by_pointer(old.value, field.pointer)):
        return  # rules were added or removed, so they can't be paired by position

    for path in paths:
        old_selector = get_at(old.value, path)
        new_selector = get_at(new.value, path)
        if not isinstance(old_selector, dict) or not isinstance(new_selector, dict):
            continue

        rule = get_at(new.value, path[:-1])
        has_other_namespaces = "namespaceSelector" in rule or "namespaces" in rule
        if has_other_namespaces and not field.selects_namespaces:
            continue  # pods and Services are looked up only in the object's own namespace
        if not is_unresolved(new_selector):
            yield path, old_selector, new_selector


def _list_lost_matches(
    cluster: Transition,
    subject: ClusterObject,
    field: _SelectorField,
    old_matches: Sequence[ClusterObject],
) -> list[ClusterObject]:
    """Return the new versions of the old matches that lose their coverage.

    Example: a change splits one NetworkPolicy into two. Pods that `subject` no longer selects
    aren't lost if another of its rules, or a changed policy in its namespace, selects them.
    """
    namespace = subject.identity.namespace
    candidates = (
        other
        for other in cluster.head.list_kind(subject.identity.group_kind)
        if other == subject or (cluster.is_changed(other) and other.identity.namespace == namespace)
    )
    selected = set[ClusterObject]()
    for other in candidates:
        for path in find_by_pointer(other.value, field.pointer):
            selector = get_at(other.value, path)
            if isinstance(selector, dict):
                selected.update(cluster.head.select(namespace, selector, field.selected_kinds))

    successors = (find_successor(cluster, match) for match in old_matches)
    return [successor for successor in successors if successor and successor not in selected]


def check_selected_versions(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects of any kind that still select pods by a version label that changes.

        labels: {version: v2}               # pod template: was v1
        subsets: [{labels: {version: v1}}]  # Istio's DestinationRule

    The subset no longer has these pods. The selectors are guessed from field names, so this is a
    note, and is dropped if one of the exact checks reports the same object.
    """
    findings: list[RawFinding] = []
    for old, new, _ in cluster.updates:
        if new.pod:
            findings.extend(_find_outdated_selectors(cluster.head, old, new))
    if not findings:
        return

    exact_findings = (*check_service_selectors(cluster), *check_other_selectors(cluster))
    reported = {finding.subject for finding in exact_findings}
    yield from (finding for finding in findings if finding.subject not in reported)


def _find_outdated_selectors(
    head: ClusterState, old: ClusterObject, new: ClusterObject
) -> Iterator[RawFinding]:
    """Find selectors that stop matching a workload because of its version labels alone.

    Example: if `{app: api, version: v1}` becomes `{app: web, version: v2}`, the selectors are
    tested against `{app: api, version: v2}`.
    """
    old_labels = old.selectable_labels
    bumped_labels = old_labels | {
        key: value
        for key, value in new.selectable_labels.items()
        if key in old_labels and key.lower().endswith(("version", "chart"))
    }
    if bumped_labels == old_labels:
        return

    for subject in head.objects.values():
        if subject.pod or subject.identity.namespace not in ("", new.identity.namespace):
            continue
        for path, selector in _guess_selectors(subject.value.get("spec"), ("spec",)):
            did_match = matches_selector(selector, old_labels)
            if did_match and not matches_selector(selector, bumped_labels):
                message = compose(t"{subject} still selects the old version label of {new}")
                yield subject.report(Severity.NOTE, Check.EMPTY_SELECTOR, path, message, cause=new)


def _guess_selectors(value: object, path: FieldPath) -> Iterator[tuple[FieldPath, KubeObject]]:
    """Yield the maps at any depth that look like label selectors, each with its path.

    Metadata, Helm values and CRD schemas are skipped: their `labels` don't select anything.
    """
    key = str(path[-1]).lower()
    if isinstance(value, list):
        for index, element in enumerate(value):
            yield from _guess_selectors(element, (*path, index))
    elif isinstance(value, dict) and not key.endswith(("metadata", "values", "schema")):
        if value.keys() & {"matchLabels", "matchExpressions"}:
            yield path, value
            return
        if key.endswith(("selector", "labels")):
            yield path, {"matchLabels": value}
        for name, child in value.items():
            yield from _guess_selectors(child, (*path, name))


def list_backends(
    state: ClusterState, service: ClusterObject, kinds: Sequence[GroupKind] = SERVING_KINDS
) -> list[ClusterObject]:
    """Return the workloads whose pods a Service selects. By default, Jobs don't count."""
    selector = _read_active_selector(service)
    if selector is None:
        return []
    return state.select(service.identity.namespace, {"matchLabels": selector}, kinds)


def _read_active_selector(service: ClusterObject) -> KubeObject | None:
    """Return the labels that a Service selects, or None if it doesn't select pods."""
    if get_field(service.value, "spec", "type") == "ExternalName":
        return None  # Kubernetes ignores the selector of a DNS alias
    return get_map(service.value, *_SELECTOR) or None


def list_monitored(state: ClusterState, monitor: ClusterObject) -> list[ClusterObject]:
    """Return the workloads that a PodMonitor selects, or the Services of a ServiceMonitor."""
    kinds = _MONITORED_KINDS[monitor.identity.group_kind]
    selector = get_map(monitor.value, *_SELECTOR)
    return state.select(monitor.identity.namespace, selector, kinds)


def takes_over_traffic(cluster: Transition, service: ClusterObject) -> bool:
    """Return whether an existing route or webhook switches from a known Service to this one."""
    for old, new, _ in cluster.updates:
        old_targets = {link.path: link.target for link in list_links(old)}
        for link in list_links(new):
            old_target = old_targets.get(link.path)
            if link.target != service.address or old_target is None:
                continue
            if old_target != service.address and cluster.base.find(old_target):
                return True
    return False


def _has_unresolved_labels(cluster: Transition, objects: Sequence[ClusterObject]) -> bool:
    """Return whether the new version of any of these objects has a variable in its labels."""
    successors = (cluster.head.objects.get(resource.identity) for resource in objects)
    return any(resource and is_unresolved(resource.selectable_labels) for resource in successors)
