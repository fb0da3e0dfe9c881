"""Plan a pull request through a server's webhook, and compare that with a pipeline's answer."""

import asyncio
import html
import json
import os
import re
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from foretell.frozen import replace
from foretell.report.markdown.next_steps import NEXT
from tests.support.canary import assert_absent
from tests.support.everyday.plans import Run, Shop
from tests.support.forges.ci_jobs import Branches
from tests.support.forges.git_server import serve_git
from tests.support.forges.github_events import Pull, send_event
from tests.support.server.database import dump_database
from tests.support.server.live_server import LiveServer, run_server
from tests.support.waiting import TIMEOUT

PASSWORD = "git-canary-4f9Qx7Lm2"
DEPLOYMENT_PATH = "/v1/workspaces/shop/deployments/fleet"
FLEET = {
    "name": "fleet",
    "metadata": {"github/owner": "acme", "github/repo": "shop"},
    "repository": {"url": {"env": "SHOP_REPOSITORY"}},
}


@dataclass(frozen=True)
class RepositoryServer:
    """A server that plans a shop's repository with that repository's own inventory."""

    live: LiveServer

    async def plan(self, branches: Branches, policies: Sequence[Any] = ()) -> Run:
        """Open the pull request, and return the API's document and the comment."""
        await self.open_pull_request(branches, policies)
        return await self.read_newest_plan()

    async def open_pull_request(
        self, branches: Branches, policies: Sequence[Any] = (), others: Sequence[Any] = ()
    ) -> None:
        deployments = [FLEET, *others]
        inventory = {"workspace": "shop", "deployments": deployments, "policies": list(policies)}
        (await self.live.apply("shop", json.dumps(inventory))).raise_for_status()
        merge_base = branches.git("merge-base", "main", branches.head)
        self.live.github.add_pull("acme/shop", 7, branches.head).base_sha = merge_base
        event = Pull(sha=branches.head, host="github.example.com").event("opened")
        (await send_event(self.live.client, event)).raise_for_status()

    async def read_newest_plan(self) -> Run:
        """Wait until the check has the conclusion of the newest plan. Its page must agree too."""
        github, client = self.live.github, self.live.client
        await self._wait_until(lambda: bool(github.checks))
        id = (await client.get(f"{DEPLOYMENT_PATH}/plans")).json()["plans"][0]["id"]
        plan = await self.live.wait_for_plan(f"{DEPLOYMENT_PATH}/plan/{id}")
        assert plan["status"] == "completed", plan["message"]
        await self._wait_until(
            lambda: [*github.checks.values()][-1].conclusion == plan["conclusion"]
        )
        markup = await self.live.read_page(f"/w/shop/fleet/plans/{id}")
        page = html.unescape(re.sub("<[^>]*>", "", markup))
        assert plan["headline"].replace("`", "") in page
        assert ("The check fails." in page) is (plan["conclusion"] == "failure")
        return Run(0, plan, page, "".join(item.body for item in github.comments.values()))

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(TIMEOUT):
            while not condition():
                self.live.github.responded.clear()
                await self.live.github.responded.wait()


@asynccontextmanager
async def serve_shop(shop: Shop, database: str) -> AsyncIterator[RepositoryServer]:
    """Run a server with its own cache. It fetches the repository over HTTP, with a password."""
    settings: dict[str, Any] = {
        "validate_objects": os.getenv("FORETELL_VALIDATE_OBJECTS") == "true"
    }
    for name in ("helm", "kustomize", "helmfile", "opa"):
        if path := os.environ.get(f"FORETELL_{name.upper()}"):
            settings[name] = Path(path)
    with serve_git(shop.directory) as address, shop.monkeypatch.context() as patch:
        url = address.replace("//", f"//robot:{PASSWORD}@")
        patch.setenv("SHOP_REPOSITORY", f"{url}/shop/.git")
        # No further push will come.
        patch.setattr(
            "foretell.server.steps.pull_request.step._compute_debounce_delay", lambda *_: None
        )
        async with run_server(database, shop.directory / "server", "acme/shop", **settings) as live:
            yield RepositoryServer(live)
    assert_absent(PASSWORD, dump_database(database) + "".join(shop.capsys.readouterr()))


async def plan_in_both(
    shop: Shop, database: str, branches: Branches, policies: Sequence[Any] = ()
) -> Run:
    """Return a pipeline's answer, after checking that a server gives the same.

    `policies` are those of the server's workspace. The pipeline reads its own from the repository.
    """
    pipeline = await shop.plan_pull_request(branches)
    async with serve_shop(shop, database) as server:
        answer = await server.plan(branches, policies)
    assert _get_common_text(answer.comment) == _get_common_text(pipeline.comment)
    assert (NEXT in answer.comment) == (NEXT in pipeline.comment) == (pipeline.risk == "blocked")
    assert _describe(answer) == _describe(pipeline)
    return replace(pipeline, log=pipeline.log + answer.text + dump_database(database))


def _get_common_text(comment: str) -> str:
    """Leave out the hidden marker, which names the writer, and the steps, which differ."""
    text = re.sub(r"- To allow overrides.*\n", "", comment.partition("\n")[2])
    return re.sub(rf"(?s){re.escape(NEXT)}.*?(?=<details>|<sub>)", "", text)


def _describe(run: Run) -> dict[str, Any]:
    """Return what the JSON says, without ids, times and hashes."""
    answer = {key: run.document[key] for key in ("headline", "conclusion", "risk")}
    answer["ambiguities"] = run.document.get("ambiguities", [])
    for path, file in run.changed_files.items():
        answer[path] = file["coverage"], file["note"], file.get("blocks")
    for plan in run.plans:
        for target in plan["targets"]:
            slug = target.get("deployment", plan["deployment"]["slug"])
            answer[f"{slug}: {target['environmentName']}/{target['resourceName']}"] = [
                [target[key] for key in ("status", "message", "hasChanges", "findings")],
                [(agent["diagnostics"], agent["validations"]) for agent in target["agents"]],
                (target["diff"] or {}).get("raw"),
            ]
    return answer
