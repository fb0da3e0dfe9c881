"""Step 2: the targets of a plan, their contexts and their jobs."""

import asyncio

import pytest

from foretell.engine.planned import PlanInputs
from foretell.errors import ForetellError
from foretell.frozen import replace
from foretell.model.inputs.context import Checkout, Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import (
    AgentSpec,
    CompareSettings,
    Environment,
    Inventory,
    PlanSettings,
    Resource,
    Variable,
    VariableValue,
)
from foretell.model.invocation import Status
from foretell.model.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    PlanReason,
    PlanRequest,
    PlanStatus,
)
from foretell.model.status.conclusion import Conclusion, choose_conclusion
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.summary_text import format_summary_line
from foretell.server.store.queue import Step
from foretell.system.ids import new_id
from foretell.testing.scripted import ScriptedAgent
from tests.support.engine.fakes import FakeAgents
from tests.support.engine.harness import EngineHarness, make_resources
from tests.support.engine.records import make_record


async def count_rows(harness: EngineHarness) -> tuple[int, int]:
    ((targets,),) = await harness.query("SELECT count(*) FROM deployment_plan_target")
    ((invocations,),) = await harness.query("SELECT count(*) FROM deployment_plan_target_result")
    return targets, invocations


async def test_each_agent_of_each_target_gets_an_invocation_and_a_job(
    harness: EngineHarness,
) -> None:
    harness.resources = make_resources(3)
    harness.environments.append(Environment(EnvironmentId(new_id()), "staging"))
    harness.specs.append(AgentSpec(AgentId(new_id()), "second", "scripted"))
    await harness.save_inventory()
    plan = await harness.fan_out()
    assert plan.fanned_out_at == harness.clock.now()
    assert await count_rows(harness) == (6, 12)
    jobs = await harness.list_jobs()
    assert {job.step for job in jobs} == {Step.INVOKE}
    assert {job.id for job in jobs} == {
        invocation.id for invocation in await harness.list_invocations(plan)
    }


async def test_a_second_fan_out_does_nothing(harness: EngineHarness) -> None:
    harness.resources = make_resources(2)
    await harness.save_inventory()
    plan = await harness.fan_out()
    before = await count_rows(harness), await harness.list_jobs()
    await harness.tasks.fan_out(plan.id)
    assert (await count_rows(harness), await harness.list_jobs()) == before


async def test_simultaneous_fan_outs_create_the_targets_once(harness: EngineHarness) -> None:
    harness.resources = make_resources(3)
    await harness.save_inventory()
    plan = await harness.submit()
    await harness.take_jobs()
    await asyncio.gather(*(harness.tasks.fan_out(plan.id) for _ in range(3)))
    assert await count_rows(harness) == (3, 3)
    assert len(await harness.list_jobs()) == 3


async def test_a_plan_without_targets_completes(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan, report = await harness.run_plan(PlanRequest("v2", resource_selector="false"))
    assert plan.status is PlanStatus.COMPLETED
    assert report.summary is not None
    assert report.summary.total == 0
    assert choose_conclusion(plan.status, plan.reason, report.summary) is Conclusion.NEUTRAL
    assert format_summary_line(report.targets, report.summary) == "no target selected"


async def test_a_target_without_an_agent_is_unsupported(harness: EngineHarness) -> None:
    harness.deployment = replace(harness.deployment, job_agent_selector="jobAgent.name == 'other'")
    await harness.save_inventory()
    plan, report = await harness.run_plan()
    (state,) = await harness.list_invocations(plan)
    assert (state.status, state.message) == (
        Status.UNSUPPORTED,
        "no job agent matches the deployment's jobAgentSelector",
    )
    assert plan.status is PlanStatus.COMPLETED
    assert report.summary is not None
    assert report.summary.unsupported == 1


@pytest.mark.parametrize(
    ("variable", "message"),
    [
        (Variable("size", (VariableValue(1, "resource.metadata.n == 1"),)), "has no value"),
        (
            Variable(
                "size",
                (
                    VariableValue(1),
                    VariableValue(2, "resource.metadata.n == 0"),
                    VariableValue(3, "resource.metadata.n == 1", 5),
                ),
            ),
            "two values of priority 0",
        ),
    ],
)
async def test_a_missing_variable_affects_only_its_target(
    harness: EngineHarness, variable: Variable, message: str
) -> None:
    harness.resources = make_resources(2)
    harness.deployment = replace(harness.deployment, variables=(variable,))
    await harness.save_inventory()
    plan, report = await harness.run_plan()
    first, second = await harness.list_invocations(plan)
    assert (first.status, first.reason) == (Status.ERRORED, "rejected")
    assert message in first.message
    assert second.status is Status.COMPLETED
    assert plan.status is PlanStatus.COMPLETED
    assert report.summary is not None
    assert (report.summary.errored, report.summary.changed) == (1, 1)


async def test_an_invalid_agent_selector_affects_only_its_target(
    harness: EngineHarness,
) -> None:
    harness.resources = make_resources(2)
    harness.resources[1] = replace(harness.resources[1], metadata={"n": "one"})
    harness.deployment = replace(harness.deployment, job_agent_selector="resource.metadata.n < 1")
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    first, second = await harness.list_invocations(plan)
    assert first.status is Status.COMPLETED
    assert (second.status, second.reason) == (Status.ERRORED, "rejected")
    assert "resource.metadata.n < 1" in second.message


async def test_an_invalid_selector_fails_the_plan(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.submit(PlanRequest("v2", resource_selector="resource.name < 1"))
    await harness.drain()
    plan = await harness.get_plan(plan.id)
    assert (plan.status, plan.reason) == (PlanStatus.FAILED, PlanReason.INTERNAL)
    assert "resource.name < 1" in plan.message


async def test_later_changes_of_the_inventory_do_not_change_a_context(
    harness: EngineHarness,
) -> None:
    agent = ScriptedAgent()
    agent.request_keys = frozenset({"a"})
    harness.agents = FakeAgents(agent)
    await harness.save_inventory()
    await harness.fan_out(PlanRequest("v2", config={"image": "new"}, job_agent_config={"a": 1}))
    harness.specs = [replace(harness.specs[0], config={"changed": "meanwhile"})]
    harness.resources = [replace(harness.resources[0], name="renamed")]
    await harness.save_inventory()
    await harness.drain()
    (context,) = agent.contexts
    assert context.proposed is not None
    assert context.proposed.agent_config == {}
    assert context.proposed.request_config == {"a": 1}
    assert context.proposed.version == Version("v2", "", {"image": "new"})
    assert context.proposed.resource["name"] == "r00"


async def test_a_target_fails_if_the_request_sets_a_key_that_its_agent_does_not_allow(
    harness: EngineHarness,
) -> None:
    agent = ScriptedAgent()
    harness.agents = FakeAgents(agent)
    await harness.save_inventory()
    plan = await harness.fan_out(PlanRequest("v2", job_agent_config={"address": "http://x"}))
    (invocation,) = await harness.list_invocations(plan)
    assert (invocation.status, invocation.reason) == (Status.ERRORED, "rejected")
    assert "jobAgentConfig.address" in invocation.message
    await harness.drain()
    assert agent.contexts == []


async def test_the_current_side_is_what_was_deployed(harness: EngineHarness) -> None:
    agent = ScriptedAgent()
    harness.agents = FakeAgents(agent)
    harness.resources = make_resources(2)
    await harness.save_inventory()
    async with harness.store.begin() as tx:
        target = harness.environments[0].id, harness.resources[0].id
        records = {target: make_record(Version("v1"), {"was": "so"}, agents=harness.specs)}
        await tx.save_records(harness.deployment.id, records, harness.clock.now())
    await harness.run_plan()
    deployed, undeployed = sorted(agent.contexts, key=lambda context: context.side.resource["name"])
    assert deployed.current is not None
    assert (deployed.current.version.tag, deployed.current.variables) == ("v1", {"was": "so"})
    assert undeployed.current is None


BASE_SETTINGS = CompareSettings(mask_names=("base",))
HEAD_SETTINGS = CompareSettings(mask_names=("head",))


def make_inventory(harness: EngineHarness, *resources: Resource) -> Inventory:
    """Return the harness's inventory with these resources."""
    return Inventory(
        (harness.deployment,), tuple(harness.environments), resources, tuple(harness.specs), ()
    )


async def plan_against_base(
    harness: EngineHarness,
    head: list[Resource],
    base: list[Resource],
    *,
    base_deployment: bool = True,
) -> tuple[PlanReport, dict[str, DispatchContext]]:
    agent = ScriptedAgent()
    harness.agents = FakeAgents(agent)
    before = make_inventory(harness, *base)
    old_deployment = replace(harness.deployment, plan=PlanSettings(compare=BASE_SETTINGS))
    before = replace(before, deployments=(old_deployment,))
    if not base_deployment:
        before = replace(before, deployments=())
    report = await harness.plan_in_memory(
        PlanInputs(
            deployment=harness.deployment,
            inventory=make_inventory(harness, *head),
            checkout=Checkout("repo", "head"),
            base=before,
            base_checkout=Checkout("repo", "base"),
            authority="trusted",
        )
    )
    return report, {str(context.side.resource["identifier"]): context for context in agent.contexts}


async def test_targets_of_two_inventories_are_new_removed_or_compared(
    harness: EngineHarness,
) -> None:
    existing, new, removed = make_resources(3)
    before = replace(existing, id=type(existing.id)(new_id()), metadata={"was": True})
    report, contexts = await plan_against_base(harness, [existing, new], [before, removed])
    rows = {row.target.resource_identifier: row for row in report.targets}
    assert {key: row.target.change for key, row in rows.items()} == {
        "r00": "",
        "r01": "new",
        "r02": "removed",
    }
    both, only_head, only_base = (contexts[key] for key in ("r00", "r01", "r02"))
    assert both.current is not None
    assert both.proposed is not None
    assert both.current.resource["metadata"] == {"was": True}
    assert (both.current.checkout, both.proposed.checkout) == (
        Checkout("repo", "base"),
        Checkout("repo", "head"),
    )
    assert (only_head.current, only_base.proposed) == (None, None)


async def test_a_renamed_job_agent_is_compared_with_the_old_one(harness: EngineHarness) -> None:
    (resource,) = make_resources(1)
    head, base = make_inventory(harness, resource), make_inventory(harness, resource)
    renamed = replace(harness.specs[0], name="another-name")
    agent = ScriptedAgent()
    harness.agents = FakeAgents(agent)
    inputs = PlanInputs(
        harness.deployment, replace(head, agents=(renamed,)), base=base, authority="trusted"
    )
    await harness.plan_in_memory(inputs)
    (context,) = agent.contexts
    assert context.agent.name == "another-name"
    assert context.current is not None


async def test_a_job_agent_of_another_type_makes_the_target_unknown(harness: EngineHarness) -> None:
    (resource,) = make_resources(1)
    head, base = make_inventory(harness, resource), make_inventory(harness, resource)
    other = replace(harness.specs[0], type="another-type")
    inputs = PlanInputs(
        harness.deployment, replace(head, agents=(other,)), base=base, authority="trusted"
    )
    report = await harness.plan_in_memory(inputs)
    assert report.summary is not None
    assert (report.summary.unknown, report.summary.total) == (1, 1)
    assert "agent (scripted) -> agent (another-type)" in report.targets[0].message


async def test_the_comparison_uses_the_settings_of_the_base(harness: EngineHarness) -> None:
    """Otherwise, a change could hide itself with its own rule."""
    harness.deployment = replace(harness.deployment, plan=PlanSettings(compare=HEAD_SETTINGS))
    (resource,) = make_resources(1)
    _, contexts = await plan_against_base(harness, [resource], [resource])
    assert contexts["r00"].compare == BASE_SETTINGS
    _, contexts = await plan_against_base(harness, [resource], [], base_deployment=False)
    assert contexts["r00"].compare == HEAD_SETTINGS


async def test_the_settings_of_the_comparison_are_part_of_the_context(
    harness: EngineHarness,
) -> None:
    harness.deployment = replace(harness.deployment, plan=PlanSettings(compare=HEAD_SETTINGS))
    agent = ScriptedAgent()
    harness.agents = FakeAgents(agent)
    await harness.save_inventory()
    await harness.fan_out()
    harness.deployment = replace(harness.deployment, plan=PlanSettings())
    await harness.save_inventory()
    await harness.drain()
    assert {context.compare for context in agent.contexts} == {HEAD_SETTINGS}


async def test_all_targets_of_a_new_deployment_are_new(harness: EngineHarness) -> None:
    existing, other = make_resources(2)
    report, contexts = await plan_against_base(
        harness, [existing], [existing, other], base_deployment=False
    )
    assert {row.target.change for row in report.targets} == {"new"}
    assert [context.current for context in contexts.values()] == [None]


async def test_a_canceled_plan_gets_no_targets(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.submit()
    await harness.cancel(plan)
    await harness.drain()
    assert await count_rows(harness) == (0, 0)
    assert (await harness.get_plan(plan.id)).reason is PlanReason.CANCELED


async def test_a_failed_fan_out_saves_nothing(harness: EngineHarness) -> None:
    harness.resources = make_resources(2)
    await harness.save_inventory()
    plan = await harness.submit()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("foretell.engine.targets.builder.new_id", lambda: plan.id)
        with pytest.raises(ForetellError):
            await harness.tasks.fan_out(plan.id)
    assert await count_rows(harness) == (0, 0)
    assert await harness.list_queued_steps() == [Step.FAN_OUT]
    await harness.drain()
    assert (await harness.get_plan(plan.id)).status is PlanStatus.COMPLETED


async def test_jobs_of_a_deleted_plan_do_nothing(harness: EngineHarness) -> None:
    await harness.save_inventory()
    for step in (harness.tasks.fan_out, harness.tasks.settle, harness.tasks.report):
        await step(new_id())
    await harness.tasks.invoke(new_id())
    assert await harness.list_jobs() == []


async def test_a_plan_has_no_targets_of_other_deployments(harness: EngineHarness) -> None:
    await harness.save_inventory()
    other = replace(harness.deployment, id=DeploymentId(new_id()), slug="other")
    async with harness.store.begin() as tx:
        await tx.put_items(harness.workspace.id, [other])
    _, report = await harness.run_plan()
    assert report.deployment_slug == "web"
    assert len(report.targets) == 1


@pytest.mark.slow
async def test_a_large_request_is_not_copied_to_many_targets(harness: EngineHarness) -> None:
    harness.resources = make_resources(100)
    await harness.save_inventory()
    plan = await harness.fan_out(PlanRequest("v2", config={"text": "x" * 3_000_000}))
    assert plan.status is PlanStatus.FAILED
    assert "too much for 100 invocations" in plan.message
    assert await count_rows(harness) == (0, 0)
