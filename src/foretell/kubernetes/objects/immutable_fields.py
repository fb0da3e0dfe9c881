"""Find changes to immutable fields, which require deleting and recreating the object.

Mirrors the `Validate<Kind>Update` functions in pkg/apis/<group>/validation/validation.go
(Kubernetes 1.34.3), for common fields. The server compares objects after it has added defaults, so
adding `protocol: TCP` to a Job's port is no change. Here, both manifests lose their defaults.

List immutable fields in `_IMMUTABLE`. Exceptions and conditional rules belong in the `match` of
`find_immutable_changes`. The live object isn't available, so rules that depend on its status are
approximated: for example, every PVC is assumed to be bound. Unlike the server, this flags reordered
`scopes` of a ResourceQuota, and allows a change to a PersistentVolume's existing `nodeAffinity`.
"""

from typing import Any

from foretell.kubernetes.objects.defaults import choose_pull_policy
from foretell.kubernetes.objects.empty_fields import MAP_FIELDS, remove_empty_fields
from foretell.kubernetes.objects.identity import GroupKind, KubeObject
from foretell.kubernetes.objects.quantities import parse_quantity
from foretell.text.nested import MISSING, FieldPath, get_dotted, get_maps, replace_at

CLAIM_SIZE = "spec.resources.requests.storage"
_IMMUTABLE: dict[GroupKind, tuple[str, ...]] = {
    ("apps", "Deployment"): ("spec.selector",),
    ("apps", "DaemonSet"): ("spec.selector",),
    ("apps", "ReplicaSet"): ("spec.selector",),
    ("apps", "StatefulSet"): (
        "spec.selector",
        "spec.serviceName",
        "spec.volumeClaimTemplates",
        "spec.podManagementPolicy",
    ),
    ("batch", "Job"): (
        "spec.template",
        "spec.selector",
        "spec.completions",
        "spec.completionMode",
        "spec.podFailurePolicy",
        "spec.backoffLimitPerIndex",
        "spec.successPolicy",
        "spec.managedBy",
    ),
    ("", "PersistentVolumeClaim"): (
        "spec.accessModes",
        "spec.selector",
        "spec.storageClassName",
        "spec.volumeMode",
        "spec.volumeName",
        "spec.dataSource",
        "spec.dataSourceRef",
    ),
    ("", "PersistentVolume"): (
        "spec.volumeMode",
        "spec.csi",
        "spec.nfs",
        "spec.hostPath",
        "spec.local",
        "spec.iscsi",
        "spec.fc",
    ),
    ("", "Secret"): ("type",),
    ("", "ResourceQuota"): ("spec.scopes",),
    ("storage.k8s.io", "StorageClass"): (
        "provisioner",
        "parameters",
        "reclaimPolicy",
        "volumeBindingMode",
    ),
    ("storage.k8s.io", "VolumeAttributesClass"): ("driverName", "parameters"),
    ("storage.k8s.io", "CSIDriver"): ("spec.attachRequired", "spec.volumeLifecycleModes"),
    ("rbac.authorization.k8s.io", "RoleBinding"): ("roleRef",),
    ("rbac.authorization.k8s.io", "ClusterRoleBinding"): ("roleRef",),
    ("scheduling.k8s.io", "PriorityClass"): ("value", "preemptionPolicy"),
    ("networking.k8s.io", "IngressClass"): ("spec.controller",),
    ("node.k8s.io", "RuntimeClass"): ("handler",),
    ("discovery.k8s.io", "EndpointSlice"): ("addressType",),
    ("certificates.k8s.io", "CertificateSigningRequest"): ("spec",),
    ("apiextensions.k8s.io", "CustomResourceDefinition"): (
        "spec.scope",
        "spec.group",
        "spec.names.kind",
        "spec.names.plural",
    ),
}
_DEFAULTS = {
    "spec.podManagementPolicy": "OrderedReady",
    "spec.completionMode": "NonIndexed",
    "spec.volumeMode": "Filesystem",
    "spec.completions": 1,
    "type": "Opaque",  # of a Secret
    "reclaimPolicy": "Delete",
    "volumeBindingMode": "Immediate",
    "preemptionPolicy": "PreemptLowerPriority",
    "spec.attachRequired": True,
    "spec.volumeLifecycleModes": ["Persistent"],
}
"""The defaults of the fields in `_IMMUTABLE`."""
_NESTED_DEFAULTS: dict[str, object] = {
    "apiGroup": "rbac.authorization.k8s.io",
    "defaultMode": 0o644,
    "dnsPolicy": "ClusterFirst",
    "protocol": "TCP",
    "schedulerName": "default-scheduler",
    "terminationGracePeriodSeconds": 30,
    "terminationMessagePath": "/dev/termination-log",
    "terminationMessagePolicy": "File",
    "type": "",  # of a hostPath volume
}
"""Defaults that the server adds inside immutable fields, by field name."""
_NESTED_DEFAULTS_BY_PARENT: dict[str, dict[str, object]] = {
    "volumeClaimTemplates": {"apiVersion": "v1", "kind": "PersistentVolumeClaim"},
    "spec": {"volumeMode": _DEFAULTS["spec.volumeMode"], "securityContext": {}},
}
_JOB_SCHEDULING_FIELDS: tuple[FieldPath, ...] = (
    ("metadata",),
    ("spec", "nodeSelector"),
    ("spec", "tolerations"),
    ("spec", "schedulingGates"),
)
"""Fields of the pod template that a suspended Job may change until it first starts."""


def find_immutable_changes(kind: GroupKind, old: KubeObject, new: KubeObject) -> list[str]:
    """Return the changed fields that Kubernetes refuses to update.

    >>> find_immutable_changes(("", "Secret"), {}, {"type": "kubernetes.io/tls"})
    ['type']
    >>> find_immutable_changes(("", "Secret"), {}, {"type": "Opaque"})
    []
    """
    old = remove_defaults(remove_empty_fields(old, kind))
    new = remove_defaults(remove_empty_fields(new, kind))
    fields = [field for field in _IMMUTABLE.get(kind, ()) if _is_changed(field, old, new)]

    match kind:
        case ("", "Service"):
            fields += _find_service_changes(old, new)
        case ("", "ConfigMap" | "Secret") if old.get("immutable") is True:
            frozen_fields = ("data", "binaryData", "immutable")
            fields += [field for field in frozen_fields if _is_changed(field, old, new)]
        case ("batch", "Job"):
            allowed = _find_allowed_job_changes(old, new)
            fields = [field for field in fields if field not in allowed]
        case ("", "PersistentVolumeClaim"):
            fields += _find_storage_decrease(old, new)
        case ("", "Pod") if _select_immutable_pod_spec(old) != _select_immutable_pod_spec(new):
            fields.append("spec")
        case _:
            pass
    return fields


def _is_changed(field: str, old: KubeObject, new: KubeObject) -> bool:
    old_value = get_dotted(old, field)
    new_value = get_dotted(new, field)
    defaults = (None, _DEFAULTS.get(field))
    are_both_default = old_value in defaults and new_value in defaults
    return old_value != new_value and not are_both_default


def _find_service_changes(old: KubeObject, new: KubeObject) -> list[str]:
    fields = []
    old_type = get_dotted(old, "spec.type")
    # The server assigns these fields, and keeps their values if the manifest omits them. An
    # ExternalName Service has none yet, so it can get any value.
    if old_type != "ExternalName":
        for field in ("spec.clusterIP", "spec.clusterIPs", "spec.healthCheckNodePort"):
            is_set = get_dotted(new, field) not in (None, "")
            if is_set and _is_changed(field, old, new):
                fields.append(field)

    # Mirrors `validateLoadBalancerClassField`.
    stays_load_balancer = old_type == get_dotted(new, "spec.type") == "LoadBalancer"
    if stays_load_balancer and _is_changed("spec.loadBalancerClass", old, new):
        fields.append("spec.loadBalancerClass")
    return fields


def _find_allowed_job_changes(old: KubeObject, new: KubeObject) -> list[str]:
    """Return the normally immutable fields that this update of a Job may change."""
    allowed = []
    # An indexed Job can scale both numbers together (`validateCompletions`).
    is_indexed = get_dotted(new, "spec.completionMode") == "Indexed"
    if is_indexed and get_dotted(new, "spec.completions") == get_dotted(new, "spec.parallelism"):
        allowed.append("spec.completions")

    # Assume that a suspended Job has never started. `validatePodTemplateUpdate` also allows a
    # new `nodeAffinity`, which is still reported here.
    if get_dotted(old, "spec.suspend") is True:
        removals = dict.fromkeys(_JOB_SCHEDULING_FIELDS, MISSING)
        old_template = replace_at(get_dotted(old, "spec.template"), removals)
        new_template = replace_at(get_dotted(new, "spec.template"), removals)
        if old_template == new_template:
            allowed.append("spec.template")
    return allowed


def resizes_suspended_job(old: KubeObject, new: KubeObject) -> bool:
    """Return whether the containers' `resources` are the only immutable change of a template."""
    if get_dotted(old, "spec.suspend") is not True:
        return False

    def remove_resources(job: KubeObject) -> Any:
        pod = ("spec", "template", "spec")
        paths = (
            (*pod, key, index, "resources")
            for key in ("containers", "initContainers")
            for index in range(len(get_maps(job, *pod, key)))
        )
        return replace_at(job, dict.fromkeys(paths, MISSING))

    changes = find_immutable_changes(("batch", "Job"), *map(remove_resources, (old, new)))
    return "spec.template" not in changes


def _find_storage_decrease(old: KubeObject, new: KubeObject) -> list[str]:
    old_size = parse_quantity(get_dotted(old, CLAIM_SIZE))
    new_size = parse_quantity(get_dotted(new, CLAIM_SIZE))
    if old_size is None or new_size is None:
        return []
    return [CLAIM_SIZE] if new_size < old_size else []


def _select_immutable_pod_spec(pod: KubeObject) -> object:
    """Return the spec without its mutable fields: images, tolerations and activeDeadlineSeconds.

    This simplifies `ValidatePodUpdate`, which only lets tolerations be added and the deadline be
    shortened, and has more exceptions for Pods with `schedulingGates`.
    """
    spec = pod.get("spec")
    if not isinstance(spec, dict):
        return spec

    spec = _without(spec, "activeDeadlineSeconds", "tolerations")
    for field in ("containers", "initContainers"):
        if isinstance(spec.get(field), list):
            spec[field] = [
                _without(container, "image") if isinstance(container, dict) else container
                for container in spec[field]
            ]
    return spec


def _without(fields: dict[str, Any], *keys: str) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if key not in keys}


def remove_defaults(value: Any, parent_key: str = "") -> Any:
    """Remove the server's default values, so that adding one explicitly isn't a change.

    Defaults are matched by field name at any depth. Free-form maps (`MAP_FIELDS`) are skipped, as
    `protocol: TCP` in a ConfigMap's `data` is no default. `parent_key` is the key above `value`.
    """
    if isinstance(value, list):
        return [remove_defaults(item, parent_key) for item in value]
    if not isinstance(value, dict) or parent_key in MAP_FIELDS:
        return value

    defaults = _NESTED_DEFAULTS | _NESTED_DEFAULTS_BY_PARENT.get(parent_key, {})
    if isinstance(value.get("image"), str):
        defaults["imagePullPolicy"] = choose_pull_policy(value)
    return {
        key: remove_defaults(item, key)
        for key, item in value.items()
        if key not in defaults or item != defaults[key]
    }
