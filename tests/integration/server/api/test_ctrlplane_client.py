"""The requests of `ctrlc api plan version` work, with the same roles as all others."""

import httpx
import pytest

from tests.support.server.api_harness import NO_WAIT, PLAN_PATH, ApiHarness

pytestmark = pytest.mark.slow

BODY = {"version": {"tag": "v2", "name": "", "config": {}, "metadata": {}}}


def make_client(api: ApiHarness, token: str) -> httpx.AsyncClient:
    client = api.client("")
    client.headers["X-API-Key"] = api.tokens.get(token, token)
    return client


async def test_the_client_finds_its_workspace_and_gets_a_plan(api: ApiHarness) -> None:
    async with make_client(api, "planner") as client:
        workspace_id = (await client.get("/api/v1/workspaces/slug/shop")).json()["id"]
        path = f"/api/v1/workspaces/{workspace_id}/deployments/web/plan"
        plan_id = (await client.post(path, json=BODY)).json()["id"]
    await api.wait_until_settled(plan_id)

    async with api.client() as client:
        plan = (await client.get(f"{PLAN_PATH}/{plan_id}")).json()
    assert workspace_id == api.workspaces["shop"].id
    assert (plan["status"], plan["summary"]["total"]) == ("completed", 3)


@pytest.mark.parametrize(
    ("token", "statuses"),
    [("", (401, 401)), ("ft_x_y", (401, 401)), ("rival", (404, 404)), ("viewer", (200, 403))],
)
async def test_roles_and_workspaces_limit_the_client(
    idle_api: ApiHarness, token: str, statuses: tuple[int, int]
) -> None:
    async with make_client(idle_api, token) as client:
        lookup = await client.get("/api/v1/workspaces/slug/shop")
        plan = await client.post(f"/api{PLAN_PATH}", json=BODY, headers=NO_WAIT)
    assert (lookup.status_code, plan.status_code) == statuses


async def test_other_requests_have_no_alias(idle_api: ApiHarness) -> None:
    async with make_client(idle_api, "admin") as client:
        assert (await client.delete("/v1/workspaces/shop/inventory")).status_code == 401
        assert (await client.delete("/api/v1/workspaces/shop/inventory")).status_code == 404
