"""Assemble the steps of a dry run, and match its results to the objects again.

A *dry run* deploys a change to a private API server. That server is empty, so the objects to
validate (the *candidates*) need *context*: their Namespaces, CRDs, quotas and admission policies.
After a refusal, a second dry run, the *baseline*, shows if the current objects are refused too.

Results are cached and shared between clusters, so they identify a step only by its index. The
validated objects are always the first steps, and only this module relies on that.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.frozen import replace
from foretell.kubernetes.deployers.releases import DeployTool
from foretell.kubernetes.findings.cluster import (
    ClusterInput,
    ClusterObject,
    ClusterState,
    read_related_objects,
)
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.candidates import (
    Candidate,
    is_encrypted,
    list_allocations,
    read_restricted_namespace,
)
from foretell.kubernetes.findings.validation.crd_reduction import reduce_crds
from foretell.kubernetes.findings.validation.deletions import list_deletions, make_missing_crds
from foretell.kubernetes.findings.validation.dry_run import (
    CLAIM,
    DEFAULT_CLASS_ANNOTATION,
    LIMIT_KINDS,
    POLICY_AND_BINDING,
    QUOTA,
    SERVICE,
    STORAGE_CLASS,
    DryRun,
    DryRunResult,
    DryRunStep,
    MissingApi,
    StepErrors,
    StepFailure,
    make_object,
    read_parameter_kind,
)
from foretell.kubernetes.findings.validation.harmless import triage_candidates
from foretell.kubernetes.findings.validation.stand_ins import StandIns
from foretell.kubernetes.objects.identity import (
    CRD,
    NAMESPACE,
    KubeObject,
    read_crd_scopes,
    read_group_kind,
)
from foretell.text.nested import find_strings, get_map

_NAMESPACE_NAME = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?")
_MAX_SIMILAR = 5
"""How many current objects of a refused object's kind the baseline includes."""
_COUNTED = (CLAIM, SERVICE, ("", "ConfigMap"), ("", "Secret"))
"""The kinds that quotas commonly count, besides pods."""


class CandidateResult(NamedTuple):
    """The server's response to one candidate. `failure` is None if it was accepted."""

    candidate: Candidate
    failure: StepFailure | None
    was_old_stored: bool


def plan_dry_run(cluster_input: ClusterInput) -> DryRun:
    """Return the dry run of the change, which may be empty. Read it with `match_results`."""
    cluster = Transition(cluster_input)
    pairs = [
        (candidate.old if candidate.is_update else None, candidate.new)
        for candidate, is_sent, _ in triage_candidates(cluster)
        if is_sent
    ]
    services = [new for _, new in pairs if new.identity.group_kind == SERVICE]
    conflicting = _list_conflicting_services(services, cluster)
    dry_run = _make_dry_run(pairs, cluster_input, cluster.head, conflicting_services=conflicting)
    return replace(dry_run, deletions=_plan_deletions(cluster))


def _plan_deletions(cluster: Transition) -> tuple[DryRunStep, ...]:
    """Return a step for each deletion, followed by their context after the change."""
    deleted = list_deletions(cluster)
    if not deleted:
        return ()

    # A deleted Namespace keeps its labels until its objects are gone.
    state = ClusterState([*cluster.base.list_kind(NAMESPACE), *cluster.head.objects.values()])
    validated = set(deleted)
    needed = dict.fromkeys(_list_context(validated, state))
    context = [resource.value for resource in needed if resource not in validated]
    context += make_missing_crds(deleted, state)

    prepare = StandIns(cluster.input.placeholders, renames_namespaces=False).prepare
    steps = [DryRunStep(prepare(old.value), after=None, is_deletion=True) for old in deleted]
    steps += (DryRunStep(prepare(value), after=None) for value in context)
    return reduce_crds(steps)


def match_deletions(cluster: Transition, result: DryRunResult) -> Iterator[CandidateResult]:
    """Pair each deletion with its result. Both versions of the candidate are the deleted object."""
    if deletions := result.deletions:
        for index, old in enumerate(list_deletions(cluster)):
            failure = deletions.failures.get(index)
            yield CandidateResult(Candidate(old, old), failure, index in deletions.stored)


def match_results(cluster: Transition, result: DryRunResult) -> Iterator[CandidateResult]:
    """Pair each candidate with the result of its step, or with the predicted one if it has none."""
    index = 0
    for candidate, is_sent, lacks_crd in triage_candidates(cluster):
        if is_sent:
            yield CandidateResult(candidate, result.failures.get(index), index in result.stored)
            index += 1
        else:
            failure = MissingApi.NO_CRD if lacks_crd else None
            yield CandidateResult(candidate, failure, was_old_stored=False)


def plan_baseline(cluster_input: ClusterInput, result: DryRunResult) -> DryRun:
    """Return the baseline for the refusals in `result`. Read it with `match_baseline_errors`."""
    cluster = Transition(cluster_input)
    pairs = [(old, old) for old in _list_baseline(cluster, result)]
    return _make_dry_run(pairs, cluster_input, cluster.base)


def match_baseline_errors(
    cluster: Transition, result: DryRunResult, baseline: DryRunResult
) -> list[tuple[ClusterObject, StepErrors]]:
    """Return the current objects that the server refused, each with its errors."""
    objects = _list_baseline(cluster, result)
    return [
        (objects[index], failure)
        for index, failure in baseline.failures.items()
        if isinstance(failure, StepErrors)
    ]


def _list_baseline(cluster: Transition, result: DryRunResult) -> list[ClusterObject]:
    """Return the current version of each refused object, and some others of the same kind.

    If a deployed one has the same problem, the real cluster probably allows it.
    """
    objects = []
    for candidate, failure, _ in match_results(cluster, result):
        if not isinstance(failure, StepErrors):
            continue
        if candidate.old:
            objects.append(candidate.old)
        identity = candidate.new.identity
        similar = cluster.base.list_kind(identity.group_kind)
        similar.sort(key=lambda old: old.identity.namespace != identity.namespace)  # nearest first
        objects += similar[:_MAX_SIMILAR]
    return [old for old in dict.fromkeys(objects) if not is_encrypted(old)]


def _make_dry_run(
    pairs: Sequence[tuple[ClusterObject | None, ClusterObject]],
    cluster_input: ClusterInput,
    state: ClusterState,
    conflicting_services: Sequence[ClusterObject] = (),
) -> DryRun:
    """Return a step for each `(old, new)` pair, followed by their context from `state`."""
    if not pairs:
        return DryRun((), cluster_input.kube_version)

    validated = {new for _, new in pairs}
    needed = dict.fromkeys(_list_context(validated, state))
    context = [resource for resource in needed if resource not in validated]
    context += read_related_objects(cluster_input.catalog_crds)
    renames_namespaces = all(map(_allows_renaming_namespaces, (*validated, *context)))
    prepare = StandIns(cluster_input.placeholders, renames_namespaces=renames_namespaces).prepare

    steps = [
        DryRunStep(prepare(old.value) if old else None, prepare(new.value)) for old, new in pairs
    ]
    steps = [_assign_storage_class(step, state) for step in steps]
    missing_classes = _make_missing_classes(steps, state)
    manifests = [prepare(resource.value) for resource in (*context, *conflicting_services)]
    steps += (DryRunStep(value, after=None) for value in manifests + missing_classes)
    return DryRun(reduce_crds(steps), cluster_input.kube_version)


def _assign_storage_class(step: DryRunStep, state: ClusterState) -> DryRunStep:
    """Give both versions of a claim the most likely class, if the old one names none.

    A claim can grow only if it has a class that allows it. The real cluster may have assigned or
    preinstalled that class, but the private API server that validates the change starts empty.
    """
    old = step.before
    new = step.after
    if not old or not new or read_group_kind(new) != CLAIM:
        return step
    old_spec = get_map(old, "spec")
    new_spec = get_map(new, "spec")
    if "storageClassName" in old_spec:
        return step

    default_names = (
        storage_class.identity.name
        for storage_class in state.list_kind(STORAGE_CLASS)
        if storage_class.annotations.get(DEFAULT_CLASS_ANNOTATION) == "true"
    )
    name = new_spec.get("storageClassName") or next(default_names, "default")
    return DryRunStep(
        before=old | {"spec": old_spec | {"storageClassName": name}},
        after=new | {"spec": new_spec | {"storageClassName": name}},
    )


def _make_missing_classes(assigned: Iterable[DryRunStep], state: ClusterState) -> list[KubeObject]:
    """Return the classes that the results of `_assign_storage_class` use, and `state` lacks."""
    known_names = {known.identity.name for known in state.list_kind(STORAGE_CLASS)}
    used_names = [
        str(step.before["spec"]["storageClassName"])
        for step in assigned
        if step.before and step.after and read_group_kind(step.after) == CLAIM
    ]
    return [_make_expandable_class(name) for name in used_names if name not in known_names]


def _make_expandable_class(name: str) -> KubeObject:
    return make_object(
        "storage.k8s.io/v1",
        "StorageClass",
        name,
        provisioner="example.com/unknown",
        allowVolumeExpansion=True,
    )


def _allows_renaming_namespaces(resource: ClusterObject) -> bool:
    """Return whether numbered namespaces would give the same result as the real names.

    With numbers, the same edit in `web-staging` and `web-prod` is one dry run. But a Namespace or
    policy depends on the real names, and an invalid name must reach the server to be refused.
    """
    if resource.identity.group_kind in (NAMESPACE, *POLICY_AND_BINDING):
        return False
    return bool(_NAMESPACE_NAME.fullmatch(resource.identity.namespace or "default"))


def _list_context(validated: set[ClusterObject], state: ClusterState) -> Iterator[ClusterObject]:
    """Yield the objects that decide whether the validated ones are admitted."""
    policies = [
        policy for policy in state.list_kind(*POLICY_AND_BINDING) if not depends_on_user(policy)
    ]
    parameters = list_policy_parameters(policies, state)
    yield from policies
    yield from parameters

    namespaces = {resource.identity.namespace for resource in validated}
    for restriction in state.list_kind(NAMESPACE, *LIMIT_KINDS):
        if read_restricted_namespace(restriction) in namespaces:
            yield restriction

    kinds = {resource.identity.group_kind for resource in (*validated, *parameters)}
    for crd in state.list_kind(CRD):
        if not kinds.isdisjoint(read_crd_scopes([crd.value])):
            yield crd

    # A quota also counts the other objects in the same scope: of that kind, in that namespace.
    with_quota = {quota.identity.namespace for quota in state.list_kind(QUOTA)}
    scopes = {new.identity.scope for new in validated if new.identity.namespace in with_quota}
    yield from (other for other in state.list_kind(*_COUNTED) if other.identity.scope in scopes)

    if CLAIM in kinds:
        yield from state.list_kind(STORAGE_CLASS)


def depends_on_user(policy: ClusterObject) -> bool:
    """Return whether an admission policy depends on who applies an object, which is unknown."""
    texts = find_strings(policy.value.get("spec"))
    return any("userInfo" in text or "authorizer" in text for text in texts)


def list_policy_parameters(
    policies_and_bindings: Sequence[ClusterObject], state: ClusterState
) -> list[ClusterObject]:
    """Return the objects that any policy's `paramKind` and any binding's `paramRef` may select."""
    kinds = {read_parameter_kind(policy.value) for policy in policies_and_bindings}
    objects = state.list_kind(*sorted(filter(None, kinds)))
    references = [get_map(binding.value, "spec", "paramRef") for binding in policies_and_bindings]
    if any(reference.get("selector") for reference in references):
        return objects
    names = [reference.get("name") for reference in references]
    return [resource for resource in objects if resource.identity.name in names]


def _list_conflicting_services(
    services: Sequence[ClusterObject], cluster: Transition
) -> list[ClusterObject]:
    """Return the other current Services that hold a node port or address which these request."""
    conflicting = []
    for other in cluster.base.list_kind(SERVICE):
        if other in services:
            continue
        for service in services:
            remains = other.identity in cluster.head.objects or _is_pruned_after(other, service)
            if remains and list_allocations(other) & list_allocations(service):
                conflicting.append(other)
                break
    return conflicting


def _is_pruned_after(removed: ClusterObject, new: ClusterObject) -> bool:
    """Return whether an object is pruned only after `new` has been applied successfully."""
    if removed.application is not new.application:
        return False  # the other application prunes while this one retries
    # Argo CD prunes first (pkg/sync/sync_context.go, gitops-engine c9c369e). `PruneLast=true`
    # isn't considered.
    return new.release is None or new.release.deployer_rules.tool is not DeployTool.ARGO_CD
