"""A plan says what became of its comment and checks."""

import asyncio
import json
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import pytest
from structlog.testing import capture_logs

from foretell.cli.app import run
from foretell.frozen import replace
from foretell.server.store.queue import Step
from tests.support.forges.github_clients import SHA
from tests.support.forges.github_events import Pull, send_event
from tests.support.server.api_harness import serve_locally
from tests.support.server.stepped_server import REPOSITORY, SteppedServer, open_stepped_server
from tests.support.services.github import Fault

pytestmark = pytest.mark.slow
FOREVER = 10_000


@pytest.fixture
async def server(database: str) -> AsyncIterator[SteppedServer]:
    async with open_stepped_server(database, checks_limit=20) as server:
        server.github.add_pull(REPOSITORY, 7, SHA)
        yield server


async def request_plan(server: SteppedServer, number: int = 7) -> Any:
    github = {"owner": "acme", "repo": "shop", "sha": SHA, "prNumber": number}
    return await server.call("POST", "deployments/web/plan", {"tag": "v2", "github": github})


async def read_plan(server: SteppedServer, plan: Any) -> Any:
    return await server.call("GET", f"deployments/web/plan/{plan['id']}")


async def run_jobs(server: SteppedServer) -> None:
    """Run enough jobs to complete a plan, even if its report is retried forever."""
    for _ in range(40):
        await server.run_job()


async def run_plan_command(server: SteppedServer, sha: str) -> int:
    """Run `foretell plan` for a commit of the pull request, and return its exit code."""
    options = f"-w team -d web --tag v2 --repo acme/shop --sha {sha} --pr 7 --token {server.token}"
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr("foretell.cli.plan.remote.OUTAGE_TIMEOUT_SECONDS", 3)
        async with serve_locally(server.app) as address:
            arguments = ["plan", "--server", address, *options.split()]
            command = asyncio.create_task(asyncio.to_thread(run, arguments))
            while not command.done():
                await server.run_job()
                await asyncio.sleep(0.01)
    return command.result()


def find_comment_url(server: SteppedServer) -> str:
    (comment,) = server.github.list_comments(REPOSITORY, 7)
    return f"https://github.com/acme/shop/pull/7#issuecomment-{comment.id}"


async def test_it_is_pending_until_the_result_is_posted(server: SteppedServer) -> None:
    plan = await request_plan(server)
    assert plan["delivery"] == {"status": "pending", "message": "", "url": None}

    await server.start_plans()
    pending = (await read_plan(server, plan))["delivery"]
    assert (pending["status"], pending["url"]) == ("pending", find_comment_url(server))

    await server.drain()
    posted = {"status": "posted", "message": "", "url": find_comment_url(server)}
    assert (await read_plan(server, plan))["delivery"] == posted


async def test_a_plan_without_github_has_none(server: SteppedServer) -> None:
    plan = await server.call("POST", "deployments/web/plan", {"tag": "v2"})
    await server.drain()
    assert "delivery" not in await read_plan(server, plan)


async def test_missing_credentials_fail_at_once(server: SteppedServer) -> None:
    server.app.state.services = replace(server.app.state.services, github_host=None)

    plan = await request_plan(server)

    assert plan["delivery"]["status"] == "failed"
    assert "FORETELL_GITHUB_TOKEN" in plan["delivery"]["message"]


@pytest.mark.parametrize(
    ("fault", "status", "fix"),
    [
        (Fault(status=401), "failed", "Replace the server's credentials"),
        (Fault(status=503), "pending", "keeps trying"),
        (Fault(path="pulls", status=429), "pending", "keeps trying"),
    ],
    ids=["revoked", "outage", "rate limit"],
)
async def test_a_later_success_replaces_an_error(
    server: SteppedServer, fault: Fault, status: str, fix: str
) -> None:
    token = "ghs_" + "canary" * 6
    server.github.faults.append(replace(fault, message=f"bad {token}", times=FOREVER))
    plan = await request_plan(server)
    for _ in range(2):  # status 401 is handled differently after some minutes
        await run_jobs(server)
        plan = await read_plan(server, plan)
        assert (plan["status"], plan["delivery"]["status"]) == ("completed", status)
        assert f"status {fault.status}" in plan["delivery"]["message"]
        assert fix in plan["delivery"]["message"]
        assert "canary" not in json.dumps(plan)
        server.engine.clock.advance(timedelta(minutes=10))

    server.github.faults.clear()
    await server.drain()

    posted = {"status": "posted", "message": "", "url": find_comment_url(server)}
    assert (await read_plan(server, plan))["delivery"] == posted


async def test_refused_checks_fail_once_and_leave_the_comment(server: SteppedServer) -> None:
    server.github.faults.append(Fault("POST", "check-runs", 403, message="No", times=FOREVER))
    plan = await request_plan(server)
    with capture_logs() as lines:
        await server.drain()

    delivery = (await read_plan(server, plan))["delivery"]
    assert (delivery["status"], delivery["url"]) == ("failed", find_comment_url(server))
    assert "write pull requests and checks" in delivery["message"]
    assert [line["event"] for line in lines if line["log_level"] == "warning"] == ["report.failed"]
    headers = {"Sec-Fetch-Site": "same-origin"}
    await server.client.post("/login", data={"token": server.token}, headers=headers)
    page = await server.client.get(f"/w/team/web/plans/{plan['id']}")
    assert "Not posted on GitHub: GitHub refused POST" in page.text
    home = (await server.client.get("/")).text
    assert "Not posted" in home
    assert "Passed" not in home


async def test_a_refused_progress_report_does_not_fail_the_result(server: SteppedServer) -> None:
    server.github.faults.append(Fault("POST", "comments", 403, message="No", times=FOREVER))
    plan = await request_plan(server)
    await server.start_plans()
    assert (await read_plan(server, plan))["delivery"]["status"] == "failed"
    server.github.faults.clear()

    for step in (Step.INVOKE, Step.SETTLE):
        for job in await server.engine.take_jobs(step):
            await server.tasks.get_handlers()[step](job.id)

    ended = await read_plan(server, plan)
    assert (ended["status"], ended["delivery"]["status"]) == ("completed", "pending")
    await server.drain()
    assert (await read_plan(server, plan))["delivery"]["status"] == "posted"


async def test_an_unknown_pull_request_fails(server: SteppedServer) -> None:
    plan = await request_plan(server, number=8)
    await server.drain()
    delivery = (await read_plan(server, plan))["delivery"]
    assert delivery["status"] == "failed"
    assert "Check the request's `github`" in delivery["message"]


async def test_a_newer_commit_or_plan_skips_it(server: SteppedServer) -> None:
    replaced = await request_plan(server)
    newest = await request_plan(server)
    await server.drain()
    server.github.add_pull(REPOSITORY, 7, "b" * 40)
    late = await request_plan(server)
    await server.drain()

    deliveries = [(await read_plan(server, plan))["delivery"] for plan in (replaced, newest, late)]
    assert [delivery["status"] for delivery in deliveries] == ["skipped", "posted", "skipped"]
    assert "newer commit" in deliveries[-1]["message"]


async def test_the_webhooks_plans_have_it_too(server: SteppedServer) -> None:
    pull = Pull(labels=("plan",))
    server.update_pull(pull, ("web/values.yaml",))
    await server.put_policy([(pull.sha, ("web", "production"))])
    await send_event(server.client, pull.event("labeled", label={"name": "plan"}))
    await server.drain()

    (plan,) = (await server.call("GET", "deployments/web/plans"))["plans"]
    posted = {"status": "posted", "message": "", "url": find_comment_url(server)}
    assert (await read_plan(server, plan))["delivery"] == posted

    closed = replace(pull, state="closed")
    server.update_pull(closed, ("web/values.yaml",))
    await send_event(server.client, closed.event("closed"))
    await server.drain()
    assert (await read_plan(server, plan))["delivery"] == posted


@pytest.mark.parametrize(
    ("status", "is_denied", "code", "text"),
    [
        (None, False, 0, "Comment: https://github.com/acme/shop/pull/7#issuecomment-"),
        (401, False, 1, "cannot post the plan on GitHub"),
        (503, False, 1, "isn't on GitHub yet"),
        (401, True, 3, "cannot post the plan on GitHub"),
    ],
)
async def test_the_command_waits_for_it(
    server: SteppedServer, capsys, *, status: int | None, is_denied: bool, code: int, text: str
) -> None:
    if status:
        server.github.faults.append(Fault(status=status, times=FOREVER))
    if is_denied:
        await server.put_policy([("v2", ("web", "production"))])

    assert await run_plan_command(server, SHA) == code
    assert text in capsys.readouterr().err


async def test_the_command_fails_for_a_replaced_merge_commit(
    server: SteppedServer, capsys: pytest.CaptureFixture[str]
) -> None:
    replaced, current = "d" * 40, "e" * 40
    for merge in (replaced, current):
        server.github.merge(REPOSITORY, 7, merge)

    assert await run_plan_command(server, replaced) == 1
    assert "`github.event.pull_request.head.sha`" in capsys.readouterr().err
    assert await run_plan_command(server, current) == 0
