"""What a reviewer sees on a page before the first click."""

import json
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.server.hosted_repository import (
    WEB,
    HostedRepository,
    host_repository,
    make_config_map,
)

pytestmark = pytest.mark.slow

INVENTORY = {
    "jobAgents": [{"name": "files", "type": "manifests", "config": {"path": "app"}}],
    "deployments": [{"name": "fleet"}, {"name": "edge"}],
    "environments": [{"name": "dev"}, {"name": "prod"}, {"name": "staging"}],
    "resources": [{"identifier": "fleet"}],
}
CHANGE = {"app/theme.yaml": make_config_map("theme", "blue")}


@pytest.fixture
async def shop(database: str, tmp_path: Path) -> AsyncIterator[HostedRepository]:
    files = {"foretell.yaml": json.dumps(INVENTORY), "app/theme.yaml": make_config_map("theme")}
    async with host_repository(database, tmp_path, files) as shop:
        await shop.apply({"repository": {"url": shop.url}})
        yield shop


async def read_text(shop: HostedRepository, path: str) -> str:
    return re.sub("<[^>]*>", "", await shop.server.read_page(path))


async def read_plan_page(shop: HostedRepository, sha: str) -> str:
    plan = await shop.server.plan(WEB, {"tag": sha})
    return await read_text(shop, f"/w/shop/web/plans/{plan['id']}")


async def test_names_are_short_and_in_rollout_order(shop: HostedRepository) -> None:
    sha = shop.propose(CHANGE).sha

    plan_page = await read_plan_page(shop, sha)
    deployment_page = await read_text(shop, "/w/shop/web")

    for page in (plan_page, deployment_page):
        assert sha[:7] in page
        assert sha not in page
        assert "fleet / fleet" not in page
        cells = re.findall(r"(?m)^ *(dev|staging|prod)$", page)
        assert list(dict.fromkeys(cells)) == ["dev", "staging", "prod"]
    assert deployment_page.index("Plans") < deployment_page.index("Targets")


async def test_only_a_small_diff_is_shown_without_a_click(shop: HostedRepository) -> None:
    many = {f"app/{number}.yaml": make_config_map(f"map-{number}") for number in range(10)}

    assert "color: blue" in await read_plan_page(shop, shop.commit_to_branch("small", CHANGE))
    assert "color: red" not in await read_plan_page(shop, shop.commit_to_branch("large", many))


async def test_a_shared_diff_names_all_its_targets(shop: HostedRepository) -> None:
    plan = await shop.server.plan(WEB, {"tag": shop.commit_to_branch("small", CHANGE)})
    page = await shop.server.read_page(f"/w/shop/web/plans/{plan['id']}")

    section = re.sub("<[^>]*>", "", page.partition('id="inline-diff"')[2].partition("</section")[0])

    label, _, diff = section.partition("ConfigMap")
    assert all(name in label for name in ("dev", "staging", "prod"))
    assert "On " not in diff
