"""A plan shows the change, whatever has happened to the files in the cache."""

from functools import partial

from tests.support.cache_damage import damage_files
from tests.support.everyday.lists import list_changes, write_deployment, write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.server import DEPLOYMENT_PATH, serve_shop

FILES = write_inventory({"apps/web": ["prod"]}) | {"apps/web/web.yaml": write_deployment()}
EDIT = {"apps/web/web.yaml": write_deployment(replicas=5)}
UPSTREAM = {"README.md": "The pull request needs a merge."}
CHANGES = {"prod: modify Deployment/web"}


async def test_on_a_laptop_and_in_ci(shop: Shop) -> None:
    branches = shop.propose(FILES, EDIT, UPSTREAM)
    for plan in (shop.plan_on_laptop, partial(shop.plan_pull_request, branches)):
        assert list_changes(await plan()) == CHANGES
        for damage in ("emptied", "all deleted"):
            damage_files(shop.directory / "cache" / "checkouts", damage)
            assert list_changes(await plan()) == CHANGES, damage


async def test_on_a_running_server(shop: Shop, database: str) -> None:
    branches = shop.propose(FILES, EDIT, UPSTREAM)
    async with serve_shop(shop, database) as server:
        first = await server.plan(branches)
        (checkouts,) = (shop.directory / "server").rglob("checkouts")
        damage_files(checkouts, "emptied")

        request = {"tag": branches.head}
        response = await server.live.client.post(f"{DEPLOYMENT_PATH}/plan", json=request)
        second = await server.live.wait_for_plan(f"{DEPLOYMENT_PATH}/plan/{response.json()['id']}")

    assert list_changes(first) == CHANGES
    assert second["headline"] == first.document["headline"]
