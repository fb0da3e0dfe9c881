"""A kustomization with an input in a git submodule is built without that input, if possible."""

import pytest

from foretell.model.diagnostic import is_unknown
from tests.support.everyday.argocd_files import APP, BUMP, OVERLAY, application
from tests.support.everyday.plans import Shop
from tests.support.git import SUBMODULE
from tests.support.kubernetes.gitops import DEPLOYMENT

FILES = APP | application() | {"apps/web/private": SUBMODULE}
BASE = "apps/web/base/kustomization.yaml"
SCALE = {"apps/web/base/web.yaml": DEPLOYMENT.replace("replicas: 1", "replicas: 2")}
PARTIAL = FILES | {BASE: "resources: [web.yaml, ../private/keys]"}


async def test_an_unchanged_submodule_is_preexisting(shop: Shop) -> None:
    base = "resources: [web.yaml, ../private, ../private/keys.yaml]"
    run = await shop.plan(FILES | {BASE: base}, SCALE)
    assert len(run.changes) == 1
    assert not is_unknown(run.diagnostics)


async def test_an_overlay_may_change_its_objects(shop: Shop) -> None:
    run = await shop.plan(PARTIAL, BUMP)
    assert (len(run.changes), run.risk) == (1, "unknown")


async def test_an_update_is_unknown(shop: Shop) -> None:
    branches = shop.propose(PARTIAL, SCALE)
    branches.git("update-index", "--cacheinfo", f"160000,{'2' * 40},apps/web/private")
    branches.git("commit", "--message", "Update the submodule")
    run = await shop.plan_on_laptop()
    assert is_unknown(run.diagnostics)


@pytest.mark.parametrize(
    ("file", "patch"),
    [
        (BASE, "patches: [{path: ../private/a.yaml}]"),
        (OVERLAY, "patchesStrategicMerge: [../private/a.yaml]"),
    ],
)
async def test_a_patch_may_change_any_object(shop: Shop, file: str, patch: str) -> None:
    run = await shop.plan(FILES | {file: f"{APP[file]}\n{patch}"}, SCALE)
    assert (run.code, run.changes, run.risk) == (0, [], "unknown")
