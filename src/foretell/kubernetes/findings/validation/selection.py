"""Choose the objects that the API server validates, and those that it needs for that."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice

from foretell.kubernetes.diff.effects import respects_ignored_fields
from foretell.kubernetes.diff.identity import (
    CRD,
    NAMESPACE,
    KubeObject,
    read_crd_scopes,
    read_hook_phases,
)
from foretell.kubernetes.diff.object_rules import list_ignore_rules, read_object_rules
from foretell.kubernetes.diff.releases import DeployTool
from foretell.kubernetes.findings.cluster import (
    ClusterInput,
    ClusterObject,
    ClusterState,
    read_related_objects,
)
from foretell.kubernetes.findings.pods import POD_PATHS
from foretell.kubernetes.findings.refusals import asks_for_recreation
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.dry_run import (
    CLAIM,
    POD_GUARDS,
    POLICIES,
    QUOTA,
    SERVICE,
    STORAGE_CLASS,
    DryRun,
    DryRunResult,
    DryRunStep,
    read_parameter_kind,
)
from foretell.kubernetes.findings.validation.harmless import is_harmless
from foretell.kubernetes.findings.validation.stand_ins import StandIns
from foretell.model.change import Action, ResourceChange
from foretell.text.nested import find_strings, get_field, get_map, get_maps, is_equal

NAMESPACE_NAME = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?")
_MAX_PEERS = 5
_COUNTED = (CLAIM, SERVICE, ("", "ConfigMap"), ("", "Secret"))
"""The kinds that quotas commonly count, besides pods."""
_DEFAULT_CLASS = "storageclass.kubernetes.io/is-default-class"


@dataclass(frozen=True, slots=True)
class Candidate:
    """An object to validate. `facts` is None if it doesn't change, but what admits it does."""

    before: ClusterObject | None
    after: ClusterObject
    facts: ResourceChange | None = None

    @property
    def is_update(self) -> bool:
        """Whether `before` is in the cluster as it's written, and the deployer updates it."""
        old, new = self.before, self.after
        if old is None or old.identity != new.identity or is_encrypted(old):
            return False
        is_converted = (
            "." in new.identity.group
            and len({old.value["apiVersion"], new.value["apiVersion"]}) > 1
        )
        may_be_gone = get_field(old.value, "spec", "ttlSecondsAfterFinished") is not None
        is_replaced = self.facts is not None and self.facts.action is Action.REPLACE
        is_forced = asks_for_recreation(new)
        if release := new.release:
            deployer_rules = release.deployer_rules
            is_forced = bool(read_object_rules(deployer_rules, new.value).force)
            if respects_ignored_fields(deployer_rules) and any(
                list_ignore_rules(deployer_rules, new.value, {})
            ):
                return False
        return not (is_converted or may_be_gone or is_replaced or is_forced or new.is_hook)


def is_encrypted(item: ClusterObject) -> bool:
    """Return whether SOPS has encrypted the object."""
    return isinstance(item.value.get("sops"), dict)


def depends_on_user(policy: ClusterObject) -> bool:
    """Return whether an admission policy asks who applies an object, which is unknown."""
    texts = find_strings(policy.value.get("spec"))
    return any("userInfo" in text or "authorizer" in text for text in texts)


def list_candidates(cluster: Transition) -> list[Candidate]:
    """Return the objects that are applied, and the others that a changed rule may refuse."""
    changed = [
        Candidate(change.before, change.after, change.facts)
        for change in cluster.changes
        if change.after
        and not (change.before and is_equal(change.before.value, change.after.value))
    ]
    sides = [item for change in cluster.changes for item in (change.before, change.after) if item]
    guarded = {_read_guarded_namespace(item) for item in sides} - {None}
    custom_kinds = read_crd_scopes(item.after.value for item in changed)
    has_new_policy = any(item.after.identity.group_kind in POLICIES for item in changed)
    unchanged = []
    for identity, item in cluster.after.objects.items():
        old = cluster.before.objects.get(identity)
        if not old or cluster.is_changed(item):
            continue
        has_changed_crd = identity.group_kind in custom_kinds
        has_guarded_pods = identity.group_kind in POD_PATHS and identity.namespace in guarded
        if has_new_policy or has_changed_crd or has_guarded_pods:
            unchanged.append(Candidate(old, item))
    return [
        item
        for item in (*changed, *unchanged)
        if not is_encrypted(item.after) and not _runs_on_demand(item.after)
    ]


def _read_guarded_namespace(item: ClusterObject) -> str | None:
    if item.identity.group_kind == NAMESPACE:
        return item.identity.name
    return item.identity.namespace if item.identity.group_kind in POD_GUARDS else None


def _runs_on_demand(item: ClusterObject) -> bool:
    phases = [phase.strip() for text in read_hook_phases(item.value) for phase in text.split(",")]
    return bool(phases) and all(phase.startswith("test") for phase in phases)


def list_baseline(cluster: Transition, result: DryRunResult) -> list[ClusterObject]:
    """Return the current version of each refused object, and some current objects like it."""
    candidates = list_candidates(cluster)
    items = []
    for index, failure in sorted(result.failures.items()):
        if index < len(candidates) and (failure.server_side or failure.pod):
            old, new = candidates[index].before, candidates[index].after
            peers = cluster.before.list_kind(new.identity.group_kind)
            peers.sort(key=lambda peer: peer.identity.namespace != new.identity.namespace)
            items += [*filter(None, [old]), *islice(peers, _MAX_PEERS)]
    return [item for item in dict.fromkeys(items) if not is_encrypted(item)]


def needs_server(cluster: Transition) -> bool:
    """Return whether an API server could refuse a part of the change."""
    candidates = list_candidates(cluster)
    return not all(is_harmless(item.before, item.after, cluster.after) for item in candidates)


def plan_dry_run(cluster_input: ClusterInput) -> DryRun:
    """Return the dry run of the change. Its first steps are those of `list_candidates`."""
    cluster = Transition(cluster_input)
    pairs = [
        (item.before if item.is_update else None, item.after) for item in list_candidates(cluster)
    ]
    return _make_dry_run(pairs, cluster, cluster.after)


def plan_baseline(cluster_input: ClusterInput, result: DryRunResult) -> DryRun:
    """Return a dry run that changes nothing. Its first steps are those of `list_baseline`."""
    cluster = Transition(cluster_input)
    pairs = [(item, item) for item in list_baseline(cluster, result)]
    return _make_dry_run(pairs, cluster, cluster.before)


def _make_dry_run(
    pairs: Sequence[tuple[ClusterObject | None, ClusterObject]],
    cluster: Transition,
    state: ClusterState,
) -> DryRun:
    """Return the dry run for pairs of old and new objects. `state` is the validated side."""
    validated = [item for _, item in pairs]
    known = set(validated)
    context = [item for item in dict.fromkeys(_list_context(validated, state)) if item not in known]
    context += read_related_objects(cluster.input.catalog_crds) if validated else ()
    is_proposed_side = state is cluster.after
    rivals = _list_rival_services(validated, cluster) if is_proposed_side else []
    # Unless a rule can read the names of namespaces, they're replaced. Targets that differ only in
    # these names then have equal dry runs, which run once.
    stand_ins = StandIns(
        cluster.input.placeholders,
        renames_namespaces=all(
            item.identity.group_kind not in (NAMESPACE, *POLICIES)
            and NAMESPACE_NAME.fullmatch(item.identity.namespace or "default")
            for item in (*validated, *context)
        ),
    )

    def prepare(item: ClusterObject | None) -> KubeObject | None:
        return stand_ins.prepare(item.value) if item else None

    steps = [DryRunStep(prepare(old), prepare(new)) for old, new in pairs]
    steps += (DryRunStep(value, value, is_context=True) for value in map(prepare, context))
    steps += (DryRunStep(prepare(item), None, is_context=True) for item in rivals)
    for index, (old, new) in enumerate(pairs):
        if old and new.identity.group_kind == CLAIM:
            steps[index], name = _assign_class(steps[index], state)
            if not any(item.identity.name == name for item in state.list_kind(STORAGE_CLASS)):
                steps.append(DryRunStep(_make_class(name), _make_class(name), is_context=True))
    return DryRun(tuple(steps), cluster.input.kube_version)


def _list_context(
    validated: Sequence[ClusterObject], cluster: ClusterState
) -> Iterator[ClusterObject]:
    """Yield the objects that decide whether the validated ones are admitted."""
    if not validated:
        return
    policies = [item for item in cluster.list_kind(*POLICIES) if not depends_on_user(item)]
    parameter_kinds = {read_parameter_kind(item.value) for item in policies}
    names = [get_field(item.value, "spec", "paramRef", "name") for item in policies]
    has_selector = any(get_map(item.value, "spec", "paramRef").get("selector") for item in policies)
    parameters = [
        item
        for item in cluster.list_kind(*sorted(filter(None, parameter_kinds)))
        if has_selector or item.identity.name in names
    ]
    yield from (*policies, *parameters)
    kinds = {item.identity.group_kind for item in (*validated, *parameters)}
    namespaces = {item.identity.namespace for item in validated}
    for item in cluster.list_kind(NAMESPACE, *POD_GUARDS):
        if _read_guarded_namespace(item) in namespaces:
            yield item
    yield from (
        crd for crd in cluster.list_kind(CRD) if kinds & read_crd_scopes([crd.value]).keys()
    )
    limited = {quota.identity.namespace for quota in cluster.list_kind(QUOTA)}
    scopes = {item.identity.scope for item in validated if item.identity.namespace in limited}
    yield from (item for item in cluster.list_kind(*_COUNTED) if item.identity.scope in scopes)
    if CLAIM in kinds:
        yield from cluster.list_kind(STORAGE_CLASS)


def list_allocations(service: ClusterObject) -> set[str]:
    """Return the node ports and the address that a Service asks for."""
    spec = get_map(service.value, "spec")
    ports = (port.get("nodePort") for port in get_maps(spec, "ports"))
    values = (*ports, spec.get("healthCheckNodePort"), spec.get("clusterIP"))
    return {str(value) for value in values if value and value != "None"}


def _list_rival_services(
    validated: Sequence[ClusterObject], cluster: Transition
) -> list[ClusterObject]:
    """Return the other Services that hold a port or an address which a validated one asks for."""
    services = [item for item in validated if item.identity.group_kind == SERVICE]
    rivals = []
    for other in cluster.before.list_kind(SERVICE):
        if other in services:
            continue
        for service in services:
            # A removed Service is in the way only if the same deployer prunes it after applying
            # this one. Argo CD prunes first, and a different deployer prunes while this one
            # retries.
            prunes_first = (
                service.release and service.release.deployer_rules.tool is DeployTool.ARGO_CD
            )
            is_pruned_later = other.application is service.application and not prunes_first
            remains = other.identity in cluster.after.objects or is_pruned_later
            if remains and list_allocations(other) & list_allocations(service):
                rivals.append(other)
    return list(dict.fromkeys(rivals))


def _assign_class(step: DryRunStep, cluster: ClusterState) -> tuple[DryRunStep, str]:
    """Give a claim the class that the cluster has assigned to it, and return its name."""
    assert step.before is not None
    assert step.after is not None
    old, new = (get_map(side, "spec") for side in (step.before, step.after))
    if "storageClassName" in old:
        return step, str(old["storageClassName"])
    classes = cluster.list_kind(STORAGE_CLASS)
    defaults = (item for item in classes if item.annotations.get(_DEFAULT_CLASS) == "true")
    name = new.get("storageClassName") or next((item.identity.name for item in defaults), "default")
    before = step.before | {"spec": old | {"storageClassName": name}}
    after = step.after | {"spec": new | {"storageClassName": name}}
    return replace(step, before=before, after=after), str(name)


def _make_class(name: str) -> KubeObject:
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": name},
        "provisioner": "example.com/unknown",
        "allowVolumeExpansion": True,
    }
