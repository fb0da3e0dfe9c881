"""A complete installation, from GitHub events to the comment on the pull request."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path

import pytest

from foretell.model.inputs.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    InventoryItem,
    Resource,
)
from foretell.model.plan import AgentId, DeploymentId, EnvironmentId, Plan, ResourceId, WorkspaceId
from foretell.server.setup import Backend
from foretell.server.store.inventory import Workspace
from foretell.system.ids import new_id
from tests.support.forges.github_events import Pull, make_sha
from tests.support.server.github_app import (
    REPOSITORY,
    InstallationHarness,
    WatchedGithub,
    run_installation,
)
from tests.support.services.github import app_key, serve_github
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


async def put_inventory(backend: Backend) -> None:
    workspace = Workspace(WorkspaceId(new_id()), "shop", "Shop")
    items: list[InventoryItem] = [
        Deployment(
            DeploymentId(new_id()),
            "api",
            "API",
            metadata={
                "github/owner": "acme",
                "github/repo": "shop",
            },
        ),
        Environment(EnvironmentId(new_id()), "production"),
        Resource(ResourceId(new_id()), "eu", "eu"),
        AgentSpec(AgentId(new_id()), "trial", "test-runner", {}),
    ]
    async with backend.store.begin() as tx:
        await tx.put_workspace(workspace)
        await tx.put_items(workspace.id, items)


@pytest.fixture
async def harness(database: str, tmp_path: Path) -> AsyncIterator[InstallationHarness]:
    github, pull = WatchedGithub(), Pull()
    github.add_repository(REPOSITORY).permissions["dora"] = "write"
    github.add_app(77, "foretell", app_key(), owners=["acme"])
    github.add_pull(REPOSITORY, pull.number, pull.sha)
    async with (
        serve_github(github) as address,
        run_installation(database, tmp_path, address) as (
            backend,
            client,
        ),
    ):
        await put_inventory(backend)
        yield InstallationHarness(github, pull, backend, client)


async def test_a_pull_request_is_planned_from_its_first_push_until_it_is_closed(
    harness: InstallationHarness,
) -> None:
    harness.pull.update(seconds=-60, draft=True)  # as if the set-up had taken a minute
    await harness.deliver(harness.pull.event("opened"))
    await harness.wait_until(lambda: harness.is_reported(make_sha(0)))

    await harness.deliver(harness.pull.push(1))
    await harness.wait_until(lambda: harness.is_reported(make_sha(1)))

    by_dora = harness.github.add_comment(REPOSITORY, 7, "dora", "foretell plan -d api")
    by_eve = harness.github.add_comment(REPOSITORY, 7, "eve", "foretell plan")
    for comment in (by_eve, by_dora):
        payload = harness.pull.comment(comment.body, comment.author)
        payload["comment"]["id"] = comment.id
        await harness.deliver(payload, "issue_comment")
    await harness.wait_until(lambda: by_dora.reactions == [("foretell[bot]", "eyes")])
    assert by_eve.reactions == []

    (check,) = [item for item in harness.github.checks.values() if item.head_sha == make_sha(1)]
    assert len(await list_plans(harness)) == 3
    await harness.deliver(harness.pull.rerun_check(check.external_id), "check_run")
    await poll_until(lambda: has_plans(harness, 4, "completed"))

    harness.pull.update(state="closed")
    await harness.deliver(harness.pull.event("closed"))
    await poll_until(lambda: has_no_pull_request_plans(harness))
    assert len(harness.list_own_comments()) == 1
    checks = harness.github.checks.values()  # the last report may still be queued
    await harness.wait_until(lambda: {item.status for item in checks} == {"completed"})


async def list_plans(harness: InstallationHarness) -> Sequence[Plan]:
    """Return all plans, newest first."""
    async with harness.backend.store.begin() as tx:
        (workspace,) = await tx.list_workspaces()
        (deployment,) = (await tx.get_inventory(workspace.id)).deployments
        return await tx.list_plans(workspace.id, deployment.id, "", 10)


async def has_plans(harness: InstallationHarness, number: int, status: str) -> bool:
    plans = await list_plans(harness)
    return len(plans) == number and plans[0].status == status


async def has_no_pull_request_plans(harness: InstallationHarness) -> bool:
    async with harness.backend.store.begin() as tx:
        return not await tx.list_plans_of_pull_request("acme", "shop", 7)


async def poll_until(condition: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(TIMEOUT):
        while not await condition():
            await asyncio.sleep(0.02)  # the query locks rows that the worker needs
