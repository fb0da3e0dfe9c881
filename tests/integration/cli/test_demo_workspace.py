"""`foretell serve --demo` leaves the user's workspaces alone."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from foretell.cli.demo.server import create_example
from foretell.errors import Conflict
from tests.support.server.live_server import LiveServer, run_server

pytestmark = pytest.mark.slow


@pytest.fixture
async def server(database: str, tmp_path: Path) -> AsyncIterator[LiveServer]:
    async with run_server(database, tmp_path) as server:
        yield server


async def test_a_renamed_example_is_kept(server: LiveServer) -> None:
    await create_example(server.backend)
    renamed = await server.client.put("/v1/workspaces/demo", json={"slug": "mine"})
    await create_example(server.backend)

    paths = (f"/v1/workspaces/{slug}/deployments/storefront" for slug in ("demo", "mine"))
    deployments = [(await server.client.get(path)).raise_for_status().json() for path in paths]
    assert renamed.status_code == 200
    assert deployments[0]["id"] != deployments[1]["id"]


async def test_a_workspace_of_the_same_slug_is_not_overwritten(server: LiveServer) -> None:
    await server.client.put("/v1/workspaces/demo", json={})
    with pytest.raises(Conflict, match="Give it another slug"):
        await create_example(server.backend)
