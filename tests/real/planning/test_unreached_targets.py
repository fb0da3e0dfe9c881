"""A target is Unknown only if the change may reach the part that can't be rendered."""

import pytest

from tests.support.everyday.lists import list_changes
from tests.support.everyday.manifests import config_map, write
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import write_flux
from tests.support.git import Files

SOURCE = {"kind": "GitRepository", "name": "flux-system"}


def write_kustomization(name: str, path: str) -> str:
    spec = {"interval": "1h", "path": path, "prune": True, "sourceRef": SOURCE}
    return write("kustomize.toolkit.fluxcd.io/v1", "Kustomization", name, "flux-system", spec=spec)


@pytest.mark.parametrize(
    ("old", "is_reached"),
    [
        ({}, False),
        ({"clusters/eu/old/app/a.yaml": config_map("old")}, False),
        ({"clusters/eu/old/app/kustomization.yaml": "resources: [../../../../apps]"}, True),
        ({"clusters/eu/a/old/app/kustomization.yaml": "resources: [../../../../../apps]"}, True),
        ({"clusters/eu/old/app/a.yaml": write_kustomization("inner", "./apps")}, True),
    ],
)
async def test_a_path_with_a_variable_reaches_only_what_its_matches_refer_to(
    shop: Shop, old: Files, is_reached: bool
) -> None:
    files = {
        **write_flux({}),
        "clusters/prod/old.yaml": write_kustomization("old", "./clusters/${SITE}/old/app"),
        "clusters/prod/apps.yaml": write_kustomization("apps", "./clusters/prod/apps"),
        "clusters/prod/apps/kustomization.yaml": "resources: [../../../apps]",
        "clusters/prod/kustomization.yaml": "resources: [flux-system, old.yaml, apps.yaml]",
        "clusters/prod/flux-system/kustomization.yaml": "resources: [gotk-sync.yaml]",
        "apps/kustomization.yaml": "resources: [a.yaml]",
        "apps/a.yaml": config_map("web"),
        **old,
    }

    run = await shop.plan(files, {"apps/a.yaml": config_map("web", color="blue")}, "--no-validate")

    assert "prod: modify ConfigMap/web" in list_changes(run)
    assert ("{SITE}" in run.comment) is is_reached, run.comment
