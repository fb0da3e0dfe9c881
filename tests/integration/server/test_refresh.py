"""Checks follow changes of records, the inventory, policies, and a commit's other pull requests."""

import re
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any
from unittest.mock import AsyncMock

import pytest

from foretell.engine.agent.interface import EQUAL_INPUTS
from foretell.errors import AgentRejected, AgentUnavailable
from foretell.forges.comment import ReportLocation
from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.limits import PlanLimits
from foretell.model.pull_request import PullRequestFilters
from foretell.model.results.result import Done
from foretell.reasons import Reason
from foretell.server.reporting.plan_writer import PlanWriter
from foretell.server.store.queue import Step
from foretell.server.store.reports import HeadOwner
from foretell.testing.scripted import CHANGED, ScriptEntry, make_result
from tests.support.forges.github_events import Pull, send_event
from tests.support.server.stepped_server import (
    ENVIRONMENTS,
    REPOSITORY,
    SteppedServer,
    open_stepped_server,
)
from tests.support.services.github import Fault

pytestmark = pytest.mark.slow


SHA = Pull().sha
PRODUCTION = ("web", "production")
DENY_HEAD = [(SHA, PRODUCTION)]
DENY_OTHER = [("other", PRODUCTION)]
METADATA = {"github/owner": "acme", "github/repo": "shop"}


@pytest.fixture
async def server(database: str) -> AsyncIterator[SteppedServer]:
    async with open_stepped_server(database, checks_limit=20) as server:
        await server.put_policy([])
        yield server


async def open_pull(server: SteppedServer, file: str = "web/values.yaml", **fields: Any) -> Pull:
    """Open and plan a pull request that changes `web`."""
    pull = Pull(labels=("plan",), **fields)
    server.update_pull(pull, (file,))
    await send_event(server.client, pull.event("labeled", label={"name": "plan"}))
    await server.drain()
    return pull


def read_check(server: SteppedServer) -> str | None:
    return server.read_checks(SHA)["foretell / plan"]


def read_comment(server: SteppedServer) -> str:
    return server.github.list_comments(REPOSITORY, Pull().number)[-1].body


def count_writes(server: SteppedServer) -> int:
    return sum(call.method != "GET" and "/repos/" in call.path for call in server.github.calls)


async def record(server: SteppedServer, tag: str, environment: str = "production") -> None:
    await server.call("PUT", f"deployments/web/targets/{environment}/r00/current", {"tag": tag})


async def override_as_in_comment(server: SteppedServer) -> None:
    (plan_id,) = re.findall(r"policy override (\S+)", read_comment(server))
    body = {"rule": "list", "reason": "intended"}
    await server.call("POST", f"deployments/web/plan/{plan_id}/overrides", body)
    await server.drain()


async def test_a_check_follows_the_policy_and_is_never_pending(server: SteppedServer) -> None:
    pull = await open_pull(server)

    await server.put_policy(DENY_HEAD)
    while await server.run_job():
        assert read_check(server) is not None
    assert (read_check(server), server.read_denials(pull)) == ("failure", {PRODUCTION})

    await server.call("DELETE", "policies/gate")
    await server.drain()
    assert (read_check(server), server.read_denials(pull)) == ("neutral", set())


async def test_a_burst_of_records_causes_one_plan(server: SteppedServer) -> None:
    await open_pull(server)

    for number in range(50):
        await record(server, f"v{number}")
        server.engine.clock.advance(timedelta(seconds=0.5))
        if number % 10 == 0:
            await server.run_job()
    await server.drain()

    assert len(await server.list_webhook_plans()) == 2
    assert "v49" in read_comment(server)


async def test_only_real_changes_of_its_inputs_repeat_a_plan(server: SteppedServer) -> None:
    await record(server, "v1")
    await open_pull(server)

    await record(server, "v1")
    await server.put_policy([])
    await server.call("PUT", "deployments/db/current", {"tag": "v2"})
    await server.call("PUT", "environments/empty", {"resourceSelector": "false"})
    policy = await server.call("GET", "policies/gate")
    await server.call(
        "PUT", "policies/db", {"rules": policy["rules"], "selector": 'deployment.slug == "db"'}
    )
    await server.drain()

    ((_, plan),) = await server.list_webhook_plans()
    assert "outdated" not in plan


async def test_an_equal_result_is_not_written_and_can_be_overridden(server: SteppedServer) -> None:
    await server.put_policy(DENY_HEAD)
    await open_pull(server)
    writes = count_writes(server)
    server.engine.clock.advance(timedelta(days=13))

    for owner in ("kim", "lee"):
        await server.call("PUT", "environments/lab", {"metadata": {"owner": owner}})
        await server.drain()

    assert len(await server.list_webhook_plans()) == 3
    assert count_writes(server) == writes
    server.engine.clock.advance(timedelta(days=2))
    await override_as_in_comment(server)
    assert read_check(server) == "neutral"


async def test_an_override_lasts_until_the_rule_changes(server: SteppedServer) -> None:
    await server.put_policy(DENY_HEAD)
    await open_pull(server)
    await override_as_in_comment(server)

    server.agent.script = [AgentRejected("no such tag")]
    await record(server, "nope")
    await server.drain()
    server.engine.clock.advance(timedelta(days=15))
    await server.tasks.sweep()

    for tag in ("v1", "v2"):
        server.agent.script = [Done((make_result(text=tag),))]
        await record(server, tag)
        await server.drain()
        assert f"+{tag}" in read_comment(server)
        assert read_check(server) == "neutral"

    await server.put_policy(DENY_HEAD + DENY_OTHER)
    await server.drain()
    assert read_check(server) == "failure"


async def test_a_refresh_is_due_later_and_ignores_the_limits(server: SteppedServer) -> None:
    pull = await open_pull(server)
    server.tasks = replace(server.tasks, limits=PlanLimits(deployment_running=0))
    await record(server, "v1")
    while Step.FAN_OUT not in await server.engine.list_queued_steps():
        await server.run_job()

    async with server.engine.store.begin() as tx:
        usage = await tx.count_plans(
            server.engine.workspace.id,
            server.engine.deployment.id,
            server.engine.clock.now() - timedelta(hours=1),
        )
    await server.request_plan(pull, "v2", ENVIRONMENTS)

    assert usage.workspace_last_minute == 1
    query = "SELECT priority FROM pgqueuer WHERE entrypoint = 'fan_out' ORDER BY id"
    refresh_priority, request_priority = await server.engine.query(query)
    assert refresh_priority < request_priority


async def test_terraform_keeps_its_verdicts_without_a_run(server: SteppedServer) -> None:
    agent = server.agent
    agent.detects_drift = True
    await server.put_policy(DENY_HEAD)
    pull = await open_pull(server)
    agent.plan_calls.clear()

    await server.put_policy([])
    await server.drain()

    assert not agent.plan_calls
    assert (read_check(server), server.read_denials(pull)) == ("failure", {PRODUCTION})
    assert "outdated" in read_comment(server)

    await send_event(server.client, pull.comment("foretell plan -d web"), "issue_comment")
    await server.drain()
    assert read_check(server) == "neutral"
    assert "outdated" not in read_comment(server)


@pytest.mark.parametrize(("is_terraform", "expected"), [(False, "neutral"), (True, "failure")])
async def test_an_expired_plan_is_repeated(
    server: SteppedServer, is_terraform: bool, expected: str
) -> None:
    server.agent.detects_drift = is_terraform
    await server.put_policy(DENY_HEAD)
    await open_pull(server)
    server.engine.clock.advance(timedelta(days=40))
    await server.tasks.sweep()
    await open_pull(server, number=99, sha="9" * 40)  # an event prunes old pull requests

    await server.call("DELETE", "policies/gate")
    await server.drain()

    assert read_check(server) == expected


async def test_a_fork_is_repeated_only_while_it_is_authorized(server: SteppedServer) -> None:
    await open_pull(server, head_repo=2)
    await server.put_policy(DENY_HEAD)
    await server.drain()
    assert read_check(server) == "failure"

    server.tasks = replace(server.tasks, pull_request_filters=PullRequestFilters())
    await server.put_policy([])
    await server.drain()

    assert len(await server.list_webhook_plans()) == 2
    assert "outdated" in read_comment(server)


async def test_a_check_follows_added_and_removed_deployments(server: SteppedServer) -> None:
    await server.put_policy([(SHA, ("cache", "lab"))])
    pull = await open_pull(server)

    await server.call("PUT", "deployments/cache", {"name": "cache", "metadata": METADATA})
    await server.drain()
    assert read_check(server) == "failure"

    await server.call("PUT", "deployments/cache", {"name": "cache"})
    await server.drain()
    assert (read_check(server), server.read_denials(pull)) == ("neutral", set())

    await server.call("DELETE", "deployments/web")
    await server.drain()
    assert read_check(server) == "success"
    assert "No deployment is affected" in read_comment(server)


async def test_a_requested_plan_says_that_it_is_outdated(server: SteppedServer) -> None:
    pull = Pull()
    server.update_pull(pull, ())
    await server.request_plan(pull, "v2", ["production"])
    await server.drain()
    (entry,) = (await server.call("GET", "deployments/web/plans"))["plans"]

    for environment, is_outdated in (("staging", False), ("production", True)):
        await record(server, "v1", environment)
        await server.drain()

        plan = await server.call("GET", f"deployments/web/plan/{entry['id']}")
        assert plan.get("outdated", False) is is_outdated
        assert ("outdated" in read_comment(server)) is is_outdated


async def test_a_restored_terraform_target_needs_a_plan(server: SteppedServer) -> None:
    await server.call("DELETE", "policies/gate")
    server.agent.detects_drift = True
    await open_pull(server)

    await server.call("DELETE", "environments/production")
    await server.drain()
    await server.call("PUT", "environments/production", {})
    await server.drain()

    assert read_check(server) == "failure"
    assert "comment `foretell plan`" in read_comment(server)


@pytest.mark.parametrize(
    ("entry", "expected"), [(CHANGED, "skipped"), (AgentRejected("invalid"), "failure")]
)
async def test_renaming_a_terraform_agent_does_not_lose_a_failure(
    server: SteppedServer, entry: ScriptEntry, expected: str
) -> None:
    await server.call("DELETE", "policies/gate")
    server.agent.detects_drift = True
    server.agent.script = [entry]
    await open_pull(server, "web/README.md")

    await server.call("DELETE", f"job-agents/{server.engine.specs[0].name}")
    await server.call("PUT", "job-agents/renamed", {"type": "scripted"})
    await server.drain()

    assert read_check(server) == expected


@pytest.mark.parametrize(
    ("step", "status"), [(Step.PULL_REQUEST, 503), (Step.FAN_OUT, 503), (Step.REPORT, 401)]
)
async def test_a_refresh_outlasts_an_outage(server: SteppedServer, step: Step, status: int) -> None:
    pull = await open_pull(server)
    await server.put_policy(DENY_HEAD)
    while step not in await server.engine.list_queued_steps():
        await server.run_job()

    server.github.faults.append(Fault(status=status, times=10_000))
    for _ in range(8):
        server.engine.clock.advance(timedelta(minutes=20))
        await server.run_job()
    server.github.faults.clear()
    await server.drain()

    assert (read_check(server), server.read_denials(pull)) == ("failure", {PRODUCTION})


async def test_a_plan_with_a_different_refresh_cannot_be_overridden(server: SteppedServer) -> None:
    await server.put_policy(DENY_HEAD)
    await open_pull(server)
    await record(server, "v1")
    await server.drain()
    (_, refresh), (_, replaced) = await server.list_webhook_plans()

    path = f"/v1/workspaces/team/deployments/web/plan/{replaced['id']}/overrides"
    response = await server.client.post(path, json={"rule": "list", "reason": "intended"})

    assert response.status_code == 409
    assert refresh["id"] in response.text


@pytest.mark.parametrize(("state", "expected"), [("open", True), ("closed", False)])
async def test_a_requested_denial_stands_while_its_pull_request_is_open(
    server: SteppedServer, state: str, expected: bool
) -> None:
    await server.put_policy([("v1", PRODUCTION)])

    for pull, tag in ((Pull(state=state), "v1"), (Pull(number=99), "v2")):
        server.update_pull(pull, ())
        await server.request_plan(pull, tag, ENVIRONMENTS)
        await server.drain()
    await record(server, "v0")
    await server.drain()

    assert ("failure" in server.read_checks(SHA).values()) is expected
    assert ("outdated" in read_comment(server)) is expected


async def test_a_push_ends_a_check_that_another_pull_request_owns(server: SteppedServer) -> None:
    pushed, other = Pull(), Pull(number=99)
    for pull, environments in ((pushed, ENVIRONMENTS), (other, ("staging",))):
        server.update_pull(pull, ())
        await server.request_plan(pull, "v1", environments)
    await server.start_plans()

    pushed.sha = "e" * 40
    server.update_pull(pushed, ())
    await server.drain()

    assert None not in server.read_checks(SHA).values()


async def test_a_refresh_does_not_revive_a_voided_override(server: SteppedServer) -> None:
    await server.put_policy(DENY_HEAD)
    pull = await open_pull(server)
    await override_as_in_comment(server)
    server.agent.script = [Done((make_result(text="unapproved"),))]
    await send_event(server.client, pull.comment("foretell plan -d web"), "issue_comment")
    await server.drain()

    await record(server, "v1", "lab")
    await server.drain()

    assert read_check(server) == "failure"


async def test_a_shared_denial_follows_closing_and_reopening(server: SteppedServer) -> None:
    await server.put_policy([("v1", PRODUCTION)])
    denied = await open_pull(server)
    await server.request_plan(denied, "v1", ENVIRONMENTS)
    await server.request_plan(await open_pull(server, number=99), "v2", ENVIRONMENTS)
    await server.drain()

    for state, action in (("closed", "closed"), ("open", "reopened")):
        denied.state = state
        server.update_pull(denied, ("web/values.yaml",))
        await send_event(server.client, denied.event(action))
        await server.drain()
        assert ("failure" in server.read_checks(SHA).values()) == (state == "open")


async def test_checks_wait_for_another_writer_of_the_commit(server: SteppedServer) -> None:
    pull = Pull()
    server.update_pull(pull, ())
    deployment = await server.call("GET", "deployments/web")
    commit = ReportLocation(deployment["id"], "acme", "shop", pr_number=None, commit=SHA)
    async with server.engine.store.begin() as tx:
        await tx.acquire_lease(commit, HeadOwner(), "other", timedelta(hours=1))

    await server.request_plan(pull, "v1", ENVIRONMENTS)
    await server.start_plans()
    assert not server.read_checks(SHA)

    async with server.engine.store.begin() as tx:
        await tx.release_lease(commit, "other")
    await server.drain()
    assert set(server.read_checks(SHA).values()) == {"neutral"}


async def test_a_recorded_value_of_another_type_is_a_change(server: SteppedServer) -> None:
    await open_pull(server)

    for value in (1, True):
        await server.call(
            "PUT", "deployments/web/current", {"tag": "v1", "variables": {"a": value}}
        )
        await server.drain()

    assert len(await server.list_webhook_plans()) == 3


async def test_a_writer_that_lost_the_commit_during_a_comment_writes_no_check(
    server: SteppedServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def lose_lease(*_: object, **__: object) -> None:
        await server.engine.connection.execute("UPDATE github_thread SET held_by = 'other'")

    monkeypatch.setattr(PlanWriter, "write_comment", lose_lease)
    pull = Pull(labels=("plan",))
    server.update_pull(pull, ("web/values.yaml",))
    await send_event(server.client, pull.event("labeled", label={"name": "plan"}))

    await server.start_plans()

    assert not server.read_checks(SHA)


async def test_a_denial_returns_with_the_only_open_pull_request(server: SteppedServer) -> None:
    await server.put_policy([("v1", PRODUCTION)])
    denied = await open_pull(server)
    passing = await open_pull(server, number=99)
    await server.request_plan(denied, "v1", ENVIRONMENTS)
    await server.request_plan(passing, "v2", ENVIRONMENTS)
    await server.drain()

    for pull, action in ((denied, "closed"), (passing, "closed"), (denied, "reopened")):
        pull.state = "open" if action == "reopened" else "closed"
        server.update_pull(pull, ("web/values.yaml",))
        await send_event(server.client, pull.event(action))
        await server.drain()

    assert "failure" in server.read_checks(SHA).values()


@pytest.mark.parametrize(
    "entry",
    [
        AgentUnavailable("the host is down"),
        replace(CHANGED, diagnostics=(Diagnostic(Reason.NOT_FETCHED, "the host is down"),)),
    ],
    ids=["agent", "download"],
)
async def test_a_check_is_pending_until_a_refresh_succeeds(
    server: SteppedServer, entry: ScriptEntry
) -> None:
    await open_pull(server)
    server.agent.script = [entry]
    await record(server, "v1")
    for _ in range(60):
        assert await server.run_job(), "it keeps trying"
        assert read_check(server) != "failure"

    assert read_check(server) is None
    assert "the host is down" in str(server.github.list_checks(REPOSITORY, SHA)[-1])

    server.agent.script = [CHANGED]
    await server.drain()
    assert read_check(server) == "neutral"


async def test_an_endless_outage_becomes_the_result(server: SteppedServer, monkeypatch) -> None:
    monkeypatch.setattr("foretell.server.plans.outages._MAX_OUTAGES", 2)
    await open_pull(server)
    server.agent.script = [AgentUnavailable("the host is gone")]

    await record(server, "v1")
    await server.drain()

    assert read_check(server) == "failure"


async def test_a_refresh_never_reports_a_replaced_commit(server: SteppedServer) -> None:
    pull = await open_pull(server)
    pull.sha = "c" * 40
    server.update_pull(pull, ("web/values.yaml",))  # a restore has lost the event

    await record(server, "v1")
    await server.drain()

    assert pull.sha[:7] in read_comment(server)


async def test_the_footer_names_the_deployment_of_each_version(server: SteppedServer) -> None:
    await server.call("PUT", "deployments/web/current", {"tag": "v1"})
    await server.call("PUT", "deployments/db/current", {"tag": "v2"})
    pull = await open_pull(server)
    await send_event(server.client, pull.comment("foretell plan -d db"), "issue_comment")
    await server.drain()

    assert re.search(r"version v2 \(db\b.* version v1 \(web\b", read_comment(server))


async def test_an_exempt_target_recovers_from_an_outage(server: SteppedServer, monkeypatch) -> None:
    monkeypatch.setattr(
        server.agent, "compare_with_target_branch", AsyncMock(return_value=EQUAL_INPUTS)
    )
    await open_pull(server)
    server.agent.script = [AgentUnavailable("the host is down")]
    await record(server, "v1")
    for _ in range(40):
        await server.run_job()

    server.agent.script = [CHANGED]
    await server.drain()

    assert read_check(server) == "neutral"
    assert "the host is down" not in read_comment(server)
