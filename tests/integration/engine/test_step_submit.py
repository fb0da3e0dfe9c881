"""Step 1: a request becomes a computing plan and a job, or nothing at all."""

from dataclasses import replace
from datetime import timedelta
from itertools import count
from typing import Any

import pytest

from foretell.domain.errors import InvalidRequest, OutcomeUnknown, RateLimited, Unavailable
from foretell.domain.plan import CommitRef, Plan, PlanReason, PlanRequest, PlanStatus
from foretell.ports import PlanLimits, Step
from tests.integration.engine.engine_world import MINUTE, World, at_once
from tests.integration.engine.faulty_store import FaultyStore

PULL = CommitRef("acme", "shop", "abc", 7)
REQUEST = PlanRequest("v2", github=PULL)


async def count_plans(world: World) -> int:
    ((count,),) = await world.rows("SELECT count(*) FROM deployment_plan")
    return int(count)


async def test_a_request_becomes_a_computing_plan_and_a_job(world: World) -> None:
    await world.write()
    plan = await world.submit()
    assert await world.plan(plan.id) == plan
    assert plan.status is PlanStatus.COMPUTING
    (job,) = await world.queued()
    assert (job.step, job.id, job.after_seconds) == (Step.FAN_OUT, plan.id, 0)
    assert (await world.report(plan)).summary is None


@pytest.mark.parametrize("is_saved", [False, True])
async def test_a_commit_without_an_answer_leads_to_one_plan(world: World, is_saved: bool) -> None:
    await world.write()
    calls = count()

    def break_connection() -> None:
        if next(calls) == int(is_saved):
            raise OutcomeUnknown("the connection broke")

    world.store = FaultyStore(world.store, break_connection)
    plan = await world.submit()
    assert await world.plan(plan.id) == plan
    assert await count_plans(world) == 1
    assert [job.id for job in await world.queued()] == [plan.id]


async def test_a_lost_database_does_not_hide_that_there_may_be_a_plan(world: World) -> None:
    await world.write()
    errors = iter([OutcomeUnknown("the connection broke"), Unavailable("no connection")])

    def fail() -> None:
        raise next(errors)

    world.store = FaultyStore(world.store, fail)
    with pytest.raises(OutcomeUnknown):
        await world.submit()


async def test_times_follow_from_the_limits(world: World) -> None:
    world.limits = PlanLimits(
        deadline=MINUTE, retention=2 * MINUTE, github_retention=timedelta(days=3)
    )
    await world.write()
    now = world.clock.now()
    plan, pull = await world.submit(), await world.submit(REQUEST)
    assert (plan.created_at, plan.deadline_at, plan.expires_at) == (
        now,
        now + MINUTE,
        now + 2 * MINUTE,
    )
    assert pull.expires_at == now + timedelta(days=3)


@pytest.mark.parametrize(
    ("config", "path"),
    [
        ({"values": {"x": {"env": "DB_PASSWORD"}}}, "values.x"),
        ({"sets": ["a", {"file": "/run/secrets/key"}]}, "sets[1]"),
        ({"values": {"x": {"env": "DB_PASSWORD", "there": None}}}, "values.x"),
        ({"env": "DB_PASSWORD"}, ""),
    ],
)
async def test_a_request_with_a_reference_to_a_secret_is_refused(
    world: World, config: dict[str, Any], path: str
) -> None:
    await world.write()
    for field, request in (
        ("jobAgentConfig", PlanRequest("v2", job_agent_config=config)),
        ("config", PlanRequest("v2", config=config)),
    ):
        with pytest.raises(InvalidRequest) as refused:
            await world.submit(request)
        (problem,) = refused.value.problems
        assert problem.field == (f"{field}.{path}" if path else field)
    assert await count_plans(world) == 0


async def test_the_same_key_and_body_is_the_same_plan(world: World) -> None:
    await world.write()
    first = await world.submit(key="k")
    world.clock.advance(MINUTE)
    assert await world.submit(key="k") == first
    assert await count_plans(world) == 1


async def test_the_same_key_answers_when_a_limit_is_reached_too(world: World) -> None:
    world.limits = PlanLimits(deployment_per_minute=1)
    await world.write()
    first = await world.submit(key="k")
    assert await world.submit(key="k") == first


async def test_the_same_key_with_another_body_is_refused(world: World) -> None:
    await world.write()
    await world.submit(key="k")
    with pytest.raises(InvalidRequest, match="Idempotency-Key 'k'"):
        await world.submit(PlanRequest("v3"), key="k")
    with pytest.raises(InvalidRequest):
        await world.submit(PlanRequest("v2", metadata={"a": 1}), key="k")
    assert await count_plans(world) == 1


async def test_simultaneous_requests_with_one_key_create_one_plan(world: World) -> None:
    await world.write()
    results = await at_once(*(world.submit(key="k") for _ in range(5)))
    assert len({plan.id for plan in results}) == 1
    assert await count_plans(world) == 1
    assert await world.steps() == [Step.FAN_OUT]


async def test_simultaneous_requests_with_one_key_and_two_bodies_create_one_plan(
    world: World,
) -> None:
    await world.write()
    results = await at_once(
        *(world.submit(PlanRequest(tag), key="k") for tag in ("v1", "v2", "v1", "v2"))
    )
    assert len({result.id for result in results if isinstance(result, Plan)}) == 1
    assert sum(isinstance(result, InvalidRequest) for result in results) == 2


@pytest.mark.parametrize(
    ("limits", "words"),
    [
        (PlanLimits(deployment_per_minute=2), "2 plans per minute in this deployment"),
        (PlanLimits(deployment_computing=2), "2 plans at a time in this deployment"),
        (PlanLimits(workspace_per_minute=2), "2 plans per minute in this workspace"),
        (PlanLimits(workspace_computing=2), "2 plans at a time in this workspace"),
    ],
)
async def test_a_request_over_a_limit_saves_nothing(
    world: World, limits: PlanLimits, words: str
) -> None:
    world.limits = limits
    await world.write()
    await world.submit()
    await world.submit()
    with pytest.raises(RateLimited, match=words) as caught:
        await world.submit()
    assert caught.value.retry_after > timedelta(0)
    assert await count_plans(world) == 2
    assert len(await world.queued()) == 2


async def test_simultaneous_requests_do_not_exceed_a_limit(world: World) -> None:
    world.limits = PlanLimits(deployment_computing=3)
    await world.write()
    results = await at_once(*(world.submit() for _ in range(8)))
    assert sum(isinstance(result, Plan) for result in results) == 3
    assert sum(isinstance(result, RateLimited) for result in results) == 5


async def test_the_limit_per_minute_ends_after_a_minute(world: World) -> None:
    world.limits = PlanLimits(deployment_per_minute=1)
    await world.write()
    await world.submit()
    world.clock.advance(MINUTE + timedelta(seconds=1))
    await world.submit()


async def test_a_newer_plan_supersedes_an_older_one_of_the_same_pull_request(world: World) -> None:
    await world.write()
    old = await world.submit(REQUEST)
    new = await world.submit(replace(REQUEST, tag="v3"))
    other = await world.submit(replace(REQUEST, resource_selector="true"))
    old = await world.plan(old.id)
    assert (old.status, old.reason) == (PlanStatus.FAILED, PlanReason.SUPERSEDED)
    for submitted in (new, other):
        assert (await world.plan(submitted.id)).status is PlanStatus.COMPUTING


async def test_a_finished_plan_that_is_superseded_expires_sooner(world: World) -> None:
    await world.write()
    old, _ = await world.completed(REQUEST)
    await world.submit(replace(REQUEST, tag="v3"))
    current = await world.plan(old.id)
    assert current.status is PlanStatus.COMPLETED
    assert current.expires_at == world.clock.now() + world.limits.retention < old.expires_at


async def test_of_simultaneous_plans_only_one_stays_in_force(world: World) -> None:
    await world.write()
    results = await at_once(*(world.submit(replace(REQUEST, tag=f"v{n}")) for n in range(4)))
    plans = [await world.plan(result.id) for result in results if isinstance(result, Plan)]
    assert sorted(plan.status for plan in plans) == ["computing", "failed", "failed", "failed"]


async def test_the_error_for_an_invalid_selector_names_the_field(world: World) -> None:
    await world.write()
    for field, request in (
        ("environmentSelector", PlanRequest("v2", environment_selector="environment.name ==")),
        ("resourceSelector", PlanRequest("v2", resource_selector="nobody.knows == 1")),
    ):
        with pytest.raises(InvalidRequest, match=field) as caught:
            await world.submit(request)
        assert [problem.field for problem in caught.value.problems] == [field]
    assert await count_plans(world) == 0
    assert await world.queued() == []
