"""Fill in the defaults that an API server sets before it calls a webhook.

Policies rely on them. For example, a common one requires a probe by testing `periodSeconds > 0`,
which few manifests set. Starting a real API server for this would take several times as long as
the policies do. A test compares these tables with one.
"""

from collections.abc import Mapping
from typing import Any

from foretell.kubernetes.findings.custom_kinds import is_built_in_group
from foretell.kubernetes.findings.pods import POD_PATHS, list_containers
from foretell.kubernetes.objects.defaults import choose_pull_policy
from foretell.kubernetes.objects.identity import CRD, GroupKind, KubeObject, read_group_kind
from foretell.text.nested import find_by_pointer, find_maps, get_at, get_field, get_map, get_maps

POD = ("", "Pod")

_Defaults = Mapping[str, KubeObject]
"""The default fields of the maps at each JSON pointer. They're applied in order."""

_PROBE = {"timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1, "failureThreshold": 3}
_CONTAINER: _Defaults = {
    "/ports/*": {"protocol": "TCP"},
    **dict.fromkeys(("/livenessProbe", "/readinessProbe", "/startupProbe"), _PROBE),
    "/*/httpGet": {"path": "/", "scheme": "HTTP"},
}
_CONTAINER_FIELDS = {
    "resources": {},
    "terminationMessagePath": "/dev/termination-log",
    "terminationMessagePolicy": "File",
}
_POD_TEMPLATE: _Defaults = {
    "/spec": {
        "dnsPolicy": "ClusterFirst",
        "restartPolicy": "Always",
        "schedulerName": "default-scheduler",
        "securityContext": {},
        "terminationGracePeriodSeconds": 30,
    },
    "/spec/containers/*": _CONTAINER_FIELDS,
    "/spec/initContainers/*": _CONTAINER_FIELDS,
}
_BY_KIND: Mapping[GroupKind, _Defaults] = {
    POD: {"/spec": {"enableServiceLinks": True}},
    ("", "Service"): {
        "/spec": {"type": "ClusterIP", "sessionAffinity": "None"},
        "/spec/ports/*": {"protocol": "TCP"},
    },
    ("", "PersistentVolumeClaim"): {"/spec": {"volumeMode": "Filesystem"}},
    ("apps", "Deployment"): {
        "/spec": {
            "replicas": 1,
            "progressDeadlineSeconds": 600,
            "revisionHistoryLimit": 10,
            "strategy": {},
        },
        "/spec/strategy": {"type": "RollingUpdate"},
    },
    ("apps", "StatefulSet"): {
        "/spec": {
            "replicas": 1,
            "podManagementPolicy": "OrderedReady",
            "revisionHistoryLimit": 10,
            "updateStrategy": {},
        },
        "/spec/updateStrategy": {"type": "RollingUpdate"},
    },
    ("apps", "DaemonSet"): {
        "/spec": {"revisionHistoryLimit": 10, "updateStrategy": {}},
        "/spec/updateStrategy": {"type": "RollingUpdate"},
    },
    ("autoscaling", "HorizontalPodAutoscaler"): {"/spec": {"minReplicas": 1}},
    ("batch", "Job"): {"/spec": {"backoffLimit": 6, "parallelism": 1, "suspend": False}},
    ("batch", "CronJob"): {
        "/spec": {
            "concurrencyPolicy": "Allow",
            "failedJobsHistoryLimit": 1,
            "successfulJobsHistoryLimit": 3,
            "suspend": False,
        }
    },
}
_FREE_MAPS = ("labels", "annotations", "nodeSelector", "matchLabels", "limits", "requests")
_PLAIN_FIELDS = ("hostNetwork", "hostPID", "hostIPC", "hostPort", "readOnly", "stdin", "tty")
"""Unlike `privileged`, for example, these aren't pointers in Go, so false or 0 equals unset."""

ASSIGNED_FIELDS = frozenset(
    {
        *("status", "creationTimestamp", "managedFields", "generation"),
        *("storageClassName", "ingressClassName", "policyTypes", "defaultMode"),
        *("clusterIP", "nodePort", "targetPort", "externalTrafficPolicy", "ipFamilyPolicy"),
        *("maxSurge", "maxUnavailable", "completions", "priority"),
        *("reclaimPolicy", "volumeBindingMode", "protocol"),
    }
)
"""Fields that a cluster may set too, depending on its state or on other fields."""


def add_defaults(manifest: KubeObject) -> KubeObject:
    """Return a copy of a manifest with the defaults of its kind, and without nulls."""
    value: KubeObject = _copy_without_nulls(manifest)
    kind = read_group_kind(value)
    if is_built_in_group(kind[0]) and kind != CRD:
        _drop_zero_values(get_map(value, "spec"))
    _drop_zero_values(get_map(value, "metadata"))
    _fill(value, _BY_KIND.get(kind, {}))
    if kind == ("", "Secret"):
        value.setdefault("type", "Opaque")
    if kind[1] in ("Role", "ClusterRole"):
        value.setdefault("rules", None)
    pod = get_at(value, POD_PATHS[kind]) if kind in POD_PATHS else None
    if isinstance(pod, dict) and is_built_in_group(kind[0]):
        _fill_pod(pod, is_template=kind != POD)
    return value


def _drop_zero_values(parent: KubeObject) -> None:
    """Remove fields such as `nodeSelector: {}`, which charts write and an API server omits."""
    for section in list(find_maps(parent, skipped_keys=_FREE_MAPS)):
        for key, value in list(section.items()):
            is_empty = value in ("", []) and key != "storageClassName"  # there, "" means no class
            if is_empty or (not value and key in _FREE_MAPS + _PLAIN_FIELDS):
                del section[key]


def _fill_pod(pod: KubeObject, *, is_template: bool) -> None:
    pod.setdefault("metadata", {})
    for volume in get_maps(pod, "spec", "volumes"):
        if volume.keys() == {"name"}:
            volume["emptyDir"] = {}

    _fill(pod, _POD_TEMPLATE)
    for _, container in list_containers(pod):
        _fill(container, _CONTAINER)
        container.setdefault("imagePullPolicy", choose_pull_policy(container))
        resources = get_map(container, "resources")
        limits = get_map(resources, "limits")
        requests = get_map(resources, "requests")
        for quantities in (limits, requests):
            quantities.update({name: str(amount) for name, amount in quantities.items()})
        if limits and not is_template:
            resources["requests"] = limits | requests

    # `serviceAccount` is the deprecated name of the field.
    account = get_field(pod, "spec", "serviceAccount")
    if account or not is_template:
        _fill(pod, {"/spec": {"serviceAccountName": account or "default"}})


def _fill(value: object, defaults: _Defaults) -> None:
    for pointer, fields in defaults.items():
        for path in list(find_by_pointer(value, pointer)):
            section = get_at(value, path)
            if isinstance(section, dict):
                section.update(_copy_without_nulls(fields) | section)


def _copy_without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {
            key: _copy_without_nulls(child) for key, child in value.items() if child is not None
        }
    return list(map(_copy_without_nulls, value)) if isinstance(value, list) else value
