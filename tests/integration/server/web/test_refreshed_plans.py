"""The pages of a pull request that the server has planned again on its own."""

import re
from collections.abc import AsyncIterator

import pytest

from foretell.server.web import lists
from tests.support.forges.github_events import Pull, send_event
from tests.support.server.fleet import SAME_ORIGIN
from tests.support.server.stepped_server import SteppedServer, open_stepped_server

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
