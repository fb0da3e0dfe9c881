"""Requests arrive in any order, and only the pull request's head supersedes other commits."""

import re
from collections.abc import AsyncIterator
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import PlanId
from foretell.server.steps.submit import Submission
from foretell.server.store.queue import Step
from foretell.system.git.versions import GitSource
from foretell.testing.scripted import ScriptedAgent
from tests.support.server.stepped_server import REPOSITORY, SteppedServer, open_stepped_server
from tests.support.services.github import Fault

pytestmark = pytest.mark.slow
OLD, HEAD, NEXT = "1" * 40, "2" * 40, "3" * 40
MERGE, NEXT_MERGE = "a" * 40, "b" * 40
ADVICE = "`github.event.pull_request.head.sha`"


class GitAgent(ScriptedAgent):
    """Takes the tag for the revision. Its requests are detached until their fan-out."""

    source_keys = ("revision",)

    async def find_git_source(self, context: DispatchContext) -> GitSource | None:
        return GitSource(None, Path(), context.side.version.tag)


@pytest.fixture(params=[ScriptedAgent, GitAgent])
async def server(database: str, request: pytest.FixtureRequest) -> AsyncIterator[SteppedServer]:
    async with open_stepped_server(database, 20, request.param()) as server:
        server.github.add_pull(REPOSITORY, 7, HEAD)
        server.github.repo(REPOSITORY).parents[OLD] = ["0" * 40]
        headers = {"Sec-Fetch-Site": "same-origin"}
        await server.client.post("/login", data={"token": server.token}, headers=headers)
        yield server


async def request_plan(server: SteppedServer, sha: str, **fields: str) -> str:
    github = {"owner": "acme", "repo": "shop", "sha": sha, "prNumber": 7}
    body = {"tag": sha, "github": github, **fields}
    return str((await server.call("POST", "deployments/web/plan", body))["id"])


async def read_plan(server: SteppedServer, id: str) -> Any:
    return await server.call("GET", f"deployments/web/plan/{id}")


async def read_outcome(server: SteppedServer, id: str) -> tuple[str, str]:
    plan = await read_plan(server, id)
    return plan.get("reason") or plan["status"], plan["delivery"]["status"]


async def read_page(server: SteppedServer, path: str) -> str:
    return (await server.client.get(path)).raise_for_status().text


def get_lifetime(plan: Any) -> timedelta:
    return datetime.fromisoformat(plan["expiresAt"]) - datetime.fromisoformat(plan["createdAt"])


def assert_shows(server: SteppedServer, planned: str, head: str = HEAD) -> None:
    (comment,) = server.github.list_comments(REPOSITORY, 7)
    assert planned in comment.body
    assert "Computing" not in comment.body
    assert set(server.read_checks(head).values()) == {"neutral"}


@pytest.mark.parametrize("head_is", ["queued", "started", "finished"])
async def test_a_late_request_for_an_older_commit_changes_nothing(
    server: SteppedServer, head_is: str
) -> None:
    head = await request_plan(server, HEAD)
    if head_is != "queued":
        await (server.start_plans() if head_is == "started" else server.drain())

    late = await request_plan(server, OLD)
    await server.drain()

    assert await read_outcome(server, head) == ("completed", "posted")
    assert await read_outcome(server, late) == ("completed", "skipped")
    assert ADVICE not in (await read_plan(server, late))["delivery"]["message"]
    assert get_lifetime(await read_plan(server, head)) == timedelta(days=14)
    assert_shows(server, HEAD)


@pytest.mark.parametrize("is_reported", [False, True])
async def test_the_pages_ignore_an_unconfirmed_plan(
    server: SteppedServer, is_reported: bool
) -> None:
    head = await request_plan(server, HEAD)
    await server.drain()

    late = await request_plan(server, OLD)
    await server.engine.take_jobs(Step.REPORT)
    await (server.drain() if is_reported else server.tasks.fan_out(late))

    assert "out of date" not in await read_page(server, f"/w/team/web/plans/{head}")
    for path in ("/", "/w/team/pulls/acme/shop/7"):
        assert set(re.findall(r"/plans/([\w-]+)", await read_page(server, path))) == {head}


async def test_the_head_supersedes_once_it_is_confirmed(server: SteppedServer) -> None:
    first = await request_plan(server, HEAD)
    await server.start_plans()
    server.github.push(REPOSITORY, 7, NEXT)

    await request_plan(server, NEXT)
    assert await read_outcome(server, first) == ("computing", "pending")
    await server.start_plans()

    assert (await read_plan(server, first))["reason"] == "superseded"
    await server.drain()
    assert set(server.read_checks(HEAD).values()) == {"cancelled"}
    assert_shows(server, NEXT, head=NEXT)


async def test_a_superseded_result_shows_its_new_expiry(server: SteppedServer) -> None:
    first = await request_plan(server, HEAD)
    await server.drain()
    before = await read_plan(server, first)

    await request_plan(server, HEAD)
    await server.drain()

    after = await read_plan(server, first)
    assert get_lifetime(after) < timedelta(hours=2)
    assert after | {"expiresAt": before["expiresAt"]} == before


async def test_without_credentials_the_last_request_wins(server: SteppedServer) -> None:
    server.app.state.services = replace(server.app.state.services, github_host=None)
    head = await request_plan(server, HEAD)

    await request_plan(server, OLD)

    assert (await read_plan(server, head))["reason"] == "superseded"


@pytest.mark.parametrize("is_confirmed_late", [False, True])
async def test_a_push_is_compared_with_the_previous_head(
    server: SteppedServer, is_confirmed_late: bool
) -> None:
    head = await request_plan(server, HEAD)
    if is_confirmed_late:
        for step in (Step.FAN_OUT, Step.INVOKE, Step.SETTLE):
            for job in await server.engine.take_jobs(step):
                await server.tasks.get_handlers()[step](job.id)
        assert await read_outcome(server, head) == ("completed", "pending")
    await server.drain()
    await request_plan(server, OLD)
    await server.drain()

    server.github.push(REPOSITORY, 7, NEXT)
    plan = await request_plan(server, NEXT)
    await server.drain()

    assert (await read_plan(server, plan))["lastPush"]["sha"] == HEAD


async def test_a_late_request_does_not_prevent_a_retry(server: SteppedServer) -> None:
    server.github.merge(REPOSITORY, 7, MERGE)
    plan = await server.engine.get_plan(PlanId(await request_plan(server, MERGE)))
    await server.drain()
    await request_plan(server, OLD)
    await server.drain()
    server.github.merge(REPOSITORY, 7, NEXT_MERGE)

    request = (await server.engine.get_plan(plan.id)).request.repeat(retry_of=plan.id)
    retry = await server.tasks.submit(Submission(plan.workspace_id, plan.deployment_id, request))
    await server.drain()

    assert await read_outcome(server, retry.id) == ("completed", "posted")
    assert get_lifetime(await read_plan(server, plan.id)) == timedelta(days=14)


@pytest.mark.parametrize("is_repeated", [False, True])
async def test_a_confirmed_merge_commit_stays_valid_while_the_head_is_the_same(
    server: SteppedServer, is_repeated: bool
) -> None:
    server.github.merge(REPOSITORY, 7, MERGE)
    plan = await request_plan(server, MERGE)
    await server.start_plans()
    server.github.merge(REPOSITORY, 7, NEXT_MERGE)
    if is_repeated:
        plan = await request_plan(server, MERGE)
    await server.drain()

    assert await read_outcome(server, plan) == ("completed", "posted")
    assert_shows(server, MERGE)

    server.github.push(REPOSITORY, 7, NEXT)
    plan = await request_plan(server, MERGE)
    await server.drain()
    assert await read_outcome(server, plan) == ("completed", "skipped")
    assert server.read_checks(NEXT) == {}


async def test_a_replaced_merge_commit_fails_and_supersedes_nothing(server: SteppedServer) -> None:
    head = await request_plan(server, HEAD)
    server.github.merge(REPOSITORY, 7, MERGE)
    server.github.merge(REPOSITORY, 7, NEXT_MERGE)

    plans = [await request_plan(server, MERGE)]
    if isinstance(server.agent, GitAgent):
        plans.append(await request_plan(server, HEAD, tag=MERGE))
    await server.drain()

    for plan in plans:
        assert await read_outcome(server, plan) == ("completed", "failed")
        assert ADVICE in (await read_plan(server, plan))["delivery"]["message"]
    assert await read_outcome(server, head) == ("completed", "posted")
    assert_shows(server, HEAD)


async def test_a_merge_commit_of_an_older_head_is_skipped(server: SteppedServer) -> None:
    server.github.merge(REPOSITORY, 7, MERGE)
    server.github.push(REPOSITORY, 7, NEXT)
    server.github.merge(REPOSITORY, 7, NEXT_MERGE)

    plans = [await request_plan(server, sha, tag=MERGE) for sha in (MERGE, HEAD)]
    await server.drain()

    for plan in plans:
        assert await read_outcome(server, plan) == ("completed", "skipped")


async def test_without_its_parents_a_commit_is_skipped_with_advice(server: SteppedServer) -> None:
    server.github.merge(REPOSITORY, 7, MERGE)
    server.github.merge(REPOSITORY, 7, NEXT_MERGE)
    server.github.faults.append(Fault("GET", f"commits/{MERGE}", 403, message="No", times=100))

    plan = await request_plan(server, MERGE)
    await server.drain()

    assert await read_outcome(server, plan) == ("completed", "skipped")
    assert ADVICE in (await read_plan(server, plan))["delivery"]["message"]


@pytest.mark.parametrize("server", [GitAgent], indirect=True)
async def test_without_its_parents_another_version_gets_the_advice(server: SteppedServer) -> None:
    for tag, has_advice in ((MERGE, True), (OLD, False)):
        plan = await request_plan(server, HEAD, tag=tag)
        await server.drain()

        delivery = (await read_plan(server, plan))["delivery"]
        assert (delivery["status"], ADVICE in delivery["message"]) == ("posted", has_advice)


@pytest.mark.parametrize("server", [GitAgent], indirect=True)
async def test_a_confirmed_merge_commit_as_the_version_can_be_retried(
    server: SteppedServer,
) -> None:
    server.github.merge(REPOSITORY, 7, MERGE)
    plan_id = PlanId(await request_plan(server, HEAD, tag=MERGE))
    await server.drain()
    server.github.merge(REPOSITORY, 7, NEXT_MERGE)

    plan = await server.engine.get_plan(plan_id)
    request = plan.request.repeat(retry_of=plan.id)
    retry = await server.tasks.submit(Submission(plan.workspace_id, plan.deployment_id, request))
    await server.drain()

    assert await read_outcome(server, retry.id) == ("completed", "posted")
    assert_shows(server, MERGE)
