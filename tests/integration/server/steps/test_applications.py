"""The parts of an agent's outcome become targets, on a server as in memory."""

import pytest

from foretell.frozen import replace
from foretell.model.inputs.target import PART_OF
from foretell.model.invocation import Status
from foretell.model.plan import PlanRequest
from foretell.model.results.result import Done
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.summary_text import describe_changes
from foretell.model.verdict import Verdict, VerdictStatus
from foretell.server.steps.override import OverrideRequest, Person, override
from foretell.server.store.queue import Step
from foretell.testing.scripted import CHANGED, UNCHANGED, ScriptedAgent, make_result
from tests.support.engine.fakes import FakeAgents, ScriptedValidator
from tests.support.engine.harness import (
    EngineHarness,
    make_policy,
    make_resources,
    run_concurrently,
    with_agents,
)

pytestmark = pytest.mark.slow

UNAFFECTED = replace(UNCHANGED, is_affected=False, changed_files=())
WEB = Done((make_result(), make_result("extra")), changed_files=("web/values.yaml",))
BROKEN = Done((make_result(has_changes=None),), failure="no such path")
CLUSTER = replace(UNAFFECTED, applications={"web": WEB, "db": UNAFFECTED})


def list_rows(report: PlanReport) -> dict[str, str]:
    return {row.target.resource_name: describe_changes(row) for row in report.targets}


async def use_agent(harness: EngineHarness, done: Done) -> ScriptedAgent:
    agent = ScriptedAgent(done)
    harness.agents = FakeAgents(agent)
    await harness.save_inventory()
    return agent


@pytest.mark.parametrize("is_in_memory", [False, True], ids=["server", "in memory"])
async def test_each_application_is_a_target_and_rules_run_on_the_affected_ones(
    harness: EngineHarness, is_in_memory: bool
) -> None:
    harness.validator = validator = ScriptedValidator()
    harness.policies = [make_policy("limits", selector="resource.name == 'r00'")]
    agent = await use_agent(
        harness, replace(CLUSTER, applications={**CLUSTER.applications, "x": BROKEN})
    )
    if is_in_memory:
        async with harness.store.begin() as tx:
            inputs = await tx.get_plan_inputs(await harness.submit())
        report = await harness.plan_in_memory(inputs)
    else:
        _, report = await harness.run_plan()
    states = {row.target.resource_identifier: row.target.invocations[0] for row in report.targets}
    assert {
        name: (
            state.status,
            state.evidence.is_affected,
            state.evidence.changed_files,
            len(state.verdicts),
        )
        for name, state in states.items()
    } == {
        "r00": (Status.COMPLETED, False, (), 0),
        "r00/db": (Status.COMPLETED, False, (), 0),
        "r00/web": (Status.COMPLETED, True, ("web/values.yaml",), 1),
        "r00/x": (Status.ERRORED, True, None, 0),
    }
    assert [result.kind for result in states["r00/web"].results] == ["plan", "extra"]
    assert (len(agent.plan_calls), len(validator.documents)) == (1, 1)
    assert report.summary
    assert report.summary.suggested_target_selector == (
        '(environment.name == "production" && resource.identifier in ["r00"])'
    )


async def test_an_application_has_the_policy_input_of_its_cluster(harness: EngineHarness) -> None:
    await use_agent(harness, CLUSTER)
    plan, report = await harness.run_plan()
    async with harness.store.begin() as tx:
        id = report.targets[-1].target.invocations[0].id
        invocation = await tx.get_invocation_with_results(plan.id, id)
    assert invocation
    assert (invocation.context.side.resource["name"], invocation.results) == ("r00", WEB.results)


async def test_applications_are_named_after_their_cluster_if_there_are_several(
    harness: EngineHarness,
) -> None:
    harness.resources = make_resources(2)
    await use_agent(harness, replace(UNAFFECTED, applications={"web": WEB}))
    _, report = await harness.run_plan()
    assert list(list_rows(report)) == ["r00", "r00/web", "r01", "r01/web"]


async def test_two_agents_share_an_application_and_a_repeated_job_adds_nothing(
    harness: EngineHarness,
) -> None:
    agents = (ScriptedAgent(CLUSTER, type=name) for name in "ab")
    harness = await with_agents(harness, *agents).save_inventory()
    plan = await harness.fan_out()
    invoke = harness.tasks.get_handlers()[Step.INVOKE]
    jobs = await harness.take_jobs(Step.INVOKE)
    await run_concurrently(*(invoke(job.id) for job in jobs * 2))
    assert [len(row.agents) for row in await harness.list_targets(plan)] == [2, 2, 2]


async def test_an_application_without_a_result_is_an_error_of_the_agent(
    harness: EngineHarness,
) -> None:
    await use_agent(harness, replace(CHANGED, applications={"web": Done(())}))
    assert list_rows((await harness.run_plan())[1]) == {"r00": "Error"}


@pytest.mark.parametrize(
    ("application", "calls"), [(WEB, 1), (BROKEN, 2)], ids=["copied", "errored"]
)
async def test_a_retry_plans_a_cluster_again_only_if_an_application_errored(
    harness: EngineHarness, application: Done, calls: int
) -> None:
    harness.policies = [make_policy("limits")]
    agent = await use_agent(
        harness, replace(CLUSTER, applications={**CLUSTER.applications, "x": application})
    )
    plan, first = await harness.run_plan()
    _, second = await harness.run_plan(PlanRequest("v2", retry_of=plan.id))
    before, after = (
        [(row.target.ref, row.status, row.is_affected, row.verdicts, row.diff) for row in targets]
        for targets in (first.targets, second.targets)
    )
    assert (after, len(agent.plan_calls)) == (before, calls)


async def test_the_denial_of_one_application_can_be_overridden(harness: EngineHarness) -> None:
    policy = replace(make_policy("limits"), overrides_role="admin")
    denied = Verdict(
        "gate", "limits", VerdictStatus.DENIED, override_requirement=policy.override_requirement
    )
    harness.policies, harness.validator = [policy], ScriptedValidator({"limits": denied})
    await use_agent(harness, replace(UNAFFECTED, applications={"web": WEB, "api": WEB}))
    plan, _ = await harness.run_plan()
    request = OverrideRequest(plan.id, "limits", "agreed", target="production/r00/web")
    await override(harness.store, harness.clock, Person("a", plan.id, bool), request)
    rows = await harness.list_targets(plan)
    blocked = [row.target.resource_name for row in rows for item in row.verdicts if item.blocks]
    assert blocked == ["api"]


@pytest.mark.parametrize(
    ("selector", "application", "rows"),
    [
        ("resource.name != 'r02'", "", {"r00": "No changes", "r01": "Changed"}),
        ("resource.name != 'r00'", "r01", {"r01": "No changes", "r02": "Changed"}),
    ],
)
async def test_listed_applications_are_planned_by_one_call(
    harness: EngineHarness, selector: str, application: str, rows: dict[str, str]
) -> None:
    parent, *applications = make_resources(3)
    harness.resources = [
        parent,
        *(replace(application, metadata={PART_OF: "r00"}) for application in applications),
    ]
    agent = await use_agent(harness, replace(UNCHANGED, applications={"r01": WEB, "r02": WEB}))
    _, report = await harness.run_plan(PlanRequest("v2", resource_selector=selector))
    (context,) = agent.contexts
    assert (context.side.resource["name"], context.application, list_rows(report)) == (
        "r00",
        application,
        rows,
    )
    assert {row.target.resource_id for row in report.targets} < {
        resource.id for resource in harness.resources
    }
