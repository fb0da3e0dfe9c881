"""Step 1: a request becomes a computing plan and a job, or nothing at all."""

from datetime import timedelta
from itertools import count
from typing import Any

import pytest

from foretell.errors import InvalidRequest, OutcomeUnknown, RateLimited, Unavailable
from foretell.frozen import replace
from foretell.model.limits import PlanLimits
from foretell.model.plan import CommitRef, Plan, PlanReason, PlanRequest, PlanStatus
from foretell.server.store.queue import Step
from tests.support.engine.faulty_store import FaultyStore
from tests.support.engine.harness import MINUTE, EngineHarness, run_concurrently

COMMIT = CommitRef("acme", "shop", "abc", 7)
REQUEST = PlanRequest("v2", github=COMMIT)


async def count_plans(harness: EngineHarness) -> int:
    ((count,),) = await harness.query("SELECT count(*) FROM deployment_plan")
    return int(count)


async def test_a_request_becomes_a_computing_plan_and_a_job(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.submit()
    assert await harness.get_plan(plan.id) == plan
    assert plan.status is PlanStatus.COMPUTING
    (job,) = await harness.list_jobs()
    assert (job.step, job.id, job.after_seconds) == (Step.FAN_OUT, plan.id, 0)
    assert (await harness.get_report(plan)).summary is None


@pytest.mark.parametrize("is_saved", [False, True])
async def test_a_commit_with_an_unknown_outcome_creates_one_plan(
    harness: EngineHarness, is_saved: bool
) -> None:
    await harness.save_inventory()
    calls = count()

    def break_connection() -> None:
        if next(calls) == int(is_saved):
            raise OutcomeUnknown("the connection broke")

    harness.store = FaultyStore(harness.store, break_connection)
    plan = await harness.submit()
    assert await harness.get_plan(plan.id) == plan
    assert await count_plans(harness) == 1
    assert [job.id for job in await harness.list_jobs()] == [plan.id]


async def test_the_outcome_stays_unknown_if_the_retry_cannot_connect(
    harness: EngineHarness,
) -> None:
    await harness.save_inventory()
    errors = iter([OutcomeUnknown("the connection broke"), Unavailable("no connection")])

    def fail() -> None:
        raise next(errors)

    harness.store = FaultyStore(harness.store, fail)
    with pytest.raises(OutcomeUnknown):
        await harness.submit()


async def test_the_limits_set_the_deadline_and_the_expiry(harness: EngineHarness) -> None:
    harness.limits = PlanLimits(
        deadline=MINUTE, retention=2 * MINUTE, github_retention=timedelta(days=3)
    )
    await harness.save_inventory()
    now = harness.clock.now()
    plan, github_plan = await harness.submit(), await harness.submit(REQUEST)
    assert (plan.created_at, plan.deadline_at, plan.expires_at) == (
        now,
        now + MINUTE,
        now + 2 * MINUTE,
    )
    assert github_plan.expires_at == now + timedelta(days=3)


@pytest.mark.parametrize(
    ("config", "path"),
    [
        ({"values": {"x": {"env": "DB_PASSWORD"}}}, "values.x"),
        ({"sets": ["a", {"file": "/run/secrets/key"}]}, "sets[1]"),
        ({"values": {"x": {"env": "DB_PASSWORD", "there": None}}}, "values.x"),
        ({"env": "DB_PASSWORD"}, ""),
    ],
)
async def test_a_request_with_a_reference_to_a_secret_is_rejected(
    harness: EngineHarness, config: dict[str, Any], path: str
) -> None:
    await harness.save_inventory()
    for field, request in (
        ("jobAgentConfig", PlanRequest("v2", job_agent_config=config)),
        ("config", PlanRequest("v2", config=config)),
    ):
        with pytest.raises(InvalidRequest) as caught:
            await harness.submit(request)
        (problem,) = caught.value.problems
        assert problem.field == (f"{field}.{path}" if path else field)
    assert await count_plans(harness) == 0


async def test_the_same_key_and_body_is_the_same_plan(harness: EngineHarness) -> None:
    await harness.save_inventory()
    first = await harness.submit(key="k")
    harness.clock.advance(MINUTE)
    assert await harness.submit(key="k") == first
    assert await count_plans(harness) == 1


async def test_the_same_key_returns_its_plan_even_at_the_rate_limit(harness: EngineHarness) -> None:
    harness.limits = PlanLimits(workspace_per_minute=1)
    await harness.save_inventory()
    first = await harness.submit(key="k")
    assert await harness.submit(key="k") == first


async def test_the_same_key_with_another_body_is_rejected(harness: EngineHarness) -> None:
    await harness.save_inventory()
    await harness.submit(key="k")
    with pytest.raises(InvalidRequest, match="Idempotency-Key 'k'"):
        await harness.submit(PlanRequest("v3"), key="k")
    with pytest.raises(InvalidRequest):
        await harness.submit(PlanRequest("v2", metadata={"a": 1}), key="k")
    assert await count_plans(harness) == 1


async def test_simultaneous_requests_with_one_key_create_one_plan(harness: EngineHarness) -> None:
    await harness.save_inventory()
    results = await run_concurrently(*(harness.submit(key="k") for _ in range(5)))
    assert len({plan.id for plan in results}) == 1
    assert await count_plans(harness) == 1
    assert await harness.list_queued_steps() == [Step.FAN_OUT]


async def test_simultaneous_requests_with_one_key_and_two_bodies_create_one_plan(
    harness: EngineHarness,
) -> None:
    await harness.save_inventory()
    results = await run_concurrently(
        *(harness.submit(PlanRequest(tag), key="k") for tag in ("v1", "v2", "v1", "v2"))
    )
    assert len({result.id for result in results if isinstance(result, Plan)}) == 1
    assert sum(isinstance(result, InvalidRequest) for result in results) == 2


@pytest.mark.parametrize(
    ("limits", "message"),
    [
        (PlanLimits(deployment_running=2), "2 plans at a time in this deployment"),
        (PlanLimits(workspace_per_minute=2), "2 plans per minute in this workspace"),
    ],
)
async def test_a_request_over_a_limit_saves_nothing(
    harness: EngineHarness, limits: PlanLimits, message: str
) -> None:
    harness.limits = limits
    await harness.save_inventory()
    await harness.submit()
    await harness.submit()
    with pytest.raises(RateLimited, match=message) as caught:
        await harness.submit()
    assert caught.value.retry_after > timedelta(0)
    assert await count_plans(harness) == 2
    assert len(await harness.list_jobs()) == 2


async def test_simultaneous_requests_do_not_exceed_a_limit(harness: EngineHarness) -> None:
    harness.limits = PlanLimits(deployment_running=3)
    await harness.save_inventory()
    results = await run_concurrently(*(harness.submit() for _ in range(8)))
    assert sum(isinstance(result, Plan) for result in results) == 3
    assert sum(isinstance(result, RateLimited) for result in results) == 5


async def test_the_limit_per_minute_ends_after_a_minute(harness: EngineHarness) -> None:
    harness.limits = PlanLimits(workspace_per_minute=1)
    await harness.save_inventory()
    await harness.submit()
    harness.clock.advance(MINUTE + timedelta(seconds=1))
    await harness.submit()


async def test_a_newer_plan_supersedes_an_older_one_of_the_same_pull_request(
    harness: EngineHarness,
) -> None:
    await harness.save_inventory()
    old = await harness.submit(REQUEST)
    new = await harness.submit(replace(REQUEST, tag="v3"))
    other = await harness.submit(replace(REQUEST, resource_selector="true"))
    old = await harness.get_plan(old.id)
    assert (old.status, old.reason) == (PlanStatus.FAILED, PlanReason.SUPERSEDED)
    for submitted in (new, other):
        assert (await harness.get_plan(submitted.id)).status is PlanStatus.COMPUTING


@pytest.mark.slow
async def test_a_finished_plan_that_is_superseded_expires_sooner(harness: EngineHarness) -> None:
    await harness.save_inventory()
    old, _ = await harness.run_plan(REQUEST)
    await harness.submit(replace(REQUEST, tag="v3"))
    current = await harness.get_plan(old.id)
    assert current.status is PlanStatus.COMPLETED
    assert current.expires_at == harness.clock.now() + harness.limits.retention < old.expires_at


async def test_of_simultaneous_plans_only_one_keeps_computing(harness: EngineHarness) -> None:
    await harness.save_inventory()
    results = await run_concurrently(
        *(harness.submit(replace(REQUEST, tag=f"v{n}")) for n in range(4))
    )
    plans = [await harness.get_plan(result.id) for result in results if isinstance(result, Plan)]
    assert sorted(plan.status for plan in plans) == ["computing", "failed", "failed", "failed"]


async def test_the_error_for_an_invalid_selector_names_the_field(harness: EngineHarness) -> None:
    await harness.save_inventory()
    for field, request in (
        ("environmentSelector", PlanRequest("v2", environment_selector="environment.name ==")),
        ("resourceSelector", PlanRequest("v2", resource_selector="nobody.knows == 1")),
    ):
        with pytest.raises(InvalidRequest, match=field) as caught:
            await harness.submit(request)
        assert [problem.field for problem in caught.value.problems] == [field]
    assert await count_plans(harness) == 0
    assert await harness.list_jobs() == []
