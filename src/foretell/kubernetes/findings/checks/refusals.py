"""Checks that predict, without an API server, that the cluster refuses an object.

The severity `fails` blocks a pull request. So if the refusal depends on something that the
manifests don't show, such as a value in the live cluster, the finding is only a note.

Sources: the Kubernetes docs, "Deprecated API Migration Guide", and `APILifecycleRemoved` in
k8s.io/api 0.37.3.
"""

from collections.abc import Iterator, Mapping

from foretell.kubernetes.deployers.releases import DeployTool
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.findings.renames import is_typo
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import CRD, GroupKind, read_crd_scopes
from foretell.kubernetes.objects.immutable_fields import CLAIM_SIZE, resizes_suspended_job
from foretell.model.finding import Check, Severity
from foretell.prose import compose
from foretell.text.nested import FieldPath, get_at, get_dotted, get_field, get_map, get_maps
from foretell.text.versions import read_minor_version

ASSIGNED_FIELD_PREFIXES = (
    "spec.clusterIP",
    "spec.healthCheck",
    "spec.volumeName",
    "spec.storageClass",
)
"""The fields that the cluster fills in if a manifest doesn't set them."""
_PRIORITY_CLASS = ("scheduling.k8s.io", "PriorityClass")
DEFAULT_MARKS: Mapping[GroupKind, FieldPath] = {
    _PRIORITY_CLASS: ("globalDefault",),
    ("storage.k8s.io", "StorageClass"): (
        "metadata",
        "annotations",
        "storageclass.kubernetes.io/is-default-class",
    ),
    ("networking.k8s.io", "IngressClass"): (
        "metadata",
        "annotations",
        "ingressclass.kubernetes.io/is-default-class",
    ),
}
"""The field that makes a class the default of its kind."""
_FLOW_CONTROL = "FlowSchema PriorityLevelConfiguration"
_REMOVED_APIS = {
    (api_version, kind): minor
    for minor, api_version, kinds in (
        (16, "extensions/v1beta1", "Deployment DaemonSet ReplicaSet NetworkPolicy"),
        (16, "extensions/v1beta1", "PodSecurityPolicy"),
        (16, "apps/v1beta1", "Deployment StatefulSet"),
        (16, "apps/v1beta2", "Deployment StatefulSet DaemonSet ReplicaSet"),
        (22, "extensions/v1beta1", "Ingress"),
        (22, "networking.k8s.io/v1beta1", "Ingress IngressClass"),
        (22, "admissionregistration.k8s.io/v1beta1", "MutatingWebhookConfiguration"),
        (22, "admissionregistration.k8s.io/v1beta1", "ValidatingWebhookConfiguration"),
        (22, "apiextensions.k8s.io/v1beta1", "CustomResourceDefinition"),
        (22, "apiregistration.k8s.io/v1beta1", "APIService"),
        (22, "certificates.k8s.io/v1beta1", "CertificateSigningRequest"),
        (22, "coordination.k8s.io/v1beta1", "Lease"),
        (22, "rbac.authorization.k8s.io/v1beta1", "Role RoleBinding"),
        (22, "rbac.authorization.k8s.io/v1beta1", "ClusterRole ClusterRoleBinding"),
        (22, "scheduling.k8s.io/v1beta1", "PriorityClass"),
        (22, "storage.k8s.io/v1beta1", "CSIDriver CSINode StorageClass VolumeAttachment"),
        (25, "batch/v1beta1", "CronJob"),
        (25, "discovery.k8s.io/v1beta1", "EndpointSlice"),
        (25, "autoscaling/v2beta1", "HorizontalPodAutoscaler"),
        (25, "policy/v1beta1", "PodDisruptionBudget PodSecurityPolicy"),
        (25, "node.k8s.io/v1beta1", "RuntimeClass"),
        (26, "autoscaling/v2beta2", "HorizontalPodAutoscaler"),
        (26, "flowcontrol.apiserver.k8s.io/v1beta1", _FLOW_CONTROL),
        (27, "storage.k8s.io/v1beta1", "CSIStorageCapacity"),
        (29, "flowcontrol.apiserver.k8s.io/v1beta2", _FLOW_CONTROL),
        (32, "flowcontrol.apiserver.k8s.io/v1beta3", _FLOW_CONTROL),
        (34, "admissionregistration.k8s.io/v1beta1", "ValidatingAdmissionPolicy"),
        (34, "admissionregistration.k8s.io/v1beta1", "ValidatingAdmissionPolicyBinding"),
        (37, "networking.k8s.io/v1beta1", "IPAddress ServiceCIDR"),
        (37, "storage.k8s.io/v1beta1", "VolumeAttributesClass"),
    )
    for kind in kinds.split()
}
"""The first minor version of Kubernetes that doesn't serve each API."""
_RECENT_MINOR = 34
"""Many clusters are older than this, so they still serve the APIs that it removes."""
_MUTABLE_JOB_RESOURCES_MINOR = 36
"""See `MutablePodResourcesForSuspendedJobs` in pkg/features/kube_features.go."""


def check_immutable_fields(cluster: Transition) -> Iterator[RawFinding]:
    """Find updates of immutable fields, unless the object is recreated, as a hook is.

        kind: Secret
        type: example.com/a  # was Opaque

    The API server refuses the update. The diff has already determined which fields are immutable.
    """
    for old, new, change in cluster.updates:
        if not change.is_refused or new.is_hook or is_forced_by_unknown_tool(new):
            continue

        for path in change.immutable_fields:
            limit = "can't shrink" if path == CLAIM_SIZE else "is immutable"
            message = compose(t"{new}: `{path}` {limit}")
            severity = Severity.FAILS
            if caveat := _find_caveat(old, new, path, cluster.input.kube_version):
                message += compose(t". The update fails {caveat}")
                severity = Severity.NOTE
            yield new.report(severity, Check.IMMUTABLE_FIELD, tuple(path.split(".")), message)


def is_forced_by_unknown_tool(resource: ClusterObject) -> bool:
    """Return whether an object that an unknown tool deploys has Flux's or Argo CD's `force`."""
    release = resource.release
    if release and release.deployer_rules.tool not in (DeployTool.APPLY, DeployTool.UNKNOWN):
        return False  # for a known tool, `diff/deployment/` has evaluated the annotations

    flux_force = str(resource.annotations.get("kustomize.toolkit.fluxcd.io/force"))
    argo_options = str(resource.annotations.get("argocd.argoproj.io/sync-options"))
    return flux_force.lower() == "enabled" or "Force=true" in argo_options


def _find_caveat(
    old: ClusterObject, new: ClusterObject, path: str, kube_version: str
) -> str | None:
    """Return the unknown condition that the failure depends on, if there is one."""
    if get_field(old.value, "spec", "ttlSecondsAfterFinished") is not None:
        return "if the Job still exists"

    is_resizable = (read_minor_version(kube_version) or 0) >= _MUTABLE_JOB_RESOURCES_MINOR
    if is_resizable and path == "spec.template" and resizes_suspended_job(old.value, new.value):
        return "if the Job has pods"

    old_value = get_dotted(old.value, path)
    new_value = get_dotted(new.value, path)
    # A new `clusterIP: 10.0.0.9` may repeat the assigned address, but `clusterIP: None` can't.
    is_added_or_removed = old_value is None or new_value is None
    if path.startswith(ASSIGNED_FIELD_PREFIXES) and is_added_or_removed and new_value != "None":
        return "if the cluster has another value"

    are_texts = isinstance(old_value, str) and isinstance(new_value, str)
    if are_texts and is_unresolved([old_value, new_value]):
        return "if the real values differ"
    return None


def uses_removed_api(resource: ClusterObject) -> bool:
    """Return whether any version of Kubernetes has removed the object's API."""
    return _read_type(resource) in _REMOVED_APIS


def check_removed_apis(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects that start to use an API which Kubernetes has removed.

        apiVersion: batch/v1beta1
        kind: CronJob

    Since Kubernetes 1.25, the API server doesn't serve this version, so the apply fails.
    """
    cluster_minor = read_minor_version(cluster.input.kube_version)
    types_in_use = {_read_type(old) for old in cluster.base.objects.values()}
    for _, new in cluster.list_written():
        new_type = _read_type(new)
        removed_in = _REMOVED_APIS.get(new_type)
        if removed_in is None or (cluster_minor and cluster_minor < removed_in):
            continue
        old = cluster.base.objects.get(new.identity)
        if old and _read_type(old) == new_type:
            continue

        # A cluster of unknown version may serve an API that was just removed, or is in use.
        is_recent = removed_in >= _RECENT_MINOR
        may_be_served = cluster_minor is None and (is_recent or new_type in types_in_use)
        severity = Severity.NOTE if may_be_served else Severity.FAILS
        api_version = new.value["apiVersion"]
        message = compose(
            t"{new} uses `{api_version}`, which Kubernetes 1.{removed_in} has removed"
        )
        yield new.report(severity, Check.REMOVED_API, ("apiVersion",), message)


def check_crd_versions(cluster: Transition) -> Iterator[RawFinding]:
    """Find custom resources whose version a changed CRD stops serving.

        versions: [{name: v1, served: false}]  # the CRD of Pet: was `served: true`
        apiVersion: a.example/v1               # Pet/cat

    The next apply of the Pet fails, even if it's unchanged.
    """
    for old, crd, _ in cluster.updates:
        if crd.identity.kind != "CustomResourceDefinition":
            continue
        dropped_types = _list_served_types(old) - _list_served_types(crd)
        if not dropped_types:
            continue

        for resource in cluster.head.objects.values():
            if _read_type(resource) in dropped_types:
                api_version = resource.value["apiVersion"]
                message = compose(t"{resource} uses `{api_version}`, which {crd} no longer serves")
                yield resource.report(
                    Severity.FAILS, Check.REMOVED_API, ("apiVersion",), message, cause=crd
                )


def _read_type(resource: ClusterObject) -> tuple[str, str]:
    return resource.value["apiVersion"], resource.identity.kind


def _list_served_types(crd: ClusterObject) -> set[tuple[str, str]]:
    """Return the `apiVersion` and `kind` of each version that a CRD serves."""
    spec = get_map(crd.value, "spec")
    return {
        (f"{spec.get('group')}/{version.get('name')}", str(get_field(spec, "names", "kind")))
        for version in get_maps(spec, "versions")
        if version.get("served")
    }


def check_misspelled_kinds(cluster: Transition) -> Iterator[RawFinding]:
    """Find the first use of a custom kind that is almost a known one of its API group.

        kind: Ruoter  # was Router

    No CRD defines that kind, so the apply fails.
    """
    known_kinds = {identity.group_kind for identity in cluster.base.objects}
    known_kinds |= read_crd_scopes(crd.value for crd in cluster.head.list_kind(CRD)).keys()
    for new in cluster.added:
        group, kind = new.identity.group_kind
        if (group, kind) in known_kinds:
            continue
        if "." not in group or (group.endswith(".k8s.io") and not group.startswith("gateway.")):
            continue  # built-in groups are left to the validation by an API server

        for intended in sorted(name for known_group, name in known_kinds if known_group == group):
            only_case_differs = kind.lower() == intended.lower()
            if not only_case_differs and not is_typo(kind, intended):
                continue

            # Real kinds can be this similar (Route and Router), so a typo alone gets a note.
            old = cluster.base.objects.get(new.identity._replace(kind=intended))
            only_kind_changes = (
                old is not None
                and old in cluster.removed
                and old.value | {"kind": kind} == new.value
            )
            severity = Severity.FAILS if only_case_differs or only_kind_changes else Severity.NOTE
            message = compose(t"{new}: no known CRD defines `{kind}`. Did you mean `{intended}`?")
            yield new.report(severity, Check.UNKNOWN_KIND, ("kind",), message)


def check_default_classes(cluster: Transition) -> Iterator[RawFinding]:
    """Find a second default PriorityClass, StorageClass or IngressClass.

        kind: PriorityClass
        globalDefault: true  # another PriorityClass has this already

    The API server refuses the PriorityClass. For the other kinds, the newer default wins.
    """
    for kind, path in DEFAULT_MARKS.items():
        old_defaults = _list_defaults(cluster.base, kind)
        new_defaults = _list_defaults(cluster.head, kind)
        if len(old_defaults) > 1 or len(new_defaults) <= 1:
            continue

        kept = [default for default in new_defaults if default in old_defaults]
        promoted = [default for default in new_defaults if default not in old_defaults]
        other = kept[0] if kept else promoted[0]
        added = promoted[-1]
        severity = Severity.FAILS if kind == _PRIORITY_CLASS else Severity.NOTE
        effect = "only one can be" if kind == _PRIORITY_CLASS else "the newer one wins"
        message = compose(t"{added} and {other} are both the default, and {effect}")
        yield added.report(severity, Check.SEVERAL_DEFAULTS, path, message)


def _list_defaults(state: ClusterState, kind: GroupKind) -> list[ClusterObject]:
    return [
        candidate
        for candidate in state.list_kind(kind)
        if get_at(candidate.value, DEFAULT_MARKS[kind]) in (True, "true")
    ]
