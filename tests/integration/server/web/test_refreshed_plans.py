"""The pages of a pull request that the server has planned again on its own."""

import re
from collections.abc import AsyncIterator

import pytest

from foretell.server.web import lists
from tests.support.forges.github_events import Pull, send_event
from tests.support.server.fleet import SAME_ORIGIN
from tests.support.server.pages import find_target
from tests.support.server.stepped_server import REPOSITORY, SteppedServer, open_stepped_server

pytestmark = pytest.mark.slow


SHA = Pull().sha


@pytest.fixture
async def server(database: str) -> AsyncIterator[SteppedServer]:
    """A server with a denied pull request. Its client is signed in, and follows redirects."""
    async with open_stepped_server(database, checks_limit=20) as server:
        await server.put_policy([(SHA, ("web", "production"))])
        await open_pull(server, Pull(labels=("plan",)))

        client = server.client
        client.follow_redirects = True
        client.headers.update(SAME_ORIGIN)
        await client.post("/login", data={"token": client.headers["Authorization"].split()[1]})
        yield server


async def open_pull(server: SteppedServer, pull: Pull) -> None:
    server.update_pull(pull, ("web/values.yaml",))
    await send_event(server.client, pull.event("labeled", label={"name": "plan"}))
    await server.drain()


async def refresh(server: SteppedServer, count: int) -> None:
    """Change the inventory `count` times, without changing any result."""
    for number in range(count):
        await server.call("PUT", "environments/lab", {"metadata": {"rack": str(number)}})
        await server.drain()


async def test_refreshes_do_not_fill_the_list_of_plans(
    server: SteppedServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lists, "PAGE_SIZE", 6)
    await open_pull(server, Pull(labels=("plan",), number=99, sha="9" * 40))
    await refresh(server, 3)
    ids = [plan["id"] for _, plan in await server.list_webhook_plans()]

    page = (await server.client.get("/w/team/web")).text
    assert re.findall(r'/plans/([^"]+)', page) == ids[:2] + ids[-2:]
    assert page.count(">refresh<") == 2

    (link,) = re.findall(r'href="([^"]+)">Show all refreshes', page)
    page = (await server.client.get(f"/w/team/web{link}")).text
    assert re.findall(r'/plans/([^"]+)', page) == ids[:6]


def read_linked_path(server: SteppedServer) -> str:
    """Return the page of the plan that GitHub shows."""
    (comment,) = server.github.list_comments(REPOSITORY, Pull().number)
    (plan_id,) = re.findall(r"policy override (\S+)", comment.body)
    return f"/w/team/web/plans/{plan_id}"


async def find_denial(server: SteppedServer) -> str:
    """Return the URL of the denied target's dialog."""
    path = read_linked_path(server)
    return f"{path}?group={await find_target(server.client, f'{path}?show=blocked', 'r00')}"


async def submit_override(server: SteppedServer, page: str) -> None:
    (action,) = re.findall(r'action="([^"]+/overrides[^"]*)"', page)
    (target,) = re.findall(r'<option value="([^"]+)">On ', page)
    form = {"rule": "list", "reason": "intended", "target": target}
    (await server.client.post(action, data=form)).raise_for_status()
    await server.drain()


async def test_the_link_on_github_opens_an_equal_refresh(server: SteppedServer) -> None:
    denial_url = await find_denial(server)
    await refresh(server, 2)

    page = (await server.client.get(read_linked_path(server))).raise_for_status()
    assert not re.search("out of date|outdated", page.text)

    page = await server.client.get(f"{denial_url}&layout=split")
    assert page.url.params["layout"] == "split"
    await submit_override(server, page.text)
    assert server.read_checks(SHA)["foretell / plan"] == "neutral"


async def test_a_denial_can_be_overridden_during_a_refresh(server: SteppedServer) -> None:
    await server.call("PUT", "environments/lab", {"metadata": {"rack": "1"}})
    while len(await server.list_webhook_plans()) == 1:
        assert await server.run_job()

    page = await server.client.get(await find_denial(server))
    await submit_override(server, page.text)
    assert server.read_checks(SHA)["foretell / plan"] == "neutral"


async def test_a_plan_keeps_its_page_once_the_result_differs(server: SteppedServer) -> None:
    denial_url = await find_denial(server)
    await refresh(server, 1)
    await server.put_policy([])
    await server.drain()

    page = await server.client.get(denial_url, follow_redirects=False)
    assert "out of date" in page.text
    assert "/overrides" not in page.text
