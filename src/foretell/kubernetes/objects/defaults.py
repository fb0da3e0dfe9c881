"""The values that the API server gives to fields which a manifest omits.

A client that doesn't use server-side apply, such as Helm 3, becomes the manager of these fields. So
only their values distinguish them from the fields of an earlier manifest.

The tables have the shape of the objects, and a map stands for each item of a list. A function
computes a default from the map that has the field. They also have the zero values that the server
doesn't store, such as `hostNetwork: false`. A wrong entry would hide a change.

Mirrors `SetDefaults_*` in pkg/apis/*/v1/defaults.go (Kubernetes 1.34.3).
"""

from collections.abc import Iterable, Mapping
from typing import Any

from foretell.kubernetes.objects.identity import CRD, GroupKind, KubeObject, read_crd_scopes
from foretell.text.nested import get_field, get_map, get_maps

type Defaults = Mapping[str, Any]

_RBAC = "rbac.authorization.k8s.io"
_ADMISSION = "admissionregistration.k8s.io"


def choose_pull_policy(container: KubeObject) -> str:
    """Return the default, which is `Always` for the tag `latest`, even if it's implied.

    >>> [choose_pull_policy({"image": image}) for image in ("registry:5000/web", "web@sha256:1")]
    ['Always', 'IfNotPresent']
    """
    reference, _, digest = str(container.get("image")).partition("@")
    tag = reference.rpartition("/")[2].partition(":")[2]
    return "Always" if tag == "latest" or not (tag or digest) else "IfNotPresent"


def _choose_policy_types(spec: KubeObject) -> list[str]:
    return ["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]


_PORTS = {"protocol": "TCP"}
_HANDLER = {"httpGet": {"path": "/", "scheme": "HTTP"}, "grpc": {"service": ""}}
_PROBE = _HANDLER | {
    "failureThreshold": 3,
    "initialDelaySeconds": 0,
    "periodSeconds": 10,
    "successThreshold": 1,
    "timeoutSeconds": 1,
}
_FIELD_SOURCE = {"fieldRef": {"apiVersion": "v1"}, "resourceFieldRef": {"divisor": "0"}}
_CONTAINER = {
    "env": {"value": "", "valueFrom": _FIELD_SOURCE},
    "imagePullPolicy": choose_pull_policy,
    "lifecycle": {"postStart": _HANDLER, "preStop": _HANDLER},
    "ports": _PORTS,
    "resources": {},
    "stdin": False,
    "terminationMessagePath": "/dev/termination-log",
    "terminationMessagePolicy": "File",
    "tty": False,
    "volumeMounts": {"readOnly": False, "subPath": ""},
    **dict.fromkeys(("livenessProbe", "readinessProbe", "startupProbe"), _PROBE),
}
_CLAIM = {"spec": {"volumeMode": "Filesystem"}}
_FILES: Defaults = {"defaultMode": 0o644}
_VOLUME = {
    "configMap": _FILES,
    "downwardAPI": {**_FILES, "items": _FIELD_SOURCE},
    "ephemeral": {"volumeClaimTemplate": _CLAIM},
    "hostPath": {"type": ""},
    "persistentVolumeClaim": {"readOnly": False},
    "projected": {
        **_FILES,
        "sources": {
            "downwardAPI": {"items": _FIELD_SOURCE},
            "serviceAccountToken": {"expirationSeconds": 3600},
        },
    },
    "secret": _FILES,
}
_POD = {
    "containers": _CONTAINER,
    "dnsPolicy": "ClusterFirst",
    "initContainers": _CONTAINER,
    "priorityClassName": "",
    "restartPolicy": "Always",
    "schedulerName": "default-scheduler",
    "securityContext": {},
    "serviceAccount": lambda pod: pod.get("serviceAccountName"),  # its deprecated alias
    "serviceAccountName": lambda pod: pod.get("serviceAccount"),
    "terminationGracePeriodSeconds": 30,
    "volumes": _VOLUME,
    **dict.fromkeys(("hostIPC", "hostNetwork", "hostPID"), False),
}
_WORKLOAD = {"minReadySeconds": 0, "revisionHistoryLimit": 10, "template": {"spec": _POD}}
_DEPLOYMENT = _WORKLOAD | {
    "paused": False,
    "progressDeadlineSeconds": 600,
    "replicas": 1,
    "strategy": {
        "type": "RollingUpdate",
        "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"},
    },
}
_STATEFUL_SET = _WORKLOAD | {
    "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
    "podManagementPolicy": "OrderedReady",
    "replicas": 1,
    "serviceName": "",
    "updateStrategy": {
        "type": "RollingUpdate",
        "rollingUpdate": {"maxUnavailable": 1, "partition": 0},
    },
    "volumeClaimTemplates": {
        **_CLAIM,
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "status": {"phase": "Pending"},
    },
}
_DAEMON_SET = _WORKLOAD | {
    "updateStrategy": {
        "type": "RollingUpdate",
        "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1},
    }
}
_JOB = {
    "backoffLimit": 6,
    "completionMode": "NonIndexed",
    "completions": lambda job: None if "parallelism" in job else 1,
    "manualSelector": False,
    "parallelism": 1,
    "podReplacementPolicy": lambda job: (
        "Failed" if "podFailurePolicy" in job else "TerminatingOrFailed"
    ),
    "suspend": False,
    "template": {"spec": _POD},
}
_CRON_JOB = {
    "concurrencyPolicy": "Allow",
    "failedJobsHistoryLimit": 1,
    "jobTemplate": {"spec": {"template": {"spec": _POD}}},
    "successfulJobsHistoryLimit": 3,
    "suspend": False,
}
_SERVICE = {
    "allocateLoadBalancerNodePorts": True,
    "externalTrafficPolicy": "Cluster",
    "internalTrafficPolicy": "Cluster",
    "ports": {**_PORTS, "targetPort": lambda port: port.get("port")},
    "publishNotReadyAddresses": False,
    "sessionAffinity": "None",
    "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 10800}},
    "type": "ClusterIP",
}
_SCALING = {
    "scaleDown": {
        "policies": [{"periodSeconds": 15, "type": "Percent", "value": 100}],
        "selectPolicy": "Max",
    },
    "scaleUp": {
        "policies": [
            {"periodSeconds": 15, "type": "Pods", "value": 4},
            {"periodSeconds": 15, "type": "Percent", "value": 100},
        ],
        "selectPolicy": "Max",
        "stabilizationWindowSeconds": 0,
    },
}
_CPU = {"name": "cpu", "target": {"averageUtilization": 80, "type": "Utilization"}}
_AUTOSCALER = {
    "behavior": _SCALING,
    "metrics": [{"resource": _CPU, "type": "Resource"}],
    "minReplicas": 1,
}
_NETWORK_POLICY = {
    "egress": {"ports": _PORTS},
    "ingress": {"ports": _PORTS},
    "podSelector": {},
    "policyTypes": _choose_policy_types,
}
_LIMITS = {
    "default": lambda limit: limit.get("max"),
    "defaultRequest": lambda limit: limit.get("default") or limit.get("max") or limit.get("min"),
}
_BINDING = {
    "roleRef": {"apiGroup": _RBAC},
    "subjects": {"apiGroup": lambda one: "" if one.get("kind") == "ServiceAccount" else _RBAC},
}
_CLIENT = {"clientConfig": {"service": {"port": 443}}}
_SCOPE = {"scope": "*"}
_MATCH = {"matchPolicy": "Equivalent", "namespaceSelector": {}, "objectSelector": {}}
_WEBHOOK = _CLIENT | _MATCH | {"failurePolicy": "Fail", "rules": _SCOPE, "timeoutSeconds": 10}
_RESOURCES = _MATCH | {"excludeResourceRules": _SCOPE, "resourceRules": _SCOPE}
_CSI_DRIVER = {
    "attachRequired": True,
    "fsGroupPolicy": "ReadWriteOnceWithFSType",
    "volumeLifecycleModes": ["Persistent"],
    **dict.fromkeys(
        ("podInfoOnMount", "requiresRepublish", "seLinuxMount", "storageCapacity"), False
    ),
}
_DEFINITION = {
    "conversion": {"strategy": "None", "webhook": _CLIENT},
    "names": {
        "listKind": lambda names: f"{names.get('kind')}List",
        "singular": lambda names: str(names.get("kind")).lower(),
    },
    "preserveUnknownFields": False,
}

_BY_KIND: Mapping[GroupKind, Defaults] = {
    ("", "Endpoints"): {"subsets": {"ports": _PORTS}},
    ("", "LimitRange"): {"spec": {"limits": _LIMITS}},
    ("", "PersistentVolume"): {
        "spec": {
            "hostPath": {"type": ""},
            "persistentVolumeReclaimPolicy": "Retain",
            "volumeMode": "Filesystem",
        }
    },
    ("", "PersistentVolumeClaim"): _CLAIM,
    ("", "Pod"): {"spec": _POD | {"enableServiceLinks": True}},
    ("", "Secret"): {"type": "Opaque"},
    ("", "Service"): {"spec": _SERVICE},
    ("apps", "DaemonSet"): {"spec": _DAEMON_SET},
    ("apps", "Deployment"): {"spec": _DEPLOYMENT},
    ("apps", "StatefulSet"): {"spec": _STATEFUL_SET},
    ("autoscaling", "HorizontalPodAutoscaler"): {"spec": _AUTOSCALER},
    ("batch", "CronJob"): {"spec": _CRON_JOB},
    ("batch", "Job"): {"spec": _JOB},
    ("apiregistration.k8s.io", "APIService"): {"spec": _CLIENT["clientConfig"]},
    ("networking.k8s.io", "NetworkPolicy"): {"spec": _NETWORK_POLICY},
    ("scheduling.k8s.io", "PriorityClass"): {
        "globalDefault": False,
        "preemptionPolicy": "PreemptLowerPriority",
    },
    ("storage.k8s.io", "CSIDriver"): {"spec": _CSI_DRIVER},
    ("storage.k8s.io", "StorageClass"): {
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "Immediate",
    },
    (_ADMISSION, "MutatingWebhookConfiguration"): {
        "webhooks": _WEBHOOK | {"reinvocationPolicy": "Never"}
    },
    (_ADMISSION, "ValidatingAdmissionPolicy"): {
        "spec": {"failurePolicy": "Fail", "matchConstraints": _RESOURCES}
    },
    (_ADMISSION, "ValidatingAdmissionPolicyBinding"): {"spec": {"matchResources": _RESOURCES}},
    (_ADMISSION, "ValidatingWebhookConfiguration"): {"webhooks": _WEBHOOK},
    (_RBAC, "ClusterRoleBinding"): _BINDING,
    (_RBAC, "RoleBinding"): _BINDING,
    CRD: {"spec": _DEFINITION},
}


def get_defaults(kind: GroupKind, manifest: KubeObject, crds: Iterable[KubeObject]) -> Defaults:
    """Return the defaults of an object. Those of a custom resource need its CRD."""
    if kind == ("batch", "Job"):
        labels = get_map(manifest, "spec", "template", "metadata", "labels")
        return {**_BY_KIND[kind], "metadata": {"labels": labels}}
    if kind in _BY_KIND:
        return _BY_KIND[kind]

    definitions = (crd for crd in crds if kind in read_crd_scopes([crd]))
    for version in get_maps(next(definitions, {}), "spec", "versions"):
        if f"{kind[0]}/{version.get('name')}" == manifest["apiVersion"]:
            return _read_schema(get_map(version, "schema", "openAPIV3Schema"))
    return {}


def _read_schema(schema: KubeObject) -> Defaults:
    defaults = {}
    for name, field in get_map(get_map(schema, "items") or schema, "properties").items():
        default = get_field(field, "default")
        nested = _read_schema(field)
        if default is not None and not isinstance(default, dict):
            defaults[name] = default
        elif nested or default is not None:
            defaults[name] = {**nested, **(default or {})}
    return defaults


def align_defaults(live: Any, desired: Any, defaults: Defaults) -> Any:
    """Return `live` with just those of its default values that `desired` has too.

    >>> defaults = {"replicas": 1, "paused": False, "strategy": {"type": "A"}}
    >>> align_defaults({"replicas": 1, "strategy": {"type": "A"}}, {"paused": False}, defaults)
    {'paused': False}
    >>> align_defaults({"replicas": 2}, {}, defaults)
    {'replicas': 2}
    """
    if isinstance(live, list):
        others = desired if isinstance(desired, list) else []
        return [
            align_defaults(item, _find_counterpart(item, index, others), defaults)
            for index, item in enumerate(live)
        ]
    if not isinstance(live, dict):
        return live

    wanted = desired if isinstance(desired, dict) else {}
    aligned = dict(live)
    for key, entry in defaults.items():
        default = entry(wanted or live) if callable(entry) else entry
        if key not in live:
            if key in wanted and default in (False, "") and _is_same(wanted[key], default):
                aligned[key] = default  # the server doesn't store it
        elif isinstance(entry, Mapping):
            aligned[key] = align_defaults(live[key], wanted.get(key), entry)
            if aligned[key] == {} and key not in wanted:
                del aligned[key]
        elif wanted.get(key) in (None, "") and _is_same(live[key], default):
            del aligned[key]
    return aligned


def _is_same(value: object, default: object) -> bool:
    return type(value) is type(default) and value == default


def _find_counterpart(item: object, index: int, others: list[Any]) -> Any:
    name = get_field(item, "name")
    at_index = others[index] if index < len(others) else None
    if get_field(at_index, "name") == name:
        return at_index
    return next((other for other in others if name and get_field(other, "name") == name), None)
