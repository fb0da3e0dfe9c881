"""A request can show its plan only in repositories of its own workspace."""

from typing import Any

import pytest

from foretell.frozen import replace
from foretell.inventory.selectors import Selectors
from foretell.server.plans.repository_deployments import RepositoryDeployments
from foretell.server.store.postgres import Store
from foretell.system.isolation.sandbox import ThreadIsolation
from tests.support.server.api_harness import NO_WAIT, ApiHarness, make_api_harness
from tests.support.server.webhook_harness import make_deployment

SHA = "1" * 40
SHOP_PATH = "/v1/workspaces/shop/deployments/front/plan"
RIVAL_PATH = "/v1/workspaces/rival/deployments/web/plan"


@pytest.fixture
async def api(store: Store, database: str) -> ApiHarness:
    """Return an installation with credentials for GitHub, where shop deploys from acme/shop."""
    api = await make_api_harness(store, database)
    replace_services(api, github_host="github.com")
    async with store.begin() as tx:
        front = make_deployment(1, "front", {"repoURL": "https://github.com/acme/shop"})
        await tx.put_items(api.workspaces["shop"].id, [front])
    return api


def replace_services(api: ApiHarness, **services: Any) -> None:
    api.app.state.services = replace(api.app.state.services, **services)


async def submit_plan(api: ApiHarness, path: str, token_name: str, body: dict[str, Any]) -> int:
    async with api.client(token_name) as client:
        response = await client.post(path, json={"tag": "v1", **body}, headers=NO_WAIT)
    if response.status_code == 422:
        assert [error["field"] for error in response.json()["errors"]] == ["github"]
    return response.status_code


def make_body(
    owner: str = "acme", repo: str = "shop", sha: str = SHA, **fields: Any
) -> dict[str, Any]:
    return {"github": {"owner": owner, "repo": repo, "sha": sha, **fields}}


LABELS = {"metadata": {"github/owner": "acme", "github/repo": "shop", "git/sha": SHA}}


@pytest.mark.parametrize(
    "body",
    [
        make_body(prNumber=7),
        make_body(),
        make_body("ACME", "Shop"),
        make_body(sha=SHA[:7]),
        make_body(repo="elsewhere"),
        LABELS,
        {"version": {"tag": "v1", **LABELS}},
    ],
)
async def test_another_workspace_cannot_write_to_the_repository(
    api: ApiHarness, body: dict[str, Any]
) -> None:
    async with api.client("rival") as client:
        content = body if "version" in body else {"tag": "v1", **body}
        response = await client.post(RIVAL_PATH, json=content, headers=NO_WAIT)
    assert response.status_code == 422, response.text
    assert "can't write to the repository" in response.json()["detail"]
    assert "metadata github/owner and github/repo" in response.json()["detail"]
    async with api.store.begin() as tx:
        (web,) = (await tx.get_inventory(api.workspaces["rival"].id)).deployments
        assert not await tx.list_plans(api.workspaces["rival"].id, web.id, "", 9)


async def test_the_owning_workspace_can_write_to_the_repository(api: ApiHarness) -> None:
    assert await submit_plan(api, SHOP_PATH, "planner", make_body("Acme", "SHOP")) == 202
    assert await submit_plan(api, SHOP_PATH, "planner", LABELS) == 202
    assert await submit_plan(api, SHOP_PATH, "planner", make_body(repo="elsewhere")) == 422
    assert await submit_plan(api, SHOP_PATH, "planner", make_body("evil")) == 422


async def test_a_version_cannot_choose_the_repository(api: ApiHarness) -> None:
    """This holds even if the repository's URL is a template that reads the version."""
    url = "https://github.com/{{ version.metadata.owner }}/shop"
    async with api.store.begin() as tx:
        await tx.put_items(
            api.workspaces["rival"].id, [make_deployment(2, "any", {"repoURL": url})]
        )
    body = {**make_body("acme"), "metadata": {"owner": "acme"}}
    assert await submit_plan(api, RIVAL_PATH.replace("web", "any"), "rival", body) == 422


async def test_a_later_workspace_does_not_take_over_a_repository(api: ApiHarness) -> None:
    taken = make_deployment(
        2, "taken", {}, metadata={"github/owner": "acme", "github/repo": "shop"}
    )
    async with api.store.begin() as tx:
        await tx.put_items(api.workspaces["rival"].id, [taken])
    rival_path = RIVAL_PATH.replace("web", "taken")
    assert await submit_plan(api, rival_path, "rival", make_body()) == 422
    replace_services(
        api,
        repositories=RepositoryDeployments(Selectors(ThreadIsolation()), None, {"acme/*": "shop"}),
    )
    assert await submit_plan(api, rival_path, "rival", make_body()) == 422
    assert await submit_plan(api, SHOP_PATH, "planner", make_body()) == 202


async def test_the_same_name_on_another_host_is_a_different_repository(api: ApiHarness) -> None:
    elsewhere = make_deployment(1, "front", {"repoURL": "https://git.example.com/acme/shop"})
    async with api.store.begin() as tx:
        await tx.put_items(api.workspaces["shop"].id, [elsewhere])
    assert await submit_plan(api, SHOP_PATH, "planner", make_body()) == 422


async def test_the_check_names_of_a_request_do_not_depend_on_earlier_plans(api: ApiHarness) -> None:
    back = make_deployment(2, "back", {"repoURL": "https://github.com/acme/shop"})
    async with api.store.begin() as tx:
        await tx.put_items(api.workspaces["shop"].id, [back])
    assert await submit_plan(api, SHOP_PATH, "planner", make_body()) == 202
    async with api.store.begin() as tx:
        (plan,) = await tx.list_plans(
            api.workspaces["shop"].id, make_deployment(1, "", {}).id, "", 9
        )
    assert plan.request.webhook.other_deployment_count == 1


async def test_a_deployment_writes_only_to_a_repository_that_it_names(api: ApiHarness) -> None:
    back = make_deployment(2, "back", {"repoURL": "https://github.com/acme/back"})
    async with api.store.begin() as tx:
        await tx.put_items(api.workspaces["shop"].id, [back])
    assert await submit_plan(api, SHOP_PATH, "planner", make_body(repo="back")) == 422
