"""Agents that deployments have to enable, and outcomes with a failure."""

import pytest

from foretell.frozen import replace
from foretell.model.inputs.inventory import PlanSettings
from foretell.model.invocation import Status
from foretell.model.plan import CommitRef, PlanRequest, PlanStatus
from foretell.model.results.result import Done, Pending
from foretell.testing.scripted import CHANGED, ScriptedAgent, make_result
from tests.support.engine.fakes import FakeAgents
from tests.support.engine.harness import SECOND, EngineHarness, make_policy

pytestmark = pytest.mark.slow


def install_opt_in_agent(harness: EngineHarness) -> ScriptedAgent:
    agent = ScriptedAgent(CHANGED)
    agent.opt_in = True
    harness.agents = FakeAgents(agent)
    return agent


async def test_an_opt_in_agent_plans_only_deployments_that_enable_it(
    harness: EngineHarness,
) -> None:
    agent = install_opt_in_agent(harness)
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert state.status is Status.UNSUPPORTED
    assert "plan.enabled: true" in state.message
    assert agent.plan_calls == []


async def test_an_opt_in_agent_plans_deployments_that_enable_it(harness: EngineHarness) -> None:
    agent = install_opt_in_agent(harness)
    harness.deployment = replace(harness.deployment, plan=PlanSettings(enabled=True))
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    assert (await harness.get_invocation(plan)).status is Status.COMPLETED
    assert len(agent.plan_calls) == 1


async def test_a_deployment_can_disable_any_agent(harness: EngineHarness) -> None:
    agent = ScriptedAgent(CHANGED)
    harness.agents = FakeAgents(agent)
    harness.deployment = replace(harness.deployment, plan=PlanSettings(enabled=False))
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    assert "turned off" in (await harness.get_invocation(plan)).message
    assert agent.plan_calls == []


async def test_an_agent_gets_the_number_of_the_attempt(harness: EngineHarness) -> None:
    agent = ScriptedAgent(Pending({"a": 1}, SECOND), Pending({"a": 2}, SECOND), CHANGED)
    harness.agents = FakeAgents(agent)
    await harness.save_inventory()
    await harness.run_plan()
    assert [context.attempt for context in agent.contexts] == [1, 2, 3]


async def test_the_agent_gets_the_requested_head(harness: EngineHarness) -> None:
    agent = ScriptedAgent(CHANGED)
    harness.agents = FakeAgents(agent)
    head = CommitRef("acme", "infra", "a" * 40, 7)
    await harness.save_inventory()
    await harness.run_plan(PlanRequest("v2", github=head))
    assert [context.github for context in agent.contexts] == [head]


@pytest.mark.parametrize("kinds", [("plan",), ("plan", "values")])
@pytest.mark.parametrize("has_policy", [True, False])
async def test_an_outcome_with_a_failure_is_an_error_and_keeps_its_changes(
    harness: EngineHarness, has_policy: bool, kinds: tuple[str, ...]
) -> None:
    results = tuple(make_result(kind) for kind in kinds)
    outcome = Done(results, notes=("run-1",), failure="a mandatory policy said no")
    harness.agents = FakeAgents(ScriptedAgent(outcome))
    harness.policies = [make_policy()] if has_policy else []
    await harness.save_inventory()
    plan, report = await harness.run_plan()
    assert plan.status is PlanStatus.COMPLETED
    state = await harness.get_invocation(plan)
    assert (state.status, state.reason) == (Status.ERRORED, "rejected")
    assert state.message == "a mandatory policy said no; run-1"
    assert [result.has_changes for result in state.results] == [True] * len(kinds)
    (target,) = report.targets
    assert target.status is Status.ERRORED
    assert target.has_changes is True
    assert target.diff
