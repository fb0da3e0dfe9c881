"""A complete installation, from GitHub events to the comment on the pull request."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest
from pydantic import SecretStr

from foretell.engine.store.rows import Workspace
from foretell.model.inventory import AgentSpec, Deployment, Environment, InventoryItem, Resource
from foretell.model.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    Plan,
    ResourceId,
    WorkspaceId,
)
from foretell.server.setup import Backend, open_backend, serve_api
from foretell.system.clock import SystemClock
from foretell.system.ids import new_id
from foretell.system.settings.agents import make_settings_model
from tests.support.forges.github_events import SECRET, Pull, make_sha, send_event
from tests.support.services.github import Comment, FakeGithub, app_key, serve_github
from tests.support.services.github.request import Response
from tests.support.waiting import TIMEOUT

REPOSITORY = "acme/shop"


class WatchedGithub(FakeGithub):
    """A stand-in for GitHub that signals each response."""

    def __init__(self) -> None:
        super().__init__(SystemClock())
        self.responded = asyncio.Event()

    async def respond(self, *call: Any) -> Response:
        response = await super().respond(*call)
        self.responded.set()
        return response


@dataclass
class InstallationHarness:
    """Foretell with an App on GitHub, and a pull request."""

    github: WatchedGithub
    pull: Pull
    backend: Backend
    client: httpx.AsyncClient

    async def deliver(self, event: Mapping[str, Any], name: str = "pull_request") -> None:
        """Change the pull request, and send the event."""
        existing = self.github.pulls[(self.github.repo(REPOSITORY).id, self.pull.number)]
        existing.sha, existing.state, existing.draft = (
            self.pull.sha,
            self.pull.state,
            self.pull.draft,
        )
        # GitHub has one clock for its events and its API. With two, an event can seem outdated.
        existing.updated_at = self.pull.at
        response = await send_event(self.client, event, name)
        assert response.status_code == 202, response.text

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        """Wait for a condition, and check it after each response of GitHub."""
        async with asyncio.timeout(TIMEOUT):
            while not condition():
                self.github.responded.clear()
                await self.github.responded.wait()

    def list_own_comments(self) -> list[Comment]:
        return [item for item in self.github.comments.values() if item.author == "foretell[bot]"]

    def is_reported(self, sha: str) -> bool:
        """Return whether the comment and the check of the head are complete."""
        completed_checks = [
            item for item in self.github.checks.values() if item.head_sha == sha and item.conclusion
        ]
        bodies = [item.body for item in self.list_own_comments()]
        return (
            bool(completed_checks)
            and len(bodies) == 1
            and re.search("Foretell: .* changes?", bodies[0]) is not None
            and sha[:7] in bodies[0]
        )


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


@asynccontextmanager
async def run_installation(
    database: str, folder: Path, github: str, **more_settings: Any
) -> AsyncIterator[tuple[Backend, httpx.AsyncClient]]:
    settings = make_settings_model()(
        database_url=SecretStr(database),
        data_dir=folder,
        port=0,
        github_app_id="77",
        github_private_key=SecretStr(app_key()),
        github_api_url=github,
        github_webhook_secret=SecretStr(SECRET.decode()),
        **{"github_drafts": True} | more_settings,
    )
    async with open_backend(settings) as backend, serve_api(backend) as address:
        queue = backend.make_queue()
        worker = asyncio.create_task(queue.run())
        # On a busy machine, the server can close an idle connection just as it's reused.
        limits = httpx.Limits(max_keepalive_connections=0)
        async with httpx.AsyncClient(base_url=address, timeout=TIMEOUT, limits=limits) as client:
            yield backend, client
        await queue.stop()
        await worker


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
