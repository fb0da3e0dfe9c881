"""CI may upload a directory of the repository to the bucket that Flux deploys."""

import pytest

from tests.support.everyday.lists import list_changes, write_inventory
from tests.support.everyday.manifests import config_map
from tests.support.everyday.plans import Run, Shop
from tests.support.kubernetes.gitops import manifest


async def plan(shop: Shop, path: str, others: dict[str, list[str]]) -> Run:
    source = {"kind": "Bucket", "name": "files"}
    git = {"kind": "GitRepository", "name": "flux-system"}
    files = write_inventory({"cluster": ["prod"], **others}) | {
        "staging/web.yaml": manifest("Kustomization", "web", path="./web", sourceRef=git),
        "cluster/web.yaml": manifest("Kustomization", "web", path=path, sourceRef=source),
        "web/web.yaml": config_map("web"),
    }
    return await shop.plan(files, {"web/web.yaml": config_map("web", color="blue")})


async def test_a_cluster_whose_bucket_has_the_changed_path_is_not_cleared(shop: Shop) -> None:
    run = await plan(shop, "./web", {"staging": ["staging"]})

    assert "Nothing changes" not in run.comment
    assert "Bucket" in run.comment


@pytest.mark.parametrize("path", ["./api", "./"])
async def test_another_path_of_a_bucket_is_unaffected(shop: Shop, path: str) -> None:
    run = await plan(shop, path, {"staging": ["staging"]})

    assert "Nothing changes on prod" in run.comment


async def test_listing_the_path_for_that_cluster_is_enough(shop: Shop) -> None:
    run = await plan(shop, "./web", {"web": ["prod"]})

    assert (run.risk, list_changes(run)) == ("review", {"prod: modify ConfigMap/web"})
    assert "Bucket" not in run.comment
