"""Identify the object in a manifest: its group, kind, namespace and name.

The API version isn't part of the identity: `apps/v1beta1` and `apps/v1` are two forms of one
object. A different group means a different object, unless Kubernetes itself moved the kind there.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from foretell.prose import ObjectKey, Text, compose
from foretell.text.nested import get_map
from foretell.text.wording import pluralize

KubeObject = dict[str, Any]
"""A parsed Kubernetes object."""
GroupKind = tuple[str, str]
NameScope = tuple[str, str, str]
NAMESPACE: GroupKind = ("", "Namespace")
CRD: GroupKind = ("apiextensions.k8s.io", "CustomResourceDefinition")

KUSTOMIZE_HASH = re.compile(r"-[2456789bcdfghkmt]{10}$")
"""The suffix of a generated ConfigMap or Secret. See `encode` in api/hasher (Kustomize 5.8.1)."""
GENERATED_SUFFIX = "<generated>"
"""Replaces the suffix that the API server adds to `metadata.generateName`."""
RANDOM = "<random>"
"""Replaces the random part of a name."""
REVISION = "<revision>"
"""Replaces Helm's `.Release.Revision`."""


class Identity(NamedTuple):
    """Identifies an object. `number` distinguishes hooks that have the same name."""

    group: str
    kind: str
    namespace: str
    name: str
    number: int = 1

    @property
    def group_kind(self) -> GroupKind:
        """The API group and the kind."""
        return self.group, self.kind

    @property
    def scope(self) -> NameScope:
        """The group, kind and namespace, within which a name is unique."""
        return self.group, self.kind, self.namespace

    @property
    def key(self) -> ObjectKey:
        """The identity without its API group."""
        return ObjectKey(self.kind, self.namespace, self.name)

    @property
    def title(self) -> str:
        """The object's display name, such as `Deployment/shop/web`."""
        return self.key.title


Objects = dict[Identity, KubeObject]


def format_title(key: ObjectKey | None) -> str:
    """Return `KIND/NAMESPACE/NAME` for display, or "" for an absent deployer."""
    return key.title if key else ""


def has_random_name(identity: Identity) -> bool:
    """Return whether the name contains `<random>`, or a numbered form such as `<random 2>`."""
    return RANDOM.removesuffix(">") in identity.name


def has_generated_name(identity: Identity) -> bool:
    """Return whether each installation creates the object under a new name."""
    markers = RANDOM, GENERATED_SUFFIX, REVISION
    return any(marker.removesuffix(">") in identity.name for marker in markers)


def summarize_titles(identities: Sequence[Identity]) -> Text:
    """Name the first object and count the others: `ConfigMap/shop/web and 2 more objects`."""
    first, *others = identities
    if not others:
        return Text.of(first.key)
    return compose(t"{first.key} and {pluralize(len(others), 'more object')}")


CLUSTER_SCOPED: frozenset[GroupKind] = frozenset(
    (group, kind)
    for group, kinds in {
        # Built into Kubernetes
        "": "Namespace Node PersistentVolume ComponentStatus",
        "admissionregistration.k8s.io": "MutatingWebhookConfiguration"
        " ValidatingWebhookConfiguration ValidatingAdmissionPolicy MutatingAdmissionPolicy"
        " ValidatingAdmissionPolicyBinding MutatingAdmissionPolicyBinding",
        "apiextensions.k8s.io": "CustomResourceDefinition",
        "apiregistration.k8s.io": "APIService",
        "certificates.k8s.io": "CertificateSigningRequest ClusterTrustBundle",
        "flowcontrol.apiserver.k8s.io": "FlowSchema PriorityLevelConfiguration",
        "networking.k8s.io": "IngressClass IPAddress ServiceCIDR",
        "node.k8s.io": "RuntimeClass",
        "policy": "PodSecurityPolicy",
        "rbac.authorization.k8s.io": "ClusterRole ClusterRoleBinding",
        "resource.k8s.io": "DeviceClass ResourceSlice",
        "scheduling.k8s.io": "PriorityClass",
        "storage.k8s.io": "StorageClass CSIDriver CSINode VolumeAttachment VolumeAttributesClass",
        # Common add-ons
        "apiextensions.crossplane.io": "CompositeResourceDefinition Composition EnvironmentConfig",
        "argoproj.io": "ClusterAnalysisTemplate ClusterWorkflowTemplate",
        "cert-manager.io": "ClusterIssuer",
        "cilium.io": "CiliumBGPAdvertisement CiliumBGPClusterConfig CiliumBGPPeerConfig"
        " CiliumClusterwideNetworkPolicy CiliumL2AnnouncementPolicy CiliumLoadBalancerIPPool"
        " CiliumBGPPeeringPolicy CiliumCIDRGroup CiliumEgressGatewayPolicy",
        "config.openshift.io": "APIServer ClusterVersion FeatureGate OAuth OperatorHub"
        " ImageDigestMirrorSet Proxy Scheduler",
        "console.openshift.io": "ConsoleLink ConsoleNotification ConsolePlugin",
        "external-secrets.io": "ClusterSecretStore ClusterExternalSecret ClusterPushSecret",
        "gateway.networking.k8s.io": "GatewayClass",
        "karpenter.k8s.aws": "EC2NodeClass",
        "karpenter.sh": "NodePool NodeClaim",
        "keda.sh": "ClusterTriggerAuthentication",
        "kyverno.io": "ClusterPolicy ClusterCleanupPolicy",
        "machineconfiguration.openshift.io": "KubeletConfig MachineConfig MachineConfigPool",
        "nfd.k8s-sigs.io": "NodeFeatureRule",
        "nmstate.io": "NMState NodeNetworkConfigurationPolicy",
        "operator.tigera.io": "APIServer Installation",
        "pkg.crossplane.io": "Configuration DeploymentRuntimeConfig Function Provider",
        "policy.networking.k8s.io": "AdminNetworkPolicy BaselineAdminNetworkPolicy",
        "postgresql.cnpg.io": "ClusterImageCatalog",
        "projectcalico.org": "BGPConfiguration BGPPeer GlobalNetworkPolicy IPPool",
        "security.openshift.io": "SecurityContextConstraints",
        "snapshot.storage.k8s.io": "VolumeSnapshotClass VolumeSnapshotContent",
        "tailscale.com": "Connector DNSConfig ProxyClass ProxyGroup",
        "templates.gatekeeper.sh": "ConstraintTemplate",
        "trust.cert-manager.io": "Bundle",
        "user.openshift.io": "Group User",
    }.items()
    for kind in kinds.split()
)
"""Kinds without a namespace: those of `kubectl api-resources --namespaced=false`, and custom kinds
that many clusters have. The scope of other kinds comes from the CRDs in the manifests."""

_NAMESPACED_GROUPS = re.compile(
    r"|apps|autoscaling|batch|policy|(?:coordination|discovery|networking)\.k8s\.io"
    r"|rbac\.authorization\.k8s\.io|[a-z]++\.toolkit\.fluxcd\.io|fluxcd\.controlplane\.io"
)
"""Kubernetes and Flux groups whose cluster-scoped kinds are all listed in `CLUSTER_SCOPED`.
The empty first alternative matches the core group."""

_MIGRATED_GROUPS = {
    **dict.fromkeys(("Deployment", "DaemonSet", "ReplicaSet"), "apps"),
    **dict.fromkeys(("Ingress", "NetworkPolicy"), "networking.k8s.io"),
    "PodSecurityPolicy": "policy",
}
"""The new group of each kind that Kubernetes 1.16 to 1.22 removed from the group `extensions`.
An existing object stays the same object in its new group."""

_HOOK_ANNOTATIONS = ("helm.sh/hook", "argocd.argoproj.io/hook")


def read_group_kind(manifest: Mapping[str, Any]) -> GroupKind:
    """Return the group and kind, such as `("apps", "Deployment")`. The core group is ""."""
    group, _, _ = str(manifest["apiVersion"]).rpartition("/")
    kind = manifest["kind"]
    if group == "extensions":
        group = _MIGRATED_GROUPS.get(kind, group)
    return group, kind


def is_namespaced(kind: GroupKind) -> bool:
    """Return True if a kind certainly has a namespace, and False if it has none or is unknown."""
    group, _ = kind
    return kind not in CLUSTER_SCOPED and bool(_NAMESPACED_GROUPS.fullmatch(group))


def read_crd_scopes(manifests: Iterable[Mapping[str, Any]]) -> dict[GroupKind, bool]:
    """Map each kind that a CRD in `manifests` defines to whether it's cluster-scoped."""
    kinds = {}
    for manifest in manifests:
        if manifest.get("kind") != "CustomResourceDefinition":
            continue
        match manifest.get("spec"):
            case {"group": str(group), "names": {"kind": str(kind)}, **spec}:
                kinds[group, kind] = spec.get("scope") == "Cluster"
            case _:
                pass
    return kinds


def read_hook_phases(manifest: Mapping[str, Any]) -> list[str]:
    """Return the raw values of the Helm and Argo CD hook annotations, such as `pre-upgrade`."""
    annotations = get_map(manifest, "metadata", "annotations")
    return [str(annotations[key]) for key in _HOOK_ANNOTATIONS if annotations.get(key)]
