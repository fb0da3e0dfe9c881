"""Find reasons why the real cluster may accept an object that the private API server refused.

The private server has no webhooks or live objects, and its version and settings can differ. For
example, it refuses `nodePort: 81`. If a deployed Service has `nodePort: 80`, the real cluster
probably allows more ports. Such a *caveat* turns a blocking failure into a note.
"""

from collections.abc import Iterator, Sequence

from foretell.kubernetes.deployers.releases import DeployTool
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState
from foretell.kubernetes.findings.pods import NAMESPACE_NAME_LABEL
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.candidates import Candidate
from foretell.kubernetes.findings.validation.deletions import may_deny_deletion
from foretell.kubernetes.findings.validation.dry_run import POLICY_AND_BINDING
from foretell.kubernetes.findings.validation.errors import UNKNOWN_FIELD
from foretell.kubernetes.findings.validation.mutations import find_mutating_policy
from foretell.kubernetes.findings.validation.newer_releases import find_accepting_release
from foretell.kubernetes.findings.validation.refusal import ObjectRefusal
from foretell.kubernetes.findings.validation.selection import list_policy_parameters
from foretell.kubernetes.objects.identity import NAMESPACE, read_crd_scopes
from foretell.prose import Text, compose
from foretell.text.nested import find_maps, get_field, get_map, get_maps

_UNKNOWN_LABELS = "The labels of its namespace are unknown"


def list_caveats(
    refusal: ObjectRefusal,
    candidate: Candidate,
    cluster: Transition,
    *,
    base_refusals: Sequence[ObjectRefusal],
    later_releases: range,
) -> Iterator[Text | str]:
    """Yield the caveats of a refusal. Their order only decides which one is shown: the first.

    Args:
        base_refusals: The private server's refusals of objects that are already deployed.
        later_releases: The minor versions after the private server's, up to the cluster's.
    """
    resource = refusal.resource
    problem = refusal.problem
    if mutator := find_mutating_policy(cluster.head, resource, problem):
        yield compose(t"{mutator} may add what is missing")
    if resource.identity.group_kind in read_crd_scopes(cluster.input.catalog_crds):
        yield "The catalog's schema may describe another version"
    if problem.is_server_side_only:
        # A strict deployer couldn't have applied a current version that has such a problem.
        is_tolerant = any(
            old.resource == candidate.old and old.problem.is_server_side_only and _is_enforced(old)
            for old in base_refusals
        )
        if is_tolerant or not _is_enforced(refusal):
            yield "The tool that deploys it may still apply it"

    similar = next((old.resource for old in base_refusals if old.is_like(refusal)), None)
    if similar and similar != candidate.old:
        yield compose(t"The current {similar} has this problem too")
    if minor := find_accepting_release(refusal, later_releases):
        yield compose(t"Kubernetes 1.{minor} and later may accept it")
    if later_releases and problem.reason in (UNKNOWN_FIELD, "unsupported value"):
        yield "Your cluster is newer, and may accept it"
    if _needs_feature_gate(refusal):
        yield "A feature gate of your cluster may allow it"

    yield from _list_missing_input(refusal, candidate, cluster.head)


def list_deletion_caveats(refusal: ObjectRefusal, cluster: Transition) -> Iterator[Text | str]:
    """Yield the caveats of a deletion that an admission policy denies."""
    old = refusal.resource
    reason = refusal.problem.reason
    if old.is_hook or get_field(old.value, "spec", "ttlSecondsAfterFinished") is not None:
        yield "It may be gone already"
    if not may_deny_deletion(cluster.base, old):
        yield "It may be deleted before the policy takes effect"
    if "oldObject" in reason and "no such key" in reason:
        yield "The live object may have that field"

    states = (cluster.base, cluster.head)
    if old.address.namespace and all(_lacks_namespace_labels(old, state) for state in states):
        yield _UNKNOWN_LABELS

    # The server has kept these, if it had to try their deletion too.
    policies = cluster.head.list_kind(*POLICY_AND_BINDING)
    denying = [policy for policy in policies if f"'{policy.identity.name}'" in reason]
    for parameter in list_policy_parameters(denying, ClusterState(cluster.removed)):
        if parameter != old:
            yield compose(t"Deleting {parameter} may relax the policy")


def _list_missing_input(
    refusal: ObjectRefusal, candidate: Candidate, state: ClusterState
) -> Iterator[Text | str]:
    """Yield the caveats about fields that the real cluster has, and the private server lacked."""
    annotations = refusal.resource.annotations
    if may_be_patch(refusal.resource):
        yield "The manifest may be a patch for an existing object"
    if candidate.change and candidate.change.is_suppressed:
        yield "An ignore rule hides fields"
    if "image.openshift.io/triggers" in annotations and refusal.field.endswith(".image"):
        yield "OpenShift may set the image"

    is_denied_by_policy = "ValidatingAdmissionPolicy" in refusal.problem.reason
    if is_denied_by_policy and _lacks_namespace_labels(refusal.resource, state):
        yield _UNKNOWN_LABELS


def may_be_patch(resource: ClusterObject) -> bool:
    """Return whether the deployer may merge a partial manifest into an existing object."""
    annotations = resource.annotations
    skips_validation = "Validate=false" in str(annotations.get("argocd.argoproj.io/sync-options"))
    is_merged = str(annotations.get("kustomize.toolkit.fluxcd.io/ssa")).lower() == "merge"
    return skips_validation or is_merged


def _lacks_namespace_labels(resource: ClusterObject, state: ClusterState) -> bool:
    """Return whether the object's Namespace has no manifest, and a policy may read its labels.

    `matchLabels` doesn't count: missing labels make it select less, so they cause no false denial.
    """
    namespaces = {namespace.identity.name for namespace in state.list_kind(NAMESPACE)}
    if resource.identity.namespace in namespaces:
        return False

    specs = [get_map(policy.value, "spec") for policy in state.list_kind(*POLICY_AND_BINDING)]
    for section in find_maps(specs):
        if "namespaceObject" in str(section.get("expression")):
            return True
        requirements = find_maps(section.get("namespaceSelector"))
        if any("key" in entry and entry["key"] != NAMESPACE_NAME_LABEL for entry in requirements):
            return True
    return False


def _is_enforced(refusal: ObjectRefusal) -> bool:
    """Return whether the deployer fails on a problem that only server-side apply has refused."""
    resource = refusal.resource
    tool = resource.release.deployer_rules.tool if resource.release else DeployTool.UNKNOWN
    match tool:
        case DeployTool.HELM:
            # Helm 3 applies client-side, and so does Helm 4 for a release that Helm 3 installed.
            return False
        case DeployTool.ARGO_CD | DeployTool.APPLICATION_SET:
            return resource.is_synced_server_side
        case DeployTool.FLUX | DeployTool.FLUX_OPERATOR:
            # Flux decodes built-in kinds into Go's types first, which drops unknown fields
            # (`UnstructuredWithScheme` in normalize/normalize.go, fluxcd/pkg/ssa 0.76.2). The test
            # also matches CRD groups such as gateway.networking.k8s.io, which then get only a note.
            group = resource.identity.group
            is_built_in = "." not in group or group.endswith(".k8s.io")
            return not (is_built_in and refusal.problem.reason == UNKNOWN_FIELD)
        case _:
            # kubectl applies client-side by default, but with `--validate=strict`.
            return refusal.problem.reason == UNKNOWN_FIELD


def _needs_feature_gate(refusal: ObjectRefusal) -> bool:
    """Return whether the server refuses the field only because a feature is turned off."""
    resource = refusal.resource
    problem = refusal.problem
    if resource.identity.kind == "HorizontalPodAutoscaler" and refusal.field == "spec.minReplicas":
        # The message doesn't name HPAScaleToZero, which needs a metric that exists without pods.
        types = [metric.get("type") for metric in get_maps(resource.value, "spec", "metrics")]
        return problem.value == "0" and ("External" in types or "Object" in types)
    return "feature gate" in f"{problem.reason} {problem.detail}".replace("-", " ")
