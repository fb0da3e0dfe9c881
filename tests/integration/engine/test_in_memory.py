"""A plan in memory gives the same report as a server for the same input."""

import json
import re
from dataclasses import fields
from typing import Any

import pytest

from foretell.domain.context import DispatchContext
from foretell.domain.digest import digest
from foretell.domain.errors import AgentRejected
from foretell.domain.inventory import (
    AgentSpec,
    Environment,
    Policy,
    PolicyRule,
    Resource,
)
from foretell.domain.plan import (
    AgentId,
    EnvironmentId,
    JsonObject,
    PlanRequest,
    PlanStatus,
    ResourceId,
)
from foretell.domain.result import (
    Done,
    KindChanges,
    KindResult,
    Outcome,
    Pending,
    Status,
    Unsupported,
)
from foretell.domain.rollup import InvocationState, ResultState
from foretell.domain.summary import PlanReport
from foretell.domain.verdict import Verdict
from foretell.formats.document import encode_report
from foretell.ports import Step
from foretell.testing.scripted import ScriptedAgent
from tests.fakes import FakeAgents, ScriptedValidator
from tests.integration.engine.engine_world import MINUTE, World, new_id
from tests.unit.formats.golden_plans import SCENARIOS, Scenario

UNIQUE = re.compile(r"[0-9a-f]{8}-[0-9a-f-]{27}|\d{4}-\d\d-\d\dT[0-9:.]+Z")
"""What differs from plan to plan."""


class ScenarioInput:
    """An inventory, agents and rules that lead to the targets of a scenario."""

    def __init__(self, scenario: Scenario) -> None:
        self._answers: dict[tuple[str, str], InvocationState] = {}
        self.agents: dict[str, AgentSpec] = {}
        self.policies: dict[str, Policy] = {}
        self.verdicts: dict[str, Verdict] = {}
        self.resources = []
        names = dict.fromkeys(target.environment_name for target in scenario.targets)
        own = "resource.metadata.environment == environment.name"
        self.environments = [Environment(EnvironmentId(new_id()), name, own) for name in names]
        for number, target in enumerate(scenario.targets):
            identifier = f"resource-{number}"
            metadata = {
                "environment": target.environment_name,
                "agents": [
                    invocation.agent.name
                    for invocation in target.invocations
                    if invocation.agent.name
                ],
                "rules": [v.rule for invocation in target.invocations for v in invocation.verdicts],
            }
            id = ResourceId(new_id())
            self.resources.append(Resource(id, identifier, target.resource_name, metadata=metadata))
            for invocation in target.invocations:
                self._add(identifier, invocation)

    def _add(self, identifier: str, invocation: InvocationState) -> None:
        agent = invocation.agent
        self._answers[identifier, agent.name] = invocation
        if agent.name:
            self.agents[agent.name] = AgentSpec(AgentId(new_id()), agent.name, agent.type)
        for verdict in invocation.verdicts:
            rule = PolicyRule(verdict.rule, "package x", mandatory=verdict.mandatory)
            selector = f'"{verdict.rule}" in resource.metadata.rules'
            self.policies[verdict.rule] = Policy(new_id(), verdict.rule, selector, (rule,))
            self.verdicts[verdict.rule] = verdict

    async def answer(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        invocation = self._answers[str(context.side.resource["identifier"]), context.agent.name]
        match invocation.status:
            case Status.ERRORED:
                raise AgentRejected(invocation.message)
            case Status.UNSUPPORTED:
                return Unsupported(invocation.message)
            case Status.COMPUTING:
                return Pending({"asked": True}, MINUTE, "queued")
            case Status.COMPLETED:
                return Done(tuple(map(as_result, invocation.results)), invocation.message)

    def installed(self) -> FakeAgents:
        types = {agent.type for agent in self.agents.values()} - {"github-actions"}
        return FakeAgents(*(ScriptedAgent(self.answer, type=type) for type in sorted(types)))


def as_result(state: ResultState) -> KindResult:
    changes = {field.name: getattr(state, field.name) for field in fields(KindChanges)}
    changes["content_hash"] = digest("h1", state.diff)
    return KindResult(state.kind, "", "", state.has_changes, **changes)


def without_unique_values(report: PlanReport) -> Any:
    def normalize(value: Any) -> Any:
        match value:
            case dict():
                return {key: normalize(part) for key, part in value.items()}
            case list():
                return [normalize(part) for part in value]
            case str():
                return UNIQUE.sub("…", value)
            case _:
                return value

    return normalize(json.loads(encode_report(report)))


@pytest.fixture(params=sorted(SCENARIOS))
def scenario(request: pytest.FixtureRequest) -> Scenario:
    return SCENARIOS[request.param]()


async def test_a_plan_in_memory_gives_the_report_of_a_server(
    world: World, scenario: Scenario
) -> None:
    scenario_input = ScenarioInput(scenario)
    world.agents, world.validator = (
        scenario_input.installed(),
        ScriptedValidator(scenario_input.verdicts),
    )
    world.policies = list(scenario_input.policies.values())
    selector = "jobAgent.name in resource.metadata.agents"
    world.deployment = type(world.deployment)(
        world.deployment.id, "web", "Web", job_agent_selector=selector
    )
    world.environments, world.resources = scenario_input.environments, scenario_input.resources
    world.specs = list(scenario_input.agents.values())
    request = PlanRequest("v2")
    if scenario.status is PlanStatus.FAILED:
        world.resources = [Resource(ResourceId(new_id()), "r", "r")]
        world.environments = [Environment(EnvironmentId(new_id()), "e")]
        request = PlanRequest("v2", resource_selector="resource.name < 1")
    await world.write()

    plan = await world.submit(request)
    # While other jobs wait, `drain` would ask a pending agent again too early.
    for step in (Step.FAN_OUT, Step.INVOKE, Step.SETTLE, Step.VALIDATE, Step.SETTLE):
        await world.run(step)
    await world.drain()
    on_server = await world.report(plan)

    async with world.store.begin() as tx:
        inputs = await tx.get_plan_inputs(plan)
    in_memory = await world.plan_in_memory(inputs, request)
    assert without_unique_values(in_memory) == without_unique_values(on_server)
    assert len(on_server.targets) == len(scenario.targets)
