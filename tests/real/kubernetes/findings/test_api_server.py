"""Compare the tags of changes, and the assumed defaults, with what a real API server does."""

import json
from typing import Any
from uuid import uuid4

import pytest

from foretell.kubernetes.deployers.object_rules import keeps_external_resource
from foretell.kubernetes.diff import compare
from foretell.kubernetes.findings.policies.defaults import add_defaults
from foretell.text.nested import MISSING, find_differences, get_at
from tests.support.kubernetes.api_server import Kubernetes
from tests.support.kubernetes.findings import make
from tests.support.kubernetes.policies import web

POD = {"restartPolicy": "Always", "containers": [{"name": "c", "image": "i:1"}]}
JOB_POD = POD | {"restartPolicy": "Never"}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
LABELS = {"selector": {"matchLabels": {"a": "b"}}, "serviceName": "x"}
OBJECTS: dict[str, tuple[str, dict[str, Any]]] = {
    "StatefulSet": (
        "apps/v1",
        {
            **LABELS,
            "template": {"metadata": {"labels": {"a": "b"}}, "spec": POD},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": CLAIM}],
        },
    ),
    "Job": ("batch/v1", {"template": {"spec": JOB_POD}}),
    "Service": ("v1", {"type": "LoadBalancer", "ports": [{"port": 80}]}),
    "NetworkPolicy": ("networking.k8s.io/v1", {"podSelector": {}}),
    "Pod": ("v1", POD),
    "ResourceQuota": ("v1", {"hard": {"pods": "1"}}),
}
PLURAL = {"NetworkPolicy": "networkpolicies"}
UNCHANGED, CHANGED, REFUSED = "unchanged", "changed", "refused"


def replace_at(document: Any, path: str, value: Any) -> Any:
    """Return a copy of `document` with `value` at `path`, such as `containers.0.image`."""
    if not path:
        return value
    step, _, inner_path = path.partition(".")
    if isinstance(document, list):
        return [
            replace_at(x, inner_path, value) if i == int(step) else x
            for i, x in enumerate(document)
        ]
    return {**document, step: replace_at(document.get(step, {}), inner_path, value)}


def make_sides(kind: str, path: str, value: Any) -> list[dict[str, Any]]:
    """Return an object of this kind, and the same one with `value` at `path` of its spec."""
    api_version, spec = OBJECTS[kind]
    name = f"{path.rpartition('.')[2].lower()}-{uuid4().hex[:8]}"
    header = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}}
    return [header | {"spec": spec}, header | {"spec": replace_at(spec, path, value)}]


def apply_sides(kubernetes: Kubernetes, *sides: dict[str, Any]) -> str:
    """Apply both objects, and return how the stored spec changes."""
    kind, version = sides[0]["kind"], sides[0]["apiVersion"]
    group = f"apis/{version}" if "/" in version else f"api/{version}"
    plural = PLURAL.get(kind, f"{kind.lower()}s")
    path = f"{group}/namespaces/default/{plural}/{sides[0]['metadata']['name']}"
    stored = []
    for side in sides:
        response = kubernetes.http.patch(
            path,
            params={"fieldManager": "tests", "force": "true"},
            headers={"Content-Type": "application/apply-patch+yaml"},
            content=json.dumps(side),
        )
        if response.status_code == 422 and stored:
            return REFUSED
        stored.append(response.raise_for_status().json()["spec"])
    return UNCHANGED if stored[0] == stored[1] else CHANGED


@pytest.mark.parametrize(
    ("kind", "path", "value", "expected"),
    [
        ("StatefulSet", "template.spec.nodeSelector", None, UNCHANGED),
        ("StatefulSet", "template.spec.tolerations", [], UNCHANGED),
        ("StatefulSet", "template.spec.affinity", {}, CHANGED),
        ("StatefulSet", "template.spec.containers.0.resources", {"limits": {}}, UNCHANGED),
        ("StatefulSet", "template.spec.containers.0.securityContext", {}, CHANGED),
        ("StatefulSet", "volumeClaimTemplates.0.status", {}, UNCHANGED),
        ("StatefulSet", "volumeClaimTemplates.0.metadata.labels", {"a": "b"}, REFUSED),
        ("StatefulSet", "volumeClaimTemplates.0.spec.resources.requests.storage", "2Gi", REFUSED),
        ("Job", "template.spec.containers.0.resources", {}, UNCHANGED),
        ("Job", "template.spec.containers.0.image", "i:2", REFUSED),
        ("Job", "parallelism", 2, CHANGED),
        ("Job", "manualSelector", True, CHANGED),
        ("Service", "loadBalancerSourceRanges", [], UNCHANGED),
        ("Service", "loadBalancerClass", "a.test/b", REFUSED),
        ("NetworkPolicy", "ingress", [], UNCHANGED),
        ("ResourceQuota", "scopes", ["Terminating"], REFUSED),
        ("Pod", "containers.0.image", "i:2", CHANGED),
        ("Pod", "terminationGracePeriodSeconds", 5, REFUSED),
    ],
)
def test_api_server_agrees_with_the_tags_of_a_change(
    kubernetes: Kubernetes, kind: str, path: str, value: Any, expected: str
) -> None:
    sides = make_sides(kind, path, value)
    assert apply_sides(kubernetes, *sides) == expected
    current, proposed = map(json.dumps, sides)
    (change,) = compare(current, proposed).changes
    is_refused = any(tag.startswith("recreate: ") for tag in change.tags)
    result = UNCHANGED if str(change.action) == "no-op" else REFUSED if is_refused else CHANGED
    assert result == expected


@pytest.mark.parametrize(
    ("kind", "path", "value"),
    [
        ("StatefulSet", "volumeClaimTemplates.0.kind", "PersistentVolumeClaim"),
        ("StatefulSet", "volumeClaimTemplates.0.spec.volumeMode", "Filesystem"),
        ("Job", "template.spec.dnsPolicy", "ClusterFirst"),
        ("Job", "template.spec.containers.0.imagePullPolicy", "IfNotPresent"),
    ],
)
def test_spelling_out_a_default_needs_no_recreation(
    kubernetes: Kubernetes, kind: str, path: str, value: Any
) -> None:
    sides = make_sides(kind, path, value)
    assert apply_sides(kubernetes, *sides) == UNCHANGED
    current, proposed = map(json.dumps, sides)
    (change,) = compare(current, proposed).changes
    assert change.tags == ()


CONTAINER = {"livenessProbe": {"httpGet": {"port": 80}}, "resources": {"limits": {"cpu": 1}}}
ZERO_VALUES = {"nodeSelector": {}, "nodeName": "", "hostPID": False, "imagePullSecrets": []}
SPEC = web(
    "latest", pod=ZERO_VALUES, container=CONTAINER, selector={"matchLabels": {"app": "web"}}
)["spec"]
JOB = {"template": web(pod={"restartPolicy": "Never"})["spec"]["template"]}
DEFAULTED = {
    "apps/v1/Deployment": SPEC,
    "apps/v1/StatefulSet": SPEC,
    "apps/v1/DaemonSet": SPEC,
    "batch/v1/Job": JOB,
    "batch/v1/CronJob": {"schedule": "@daily", "jobTemplate": {"spec": JOB}},
    "v1/Pod": SPEC["template"]["spec"] | {"serviceAccount": "defaults"},
    "v1/Service": {"ports": [{"port": 80}], "externalIPs": [], "type": ""},
    "v1/PersistentVolumeClaim": {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1"}},
    },
    "autoscaling/v2/HorizontalPodAutoscaler": {
        "maxReplicas": 2,
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
    },
}


@pytest.mark.parametrize("type_", DEFAULTED)
def test_a_real_api_server_sets_the_same_defaults(kubernetes: Kubernetes, type_: str) -> None:
    account = make("v1/ServiceAccount", "defaults")
    kubernetes.http.post("/api/v1/namespaces/default/serviceaccounts", json=account)
    manifest = make(type_, "defaults", spec=DEFAULTED[type_])
    prefix = "/api/v1" if type_.startswith("v1") else f"/apis/{manifest['apiVersion']}"
    url = f"{prefix}/namespaces/default/{manifest['kind'].lower()}s?dryRun=All"

    real = kubernetes.http.post(url, json=manifest).raise_for_status().json()
    ours = add_defaults(manifest)

    assert ours != manifest
    assert [
        path for path in find_differences(ours, real) if get_at(ours, path) is not MISSING
    ] == []


def test_the_default_reclaim_policy_is_that_of_the_api_server(kubernetes: Kubernetes) -> None:
    spec = {
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "hostPath": {"path": "/a"},
    }
    volume = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": "a"},
        "spec": spec,
    }

    stored = kubernetes.http.post("/api/v1/persistentvolumes?dryRun=All", json=volume).json()

    assert stored["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
    assert keeps_external_resource(volume)
