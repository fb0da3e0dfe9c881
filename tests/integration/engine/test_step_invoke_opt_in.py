"""Agents that deployments have to enable, and refused answers."""

from dataclasses import replace

import pytest

from foretell.domain.inventory import PlanSettings
from foretell.domain.plan import CommitRef, PlanRequest, PlanStatus
from foretell.domain.result import Done, Pending, Status
from foretell.testing.scripted import CHANGED, ScriptedAgent, make_result
from tests.fakes import FakeAgents
from tests.integration.engine.engine_world import SECOND, World, a_policy


def opt_in(world: World) -> ScriptedAgent:
    agent = ScriptedAgent(CHANGED)
    agent.opt_in = True
    world.agents = FakeAgents(agent)
    return agent


async def test_an_agent_with_costs_plans_only_deployments_that_enable_it(
    world: World,
) -> None:
    agent = opt_in(world)
    await world.write()
    plan, _ = await world.completed()
    state = await world.the_invocation(plan)
    assert state.status is Status.UNSUPPORTED
    assert "plan.enabled: true" in state.message
    assert agent.plan_calls == []


async def test_an_agent_with_costs_plans_deployments_that_enable_it(world: World) -> None:
    agent = opt_in(world)
    world.deployment = replace(world.deployment, plan=PlanSettings(enabled=True))
    await world.write()
    plan, _ = await world.completed()
    assert (await world.the_invocation(plan)).status is Status.COMPLETED
    assert len(agent.plan_calls) == 1


async def test_a_deployment_can_disable_any_agent(world: World) -> None:
    agent = ScriptedAgent(CHANGED)
    world.agents = FakeAgents(agent)
    world.deployment = replace(world.deployment, plan=PlanSettings(enabled=False))
    await world.write()
    plan, _ = await world.completed()
    assert "turned off" in (await world.the_invocation(plan)).message
    assert agent.plan_calls == []


async def test_an_agent_gets_the_number_of_the_attempt(world: World) -> None:
    agent = ScriptedAgent(Pending({"a": 1}, SECOND), Pending({"a": 2}, SECOND), CHANGED)
    world.agents = FakeAgents(agent)
    await world.write()
    await world.completed()
    assert [context.attempt for context in agent.contexts] == [1, 2, 3]


async def test_the_agent_gets_the_requested_head(world: World) -> None:
    agent = ScriptedAgent(CHANGED)
    world.agents = FakeAgents(agent)
    head = CommitRef("acme", "infra", "a" * 40, 7)
    await world.write()
    await world.completed(PlanRequest("v2", github=head))
    assert [context.head for context in agent.contexts] == [head]


@pytest.mark.parametrize("kinds", [("plan",), ("plan", "values")])
@pytest.mark.parametrize("governed", [True, False])
async def test_an_answer_with_a_failure_is_an_error_and_keeps_its_changes(
    world: World, governed: bool, kinds: tuple[str, ...]
) -> None:
    results = tuple(make_result(kind) for kind in kinds)
    answer = Done(results, "run-1", failure="a mandatory policy said no")
    world.agents = FakeAgents(ScriptedAgent(answer))
    world.policies = [a_policy()] if governed else []
    await world.write()
    plan, report = await world.completed()
    assert plan.status is PlanStatus.COMPLETED
    state = await world.the_invocation(plan)
    assert (state.status, state.reason) == (Status.ERRORED, "rejected")
    assert state.message == "a mandatory policy said no; run-1"
    assert [result.has_changes for result in state.results] == [True] * len(kinds)
    (target,) = report.targets
    assert target.status is Status.ERRORED
    assert target.has_changes is True
    assert target.diff
