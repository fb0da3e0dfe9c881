"""List the entries of `.Capabilities.APIVersions` that Kubernetes has, and that a chart checks for.

Without a cluster, `helm template` lacks entries with a kind, such as `batch/v1/CronJob`. A chart
that checks for one would render differently, so Foretell passes them with `--api-versions`.
Helm's own list is `DefaultVersionSet` in pkg/chartutil/capabilities.go (Helm 3.19.0).
"""

import re
from collections.abc import Iterable

from foretell.text.versions import read_minor_version

APIS_NOTE = "the chart checks which APIs the cluster has. List them in `apiVersions`"
_BUILT_IN = (
    (0, "v1", "ConfigMap Namespace PersistentVolumeClaim Pod Secret Service ServiceAccount"),
    (0, "apps/v1", "DaemonSet Deployment ReplicaSet StatefulSet"),
    (0, "autoscaling/v1", "HorizontalPodAutoscaler"),
    (0, "batch/v1", "Job"),
    (0, "coordination.k8s.io/v1", "Lease"),
    (0, "networking.k8s.io/v1", "NetworkPolicy"),
    (0, "rbac.authorization.k8s.io/v1", "ClusterRole ClusterRoleBinding Role RoleBinding"),
    (0, "scheduling.k8s.io/v1", "PriorityClass"),
    (0, "apiregistration.k8s.io/v1", "APIService"),
    (16, "admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration"),
    (16, "admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration"),
    (16, "apiextensions.k8s.io/v1", "CustomResourceDefinition"),
    (18, "storage.k8s.io/v1", "CSIDriver StorageClass"),
    (19, "networking.k8s.io/v1", "Ingress IngressClass"),
    (20, "node.k8s.io/v1", "RuntimeClass"),
    (21, "batch/v1", "CronJob"),
    (21, "discovery.k8s.io/v1", "EndpointSlice"),
    (21, "policy/v1", "PodDisruptionBudget"),
    (23, "autoscaling/v2", "HorizontalPodAutoscaler"),
    (29, "flowcontrol.apiserver.k8s.io/v1", "FlowSchema PriorityLevelConfiguration"),
    (30, "admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy"),
    (30, "admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicyBinding"),
    (34, "resource.k8s.io/v1", "DeviceClass ResourceClaim ResourceClaimTemplate"),
    (34, "storage.k8s.io/v1", "VolumeAttributesClass"),
)
"""(first minor version of Kubernetes, API, kinds) for the stable kinds. 0 means any version."""
_CAPABILITIES = re.compile(
    rb"Capabilities(?<!\wCapabilities)"  # not `allowedCapabilities`
    rb"(?!\.(?:KubeVersion|HelmVersion)\b)"
    rb'(?:\.APIVersions\.Has\s++"([\w./-]++)")?'
)


def list_built_in_apis(kube_version: str | None) -> tuple[str, ...]:
    """Return entries such as `batch/v1` and `batch/v1/Job`: all of them, if there is no version."""
    minor = read_minor_version(kube_version or "")
    served = [(api, kinds) for first, api, kinds in _BUILT_IN if minor is None or first <= minor]
    unique_apis = dict.fromkeys(api for api, _ in served)
    with_kinds = (f"{api}/{kind}" for api, kinds in served for kind in kinds.split())
    return (*unique_apis, *with_kinds)


def list_asked_apis(texts: Iterable[bytes]) -> frozenset[str] | None:
    """Return the APIs that templates check for by name, or None if they may check for any."""
    names = set()
    for text in texts:
        if b"{{" in text:
            names.update(_CAPABILITIES.findall(text))
    # A use without a literal name, such as `.Capabilities.APIVersions.Has $api`, captures b"".
    return None if b"" in names else frozenset(map(bytes.decode, names))
