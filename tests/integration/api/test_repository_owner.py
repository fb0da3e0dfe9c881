"""A request can show its plan only in repositories of its own workspace."""

from dataclasses import replace
from typing import Any

import pytest

from foretell.engine.repository_deployments import RepositoryDeployments
from foretell.inventory.selectors import CelSelectors
from foretell.store.postgres import PostgresStore
from tests.integration.api.harness import NOW, ApiHarness, make_api_harness
from tests.integration.api.webhook_desk import deployment

SHA = "1" * 40
OURS = "/v1/workspaces/shop/deployments/front/plan"
THEIRS = "/v1/workspaces/rival/deployments/web/plan"


@pytest.fixture
async def site(store: PostgresStore, database: str) -> ApiHarness:
    """Return an installation with credentials for GitHub, where shop deploys from acme/shop."""
    site = await make_api_harness(store, database)
    give(site, github_host="github.com")
    async with store.begin() as tx:
        front = deployment(1, "front", {"repoURL": "https://github.com/acme/shop"})
        await tx.put_items(site.workspaces["shop"].id, [front])
    return site


def give(site: ApiHarness, **services: Any) -> None:
    site.app.state.services = replace(site.app.state.services, **services)


async def request(site: ApiHarness, path: str, token_name: str, body: dict[str, Any]) -> int:
    async with site.client(token_name) as client:
        answer = await client.post(path, json={"tag": "v1", **body}, headers=NOW)
    if answer.status_code == 422:
        assert [error["field"] for error in answer.json()["errors"]] == ["github"]
    return answer.status_code


def github(owner: str = "acme", repo: str = "shop", sha: str = SHA, **more: Any) -> dict[str, Any]:
    return {"github": {"owner": owner, "repo": repo, "sha": sha, **more}}


LABELS = {"metadata": {"github/owner": "acme", "github/repo": "shop", "git/sha": SHA}}


@pytest.mark.parametrize(
    "body",
    [
        github(prNumber=7),
        github(),
        github("ACME", "Shop"),
        github(sha=SHA[:7]),
        github(repo="elsewhere"),
        LABELS,
        {"version": {"tag": "v1", **LABELS}},
    ],
)
async def test_another_workspace_cannot_write_to_the_repository(
    site: ApiHarness, body: dict[str, Any]
) -> None:
    body = {key: value for key, value in body.items()}
    async with site.client("rival") as client:
        content = body if "version" in body else {"tag": "v1", **body}
        answer = await client.post(THEIRS, json=content, headers=NOW)
    assert answer.status_code == 422, answer.text
    assert "can't write to the repository" in answer.json()["detail"]
    async with site.store.begin() as tx:
        (web,) = (await tx.get_inventory(site.workspaces["rival"].id)).deployments
        assert not await tx.list_plans(site.workspaces["rival"].id, web.id, "", 9)


async def test_the_workspace_of_the_repository_can(site: ApiHarness) -> None:
    assert await request(site, OURS, "planner", github("Acme", "SHOP")) == 202
    assert await request(site, OURS, "planner", LABELS) == 202
    assert await request(site, OURS, "planner", github(repo="elsewhere")) == 422
    assert await request(site, OURS, "planner", github("evil")) == 422


async def test_a_version_cannot_choose_the_repository(site: ApiHarness) -> None:
    """Not even where the inventory has a template for it."""
    url = "https://github.com/{{ version.metadata.owner }}/shop"
    async with site.store.begin() as tx:
        await tx.put_items(site.workspaces["rival"].id, [deployment(2, "any", {"repoURL": url})])
    body = {**github("acme"), "metadata": {"owner": "acme"}}
    assert await request(site, THEIRS.replace("web", "any"), "rival", body) == 422


async def test_a_later_workspace_does_not_take_over_a_repository(site: ApiHarness) -> None:
    taken = deployment(2, "taken", {}, metadata={"github/owner": "acme", "github/repo": "shop"})
    async with site.store.begin() as tx:
        await tx.put_items(site.workspaces["rival"].id, [taken])
    theirs = THEIRS.replace("web", "taken")
    assert await request(site, theirs, "rival", github()) == 422
    give(site, repositories=RepositoryDeployments(CelSelectors(), None, {"acme/*": "shop"}))
    assert await request(site, theirs, "rival", github()) == 422
    assert await request(site, OURS, "planner", github()) == 202


async def test_a_repository_of_another_host_is_another_one(site: ApiHarness) -> None:
    elsewhere = deployment(1, "front", {"repoURL": "https://git.example.com/acme/shop"})
    async with site.store.begin() as tx:
        await tx.put_items(site.workspaces["shop"].id, [elsewhere])
    assert await request(site, OURS, "planner", github()) == 422


async def test_the_check_names_of_a_request_do_not_depend_on_earlier_plans(
    site: ApiHarness,
) -> None:
    back = deployment(2, "back", {"repoURL": "https://github.com/acme/shop"})
    async with site.store.begin() as tx:
        await tx.put_items(site.workspaces["shop"].id, [back])
    assert await request(site, OURS, "planner", github()) == 202
    async with site.store.begin() as tx:
        (plan,) = await tx.list_plans(site.workspaces["shop"].id, deployment(1, "", {}).id, "", 9)
    assert plan.request.webhook.other_deployment_count == 1


async def test_a_deployment_writes_only_to_a_repository_that_it_names(site: ApiHarness) -> None:
    back = deployment(2, "back", {"repoURL": "https://github.com/acme/back"})
    async with site.store.begin() as tx:
        await tx.put_items(site.workspaces["shop"].id, [back])
    assert await request(site, OURS, "planner", github(repo="back")) == 422
