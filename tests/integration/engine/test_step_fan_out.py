"""Step 2: the targets of a plan, their contexts and their jobs."""

import asyncio
from dataclasses import replace

import pytest

from foretell.domain.context import Deployed, DispatchContext, Source, Version
from foretell.domain.errors import ForetellError
from foretell.domain.inventory import (
    AgentSpec,
    CompareSettings,
    Environment,
    Inventory,
    PlanSettings,
    Resource,
    Variable,
    VariableValue,
)
from foretell.domain.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    PlanReason,
    PlanRequest,
    PlanStatus,
)
from foretell.domain.result import Status
from foretell.domain.summary import Conclusion, PlanReport, choose_conclusion, format_summary_line
from foretell.domain.target import PART_OF
from foretell.ports import PlanInputs, Step
from foretell.testing.scripted import ScriptedAgent
from tests.fakes import FakeAgents
from tests.integration.engine.engine_world import World, new_id, some_resources


async def counts(world: World) -> tuple[int, int]:
    ((targets,),) = await world.rows("SELECT count(*) FROM deployment_plan_target")
    ((anchors,),) = await world.rows("SELECT count(*) FROM deployment_plan_target_result")
    return targets, anchors


async def test_each_agent_of_each_target_gets_an_invocation_and_a_job(world: World) -> None:
    world.resources = some_resources(3)
    world.environments.append(Environment(EnvironmentId(new_id()), "staging"))
    world.specs.append(AgentSpec(AgentId(new_id()), "second", "scripted"))
    await world.write()
    plan = await world.fanned_out()
    assert plan.fanned_out_at == world.clock.now()
    assert await counts(world) == (6, 12)
    jobs = await world.queued()
    assert {job.step for job in jobs} == {Step.INVOKE}
    assert {job.id for job in jobs} == {
        invocation.id for invocation in await world.invocations(plan)
    }


async def test_a_second_fan_out_does_nothing(world: World) -> None:
    world.resources = some_resources(2)
    await world.write()
    plan = await world.fanned_out()
    before = await counts(world), await world.queued()
    await world.tasks.fan_out(plan.id)
    assert (await counts(world), await world.queued()) == before


async def test_simultaneous_fan_outs_create_the_targets_once(world: World) -> None:
    world.resources = some_resources(3)
    await world.write()
    plan = await world.submit()
    await world.take()
    await asyncio.gather(*(world.tasks.fan_out(plan.id) for _ in range(3)))
    assert await counts(world) == (3, 3)
    assert len(await world.queued()) == 3


async def test_a_plan_without_targets_completes(world: World) -> None:
    await world.write()
    plan, report = await world.completed(PlanRequest("v2", resource_selector="false"))
    assert plan.status is PlanStatus.COMPLETED
    assert report.summary is not None
    assert report.summary.total == 0
    assert choose_conclusion(plan.status, plan.reason, report.summary) is Conclusion.NEUTRAL
    assert format_summary_line(report.targets, report.summary) == "no target selected"


async def test_a_target_without_an_agent_is_unsupported(world: World) -> None:
    world.deployment = replace(world.deployment, job_agent_selector="jobAgent.name == 'other'")
    await world.write()
    plan, report = await world.completed()
    (state,) = await world.invocations(plan)
    assert (state.status, state.message) == (Status.UNSUPPORTED, "no job agent matches")
    assert plan.status is PlanStatus.COMPLETED
    assert report.summary is not None
    assert report.summary.unsupported == 1


@pytest.mark.parametrize(
    ("variable", "words"),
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
    world: World, variable: Variable, words: str
) -> None:
    world.resources = some_resources(2)
    world.deployment = replace(world.deployment, variables=(variable,))
    await world.write()
    plan, report = await world.completed()
    first, second = await world.invocations(plan)
    assert (first.status, first.reason) == (Status.ERRORED, "rejected")
    assert words in first.message
    assert second.status is Status.COMPLETED
    assert plan.status is PlanStatus.COMPLETED
    assert report.summary is not None
    assert (report.summary.errored, report.summary.changed) == (1, 1)


async def test_an_invalid_agent_selector_affects_only_its_target(
    world: World,
) -> None:
    world.resources = some_resources(2)
    world.resources[1] = replace(world.resources[1], metadata={"n": "one"})
    world.deployment = replace(world.deployment, job_agent_selector="resource.metadata.n < 1")
    await world.write()
    plan, _ = await world.completed()
    first, second = await world.invocations(plan)
    assert first.status is Status.COMPLETED
    assert (second.status, second.reason) == (Status.ERRORED, "rejected")
    assert "resource.metadata.n < 1" in second.message


async def test_an_invalid_selector_fails_the_plan(world: World) -> None:
    await world.write()
    plan = await world.submit(PlanRequest("v2", resource_selector="resource.name < 1"))
    await world.drain()
    plan = await world.plan(plan.id)
    assert (plan.status, plan.reason) == (PlanStatus.FAILED, PlanReason.INTERNAL)
    assert "resource.name < 1" in plan.message


async def test_later_changes_of_the_inventory_do_not_change_a_context(world: World) -> None:
    agent = ScriptedAgent()
    agent.request_keys = frozenset({"a"})
    world.agents = FakeAgents(agent)
    await world.write()
    await world.fanned_out(PlanRequest("v2", config={"image": "new"}, job_agent_config={"a": 1}))
    world.specs = [replace(world.specs[0], config={"changed": "meanwhile"})]
    world.resources = [replace(world.resources[0], name="renamed")]
    await world.write()
    await world.drain()
    (context,) = agent.contexts
    assert context.proposed is not None
    assert context.proposed.agent_config == {}
    assert context.proposed.request_config == {"a": 1}
    assert context.proposed.version == Version("v2", "", {"image": "new"})
    assert context.proposed.resource["name"] == "r00"


async def test_a_target_fails_if_the_request_sets_a_key_that_its_agent_keeps_closed(
    world: World,
) -> None:
    agent = ScriptedAgent()
    world.agents = FakeAgents(agent)
    await world.write()
    plan = await world.fanned_out(PlanRequest("v2", job_agent_config={"address": "http://x"}))
    (invocation,) = await world.invocations(plan)
    assert (invocation.status, invocation.reason) == (Status.ERRORED, "rejected")
    assert "jobAgentConfig.address" in invocation.message
    await world.drain()
    assert agent.contexts == []


async def test_the_current_side_is_what_was_deployed(world: World) -> None:
    agent = ScriptedAgent()
    world.agents = FakeAgents(agent)
    world.resources = some_resources(2)
    await world.write()
    async with world.store.begin() as tx:
        await tx.record_deployed(
            world.deployment.id,
            world.environments[0].id,
            world.resources[0].id,
            Deployed(Version("v1"), {"was": "so"}),
            world.clock.now(),
        )
    await world.completed()
    known, unknown = sorted(agent.contexts, key=lambda context: context.side.resource["name"])
    assert known.current is not None
    assert (known.current.version.tag, known.current.variables) == ("v1", {"was": "so"})
    assert unknown.current is None


OF_BASE = CompareSettings(mask_names=("base",))
OF_HEAD = CompareSettings(mask_names=("head",))


def inventory(world: World, *resources: Resource) -> Inventory:
    """Return the world's inventory with other resources and new ids."""
    return Inventory(
        (world.deployment,), tuple(world.environments), resources, tuple(world.specs), ()
    )


async def compared(
    world: World, head: list[Resource], base: list[Resource], *, base_deployment: bool = True
) -> tuple[PlanReport, dict[str, DispatchContext]]:
    agent = ScriptedAgent()
    world.agents = FakeAgents(agent)
    before = inventory(world, *base)
    former = replace(world.deployment, plan=PlanSettings(compare=OF_BASE))
    before = replace(before, deployments=(former,))
    if not base_deployment:
        before = replace(before, deployments=())
    report = await world.plan_in_memory(
        PlanInputs(
            deployment=world.deployment,
            inventory=inventory(world, *head),
            source=Source("repo", "head"),
            base=before,
            base_source=Source("repo", "base"),
        )
    )
    return report, {str(context.side.resource["identifier"]): context for context in agent.contexts}


async def test_targets_of_two_inventories_are_new_removed_or_compared(world: World) -> None:
    stays, new, removed = some_resources(3)
    before = replace(stays, id=type(stays.id)(new_id()), metadata={"was": True})
    report, contexts = await compared(world, [stays, new], [before, removed])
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
    assert (both.current.source, both.proposed.source) == (
        Source("repo", "base"),
        Source("repo", "head"),
    )
    assert (only_head.current, only_base.proposed) == (None, None)


async def test_a_renamed_job_agent_is_compared_with_the_old_one(world: World) -> None:
    (only,) = some_resources(1)
    head, base = inventory(world, only), inventory(world, only)
    renamed = replace(world.specs[0], name="another-name")
    agent = ScriptedAgent()
    world.agents = FakeAgents(agent)
    inputs = PlanInputs(world.deployment, replace(head, agents=(renamed,)), base=base)
    await world.plan_in_memory(inputs)
    (context,) = agent.contexts
    assert context.agent.name == "another-name"
    assert context.current is not None


async def test_a_job_agent_of_another_type_makes_the_target_unknown(world: World) -> None:
    (only,) = some_resources(1)
    head, base = inventory(world, only), inventory(world, only)
    other = replace(world.specs[0], type="another-type")
    inputs = PlanInputs(world.deployment, replace(head, agents=(other,)), base=base)
    report = await world.plan_in_memory(inputs)
    assert report.summary is not None
    assert (report.summary.unknown, report.summary.total) == (1, 1)
    assert "agent (scripted) -> agent (another-type)" in report.targets[0].message


async def test_the_comparison_uses_the_settings_of_the_base(world: World) -> None:
    """Otherwise, a change could hide itself with its own rule."""
    world.deployment = replace(world.deployment, plan=PlanSettings(compare=OF_HEAD))
    (only,) = some_resources(1)
    _, contexts = await compared(world, [only], [only])
    assert contexts["r00"].compare == OF_BASE
    _, contexts = await compared(world, [only], [], base_deployment=False)
    assert contexts["r00"].compare == OF_HEAD


async def test_the_settings_of_the_comparison_are_part_of_the_context(
    world: World,
) -> None:
    world.deployment = replace(world.deployment, plan=PlanSettings(compare=OF_HEAD))
    agent = ScriptedAgent()
    world.agents = FakeAgents(agent)
    await world.write()
    await world.fanned_out()
    world.deployment = replace(world.deployment, plan=PlanSettings())
    await world.write()
    await world.drain()
    assert {context.compare for context in agent.contexts} == {OF_HEAD}


async def test_all_targets_of_a_new_deployment_are_new(world: World) -> None:
    stays, other = some_resources(2)
    report, contexts = await compared(world, [stays], [stays, other], base_deployment=False)
    assert {row.target.change for row in report.targets} == {"new"}
    assert [context.current for context in contexts.values()] == [None]


async def test_a_canceled_plan_gets_no_targets(world: World) -> None:
    await world.write()
    plan = await world.submit()
    await world.cancel(plan)
    await world.drain()
    assert await counts(world) == (0, 0)
    assert (await world.plan(plan.id)).reason is PlanReason.CANCELED


async def test_a_failed_fan_out_saves_nothing(world: World) -> None:
    world.resources = some_resources(2)
    await world.write()
    plan = await world.submit()

    class TwiceTheSame:
        def new(self) -> str:
            return "00000000-0000-0000-0000-000000000001"

    with pytest.raises(ForetellError):
        await replace(world.tasks, ids=TwiceTheSame()).fan_out(plan.id)
    assert await counts(world) == (0, 0)
    assert await world.steps() == [Step.FAN_OUT]
    await world.drain()
    assert (await world.plan(plan.id)).status is PlanStatus.COMPLETED


async def test_jobs_of_a_deleted_plan_do_nothing(world: World) -> None:
    await world.write()
    for step in (world.tasks.fan_out, world.tasks.settle, world.tasks.report):
        await step(new_id())
    for step in (world.tasks.invoke, world.tasks.validate):
        await step(new_id())
    assert await world.queued() == []


async def test_a_plan_has_no_targets_of_other_deployments(world: World) -> None:
    await world.write()
    other = replace(world.deployment, id=DeploymentId(new_id()), slug="other")
    async with world.store.begin() as tx:
        await tx.put_items(world.workspace.id, [other])
    _, report = await world.completed()
    assert report.deployment_slug == "web"
    assert len(report.targets) == 1


async def test_a_large_request_is_not_copied_to_many_targets(world: World) -> None:
    world.resources = some_resources(100)
    await world.write()
    plan = await world.fanned_out(PlanRequest("v2", config={"text": "x" * 3_000_000}))
    assert plan.status is PlanStatus.FAILED
    assert "too much for 100 invocations" in plan.message
    assert await counts(world) == (0, 0)


@pytest.mark.parametrize(
    ("selector", "expected"),
    [("resource.name != 'r02'", {"", "r01"}), ("resource.name == 'r01'", {"r01"})],
)
async def test_only_the_selected_parts_are_taken_from_their_parent(
    world: World, selector: str, expected: set[str]
) -> None:
    agent = ScriptedAgent()
    parent, *parts = some_resources(3)
    world.agents = FakeAgents(agent)
    world.resources = [parent, *(replace(part, metadata={PART_OF: "r00"}) for part in parts)]
    await world.write()
    await world.completed(PlanRequest("v2", resource_selector=selector))
    contexts = agent.contexts
    rows = {(context.side.resource["name"], context.parts, context.part) for context in contexts}
    assert rows == {("r00", ("r01",), part) for part in expected}
