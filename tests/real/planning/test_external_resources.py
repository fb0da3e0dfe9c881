"""Deletions of objects that manage a cloud resource."""

import json
from typing import Any

from tests.support.everyday.plans import Shop
from tests.support.kubernetes.gitops import DEPLOYMENT

GOOGLE = "storage.cnrm.cloud.google.com"
CROSSPLANE = "s3.aws.upbound.io"
ABANDON = {"cnrm.cloud.google.com/deletion-policy": "abandon"}
ORPHAN = {"forProvider": {}, "deletionPolicy": "Orphan"}
BUCKETS: dict[str, tuple[str, dict[str, str], dict[str, Any]]] = {
    "abandoned": (GOOGLE, ABANDON, {}),
    "retained": ("s3.services.k8s.aws", {"services.k8s.aws/deletion-policy": "retain"}, {}),
    "orphaned": (CROSSPLANE, {}, ORPHAN),
    "lost-by-default": (GOOGLE, {}, {}),
    "lost-by-other-controller": (CROSSPLANE, ABANDON, {}),
    "lost-by-policy": (CROSSPLANE, {}, {**ORPHAN, "managementPolicies": ["Observe", "Delete"]}),
}


async def test_a_kept_bucket_is_a_deletion_without_data_loss(shop: Shop) -> None:
    text = DEPLOYMENT
    for name, (group, annotations, spec) in BUCKETS.items():
        metadata = json.dumps({"name": name, "annotations": annotations})
        text += f"\n---\napiVersion: {group}/v1\nkind: Bucket\nmetadata: {metadata}\n"
        text += f"spec: {json.dumps(spec)}\n"

    result = await shop.plan({"k8s/all.yaml": text}, {"k8s/all.yaml": DEPLOYMENT})

    assert {change["name"]: change["impact"] for change in result.changes} == {
        name: "data-loss" if name.startswith("lost") else "deletion" for name in BUCKETS
    }
