"""Repeated, outdated and invalid overrides."""

import asyncio
import re
from html import unescape
from typing import Any

import pytest

from tests.support.server.fleet import PULL_REQUEST, Fleet, get_page_path
from tests.support.server.pages import NEXT_PUSH, find_target

pytestmark = pytest.mark.slow

FORM = {"rule": "memory-limits", "reason": "load test"}


async def read_log(fleet: Fleet) -> Any:
    response = await fleet.api.client("admin").get("/v1/workspaces/shop/overrides")
    return response.json()["overrides"]


async def test_a_double_click_is_recorded_once(fleet: Fleet) -> None:
    client, path = await fleet.sign_in(), await fleet.plan()

    clicks = await asyncio.gather(*(client.post(f"{path}/overrides", data=FORM) for _ in range(2)))

    assert [response.status_code for response in clicks] == [303, 303]
    (entry,) = await read_log(fleet)
    url = f"/v1/workspaces/shop/deployments/storefront/plan/{entry['planId']}/overrides"
    repeated = (await fleet.api.client("admin").post(url, json=FORM)).json()
    assert (repeated["id"], repeated["blocks"]) == (entry["id"], False)
    assert await read_log(fleet) == [entry]


async def test_an_override_of_further_targets_is_no_repetition(fleet: Fleet) -> None:
    await fleet.put_clusters({"eu-west-01": "no limit"})
    client, path = await fleet.sign_in(), await fleet.plan()

    counts = []
    for target in ("production/eu-west-01", "", "production/eu-central-02"):
        await client.post(f"{path}/overrides", data=FORM | {"target": target})
        counts.append(len(await read_log(fleet)))

    assert counts == [1, 2, 2]


async def test_a_superseded_plan_points_to_the_new_one(fleet: Fleet) -> None:
    client, path = await fleet.sign_in(), await fleet.plan(github=PULL_REQUEST)
    newer = await fleet.submit(github=NEXT_PUSH)

    response = await client.post(f"{path}/overrides", data=FORM)

    assert response.status_code == 409
    assert f"review and override plan {newer.id}" in response.text
    assert f'href="{get_page_path(newer)}"' in response.text
    assert await read_log(fleet) == []


async def read_denial(fleet: Fleet, path: str) -> str:
    """Return the HTML of the denied target's dialog, without the page behind it."""
    client = await fleet.sign_in()
    group = await find_target(client, path, "eu-central-02")
    return unescape((await client.get(f"{path}/dialog?group={group}")).text)


async def post_overrides(fleet: Fleet, path: str) -> set[int]:
    """Override on the page and through the API, and return the statuses."""
    url = f"/v1/workspaces/shop/deployments/storefront/plan/{path.rpartition('/')[2]}/overrides"
    from_page = await (await fleet.sign_in()).post(f"{path}/overrides", data=FORM)
    from_api = await fleet.api.client("admin").post(url, json=FORM)
    return {from_page.status_code, from_api.status_code}


async def test_an_older_commit_is_not_overridden(fleet: Fleet) -> None:
    path = await fleet.plan(github=PULL_REQUEST)
    await fleet.plan(github=NEXT_PUSH, resource_selector='resource.name == "stage-02"')

    dialog = await read_denial(fleet, path)
    assert "This plan is for an older commit" in dialog
    assert "You can't override this denial here" in dialog
    assert "/overrides" not in dialog
    assert await post_overrides(fleet, path) == {409}
    assert await read_log(fleet) == []
    assert "/retries" not in (await (await fleet.sign_in()).get(path)).text


async def test_a_target_is_overridden_only_in_the_plan_that_decides_it(fleet: Fleet) -> None:
    path = await fleet.plan(github=PULL_REQUEST)
    await fleet.plan(github=PULL_REQUEST, resource_selector='resource.name == "stage-02"')
    assert "/overrides" in await read_denial(fleet, path)

    newer = await fleet.plan(
        github=PULL_REQUEST, resource_selector='resource.name == "eu-central-02"'
    )

    dialog = await read_denial(fleet, path)
    assert f'decides this target. <a href="{newer.rpartition("/")[2]}"' in dialog
    assert "/overrides" not in dialog
    assert await post_overrides(fleet, path) == {409}
    assert await post_overrides(fleet, newer) == {201, 303}


async def test_a_blank_reason_links_back_to_the_dialog(fleet: Fleet) -> None:
    client, path = await fleet.sign_in(), await fleet.plan()
    query = f"?layout=split&group={await find_target(client, path, 'eu-central-02')}"

    response = await client.post(f"{path}/overrides{query}", data=FORM | {"reason": "  "})

    assert response.status_code == 422
    (link,) = re.findall(r'href="([^"]+)">Back to the plan', response.text)
    assert unescape(link) == path + query
