"""A plan in memory gives the same report as a server for the same input."""

import json
import re
from typing import Any

import pytest

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.model.digest import digest
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import AgentSpec, Environment, Policy, PolicyRule, Resource
from foretell.model.invocation import Status
from foretell.model.plan import (
    AgentId,
    EnvironmentId,
    JsonObject,
    PlanRequest,
    PlanStatus,
    ResourceId,
)
from foretell.model.results.result import (
    Done,
    KindChanges,
    KindResult,
    Outcome,
    Pending,
    Unsupported,
)
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.state import InvocationState, ResultState
from foretell.model.verdict import Verdict
from foretell.report.document.encoding import encode_report
from foretell.server.store.queue import Step
from foretell.system.ids import new_id
from foretell.testing.scripted import ScriptedAgent
from tests.support.engine.fakes import FakeAgents, ScriptedValidator
from tests.support.engine.harness import MINUTE, EngineHarness
from tests.support.report.golden_plans import SCENARIOS, Scenario

ID_OR_TIMESTAMP = re.compile(r"[0-9a-f]{8}-[0-9a-f-]{27}|\d{4}-\d\d-\d\dT[0-9:.]+Z")


class ScenarioInput:
    """An inventory, agents and rules that lead to the targets of a scenario."""

    def __init__(self, scenario: Scenario) -> None:
        self._invocations: dict[tuple[str, str], InvocationState] = {}
        self.agents: dict[str, AgentSpec] = {}
        self.policies: dict[str, Policy] = {}
        self.verdicts: dict[str, Verdict] = {}
        self.resources = []
        names = dict.fromkeys(target.environment_name for target in scenario.targets)
        selector = "resource.metadata.environment == environment.name"
        self.environments = [Environment(EnvironmentId(new_id()), name, selector) for name in names]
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
        self._invocations[identifier, agent.name] = invocation
        if agent.name:
            self.agents[agent.name] = AgentSpec(AgentId(new_id()), agent.name, agent.type)
        for verdict in invocation.verdicts:
            rule = PolicyRule(verdict.rule, "package x", mandatory=verdict.mandatory)
            selector = f'"{verdict.rule}" in resource.metadata.rules'
            self.policies[verdict.rule] = Policy(new_id(), verdict.rule, selector, (rule,))
            self.verdicts[verdict.rule] = verdict

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        invocation = self._invocations[str(context.side.resource["identifier"]), context.agent.name]
        match invocation.status:
            case Status.ERRORED:
                raise AgentRejected(invocation.message)
            case Status.UNSUPPORTED:
                return Unsupported(invocation.message)
            case Status.COMPUTING:
                return Pending({"asked": True}, MINUTE, "queued")
            case Status.COMPLETED:
                return Done(
                    tuple(map(to_kind_result, invocation.results)), notes=(invocation.message,)
                )

    def make_agents(self) -> FakeAgents:
        types = {agent.type for agent in self.agents.values()} - {"github-actions"}
        return FakeAgents(*(ScriptedAgent(self.plan, type=type) for type in sorted(types)))


def to_kind_result(state: ResultState) -> KindResult:
    changes = {name: getattr(state, name) for name in KindChanges.__dataclass_fields__}
    changes["content_hash"] = digest("h1", state.diff)
    return KindResult(state.kind, "", "", state.has_changes, **changes)


def normalize_report(report: PlanReport) -> Any:
    def normalize(value: Any) -> Any:
        match value:
            case dict():
                return {key: normalize(part) for key, part in value.items()}
            case list():
                return [normalize(part) for part in value]
            case str():
                return ID_OR_TIMESTAMP.sub("…", value)
            case _:
                return value

    return normalize(json.loads(encode_report(report)))


@pytest.fixture(params=sorted(SCENARIOS))
def scenario(request: pytest.FixtureRequest) -> Scenario:
    scenario = SCENARIOS[request.param]()
    if request.param in ("eight_hundred", "distinct_hundred"):  # the other targets are like these
        return replace(scenario, targets=scenario.targets[-22:])
    return scenario


@pytest.mark.slow
async def test_a_plan_in_memory_gives_the_report_of_a_server(
    harness: EngineHarness, scenario: Scenario
) -> None:
    scenario_input = ScenarioInput(scenario)
    harness.agents, harness.validator = (
        scenario_input.make_agents(),
        ScriptedValidator(scenario_input.verdicts),
    )
    harness.policies = list(scenario_input.policies.values())
    selector = "jobAgent.name in resource.metadata.agents"
    harness.deployment = type(harness.deployment)(
        harness.deployment.id, "web", "Web", job_agent_selector=selector
    )
    harness.environments, harness.resources = scenario_input.environments, scenario_input.resources
    harness.specs = list(scenario_input.agents.values())
    request = PlanRequest("v2")
    if scenario.status is PlanStatus.FAILED:
        harness.resources = [Resource(ResourceId(new_id()), "r", "r")]
        harness.environments = [Environment(EnvironmentId(new_id()), "e")]
        request = PlanRequest("v2", resource_selector="resource.name < 1")
    await harness.save_inventory()

    plan = await harness.submit(request)
    # While other jobs wait, `drain` would poll a pending agent again too early.
    for step in (Step.FAN_OUT, Step.INVOKE, Step.SETTLE):
        await harness.run_jobs(step)
    await harness.drain()
    on_server = await harness.get_report(plan)

    async with harness.store.begin() as tx:
        inputs = await tx.get_plan_inputs(plan)
    in_memory = await harness.plan_in_memory(inputs, request)
    assert normalize_report(in_memory) == normalize_report(on_server)
    assert len(on_server.targets) == len(scenario.targets)
