"""An override outlasts a new plan of the same change, and no other."""

from collections.abc import AsyncIterator
from pathlib import Path

import psycopg
import pytest

from tests.support.forges.github_events import Pull
from tests.support.server.hosted_repository import (
    NO_DELETES,
    WEB,
    HostedRepository,
    host_repository,
    make_config_map,
)

FILES = {
    "chart/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
    "chart/values.yaml": "build: none",
    "chart/values-production.yaml": "build: latest",
    "chart/templates/flags.yaml": make_config_map("flags"),
    "chart/templates/menu.yaml": make_config_map("menu"),
    "chart/templates/theme.yaml": make_config_map("theme", '"{{ .Values.build }}"'),
}
DELETION = {"chart/templates/flags.yaml": None}


@pytest.fixture(params=["inventory", "repository"])
async def shop(
    request: pytest.FixtureRequest, database: str, tmp_path: Path, real_tool
) -> AsyncIterator[HostedRepository]:
    tools = {"helm": real_tool("helm4"), "opa": real_tool("opa")}
    async with host_repository(database, tmp_path, FILES, **tools) as shop:
        if request.param == "repository":
            await shop.apply({"repository": {"url": shop.url}}, policies=[NO_DELETES])
        else:
            config = {"chart": "chart", "values": {"build": "web:{{ version.tag }}"}}
            await shop.apply_agent("helm", config, policies=[NO_DELETES])
        yield shop


@pytest.fixture
async def overridden(shop: HostedRepository) -> Pull:
    """A pull request that deletes a ConfigMap, with an admin's override."""
    pull = await shop.open(DELETION)
    denied = await shop.wait_for_check(pull.sha)
    assert denied.conclusion == "failure"

    path = f"{WEB}/plan/{(await shop.read_newest_plan())['id']}/overrides"
    response = await shop.server.client.post(path, json={"rule": "no-deletes", "reason": "unused"})
    response.raise_for_status()
    assert (await shop.wait_for_check(pull.sha, after=denied)).conclusion == "neutral"
    return pull


async def is_blocked(shop: HostedRepository, sha: str) -> bool:
    return (await shop.wait_for_check(sha)).conclusion != "neutral"


async def test_an_override_lasts_until_a_file_changes(
    shop: HostedRepository, overridden: Pull
) -> None:
    await shop.amend(overridden, {})
    check = await shop.wait_for_check(overridden.sha)
    assert check.conclusion == "neutral"
    assert check.output["summary"].count("admin: unused") == 1
    assert not await is_blocked(shop, await shop.enqueue(overridden))

    shop.branches.git("branch", "--move", "earlier-group")
    await shop.amend(overridden, {"README.md": "Shop"})
    assert await is_blocked(shop, overridden.sha)
    assert await is_blocked(shop, await shop.enqueue(overridden))


@pytest.mark.parametrize("shop", ["repository"], indirect=True)
async def test_a_merge_group_inherits_only_for_the_same_diff(
    shop: HostedRepository, overridden: Pull
) -> None:
    ahead = await shop.enqueue(overridden)
    readme = await shop.open({"README.md": "Shop"})
    deletion = await shop.open({"chart/templates/menu.yaml": None})

    assert not await is_blocked(shop, await shop.enqueue(readme, behind=ahead))
    assert await is_blocked(shop, await shop.enqueue(deletion, behind=ahead))


@pytest.mark.parametrize("shop", ["inventory"], indirect=True)
async def test_an_override_is_bound_to_its_pull_request_branch_and_token(
    shop: HostedRepository, overridden: Pull
) -> None:
    copy = shop.propose(DELETION)
    await shop.amend(copy, {})
    assert await is_blocked(shop, copy.sha)

    shop.branches.git("branch", "release", "main")
    overridden.update(base="release")
    await shop.amend(overridden, {})
    assert await is_blocked(shop, overridden.sha)

    with psycopg.connect(shop.database) as connection:
        connection.execute("UPDATE token SET revoked_at = now()")
    overridden.update(base="main")
    await shop.amend(overridden, {})
    assert await is_blocked(shop, overridden.sha)
