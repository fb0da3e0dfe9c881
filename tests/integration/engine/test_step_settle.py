"""Step 5: complete a plan after its last invocation."""

import asyncio
import json
from datetime import datetime

import pytest

from foretell.domain.plan import CommitRef, PlanReason, PlanRequest, PlanStatus
from foretell.domain.result import Status
from foretell.engine.settle import settle
from foretell.formats.document import encode_report, read_report
from foretell.kit.clock import SystemClock
from foretell.ports import Step
from foretell.testing.scripted import UNCHANGED, ScriptedAgent
from tests.fakes import FakeAgents, RecordingReporter
from tests.integration.engine.engine_world import World, new_id, some_resources


async def test_a_plan_with_an_open_invocation_is_not_complete(world: World) -> None:
    world.resources = some_resources(2)
    await world.write()
    plan = await world.fanned_out()
    first, _ = await world.take(Step.INVOKE)
    await world.tasks.invoke(first.id)
    await world.run(Step.SETTLE)
    assert (await world.plan(plan.id)).status is PlanStatus.COMPUTING


async def test_a_plan_that_was_not_fanned_out_is_not_complete(world: World) -> None:
    await world.write()
    plan = await world.submit()
    await world.tasks.settle(plan.id)
    assert (await world.plan(plan.id)).status is PlanStatus.COMPUTING


@pytest.mark.parametrize("attempt", range(5))
async def test_simultaneous_answers_complete_the_plan_once(world: World, attempt: int) -> None:
    world.resources = some_resources(2)
    await world.write()
    plan = await world.fanned_out()
    both = await world.take(Step.INVOKE)

    async def whole(id: str) -> None:
        await world.tasks.invoke(id)
        await world.tasks.settle(plan.id)

    await asyncio.gather(*(whole(job.id) for job in both))
    settled = await world.plan(plan.id)
    assert settled.status is PlanStatus.COMPLETED
    await world.take(Step.SETTLE)
    assert [(job.step, job.id) for job in await world.queued()] == [(Step.REPORT, plan.id)]
    await asyncio.gather(*(world.tasks.settle(plan.id) for _ in range(3)))
    assert await world.plan(plan.id) == settled


class CountingClock(SystemClock):
    readings = 0

    def now(self) -> datetime:
        self.readings += 1
        return super().now()


async def test_simultaneous_jobs_load_the_results_once(world: World) -> None:
    await world.write()
    plan = await world.fanned_out()
    await world.run(Step.INVOKE)
    clock = CountingClock()
    await asyncio.gather(*(settle(world.store, clock, bytes(32), plan.id) for _ in range(3)))
    assert clock.readings == 1, "each job that builds the document reads the time of completion"


async def test_the_saved_document_equals_the_report(world: World) -> None:
    world.resources = some_resources(3)
    await world.write()
    plan, report = await world.completed()
    async with world.store.begin() as tx:
        document = await tx.get_document(plan.id)
    assert document is not None
    assert document == encode_report(report)
    assert read_report(json.loads(document)).summary == report.summary


async def test_an_invalid_character_does_not_keep_a_plan_computing(world: World) -> None:
    odd = "\udcff \x00 \ue000d800 \ud800"
    world.agents = FakeAgents(ScriptedAgent(ValueError(odd)))
    world.resources[0] = type(world.resources[0])(world.resources[0].id, "r00", odd)
    await world.write()
    plan, report = await world.completed()
    assert plan.status is PlanStatus.COMPLETED
    assert report.targets[0].target.resource_name == odd


async def test_a_stopped_plan_is_never_completed(world: World) -> None:
    await world.write()
    plan = await world.fanned_out()
    (job,) = await world.take(Step.INVOKE)
    await world.tasks.invoke(job.id)
    await world.cancel(plan)
    await world.drain()
    settled = await world.plan(plan.id)
    assert (settled.status, settled.reason) == (PlanStatus.FAILED, PlanReason.CANCELED)
    assert (await world.the_invocation(plan)).status is Status.COMPLETED


async def test_reporters_get_the_completed_plan(world: World) -> None:
    reporter = RecordingReporter()
    world.reporters = [reporter]
    world.agents = FakeAgents(ScriptedAgent(UNCHANGED))
    await world.write()
    plan, report = await world.completed()
    assert reporter.calls == [(plan, report)]


async def test_a_failing_reporter_is_retried_and_stops_no_other(
    world: World,
) -> None:
    failing, fine = RecordingReporter(ValueError("502")), RecordingReporter()
    world.reporters = [failing, fine]
    await world.write()
    plan = await world.fanned_out()
    await world.run(Step.INVOKE)
    await world.run(Step.SETTLE)
    with pytest.raises(ExceptionGroup):
        await world.tasks.report(plan.id)
    assert (len(failing.calls), len(fine.calls)) == (0, 1)
    assert (await world.plan(plan.id)).status is PlanStatus.COMPLETED
    await world.tasks.report(plan.id)
    assert len(failing.calls) == 1


async def test_reporting_without_reporters_does_nothing(world: World) -> None:
    await world.write()
    plan, _ = await world.completed()
    await world.tasks.report(plan.id)
    await world.tasks.report(new_id())
    assert await world.queued() == []


async def test_watchers_see_that_a_plan_completes(world: World) -> None:
    await world.write()
    plan = await world.submit()

    async def until_complete() -> None:
        async with world.store.watch(plan.id) as wakes:
            async for _ in wakes:
                if (await world.plan(plan.id)).status is PlanStatus.COMPLETED:
                    return

    async with asyncio.timeout(20):
        await asyncio.gather(until_complete(), world.drain())


async def test_a_push_is_compared_with_the_last_one_of_the_same_scope(world: World) -> None:
    """Also without GitHub."""
    world.resources = some_resources(2)
    await world.write()
    plans = []
    for sha, selector in (("a" * 40, ""), ("b" * 40, "false"), ("c" * 40, ""), ("d" * 40, "")):
        github = CommitRef("acme", "shop", sha, 7)
        request = PlanRequest("v2", github=github, environment_selector=selector)
        plan = await world.fanned_out(request)
        await world.run(Step.INVOKE)
        await world.run(Step.SETTLE)
        report = await world.report(plan)
        assert report.status is PlanStatus.COMPLETED
        async with world.store.begin() as tx:
            document = await tx.get_document(plan.id)
        assert read_report(json.loads(document or b"")).push == report.push
        plans.append(report.push and (report.push.commit, report.push.same))
    assert plans == [None, None, ("a" * 40, 2), ("c" * 40, 2)]


async def test_without_a_pull_request_there_is_no_previous_push(world: World) -> None:
    await world.write()
    for sha in ("a" * 40, "b" * 40):
        plan = await world.fanned_out(PlanRequest("v2", github=CommitRef("acme", "shop", sha)))
        await world.run(Step.INVOKE)
        await world.run(Step.SETTLE)
        assert (await world.report(plan)).push is None
