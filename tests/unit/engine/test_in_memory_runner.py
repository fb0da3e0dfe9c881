"""A plan in memory calls agents and rules, and can be canceled."""

import asyncio
from datetime import timedelta

import pytest

from foretell.engine.in_memory import FinishedPlan, PlanRunner, ProgressCallback
from foretell.engine.outcomes.rules import PolicyGate
from foretell.engine.planned import FinalStatus, PlanInputs
from foretell.errors import AgentUnavailable, Unavailable
from foretell.frozen import replace
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.selectors import Selectors
from foretell.model.inputs.context import Checkout, Revisions
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    Inventory,
    Policy,
    PolicyRule,
    Resource,
)
from foretell.model.invocation import Status
from foretell.model.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    JsonObject,
    PlanRequest,
    ResourceId,
)
from foretell.model.results.result import Outcome, Pending
from foretell.model.status.conclusion import choose_exit_code
from foretell.system.isolation.sandbox import ThreadIsolation
from foretell.testing.agents import make_context, make_side
from foretell.testing.clock import ManualClock
from foretell.testing.scripted import CHANGED, ScriptedAgent
from tests.support.engine.fakes import FakeAgents, ScriptedValidator

SECOND = timedelta(seconds=1)
POLICY = Policy("gate", "gate", "", (PolicyRule("rule", "package x"),))


class RunnerHarness:
    """A plan runner for one deployment, with its fakes. Sleeping advances the clock."""

    def __init__(self, agent: ScriptedAgent, resources: int = 1, concurrency: int = 4) -> None:
        self.clock = ManualClock()
        self.validator = ScriptedValidator()
        self._agents = FakeAgents(agent)
        self._concurrency = concurrency
        self._inventory = Inventory(
            (Deployment(DeploymentId("web"), "web", "Web"),),
            (Environment(EnvironmentId("production"), "production"),),
            tuple(Resource(ResourceId(f"r{n}"), f"r{n}", f"r{n}") for n in range(resources)),
            (AgentSpec(AgentId("agent"), "agent", agent.type),),
            (),
        )

    async def run(
        self, *policies: Policy, on_progress: ProgressCallback | None = None
    ) -> FinishedPlan:
        async def sleep(seconds: float) -> None:
            self.clock.advance(timedelta(seconds=seconds))
            await asyncio.sleep(0)

        runner = PlanRunner(
            agents=self._agents,
            validator=self.validator,
            selectors=Selectors(ThreadIsolation()),
            clock=self.clock,
            secrets=SecretResolver({}, None),
            concurrency=asyncio.Semaphore(self._concurrency),
            isolation=ThreadIsolation(),
            sleep=sleep,
        )
        deployment = self._inventory.deployments[0]
        inputs = PlanInputs(deployment, self._inventory, base=self._inventory, authority="trusted")
        prepared = await runner.prepare("w", PlanRequest("v2"), inputs)
        await runner.announce_targets([prepared])
        return await runner.run_prepared(prepared, policies, on_progress)


async def test_an_unavailable_agent_is_retried_with_its_state() -> None:
    agent = ScriptedAgent(Pending({"run": 1}, SECOND), AgentUnavailable("502"), CHANGED)
    harness = RunnerHarness(agent)
    plan = await harness.run()
    assert [state for _, state in agent.plan_calls] == [None, {"run": 1}, {"run": 1}]
    assert plan.report.targets[0].status is Status.COMPLETED


async def test_progress_names_what_a_slow_plan_waits_for() -> None:
    agent = ScriptedAgent(*[AgentUnavailable("the host is away")] * 5, CHANGED)
    calls: list[tuple[int, int, str]] = []
    await RunnerHarness(agent).run(on_progress=lambda *call: calls.append(call))
    assert calls == [
        *[(0, 1, "")] * 5,  # at the start, and after 0, 1, 3 and 7 seconds
        (0, 1, "the host is away"),
        (1, 1, ""),
    ]


async def test_a_canceled_plan_abandons_its_invocations() -> None:
    started = asyncio.Event()

    async def hang(context: DispatchContext, state: JsonObject | None) -> Outcome:
        started.set()
        await asyncio.Event().wait()
        raise AssertionError

    agent = ScriptedAgent(Pending({"run": 1}, SECOND), hang)
    task = asyncio.create_task(RunnerHarness(agent, resources=2, concurrency=1).run())
    await started.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    invocations = {invocation for invocation, _ in agent.plan_calls}
    assert {invocation for invocation, _ in agent.abandon_calls} == invocations
    assert all(state == {"run": 1} for _, state in agent.abandon_calls)


async def test_the_number_of_simultaneous_agents_is_limited() -> None:
    running, max_running = 0, 0

    async def count_running(context: DispatchContext, state: JsonObject | None) -> Outcome:
        nonlocal running, max_running
        running += 1
        max_running = max(max_running, running)
        await asyncio.sleep(0)
        running -= 1
        return CHANGED

    plan = await RunnerHarness(ScriptedAgent(count_running), resources=9, concurrency=3).run()
    assert max_running == 3
    assert len(plan.report.targets) == 9


async def test_a_permanently_failing_rule_engine_is_an_error() -> None:
    harness = RunnerHarness(ScriptedAgent())
    harness.validator = ScriptedValidator(None, *[Unavailable("gone")] * 2)
    plan = await harness.run(POLICY)
    assert choose_exit_code(plan.report.status, plan.report.summary) == 0, "the third attempt works"
    harness.validator = ScriptedValidator(None, *[Unavailable("gone")] * 3)
    plan = await harness.run(POLICY)
    (verdict,) = plan.report.targets[0].verdicts
    assert verdict.message == "the rule engine failed 3 times: Unavailable"
    assert choose_exit_code(plan.report.status, plan.report.summary) == 1


@pytest.mark.parametrize("has_revisions", [True, False])
async def test_a_rule_blocks_an_affected_target_that_its_agent_refuses(has_revisions: bool) -> None:
    context = make_context("agent", current=None, proposed=make_side({}))
    revisions = Revisions(Checkout("", "a"), Checkout("", "b")) if has_revisions else None
    verdicts, _ = await PolicyGate(
        ScriptedValidator(), Selectors(ThreadIsolation()), ThreadIsolation()
    ).evaluate_outcome(
        [POLICY], replace(context, revisions=revisions), FinalStatus(Status.UNSUPPORTED), []
    )
    assert any(verdict.blocks for verdict in verdicts) is has_revisions
