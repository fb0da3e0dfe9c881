"""The periodic cleanup of overdue, lost and expired plans, and of what agents left behind."""

import pytest

from foretell.engine.attempts import DEFAULT_PLAN_TTL
from foretell.errors import AgentUnavailable
from foretell.frozen import replace
from foretell.inventory.secrets import SecretResolver
from foretell.model.inputs.inventory import AgentSpec
from foretell.model.invocation import Leftovers, Status
from foretell.model.plan import AgentId, PlanId, PlanReason, PlanStatus
from foretell.model.results.result import Pending
from foretell.model.status.wait import WaitKind
from foretell.server.plans.waits import COMPLETION
from foretell.server.steps.sweep import sweep
from foretell.server.store.queue import Step
from foretell.system.ids import new_id
from foretell.testing.scripted import CHANGED, ScriptedAgent
from tests.support.engine.fakes import FakeAgents
from tests.support.engine.harness import (
    MINUTE,
    EngineHarness,
    make_policy,
    make_resources,
    with_agents,
)

HOUR = 60 * MINUTE


async def run_sweep(harness: EngineHarness, environ: dict[str, str] | None = None) -> Leftovers:
    return await sweep(
        harness.store, harness.agents, SecretResolver(environ or {}, None), harness.clock
    )


async def test_an_overdue_plan_that_was_never_fanned_out_fails(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.submit()
    await harness.take_jobs()
    harness.clock.advance(harness.limits.deadline)
    await run_sweep(harness)
    swept_plan = await harness.get_plan(plan.id)
    assert (swept_plan.status, swept_plan.reason) == (PlanStatus.FAILED, PlanReason.DEADLINE)
    await run_sweep(harness)
    assert await harness.get_plan(plan.id) == swept_plan


async def test_an_overdue_plan_completes_with_its_current_results(harness: EngineHarness) -> None:
    harness.resources = make_resources(3)
    agent = ScriptedAgent(Pending({"run": 1}, 20 * MINUTE, "queued"))
    harness.agents = FakeAgents(agent)
    await harness.save_inventory()
    plan = await harness.fan_out()
    first, *_ = await harness.take_jobs(Step.INVOKE)
    agent.script[:] = [CHANGED]
    await harness.tasks.invoke(first.id)
    agent.script[:] = [Pending({"run": 1}, 20 * MINUTE, "queued")]
    harness.clock.advance(harness.limits.deadline)
    await harness.take_jobs()
    await run_sweep(harness)
    await harness.drain()
    swept_plan = await harness.get_plan(plan.id)
    assert swept_plan.status is PlanStatus.COMPLETED
    states = await harness.list_invocations(plan)
    assert sorted((state.status, state.reason) for state in states) == [
        (Status.COMPLETED, ""),
        (Status.ERRORED, "timeout"),
        (Status.ERRORED, "timeout"),
    ]


@pytest.mark.parametrize(
    ("kind", "reason"), [(WaitKind.GIT, PlanReason.DEADLINE), (WaitKind.RENDER, None)]
)
async def test_an_overdue_conclusion_fails_only_if_it_waits_for_git(
    harness: EngineHarness, kind: WaitKind, reason: PlanReason | None
) -> None:
    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    async with harness.store.begin() as tx:
        await tx.save_wait(plan.id, COMPLETION, kind, harness.clock.now())

    harness.clock.advance(harness.limits.deadline)
    await run_sweep(harness)

    assert (await harness.get_plan(plan.id)).reason is reason


async def test_nothing_is_overdue_before_its_deadline(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.submit()
    harness.clock.advance(harness.limits.deadline - MINUTE)
    await run_sweep(harness)
    assert (await harness.get_plan(plan.id)).status is PlanStatus.COMPUTING


async def test_the_sweep_enqueues_lost_jobs(harness: EngineHarness) -> None:
    """All jobs are lost after each step, and the sweep finds the plan every time."""
    harness.policies = [make_policy("rule")]
    harness.resources = make_resources(2)
    await harness.save_inventory()
    plan = await harness.submit()
    recovered_steps = []
    for _ in range(3):
        await harness.take_jobs()
        assert await harness.list_jobs() == []
        await run_sweep(harness)
        steps = set(await harness.list_queued_steps())
        recovered_steps.append(steps)
        for step in steps:
            await harness.run_jobs(step)
    assert recovered_steps == [
        {Step.FAN_OUT},
        {Step.INVOKE},
        {Step.SETTLE},
    ]
    assert (await harness.get_plan(plan.id)).status is PlanStatus.COMPLETED


async def test_the_sweep_does_not_touch_delayed_jobs(harness: EngineHarness) -> None:
    harness.agents = FakeAgents(ScriptedAgent(Pending({}, 5 * MINUTE)))
    await harness.save_inventory()
    await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    before = await harness.list_jobs()
    await run_sweep(harness)
    assert await harness.list_jobs() == before


async def plan_exists(harness: EngineHarness, plan_id: PlanId) -> bool:
    async with harness.store.begin() as tx:
        return await tx.get_plan(plan_id) is not None


async def test_an_expired_plan_is_deleted_with_all_of_its_rows(harness: EngineHarness) -> None:
    harness.policies = [make_policy("rule")]
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    harness.clock.advance(harness.limits.retention - MINUTE)
    await run_sweep(harness)
    assert await plan_exists(harness, plan.id)
    harness.clock.advance(MINUTE)
    await run_sweep(harness)
    assert not await plan_exists(harness, plan.id)
    for table in ("", "_target", "_target_result", "_target_result_validation"):
        assert await harness.query(f"SELECT count(*) FROM deployment_plan{table}") == [(0,)]


async def test_an_expired_plan_stays_while_an_invocation_is_open(harness: EngineHarness) -> None:
    agent = ScriptedAgent(Pending({"run": 1}, 5 * MINUTE))
    harness.agents = FakeAgents(agent)
    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    await harness.cancel(plan)
    harness.clock.advance(HOUR)
    await run_sweep(harness)
    assert await plan_exists(harness, plan.id)
    await harness.drain()
    assert len(agent.abandon_calls) == 1
    await run_sweep(harness)
    assert not await plan_exists(harness, plan.id)


async def test_agents_sweep_with_the_active_invocations(harness: EngineHarness) -> None:
    agent = ScriptedAgent(Pending({}, 5 * MINUTE), leftovers=Leftovers(2, ("app-1",)))
    harness.agents = FakeAgents(agent)
    harness.resources = make_resources(2)
    harness.specs = [replace(harness.specs[0], config={"token": {"env": "TOKEN"}})]
    await harness.save_inventory()
    plan = await harness.fan_out()
    invocation_id = (await harness.list_invocations(plan))[0].id
    agent.script[:] = [CHANGED]
    await harness.tasks.invoke(invocation_id)
    leftovers = await run_sweep(harness, {"TOKEN": "s3cret"})
    assert leftovers == Leftovers(2, ("agent: app-1",))
    ((config, older_than, active_ids),) = agent.sweep_calls
    assert config == {"token": "s3cret"}
    assert older_than == DEFAULT_PLAN_TTL
    assert active_ids == await harness.list_unsettled_invocation_ids()
    assert len(active_ids) == 1
    assert invocation_id not in active_ids


async def test_an_error_in_one_sweep_does_not_stop_the_others(harness: EngineHarness) -> None:
    unavailable, broken = ScriptedAgent(type="a-away"), ScriptedAgent(type="b-broken")
    unavailable.sweep_error = AgentUnavailable("502")
    broken.sweep_error = ValueError("canary")
    healthy = ScriptedAgent(type="d-fine", leftovers=Leftovers(1))
    harness = with_agents(harness, unavailable, broken, healthy)
    harness.specs.append(
        AgentSpec(AgentId(new_id()), "c-secret", "d-fine", {"token": {"env": "MISSING"}})
    )
    harness.specs.append(AgentSpec(AgentId(new_id()), "e-unknown", "nobody"))
    await harness.save_inventory()
    leftovers = await run_sweep(harness)
    assert leftovers.removed == 1
    first, second, third = leftovers.stuck
    assert first == "a-away: 502"
    assert second == "b-broken: the agent failed with ValueError"
    assert third.startswith("c-secret: ")


async def test_canceling_stops_a_plan_once_and_enqueues_its_unsettled_invocations(
    harness: EngineHarness,
) -> None:
    harness.resources = make_resources(2)
    agent = ScriptedAgent(Pending({"run": 1}, 5 * MINUTE))
    harness.agents = FakeAgents(agent)
    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    stopped = await harness.cancel(plan)
    assert stopped is not None
    assert (stopped.status, stopped.reason) == (PlanStatus.FAILED, PlanReason.CANCELED)
    harness.clock.advance(MINUTE)
    assert await harness.cancel(plan) == stopped
    await harness.drain()
    assert len(agent.abandon_calls) == 2
    assert {invocation.reason for invocation in await harness.list_invocations(plan)} == {
        "cancelled"
    }


async def test_canceling_a_completed_or_missing_plan_changes_nothing(
    harness: EngineHarness,
) -> None:
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    assert await harness.cancel(plan) == plan
    assert await harness.cancel(replace(plan, id=PlanId(new_id()))) is None
