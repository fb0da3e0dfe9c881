"""A file that only the config of a Kustomize plug-in names belongs to that kustomization."""

import pytest

from tests.support.canary import assert_absent
from tests.support.everyday.argocd_files import APP, OVERLAY, SWITCHED_OFF
from tests.support.everyday.plans import Shop
from tests.support.kubernetes.gitops import CANARY

GENERATOR = "apiVersion: viaduct.ai/v1\nkind: ksops\nmetadata: {name: a}\nfiles:\n- ./db.yaml"
SECRET = """\
apiVersion: v1
kind: Secret
metadata: {name: db}
stringData: {password: "ENC[old]"}
sops: {version: 3.9.0}
"""


@pytest.mark.parametrize(("name", "is_listed"), [("db.yaml", True), ("other.yaml", False)])
async def test_ksops_lists_a_file(shop: Shop, name: str, is_listed: bool) -> None:
    files = {
        OVERLAY: "generators: [keys.yaml]",
        "apps/web/prod/keys.yaml": GENERATOR,
        "apps/web/prod/db.yaml": SECRET,
    }
    edits = {f"apps/web/prod/{name}": SECRET.replace("old", CANARY)}
    run = await shop.plan(APP | SWITCHED_OFF | files, edits)
    assert bool(run.changes) == is_listed
    assert ("no kustomization lists it" in run.comment) != is_listed
    assert_absent(CANARY, run.text)
