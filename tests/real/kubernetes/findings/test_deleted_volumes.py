"""Reclaim policies and pruning decide whether a removed volume or claim loses its data."""

import pytest

from tests.support.everyday.plans import Shop
from tests.support.kubernetes.gitops import manifest

FLAGS = {"k8s/flags.yaml": manifest("ConfigMap", "flags")}
LAB_CLAIM = "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: files, namespace: lab}"
CLAIM = manifest(
    "PersistentVolumeClaim", "files", spec={"volumeName": "disk", "storageClassName": "ssd"}
)


async def test_a_retained_volume_keeps_its_data(shop: Shop) -> None:
    policies = {"retained": "Retain", "default": None, "deleted": "Delete"}
    volumes = "".join(
        manifest("PersistentVolume", name, spec={"persistentVolumeReclaimPolicy": policy})
        for name, policy in policies.items()
    )
    files = {"k8s/disks.yaml": volumes, **FLAGS}

    result = await shop.plan(files, {"k8s/disks.yaml": None}, "--no-validate")

    impacts = {change["name"]: change["impact"] for change in result.changes}
    assert impacts == {"retained": "deletion", "default": "deletion", "deleted": "data-loss"}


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
