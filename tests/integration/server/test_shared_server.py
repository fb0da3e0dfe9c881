"""Several workspaces on one server, some of whose git hosts never answer."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from foretell.kubernetes.argocd.server.agent import ArgoCdAgent
from tests.support.forges.git_server import SilentHost
from tests.support.server.installation import make_git_inventory, make_inventory
from tests.support.server.live_server import LiveServer, run_server

pytestmark = pytest.mark.slow


@pytest.fixture
async def host() -> AsyncIterator[SilentHost]:
    async with SilentHost() as host:
        yield host


@pytest.fixture
async def server(database: str, tmp_path: Path) -> AsyncIterator[LiveServer]:
    async with run_server(database, tmp_path, worker_concurrency=16) as server:
        yield server


async def start_plan(server: LiveServer, inventory: dict[str, Any], tag: str = "a" * 40) -> str:
    """Request a plan of the deployment `web`, and return its path."""
    workspace = inventory["workspace"]
    (await server.apply(workspace, json.dumps(inventory))).raise_for_status()
    path = f"/v1/workspaces/{workspace}/deployments/web/plan"
    response = await server.client.post(path, json={"tag": tag}, headers={"Prefer": "wait=0"})
    return f"{path}/{response.raise_for_status().json()['id']}"


async def cancel(server: LiveServer, plan: str) -> None:
    (await server.client.delete(plan)).raise_for_status()


async def test_two_stuck_workspaces_leave_room_for_a_third(
    server: LiveServer, host: SilentHost
) -> None:
    first = await start_plan(server, make_git_inventory("first", host.url, targets=20))
    await host.wait_for_connections(12)
    second = await start_plan(server, make_git_inventory("second", host.url, targets=20))
    await host.wait_for_connections(15)

    third = await server.wait_for_plan(await start_plan(server, make_inventory()))

    assert third["status"] == "completed"
    assert host.connection_count == 15
    await cancel(server, first)
    await cancel(server, second)
    await host.wait_for_connections(0)


@pytest.mark.parametrize("step", ["fan_out", "invoke"])
async def test_git_stops_with_its_plan(server: LiveServer, host: SilentHost, step: str) -> None:
    inventory = make_git_inventory("shop", host.url, targets=1)
    if step == "fan_out":
        deployment = {"name": "web", "repository": {"url": f"{host.url}/shop.git"}}
        inventory = {"workspace": "shop", "deployments": [deployment]}
    plan = await start_plan(server, inventory)
    await host.wait_for_connections(1)

    await cancel(server, plan)

    await host.wait_for_connections(0)
    assert (await server.wait_for_plan(plan))["reason"] == "cancelled"


async def test_argo_cd_stops_without_waiting_for_the_cleanup(
    server: LiveServer, host: SilentHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It plans between the calls of `invoke`, and another worker may get the cleanup."""
    monkeypatch.setenv("ARGOCD_TOKEN", "token-of-argo-cd")
    monkeypatch.setattr(ArgoCdAgent, "abandon", AsyncMock())
    source = {
        "repoURL": "https://git.example.com/shop.git",
        "path": "app",
        "targetRevision": "{{ version.tag }}",
    }
    spec = {"project": "default", "destination": {"name": "eu"}, "source": source}
    template = {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"name": "web"},
        "spec": spec,
    }
    config = {"serverUrl": host.url, "apiKey": {"env": "ARGOCD_TOKEN"}, "template": template}
    agents = [{"name": "argo", "type": "argo-cd", "config": config}]
    plan = await start_plan(server, make_inventory(targets=1) | {"jobAgents": agents})
    await host.wait_for_connections(1)

    await cancel(server, plan)

    async with asyncio.timeout(20):  # less than a request's own timeout
        await host.wait_for_connections(0)
