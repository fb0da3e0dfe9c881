"""Step 5: complete a plan after its last invocation."""

import asyncio
import json
from datetime import datetime

import pytest

from foretell.errors import Unavailable
from foretell.model.invocation import Status
from foretell.model.plan import CommitRef, PlanReason, PlanRequest, PlanStatus
from foretell.report.document.encoding import encode_report
from foretell.server.plans.repository_plan import load_commit_report
from foretell.server.steps.settle import settle
from foretell.server.store.queue import Step
from foretell.system.clock import SystemClock
from foretell.system.ids import new_id
from foretell.testing.scripted import UNCHANGED, ScriptedAgent
from tests.support.documents import read_report
from tests.support.engine.fakes import FakeAgents, RecordingReporter
from tests.support.engine.harness import EngineHarness, make_resources
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow
WITH_GITHUB = PlanRequest("v2", github=CommitRef("acme", "shop", "a" * 40, 7))


async def test_a_plan_with_an_unsettled_invocation_is_not_complete(harness: EngineHarness) -> None:
    harness.resources = make_resources(2)
    await harness.save_inventory()
    plan = await harness.fan_out()
    first, _ = await harness.take_jobs(Step.INVOKE)
    await harness.tasks.invoke(first.id)
    await harness.run_jobs(Step.SETTLE)
    assert (await harness.get_plan(plan.id)).status is PlanStatus.COMPUTING


async def test_a_plan_that_was_not_fanned_out_is_not_complete(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.submit()
    await harness.tasks.settle(plan.id)
    assert (await harness.get_plan(plan.id)).status is PlanStatus.COMPUTING


@pytest.mark.parametrize("attempt", range(5))
async def test_simultaneous_invocations_complete_the_plan_once(
    harness: EngineHarness, attempt: int
) -> None:
    harness.resources = make_resources(2)
    await harness.save_inventory()
    plan = await harness.fan_out()
    jobs = await harness.take_jobs(Step.INVOKE)

    async def invoke_and_settle(id: str) -> None:
        await harness.tasks.invoke(id)
        await harness.tasks.settle(plan.id)

    await asyncio.gather(*(invoke_and_settle(job.id) for job in jobs))
    settled = await harness.get_plan(plan.id)
    assert settled.status is PlanStatus.COMPLETED
    await harness.take_jobs(Step.SETTLE)
    assert [(job.step, job.id) for job in await harness.list_jobs()] == [(Step.REPORT, plan.id)]
    await asyncio.gather(*(harness.tasks.settle(plan.id) for _ in range(3)))
    assert await harness.get_plan(plan.id) == settled


class CountingClock(SystemClock):
    readings = 0

    def now(self) -> datetime:
        self.readings += 1
        return super().now()


async def test_simultaneous_jobs_load_the_results_once(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    clock = CountingClock()
    await asyncio.gather(*(settle(harness.store, clock, plan.id) for _ in range(3)))
    assert clock.readings == 1, "each job that builds the document reads the time of completion"


async def test_the_saved_document_equals_the_report(harness: EngineHarness) -> None:
    harness.resources = make_resources(3)
    await harness.save_inventory()
    plan, report = await harness.run_plan()
    async with harness.store.begin() as tx:
        document = await tx.get_report_json(plan.id)
        commit = await load_commit_report(tx, plan, report)
    assert document is not None
    assert document == encode_report(report, commit=commit)
    assert read_report(json.loads(document)).summary == report.summary


async def test_an_invalid_character_does_not_keep_a_plan_computing(harness: EngineHarness) -> None:
    invalid_text = "\udcff \x00 \ue000d800 \ud800"
    harness.agents = FakeAgents(ScriptedAgent(ValueError(invalid_text)))
    harness.resources[0] = type(harness.resources[0])(harness.resources[0].id, "r00", invalid_text)
    await harness.save_inventory()
    plan, report = await harness.run_plan()
    assert plan.status is PlanStatus.COMPLETED
    assert report.targets[0].target.resource_name == invalid_text


async def test_a_stopped_plan_is_never_completed(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.fan_out()
    (job,) = await harness.take_jobs(Step.INVOKE)
    await harness.tasks.invoke(job.id)
    await harness.cancel(plan)
    await harness.drain()
    settled = await harness.get_plan(plan.id)
    assert (settled.status, settled.reason) == (PlanStatus.FAILED, PlanReason.CANCELED)
    assert (await harness.get_invocation(plan)).status is Status.COMPLETED


async def test_the_reporter_gets_the_completed_plan(harness: EngineHarness) -> None:
    reporter = RecordingReporter()
    harness.reporter = reporter
    harness.agents = FakeAgents(ScriptedAgent(UNCHANGED))
    await harness.save_inventory()
    plan, report = await harness.run_plan(WITH_GITHUB)
    reported, shown = reporter.calls[-1]
    assert (reported.id, reported.status) == (plan.id, PlanStatus.COMPLETED)
    assert shown.targets == report.targets


async def test_a_failing_reporter_is_retried(harness: EngineHarness) -> None:
    harness.reporter = failing = RecordingReporter(ValueError("502"))
    await harness.save_inventory()
    plan = await harness.fan_out(WITH_GITHUB)
    await harness.run_jobs(Step.INVOKE)
    await harness.run_jobs(Step.SETTLE)
    with pytest.raises(ValueError, match="502"):
        await harness.tasks.report(plan.id)
    assert not failing.calls
    assert (await harness.get_plan(plan.id)).status is PlanStatus.COMPLETED
    await harness.tasks.report(plan.id)
    assert len(failing.calls) == 1


async def test_reporting_without_a_reporter_does_nothing(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    await harness.tasks.report(plan.id)
    await harness.tasks.report(new_id())
    assert await harness.list_jobs() == []


async def test_watchers_see_that_a_plan_completes(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.submit()

    async def wait_until_complete() -> None:
        async with harness.store.watch(plan.id) as notifications:
            async for _ in notifications:
                if (await harness.get_plan(plan.id)).status is PlanStatus.COMPLETED:
                    return

    async with asyncio.timeout(TIMEOUT):
        await asyncio.gather(wait_until_complete(), harness.drain())


async def test_a_push_is_compared_with_the_last_one_of_the_same_scope(
    harness: EngineHarness,
) -> None:
    """The comparison needs no reporter."""
    harness.resources = make_resources(2)
    await harness.save_inventory()
    pushes = []
    for sha, selector in (("a" * 40, ""), ("b" * 40, "false"), ("c" * 40, ""), ("d" * 40, "")):
        github = CommitRef("acme", "shop", sha, 7)
        request = PlanRequest("v2", github=github, environment_selector=selector)
        plan = await harness.fan_out(request)
        await harness.run_jobs(Step.INVOKE)
        await harness.run_jobs(Step.SETTLE)
        report = await harness.get_report(plan)
        assert report.status is PlanStatus.COMPLETED
        async with harness.store.begin() as tx:
            document = await tx.get_report_json(plan.id)
        assert read_report(json.loads(document or b"")).push == report.push
        pushes.append(report.push and (report.push.commit, report.push.same))
    assert pushes == [None, None, ("a" * 40, 2), ("c" * 40, 2)]


async def test_without_a_pull_request_there_is_no_previous_push(harness: EngineHarness) -> None:
    await harness.save_inventory()
    for sha in ("a" * 40, "b" * 40):
        plan = await harness.fan_out(PlanRequest("v2", github=CommitRef("acme", "shop", sha)))
        await harness.run_jobs(Step.INVOKE)
        await harness.run_jobs(Step.SETTLE)
        assert (await harness.get_report(plan)).push is None


async def test_an_error_is_retried_until_the_deadline_and_then_fails_the_plan(
    harness: EngineHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*arguments: object) -> None:
        raise ValueError("canary")

    monkeypatch.setattr("foretell.server.plans.completion.encode_for_storage", fail)
    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    with pytest.raises(ValueError, match="canary"):
        await harness.tasks.settle(plan.id)
    harness.clock.advance(harness.limits.deadline)
    await harness.tasks.settle(plan.id)
    failed = await harness.get_plan(plan.id)
    assert (failed.status, failed.reason) == (PlanStatus.FAILED, PlanReason.INTERNAL)
    assert failed.message == "completing the plan kept failing until the deadline: ValueError"
    assert not await harness.list_unsettled_invocation_ids()
    assert Step.REPORT in await harness.list_queued_steps()


async def test_a_database_outage_after_the_deadline_is_retried(
    harness: EngineHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*arguments: object) -> None:
        raise Unavailable("the database is restarting")

    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    harness.clock.advance(harness.limits.deadline)
    with monkeypatch.context() as outage:
        outage.setattr("foretell.server.plans.completion.encode_for_storage", fail)
        with pytest.raises(Unavailable):
            await harness.tasks.settle(plan.id)
    await harness.tasks.settle(plan.id)
    assert (await harness.get_plan(plan.id)).status is PlanStatus.COMPLETED
