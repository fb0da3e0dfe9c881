"""The home page lists the open pull requests."""

import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from foretell.frozen import replace
from foretell.model.roles import Role
from foretell.server.auth.tokens import Grant, create_token
from tests.support.server.hosted_repository import (
    HostedRepository,
    host_repository,
    make_config_map,
)

pytestmark = pytest.mark.slow

CHANGE = {"app/theme.yaml": make_config_map("theme", "blue")}


@pytest.fixture
async def shop(database: str, tmp_path: Path) -> AsyncIterator[HostedRepository]:
    files = {"app/theme.yaml": make_config_map("theme")}
    async with host_repository(database, tmp_path, files, github_drafts=False) as shop:
        await shop.apply_agent("manifests", {"path": "app"})
        yield shop


async def read_rows(shop: HostedRepository) -> list[str]:
    await shop.wait_for_events()
    page = await shop.server.read_page("/")
    rows = re.findall(r"(?s)<tr>\s+<td.*?</tr>", page)
    return sorted(" ".join(re.sub(r"<time.*</time>|<[^>]*>", "", row).split()) for row in rows)


async def test_each_row_has_title_author_headline_and_status(shop: HostedRepository) -> None:
    change = await shop.open(CHANGE, title="A")
    broken = await shop.open({"app/theme.yaml": "{"}, title="B")
    await shop.open({"README.md": "Shop"}, title="C <script>", draft=True)
    for sha in (change.sha, broken.sha, await shop.enqueue(change)):
        await shop.wait_for_check(sha)

    passed, blocked, draft = await read_rows(shop)

    assert re.fullmatch(r"A acme/shop#1 by octocat .* red → blue.* Passed", passed)
    assert blocked.endswith("Blocked")
    assert re.fullmatch(r"C &lt;script&gt; .* ready for review Not planned", draft)
    link, *_ = re.findall(r'href="([^"]*/plans/[^"]*)"', await shop.server.read_page("/"))
    assert "acme/shop#" in await shop.server.read_page(link)


async def test_a_row_follows_its_pull_request(shop: HostedRepository) -> None:
    pull = await shop.open(CHANGE, draft=True)

    pull.update(title="Renamed")
    await shop.announce(pull, "edited", changes={"title": {"from": "Old"}})
    assert [row.split()[0] for row in await read_rows(shop)] == ["Renamed"]

    pull.update(state="closed")
    await shop.announce(pull, "closed")
    assert await read_rows(shop) == []


async def test_other_workspaces_do_not_see_a_pull_request(shop: HostedRepository) -> None:
    await shop.open(CHANGE, draft=True)
    assert await read_rows(shop)

    other = (await shop.server.client.put("/v1/workspaces/other", json={"name": "Other"})).json()
    store = shop.server.backend.store
    token, _ = await create_token(store, store.clock, Grant("kim", Role.VIEWER, other["id"]))

    assert await read_rows(replace(shop, server=replace(shop.server, token=token))) == []
