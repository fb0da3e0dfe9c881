"""Plans are reported at the start, while they run, at the end, and again after a delay."""

from datetime import timedelta

import pytest
from structlog.testing import capture_logs

from foretell.domain.errors import RateLimited, Unavailable
from foretell.domain.plan import CommitRef, PlanRequest, PlanStatus
from foretell.domain.result import Pending
from foretell.ports import Step
from foretell.testing.scripted import CHANGED, ScriptedAgent
from tests.fakes import RecordingReporter
from tests.integration.engine.engine_world import Queued, World, some_resources, with_agents

FOR_GITHUB = PlanRequest("v2", github=CommitRef("acme", "shop", "abc123", 7))
POLLS_AT_MAX_DELAY = Pending({}, timedelta(minutes=1))


async def waits(world: World) -> list[float]:
    return [job.after_seconds for job in await world.queued() if job.step is Step.REPORT]


async def test_a_new_plan_and_its_report_job_are_saved_together(world: World) -> None:
    reporter = RecordingReporter()
    world.reporters.append(reporter)
    await world.write()
    await world.submit(FOR_GITHUB)
    assert await waits(world) == [0]
    await world.run(Step.REPORT)
    ((plan, report),) = reporter.calls
    assert plan.status is PlanStatus.COMPUTING
    assert report.summary is None


async def test_a_plan_without_github_gets_no_report_jobs(world: World) -> None:
    await world.write()
    await world.fanned_out()
    assert await waits(world) == []


async def test_a_plan_without_a_reporter_is_logged(world: World) -> None:
    await world.write()
    plan = await world.submit(FOR_GITHUB)
    with capture_logs() as lines:
        await world.run(Step.REPORT)
        assert lines == []
        await world.run(Step.FAN_OUT)
        await world.run(Step.INVOKE)
        await world.run(Step.SETTLE)
        await world.run(Step.REPORT)
    assert [line["plan"] for line in lines if line["event"] == "report.no_credentials"] == [plan.id]


async def test_a_plan_without_github_logs_no_missing_credentials(world: World) -> None:
    await world.write()
    await world.submit()
    with capture_logs() as lines:
        for step in (Step.FAN_OUT, Step.INVOKE, Step.SETTLE, Step.REPORT):
            await world.run(step)
    assert lines == []


async def test_many_settled_targets_are_one_update_and_the_result_has_no_delay(
    world: World,
) -> None:
    world.resources = some_resources(5)
    world = with_agents(
        world, ScriptedAgent(CHANGED), ScriptedAgent(POLLS_AT_MAX_DELAY, CHANGED, type="slow")
    )
    await world.write()
    await world.submit(FOR_GITHUB)
    await world.run(Step.REPORT)
    await world.run(Step.FAN_OUT)
    assert await waits(world) == [2]
    await world.run(Step.REPORT)
    await world.run(Step.INVOKE)
    await world.run(Step.SETTLE)
    assert await waits(world) == [10]
    world.clock.advance(timedelta(minutes=1))
    await world.run(Step.INVOKE)
    await world.run(Step.SETTLE)
    (end,) = await waits(world)
    assert end < 5  # from the time that the waiting update was asked for


async def test_the_delay_between_updates_grows_with_the_plans_age(world: World) -> None:
    world.resources = some_resources(2)
    world = with_agents(
        world, ScriptedAgent(CHANGED), ScriptedAgent(POLLS_AT_MAX_DELAY, type="slow")
    )
    await world.write()
    plan = await world.submit(FOR_GITHUB)
    await world.run(Step.FAN_OUT)
    await world.run(Step.INVOKE)
    await world.run(Step.REPORT)
    world.clock.advance(timedelta(minutes=4))
    await world.tasks.settle(plan.id)
    assert await waits(world) == [480]


async def test_a_rate_limited_reporter_is_called_again_after_its_delay(world: World) -> None:
    reporter = RecordingReporter(RateLimited("later", timedelta(seconds=42)))
    world.reporters.append(reporter)
    await world.write()
    plan = await world.submit(FOR_GITHUB)
    await world.run(Step.REPORT)
    assert Queued(Step.REPORT, plan.id, 42.0) in await world.queued()
    await world.run(Step.REPORT)
    assert len(reporter.calls) == 1


async def test_a_failing_reporter_does_not_affect_the_others(world: World) -> None:
    broken, limited = Unavailable("away"), RateLimited("later", timedelta(seconds=42))
    other = RecordingReporter()
    world.reporters += [RecordingReporter(broken), RecordingReporter(limited), other]
    await world.write()
    plan = await world.submit(FOR_GITHUB)
    with pytest.raises(ExceptionGroup) as caught:
        await world.tasks.report(plan.id)
    assert caught.value.exceptions == (broken,)
    assert len(other.calls) == 1
