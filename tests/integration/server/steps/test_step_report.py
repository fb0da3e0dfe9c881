"""Plans are reported at the start, while they run, at the end, and again after a delay."""

from datetime import timedelta

import pytest
from structlog.testing import capture_logs

from foretell.errors import RateLimited
from foretell.model.plan import CommitRef, PlanRequest, PlanStatus
from foretell.model.results.result import Pending
from foretell.server.store.queue import Step
from foretell.testing.scripted import CHANGED, ScriptedAgent
from tests.support.engine.fakes import RecordingReporter
from tests.support.engine.harness import EngineHarness, QueuedJob, make_resources, with_agents

GITHUB_REQUEST = PlanRequest("v2", github=CommitRef("acme", "shop", "abc123", 7))
PENDING = Pending({}, timedelta(minutes=1))


async def list_report_delays(harness: EngineHarness) -> list[float]:
    return [job.after_seconds for job in await harness.list_jobs() if job.step is Step.REPORT]


async def test_a_new_plan_and_its_report_job_are_saved_together(harness: EngineHarness) -> None:
    reporter = RecordingReporter()
    harness.reporter = reporter
    await harness.save_inventory()
    await harness.submit(GITHUB_REQUEST)
    assert await list_report_delays(harness) == [0]
    await harness.run_jobs(Step.REPORT)
    ((plan, report),) = reporter.calls
    assert plan.status is PlanStatus.COMPUTING
    assert report.summary is None


async def test_a_plan_without_github_gets_no_report_jobs(harness: EngineHarness) -> None:
    await harness.save_inventory()
    await harness.fan_out()
    assert await list_report_delays(harness) == []


async def test_a_plan_without_a_reporter_is_logged_once(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.submit(GITHUB_REQUEST)
    with capture_logs() as lines:
        await harness.run_jobs(Step.REPORT)
        await harness.run_jobs(Step.FAN_OUT)
        await harness.run_jobs(Step.INVOKE)
        await harness.run_jobs(Step.SETTLE)
        await harness.run_jobs(Step.REPORT)
    assert [line["plans"] for line in lines if line["event"] == "report.failed"] == [[plan.id]]


async def test_a_plan_without_github_logs_no_missing_credentials(harness: EngineHarness) -> None:
    await harness.save_inventory()
    await harness.submit()
    with capture_logs() as lines:
        for step in (Step.FAN_OUT, Step.INVOKE, Step.SETTLE, Step.REPORT):
            await harness.run_jobs(step)
    assert [line["event"] for line in lines] == ["plan.finished"]


@pytest.mark.slow
async def test_many_settled_targets_are_one_update_and_the_result_has_no_delay(
    harness: EngineHarness,
) -> None:
    harness.resources = make_resources(5)
    harness = with_agents(
        harness, ScriptedAgent(CHANGED), ScriptedAgent(PENDING, CHANGED, type="slow")
    )
    await harness.save_inventory()
    await harness.submit(GITHUB_REQUEST)
    await harness.run_jobs(Step.REPORT)
    await harness.run_jobs(Step.FAN_OUT)
    assert await list_report_delays(harness) == [2]
    await harness.run_jobs(Step.REPORT)
    await harness.run_jobs(Step.INVOKE)
    await harness.run_jobs(Step.SETTLE)
    assert await list_report_delays(harness) == [10]
    harness.clock.advance(timedelta(minutes=1))
    await harness.run_jobs(Step.INVOKE)
    await harness.run_jobs(Step.SETTLE)
    (final_delay,) = await list_report_delays(harness)
    assert final_delay < 5  # counted from when the pending update was enqueued


async def test_the_delay_between_updates_grows_with_the_plans_age(harness: EngineHarness) -> None:
    harness.resources = make_resources(2)
    harness = with_agents(harness, ScriptedAgent(CHANGED), ScriptedAgent(PENDING, type="slow"))
    await harness.save_inventory()
    plan = await harness.submit(GITHUB_REQUEST)
    await harness.run_jobs(Step.FAN_OUT)
    await harness.run_jobs(Step.INVOKE)
    await harness.run_jobs(Step.REPORT)
    harness.clock.advance(timedelta(minutes=4))
    await harness.tasks.settle(plan.id)
    assert await list_report_delays(harness) == [480]


async def test_a_rate_limited_reporter_is_called_again_after_its_delay(
    harness: EngineHarness,
) -> None:
    reporter = RecordingReporter(RateLimited("later", timedelta(seconds=42)))
    harness.reporter = reporter
    await harness.save_inventory()
    plan = await harness.submit(GITHUB_REQUEST)
    await harness.run_jobs(Step.REPORT)
    assert QueuedJob(Step.REPORT, plan.id, 42.0) in await harness.list_jobs()
    await harness.run_jobs(Step.REPORT)
    assert len(reporter.calls) == 1
