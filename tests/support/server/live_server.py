"""A whole server with its worker and the installed agents, beside a stand-in for GitHub."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from foretell.model.roles import Role
from foretell.server.auth.tokens import Grant, create_token
from foretell.server.setup import Backend
from tests.support.paths import ROOT
from tests.support.server.github_app import WatchedGithub, run_installation
from tests.support.services.github import app_key, serve_github
from tests.support.waiting import TIMEOUT
from tests.support.walkthrough import matches_output

_GENERATED = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\dT[\d:.]+Z")


@dataclass
class LiveServer:
    """A running server. `client` sends `token`, which is an admin's."""

    client: httpx.AsyncClient
    token: str
    github: WatchedGithub
    backend: Backend

    async def apply(self, workspace: str, inventory: str) -> httpx.Response:
        """Create the workspace, and send it an inventory."""
        await self.client.put(f"/v1/workspaces/{workspace}", json={"name": workspace})
        path, headers = (
            f"/v1/workspaces/{workspace}/inventory",
            {"Content-Type": "application/yaml"},
        )
        return await self.client.put(path, content=inventory, headers=headers)

    async def plan(self, deployment: str, request: dict[str, Any]) -> dict[str, Any]:
        """Request a plan for the deployment at this path, and return it once it has ended."""
        response = await self.client.post(f"{deployment}/plan", json=request)
        assert response.is_success, response.text
        return await self.wait_for_plan(f"{deployment}/plan/{response.json()['id']}")

    async def wait_for_plan(self, path: str) -> dict[str, Any]:
        async with asyncio.timeout(TIMEOUT):
            while True:
                plan: dict[str, Any] = (await self.client.get(path)).json()
                if plan["status"] != "computing":
                    return plan
                await asyncio.sleep(0.1)

    async def wait_for_report(self, comment_count: int = 1) -> tuple[str, set[str | None]]:
        """Return the comment and the conclusions of the checks, once all of them are final."""
        github = self.github
        async with asyncio.timeout(TIMEOUT):
            while True:
                conclusions = {check.conclusion for check in github.checks.values()}
                text = "".join(comment.body for comment in github.comments.values())
                has_comments = len(github.comments) >= comment_count
                is_final = has_comments and not re.search(
                    "(?i)computing|planning|finding the", text
                )
                if is_final and conclusions and None not in conclusions:
                    return text, conclusions
                github.responded.clear()
                await github.responded.wait()

    async def read_page(self, path: str) -> str:
        """Return the HTML of a page."""
        async with self._sign_in() as browser:
            return (await browser.get(path)).raise_for_status().text

    async def submit_form(self, path: str) -> None:
        async with self._sign_in() as browser:
            response = await browser.post(path)
            assert response.is_redirect, response.text

    @asynccontextmanager
    async def _sign_in(self) -> AsyncIterator[httpx.AsyncClient]:
        headers = {"Sec-Fetch-Site": "same-origin"}
        async with httpx.AsyncClient(
            base_url=self.client.base_url, timeout=TIMEOUT, headers=headers
        ) as browser:
            await browser.post("/login", data={"token": self.token})
            yield browser


@asynccontextmanager
async def run_server(
    database: str, directory: Path, repository: str = "acme/shop", **settings: Any
) -> AsyncIterator[LiveServer]:
    """Run a server whose GitHub App is installed for `repository`."""
    github = WatchedGithub()
    github.add_repository(repository)
    github.add_app(77, "foretell", app_key(), owners=[repository.partition("/")[0]])
    defaults = {
        "cache_dir": directory / "cache",
        "private_hosts": ("127.0.0.1",),
        "validate_objects": False,
    }
    async with (
        serve_github(github) as address,
        run_installation(database, directory, address, **defaults | settings) as (backend, client),
    ):
        token, _ = await create_token(
            backend.store, backend.clock, Grant("admin", Role.ADMIN, None)
        )
        client.headers["Authorization"] = f"Bearer {token}"
        yield LiveServer(client, token, github, backend)


def read_example(name: str) -> str:
    """Return the inventory for one of the examples of RFC 0004."""
    return (ROOT / "examples" / "rfc-0004" / f"{name}.yaml").read_text()


def read_code_block(page: str, words: str) -> str:
    """Return the only code block of a page in docs/ that has these words."""
    blocks: list[str] = re.findall(
        r"```\w+\n(.*?)```", (ROOT / "docs" / page).read_text(), re.DOTALL
    )
    (block,) = [block for block in blocks if words in block]
    return block


def matches_server_output(printed: str, output: str) -> bool:
    """Return whether a page's block shows this output. UUIDs, times and commit ids may differ."""
    return matches_output(
        _GENERATED.sub("ID", printed).strip(), _GENERATED.sub("ID", output).strip()
    )
