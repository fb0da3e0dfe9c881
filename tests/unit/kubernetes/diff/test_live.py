"""Compare manifests with objects that were read from a cluster."""

import json
from typing import Any

import pytest

from tests.support.kubernetes.manifests import config_map, deployment, diff, list_changes


def containers(*images: str) -> dict[str, Any]:
    items = [{"name": image.partition(":")[0], "image": image} for image in images]
    return {"spec": {"containers": items}}


LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def live_object(desired: dict[str, Any], **spec: Any) -> dict[str, Any]:
    """Return the object as `kubectl get -o yaml` shows it after `kubectl apply`."""
    applied = desired | {"metadata": {**desired["metadata"], "annotations": {}}}
    annotations = {"deployment.kubernetes.io/revision": "3", LAST_APPLIED: json.dumps(applied)}
    metadata = {**desired["metadata"], "uid": "u", "generation": 3, "annotations": annotations}
    return desired | {"metadata": metadata, "spec": {**desired["spec"], **spec}, "status": {"a": 1}}


def test_fields_that_the_server_adds_are_no_change() -> None:
    desired = deployment(template=containers("web:1"))
    deployed = live_object(desired, strategy={"type": "RollingUpdate"}, progressDeadlineSeconds=600)
    assert not diff([deployed], [desired], live=True).changes


def test_removed_field_is_found_by_the_last_applied_annotation() -> None:
    result = diff([live_object(deployment(old=1))], [deployment()], live=True)
    assert (result.deletions, result.additions) == (1, 0)
    assert "-  old: 1" in result.diff


def test_container_that_a_webhook_adds_is_no_change() -> None:
    desired = deployment(template=containers("web:1"))
    deployed = live_object(desired, template=containers("web:1", "istio-proxy:1"))
    assert not diff([deployed], [desired], live=True).changes


def test_removed_container_is_a_change() -> None:
    deployed = live_object(deployment(template=containers("web:1", "old:1")))
    result = diff([deployed], [deployment(template=containers("web:1"))], live=True)
    assert (result.additions, result.deletions) == (0, 2)
    assert "image: old:1" in result.diff


def test_object_of_a_controller_is_not_deleted() -> None:
    owner = {"kind": "Deployment", "name": "d", "controller": True}
    replica_set = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "spec": {}}
    replica_set["metadata"] = {"name": "d-5d9c", "namespace": "n", "ownerReferences": [owner]}
    assert not diff([live_object(deployment()), replica_set], [deployment()], live=True).changes
    assert list_changes(diff([replica_set], [])) == [("delete", "n/d-5d9c")]


CONTAINERS = {'k:{"name":"web"}': {".": {}, "f:name": {}, "f:image": {}}}


FIELDS = {"f:paused": {}, "f:template": {"f:spec": {"f:containers": CONTAINERS}}}


def with_managed_fields(
    desired: dict[str, Any], spec: dict[str, Any], **entry: Any
) -> dict[str, Any]:
    """Return the object as `kubectl get --show-managed-fields` shows it."""
    fields = {"manager": "helm", "operation": "Apply", "fieldsV1": {"f:spec": spec}} | entry
    return desired | {"metadata": {**desired["metadata"], "managedFields": [fields]}}


def test_removed_field_is_found_by_managed_fields() -> None:
    deployed = deployment(paused=True, minReadySeconds=5, template=containers("web:1", "proxy:1"))
    desired = deployment(template=containers("web:1"))
    result = diff([with_managed_fields(deployed, FIELDS)], [desired], live=True)
    assert result.warnings == ()
    assert [line for line in result.diff.split("\n") if line.startswith("- ")] == [
        "-  paused: true"
    ]
    for entry in ({"subresource": "status"}, {"operation": "Update", "manager": "controller"}):
        result = diff([with_managed_fields(deployed, FIELDS, **entry)], [desired], live=True)
        assert len(result.warnings) == 1


@pytest.mark.parametrize(
    "manager", ["kubectl-client-side-apply", "kubectl-create", "argocd-controller"]
)
def test_a_default_that_client_side_apply_manages_is_no_change(manager: str) -> None:
    deployed = with_managed_fields(
        live_object(deployment(paused=True), progressDeadlineSeconds=600),
        {"f:paused": {}, "f:progressDeadlineSeconds": {}},
        manager=manager,
        operation="Update",
    )
    result = diff([deployed], [deployment()], live=True)
    assert [line for line in result.diff.split("\n") if line.startswith("- ")] == [
        "-  paused: true"
    ]


def test_item_of_an_atomic_list_is_removed() -> None:
    def binding(*names: str, **defaults: str) -> dict[str, Any]:
        header = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding"}
        subjects = [{"kind": "User", "name": name, **defaults} for name in names]
        return header | {"metadata": {"name": "r", "namespace": "n"}, "subjects": subjects}

    deployed = with_managed_fields(binding("a", "b", apiGroup="x"), {}, fieldsV1={"f:subjects": {}})
    assert not diff([deployed], [binding("a", "b")], live=True).changes
    assert "-  name: b" in diff([deployed], [binding("a")], live=True).diff


def test_warns_if_applied_fields_are_not_recorded() -> None:
    deployed, desired = deployment(paused=True), deployment()
    result = diff([deployed], [desired], live=True)
    assert not result.changes
    assert "cannot detect removed fields of Deployment/n/d" in result.warnings[0]


def test_removed_key_of_a_config_map_is_a_change() -> None:
    result = diff([config_map("c", a="1", b="2")], [config_map("c", a="1")], live=True)
    assert (result.additions, result.deletions, result.warnings) == (0, 1, ())


@pytest.mark.parametrize(
    ("key", "live", "desired", "has_changes"),
    [
        ("nodeSelector", {"a": "1", "b": "2"}, {"a": "1"}, True),
        ("podSelector", {"matchLabels": {"a": "1", "b": "2"}}, {"matchLabels": {"a": "1"}}, True),
        ("podSelector", {"matchLabels": {"a": "1"}}, {}, True),
        ("fieldRef", {"apiVersion": "v1", "fieldPath": "a"}, {"fieldPath": "a"}, False),
        ("strategy", {"type": "RollingUpdate"}, {}, False),
        ("strategy", {"type": "A", "rollingUpdate": {"maxSurge": 1}}, {"type": "A"}, False),
    ],
)
def test_removed_key_of_an_atomic_map_is_a_change_but_a_default_is_not(
    key: str, live: Any, desired: Any, has_changes: bool
) -> None:
    deployed = with_managed_fields(deployment(**{key: live}), {f"f:{key}": {}})
    assert diff([deployed], [deployment(**{key: desired})], live=True).has_changes is has_changes
