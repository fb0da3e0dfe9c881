"""The reclaim policy of a deleted PersistentVolume decides whether its data is lost."""

import pytest

from tests.support.everyday.plans import Shop
from tests.support.kubernetes.gitops import manifest


@pytest.mark.parametrize(("policy", "label"), [("Retain", "Deletes"), ("Delete", "Loses data")])
async def test_a_retained_volume_keeps_its_data(shop: Shop, policy: str, label: str) -> None:
    volume = manifest("PersistentVolume", "disk", spec={"persistentVolumeReclaimPolicy": policy})
    files = {"k8s/disk.yaml": volume, "k8s/flags.yaml": manifest("ConfigMap", "flags")}

    result = await shop.plan(files, {"k8s/disk.yaml": None}, "--no-validate")

    assert f"**{label}**" in result.comment
