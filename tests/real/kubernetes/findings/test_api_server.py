"""Compare the tags of changes with what a real API server does."""

import json
from typing import Any
from uuid import uuid4

import pytest

from foretell.kubernetes.diff import compare
from tests.support.kubernetes.api_server import Kubernetes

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
