"""Reclaim policies and pruning decide whether a removed volume or claim loses its data."""

import pytest

from foretell.kubernetes.deployers.object_rules import keeps_external_resource
from tests.support.everyday.plans import Shop
from tests.support.kubernetes.api_server import Kubernetes
from tests.support.kubernetes.gitops import manifest

FLAGS = {"k8s/flags.yaml": manifest("ConfigMap", "flags")}
LAB_CLAIM = "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: files, namespace: lab}"
CLAIM = manifest(
    "PersistentVolumeClaim", "files", spec={"volumeName": "disk", "storageClassName": "ssd"}
)


@pytest.mark.parametrize(
    ("policy", "impact"), [("Retain", "deletion"), (None, "deletion"), ("Delete", "data-loss")]
)
async def test_a_retained_volume_keeps_its_data(
    shop: Shop, policy: str | None, impact: str
) -> None:
    volume = manifest("PersistentVolume", "disk", spec={"persistentVolumeReclaimPolicy": policy})
    files = {"k8s/disk.yaml": volume, **FLAGS}

    result = await shop.plan(files, {"k8s/disk.yaml": None}, "--no-validate")

    assert [change["impact"] for change in result.changes] == [impact]


def test_the_default_policy_is_that_of_the_api_server(kubernetes: Kubernetes) -> None:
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


@pytest.mark.parametrize("policy", [None, "Delete"])
async def test_a_claim_has_the_policy_of_its_volume(shop: Shop, policy: str | None) -> None:
    volume = manifest("PersistentVolume", "disk", spec={"persistentVolumeReclaimPolicy": policy})
    storage = "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata: {name: ssd}\n"
    storage += f"reclaimPolicy: {'Retain' if policy else 'Delete'}"
    files = {"k8s/disk.yaml": volume, "k8s/claim.yaml": CLAIM, "k8s/class.yaml": storage}

    result = await shop.plan(files, {"k8s/claim.yaml": None}, "--no-validate")

    assert ("Loses data" in result.comment) is (policy == "Delete")


async def test_a_volume_can_name_its_claim(shop: Shop) -> None:
    volume = manifest(
        "PersistentVolume", "disk", spec={"claimRef": {"name": "files", "namespace": "lab"}}
    )
    files = {"k8s/disk.yaml": volume, "k8s/claim.yaml": LAB_CLAIM}

    result = await shop.plan(files, {"k8s/claim.yaml": None}, "--no-validate")

    assert "**Deletes**" in result.comment


@pytest.mark.parametrize("removed", ["claim", "namespace"])
async def test_a_loss_that_needs_pruning_is_conditional(shop: Shop, removed: str) -> None:
    files = {
        "k8s/claim.yaml": LAB_CLAIM,
        "k8s/namespace.yaml": manifest("Namespace", "lab"),
    }

    result = await shop.plan(files | FLAGS, {f"k8s/{removed}.yaml": None}, "--no-validate")

    headline, *alerts = (line for line in result.comment.splitlines() if "loses" in line.lower())
    assert alerts
    assert all("if your deployment prunes" in line for line in (headline, *alerts))
    assert "CAUTION" not in result.comment
    assert result.risk == "review"
    assert {change["action"] for change in result.changes} == {"delete"}


@pytest.mark.parametrize("removed", ["claim", "namespace"])
async def test_a_break_that_needs_pruning_is_conditional(shop: Shop, removed: str) -> None:
    volumes = "volumes: [{name: a, persistentVolumeClaim: {claimName: files}}]"
    pod = LAB_CLAIM.replace("PersistentVolumeClaim", "Pod")
    files = {
        "k8s/claim.yaml": LAB_CLAIM,
        "k8s/namespace.yaml": manifest("Namespace", "lab"),
        "k8s/pod.yaml": f"{pod}\nspec: {{containers: [{{name: a, image: a}}], {volumes}}}",
    }

    result = await shop.plan(files, {f"k8s/{removed}.yaml": None}, "--no-validate")

    (alert,) = (line for line in result.comment.splitlines() if "**Breaks**" in line)
    assert "if your deployment prunes" in alert


async def test_only_the_removal_without_helm_is_conditional(shop: Shop) -> None:
    removed = {
        "wiki/Chart.yaml": "apiVersion: v2\nname: wiki\nversion: 1.0.0",
        "wiki/templates/a.yaml": manifest("ConfigMap", "wiki"),
        "mail/a.yaml": manifest("ConfigMap", "mail"),
    }
    inventory = {"foretell.yaml": "discovery: {apps: {paths: {wiki: [prod], mail: [prod]}}}"}

    result = await shop.plan(removed | inventory, dict.fromkeys(removed), "--no-validate")

    (conditional,) = (line for line in result.comment.splitlines() if "prunes" in line)
    assert conditional.endswith("`mail`, if your deployment prunes")
