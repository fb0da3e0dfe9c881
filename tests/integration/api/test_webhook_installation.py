"""A complete installation, from GitHub events to the comment on the pull request."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest
from pydantic import SecretStr

from foretell.domain.inventory import AgentSpec, Deployment, Environment, Resource
from foretell.domain.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    Plan,
    ResourceId,
    WorkspaceId,
)
from foretell.kit.clock import RandomIds, SystemClock
from foretell.ports import Workspace
from foretell.ports.rows import InventoryItem
from foretell.settings import Settings
from foretell.wiring.server import Backend, open_backend, serve_api
from tests.integration.api.github_events import SECRET, Pull, send, sha_of
from tests.integration.api.harness import TIMEOUT
from tests.services.github import Comment, FakeGithub, app_key, serve_github
from tests.services.github.request import Response

REPOSITORY = "acme/shop"


class WatchedGithub(FakeGithub):
    """A stand-in for GitHub that signals each response."""

    def __init__(self) -> None:
        super().__init__(SystemClock())
        self.answered = asyncio.Event()

    async def respond(self, *call: Any) -> Response:
        answer = await super().respond(*call)
        self.answered.set()
        return answer


@dataclass
class ApiHarness:
    """Foretell with an App on GitHub, and a pull request."""

    github: WatchedGithub
    pull: Pull
    backend: Backend
    client: httpx.AsyncClient

    async def happens(self, event: Mapping[str, Any], name: str = "pull_request") -> None:
        """Change the pull request, and send the event."""
        existing = self.github.pulls[(self.github.repo(REPOSITORY).id, self.pull.number)]
        existing.sha, existing.state, existing.draft = (
            self.pull.sha,
            self.pull.state,
            self.pull.draft,
        )
        answer = await send(self.client, event, name)
        assert answer.status_code == 202, answer.text

    async def until(self, holds: Callable[[], bool]) -> None:
        """Wait for a condition, and check it after each response of GitHub."""
        async with asyncio.timeout(TIMEOUT):
            while not holds():
                self.github.answered.clear()
                await self.github.answered.wait()

    def own_comments(self) -> list[Comment]:
        return [item for item in self.github.comments.values() if item.author == "foretell[bot]"]

    def shows(self, sha: str) -> bool:
        """Return whether the comment and the check of the head are complete."""
        ended = [
            item for item in self.github.checks.values() if item.head_sha == sha and item.conclusion
        ]
        bodies = [item.body for item in self.own_comments()]
        return (
            bool(ended) and len(bodies) == 1 and "of 1 target" in bodies[0] and sha[:7] in bodies[0]
        )


async def fill(backend: Backend) -> None:
    ids = RandomIds()
    workspace = Workspace(WorkspaceId(ids.new()), "shop", "Shop")
    items: list[InventoryItem] = [
        Deployment(
            DeploymentId(ids.new()),
            "api",
            "API",
            metadata={
                "github/owner": "acme",
                "github/repo": "shop",
            },
        ),
        Environment(EnvironmentId(ids.new()), "production"),
        Resource(ResourceId(ids.new()), "eu", "eu"),
        AgentSpec(AgentId(ids.new()), "trial", "test-runner", {}),
    ]
    async with backend.store.begin() as tx:
        await tx.put_workspace(workspace)
        await tx.put_items(workspace.id, items)


@pytest.fixture
async def site(database: str, tmp_path: Path) -> AsyncIterator[ApiHarness]:
    github, pull = WatchedGithub(), Pull()
    github.add_repository(REPOSITORY).permissions["dora"] = "write"
    github.add_app(77, "foretell", app_key(), owners=["acme"])
    github.add_pull(REPOSITORY, pull.number, pull.sha)
    async with (
        serve_github(github) as address,
        installed(database, tmp_path, address) as (
            backend,
            client,
        ),
    ):
        await fill(backend)
        yield ApiHarness(github, pull, backend, client)


@asynccontextmanager
async def installed(
    database: str, folder: Path, github: str
) -> AsyncIterator[tuple[Backend, httpx.AsyncClient]]:
    settings = Settings(
        database_url=SecretStr(database),
        data_dir=folder,
        port=0,
        github_app_id="77",
        github_private_key=SecretStr(app_key()),
        github_api_url=github,
        github_webhook_secret=SecretStr(SECRET.decode()),
        github_drafts=True,
    )
    async with open_backend(settings) as backend, serve_api(backend) as address:
        queue = backend.make_queue()
        working = asyncio.create_task(queue.run())
        async with httpx.AsyncClient(base_url=address, timeout=TIMEOUT) as client:
            yield backend, client
        await queue.stop()
        await working


async def test_a_pull_request_is_planned_from_its_first_push_until_it_is_closed(
    site: ApiHarness,
) -> None:
    site.pull.draft = True
    await site.happens(site.pull.event("opened"))
    await site.until(lambda: site.shows(sha_of(0)))

    await site.happens(site.pull.push(1))
    await site.until(lambda: site.shows(sha_of(1)))

    by_dora = site.github.add_comment(REPOSITORY, 7, "dora", "foretell plan -d api")
    by_eve = site.github.add_comment(REPOSITORY, 7, "eve", "foretell plan")
    for comment in (by_eve, by_dora):
        payload = site.pull.comment(comment.body, comment.author)
        payload["comment"]["id"] = comment.id
        await site.happens(payload, "issue_comment")
    await site.until(lambda: by_dora.reactions == [("foretell[bot]", "eyes")])
    assert by_eve.reactions == []

    (check,) = [item for item in site.github.checks.values() if item.head_sha == sha_of(1)]
    assert len(await plans(site)) == 3
    await site.happens(site.pull.check(check.external_id), "check_run")
    await eventually(lambda: has_plans(site, 4, "completed"))

    site.pull.later(state="closed")
    await site.happens(site.pull.event("closed"))
    await eventually(lambda: is_forgotten(site))
    assert len(site.own_comments()) == 1
    assert {item.status for item in site.github.checks.values()} == {"completed"}


async def plans(site: ApiHarness) -> Sequence[Plan]:
    """Return all plans, newest first."""
    async with site.backend.store.begin() as tx:
        (workspace,) = await tx.list_workspaces()
        (deployment,) = (await tx.get_inventory(workspace.id)).deployments
        return await tx.list_plans(workspace.id, deployment.id, "", 10)


async def has_plans(site: ApiHarness, number: int, status: str) -> bool:
    result = await plans(site)
    return len(result) == number and result[0].status == status


async def is_forgotten(site: ApiHarness) -> bool:
    async with site.backend.store.begin() as tx:
        return not await tx.list_plans_of_pull_request("acme", "shop", 7)


async def eventually(holds: Callable[[], Awaitable[bool]]) -> None:
    """Check the database until the condition is true."""
    async with asyncio.timeout(TIMEOUT):
        while not await holds():
            await asyncio.sleep(0)
