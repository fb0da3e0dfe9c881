"""The regular cleanup of overdue, lost and expired plans, and of what agents left behind."""

from dataclasses import replace

from foretell.domain.errors import AgentUnavailable
from foretell.domain.inventory import AgentSpec
from foretell.domain.plan import AgentId, PlanId, PlanReason, PlanStatus
from foretell.domain.result import Leftovers, Pending, Status
from foretell.engine.sweep import DEFAULT_PLAN_TTL, sweep
from foretell.inventory.secrets import SecretResolver
from foretell.ports import Step
from foretell.testing.scripted import CHANGED, ScriptedAgent
from tests.fakes import FakeAgents
from tests.integration.engine.engine_world import (
    MINUTE,
    World,
    a_policy,
    new_id,
    some_resources,
    with_agents,
)

HOUR = 60 * MINUTE


async def swept(world: World, environ: dict[str, str] | None = None) -> Leftovers:
    return await sweep(world.store, world.agents, SecretResolver(environ or {}, None), world.clock)


async def test_an_overdue_plan_that_was_never_fanned_out_fails(world: World) -> None:
    await world.write()
    plan = await world.submit()
    await world.take()
    world.clock.advance(world.limits.deadline)
    await swept(world)
    swept_plan = await world.plan(plan.id)
    assert (swept_plan.status, swept_plan.reason) == (PlanStatus.FAILED, PlanReason.DEADLINE)
    await swept(world)
    assert await world.plan(plan.id) == swept_plan


async def test_an_overdue_plan_completes_with_its_current_results(world: World) -> None:
    world.resources = some_resources(3)
    agent = ScriptedAgent(Pending({"run": 1}, 20 * MINUTE, "queued"))
    world.agents = FakeAgents(agent)
    await world.write()
    plan = await world.fanned_out()
    first, *_ = await world.take(Step.INVOKE)
    agent.script[:] = [CHANGED]
    await world.tasks.invoke(first.id)
    agent.script[:] = [Pending({"run": 1}, 20 * MINUTE, "queued")]
    world.clock.advance(world.limits.deadline)
    await world.take()
    await swept(world)
    await world.drain()
    swept_plan = await world.plan(plan.id)
    assert swept_plan.status is PlanStatus.COMPLETED
    states = await world.invocations(plan)
    assert sorted((state.status, state.reason) for state in states) == [
        (Status.COMPLETED, ""),
        (Status.ERRORED, "timeout"),
        (Status.ERRORED, "timeout"),
    ]


async def test_nothing_is_overdue_before_its_deadline(world: World) -> None:
    await world.write()
    plan = await world.submit()
    world.clock.advance(world.limits.deadline - MINUTE)
    await swept(world)
    assert (await world.plan(plan.id)).status is PlanStatus.COMPUTING


async def test_the_sweep_enqueues_lost_jobs(world: World) -> None:
    """All jobs are lost after each step, and the sweep finds the plan every time."""
    world.policies = [a_policy("rule")]
    world.resources = some_resources(2)
    await world.write()
    plan = await world.submit()
    attempts = []
    for _ in range(5):
        await world.take()
        assert await world.queued() == []
        await swept(world)
        steps = set(await world.steps())
        attempts.append(steps)
        for step in steps:
            await world.run(step)
    assert attempts == [
        {Step.FAN_OUT},
        {Step.INVOKE},
        {Step.SETTLE},
        {Step.VALIDATE},
        {Step.SETTLE},
    ]
    assert (await world.plan(plan.id)).status is PlanStatus.COMPLETED


async def test_the_sweep_does_not_touch_delayed_jobs(world: World) -> None:
    world.agents = FakeAgents(ScriptedAgent(Pending({}, 5 * MINUTE)))
    await world.write()
    await world.fanned_out()
    await world.run(Step.INVOKE)
    before = await world.queued()
    await swept(world)
    assert await world.queued() == before


async def is_there(world: World, plan_id: PlanId) -> bool:
    async with world.store.begin() as tx:
        return await tx.get_plan(plan_id) is not None


async def test_an_expired_plan_is_deleted_with_all_of_its_rows(world: World) -> None:
    world.policies = [a_policy("rule")]
    await world.write()
    plan, _ = await world.completed()
    world.clock.advance(world.limits.retention - MINUTE)
    await swept(world)
    assert await is_there(world, plan.id)
    world.clock.advance(MINUTE)
    await swept(world)
    assert not await is_there(world, plan.id)
    for table in ("", "_target", "_target_result", "_target_result_validation"):
        assert await world.rows(f"SELECT count(*) FROM deployment_plan{table}") == [(0,)]


async def test_an_expired_plan_stays_while_an_invocation_is_open(world: World) -> None:
    agent = ScriptedAgent(Pending({"run": 1}, 5 * MINUTE))
    world.agents = FakeAgents(agent)
    await world.write()
    plan = await world.fanned_out()
    await world.run(Step.INVOKE)
    await world.cancel(plan)
    world.clock.advance(HOUR)
    await swept(world)
    assert await is_there(world, plan.id)
    await world.drain()
    assert len(agent.abandoned) == 1
    await swept(world)
    assert not await is_there(world, plan.id)


async def test_agents_sweep_with_the_live_invocations(world: World) -> None:
    agent = ScriptedAgent(Pending({}, 5 * MINUTE), leftovers=Leftovers(2, ("app-1",)))
    world.agents = FakeAgents(agent)
    world.resources = some_resources(2)
    world.specs = [replace(world.specs[0], config={"token": {"env": "TOKEN"}})]
    await world.write()
    plan = await world.fanned_out()
    invocation_id = (await world.invocations(plan))[0].id
    agent.script[:] = [CHANGED]
    await world.tasks.invoke(invocation_id)
    leftovers = await swept(world, {"TOKEN": "s3cret"})
    assert leftovers == Leftovers(2, ("agent: app-1",))
    ((config, older_than, live),) = agent.swept
    assert config == {"token": "s3cret"}
    assert older_than == DEFAULT_PLAN_TTL
    assert live == await world.live()
    assert len(live) == 1
    assert invocation_id not in live


async def test_an_error_in_one_sweep_does_not_stop_the_others(world: World) -> None:
    away, broken = ScriptedAgent(type="a-away"), ScriptedAgent(type="b-broken")
    away.sweep_error = AgentUnavailable("502")
    broken.sweep_error = ValueError("canary")
    fine = ScriptedAgent(type="d-fine", leftovers=Leftovers(1))
    world = with_agents(world, away, broken, fine)
    world.specs.append(
        AgentSpec(AgentId(new_id()), "c-secret", "d-fine", {"token": {"env": "MISSING"}})
    )
    world.specs.append(AgentSpec(AgentId(new_id()), "e-unknown", "nobody"))
    await world.write()
    leftovers = await swept(world)
    assert leftovers.removed == 1
    first, second, third = leftovers.stuck
    assert first == "a-away: 502"
    assert second == "b-broken: the agent failed with ValueError"
    assert third.startswith("c-secret: ")


async def test_canceling_stops_a_plan_once_and_enqueues_its_open_invocations(world: World) -> None:
    world.resources = some_resources(2)
    agent = ScriptedAgent(Pending({"run": 1}, 5 * MINUTE))
    world.agents = FakeAgents(agent)
    await world.write()
    plan = await world.fanned_out()
    await world.run(Step.INVOKE)
    stopped = await world.cancel(plan)
    assert stopped is not None
    assert (stopped.status, stopped.reason) == (PlanStatus.FAILED, PlanReason.CANCELED)
    world.clock.advance(MINUTE)
    assert await world.cancel(plan) == stopped
    await world.drain()
    assert len(agent.abandoned) == 2
    assert {invocation.reason for invocation in await world.invocations(plan)} == {"cancelled"}


async def test_canceling_a_completed_or_missing_plan_changes_nothing(world: World) -> None:
    await world.write()
    plan, _ = await world.completed()
    assert await world.cancel(plan) == plan
    assert await world.cancel(replace(plan, id=PlanId(new_id()))) is None
