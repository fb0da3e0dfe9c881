"""Find changes to immutable fields, which require deleting and recreating the object.

Source: the update validation of Kubernetes 1.34 in `pkg/apis/<group>/validation/validation.go`. The
API reference calls these fields "immutable" or says that they "cannot be updated".
"""

from typing import Any

from foretell.kubernetes.diff.identity import GroupKind, KubeObject
from foretell.kubernetes.diff.minor_changes import MAP_FIELDS, remove_empty_fields
from foretell.kubernetes.diff.quantities import parse_quantity
from foretell.text.nested import MISSING, FieldPath, get_dotted, replace_at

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
    ("", "ResourceQuota"): ("spec.scopes", "spec.scopeSelector"),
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
_SERVER_ASSIGNED_FIELDS: dict[GroupKind, tuple[str, ...]] = {
    ("", "Service"): ("spec.clusterIP", "spec.clusterIPs", "spec.healthCheckNodePort"),
}
"""If the manifest leaves these out, the server keeps its value. A different value is rejected."""
_DEFAULTS = {
    "spec.podManagementPolicy": "OrderedReady",
    "spec.completionMode": "NonIndexed",
    "spec.volumeMode": "Filesystem",
    "spec.completions": 1,
    "type": "Opaque",
    "reclaimPolicy": "Delete",
    "volumeBindingMode": "Immediate",
    "preemptionPolicy": "PreemptLowerPriority",
    "spec.attachRequired": True,
    "spec.volumeLifecycleModes": ["Persistent"],
}
_NESTED_DEFAULTS: dict[str, Any] = {
    "apiGroup": "rbac.authorization.k8s.io",
    "defaultMode": 0o644,
    "dnsPolicy": "ClusterFirst",
    "protocol": "TCP",
    "schedulerName": "default-scheduler",
    "terminationGracePeriodSeconds": 30,
    "terminationMessagePath": "/dev/termination-log",
    "terminationMessagePolicy": "File",
    "type": "",
}
"""Defaults that the server adds inside immutable fields, by field name."""
_SCHEDULING: tuple[FieldPath, ...] = (
    ("metadata",),
    *(("spec", key) for key in ("nodeSelector", "tolerations", "schedulingGates")),
)


def find_immutable_changes(kind: GroupKind, before: KubeObject, after: KubeObject) -> list[str]:
    """Return the changed fields, such as `spec.selector`, that Kubernetes refuses to update."""
    before, after = (remove_defaults(remove_empty_fields(side, kind)) for side in (before, after))
    fields = [
        field
        for field in _IMMUTABLE.get(kind, ())
        if get_dotted(before, field) != get_dotted(after, field)
        and not _only_adds_or_removes_default(before, after, field)
        and not _is_allowed_completions_change(after, field)
    ]
    if get_dotted(before, "spec.type") != "ExternalName":
        fields += [
            field
            for field in _SERVER_ASSIGNED_FIELDS.get(kind, ())
            if get_dotted(after, field) not in (None, "", get_dotted(before, field))
        ]
    match kind:
        case ("", "Service"):
            fields += _find_load_balancer_changes(before, after)
        case ("", "ConfigMap" | "Secret") if before.get("immutable") is True:
            immutable_fields = ("data", "binaryData", "immutable")
            fields += [field for field in immutable_fields if before.get(field) != after.get(field)]
        case ("batch", "Job") if _is_only_rescheduled(before, after):
            fields = [field for field in fields if field != "spec.template"]
        case ("", "PersistentVolumeClaim"):
            fields += _find_storage_decrease(before, after)
        case ("", "Pod") if _select_immutable_pod_spec(before) != _select_immutable_pod_spec(after):
            fields.append("spec")
        case _:
            pass
    return fields


def _only_adds_or_removes_default(before: KubeObject, after: KubeObject, field: str) -> bool:
    """Return whether one side sets the field to its default, and the other side omits it."""
    old, new, default = get_dotted(before, field), get_dotted(after, field), _DEFAULTS.get(field)
    return (old, new) in ((None, default), (default, None))


def _is_allowed_completions_change(after: KubeObject, field: str) -> bool:
    """Return whether `field` is `spec.completions` and the Job is allowed to change it.

    Kubernetes allows that for an indexed Job if the new value equals its parallelism.
    """
    return (
        field == "spec.completions"
        and get_dotted(after, "spec.completionMode") == "Indexed"
        and get_dotted(after, field) == get_dotted(after, "spec.parallelism")
    )


def _is_only_rescheduled(before: KubeObject, after: KubeObject) -> bool:
    """Return whether a suspended Job changes only what it may until it first starts."""
    templates = (get_dotted(side, "spec.template") for side in (before, after))
    old, new = (replace_at(item, dict.fromkeys(_SCHEDULING, MISSING)) for item in templates)
    return get_dotted(before, "spec.suspend") is True and old == new


def _find_load_balancer_changes(before: KubeObject, after: KubeObject) -> list[str]:
    """Return the path of `loadBalancerClass` if it changes and the type stays LoadBalancer."""
    field = "spec.loadBalancerClass"
    is_load_balancer = all(
        get_dotted(side, "spec.type") == "LoadBalancer" for side in (before, after)
    )
    is_changed = get_dotted(before, field) != get_dotted(after, field)
    return [field] if is_load_balancer and is_changed else []


def _find_storage_decrease(before: KubeObject, after: KubeObject) -> list[str]:
    """Return the storage field if the volume gets smaller, which Kubernetes rejects."""
    field = "spec.resources.requests.storage"
    old, new = parse_quantity(get_dotted(before, field)), parse_quantity(get_dotted(after, field))
    return [field] if old is not None and new is not None and new < old else []


def _select_immutable_pod_spec(pod: KubeObject) -> Any:
    """Return the spec without its mutable fields: images, tolerations and activeDeadlineSeconds."""
    spec = pod.get("spec")
    if not isinstance(spec, dict):
        return spec
    mutable = ("activeDeadlineSeconds", "tolerations")
    spec = {key: item for key, item in spec.items() if key not in mutable}
    for field in ("containers", "initContainers"):
        containers = spec.get(field)
        if isinstance(containers, list):
            spec[field] = [
                {key: item for key, item in container.items() if key != "image"}
                if isinstance(container, dict)
                else container
                for container in containers
            ]
    return spec


def remove_defaults(value: Any, parent_key: str = "") -> Any:
    """Remove the server's default values, so that adding one explicitly isn't a change."""
    if isinstance(value, list):
        return [remove_defaults(item, parent_key) for item in value]
    if not isinstance(value, dict) or parent_key in MAP_FIELDS:
        return value
    defaults = dict(_NESTED_DEFAULTS)
    if parent_key == "volumeClaimTemplates":
        defaults |= {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
    if parent_key == "spec":
        defaults |= {"volumeMode": "Filesystem", "securityContext": {}}
    if isinstance(image := value.get("image"), str):
        defaults["imagePullPolicy"] = _choose_default_pull_policy(image)
    return {
        key: remove_defaults(item, key)
        for key, item in value.items()
        if key not in defaults or item != defaults[key]
    }


def _choose_default_pull_policy(image: str) -> str:
    name_and_tag = image.split("/")[-1].split("@")[0]
    _, _, tag = name_and_tag.partition(":")
    has_digest = "@" in image
    return "Always" if tag == "latest" or not (tag or has_digest) else "IfNotPresent"
