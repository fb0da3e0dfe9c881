"""Terraform Cloud plans with the engine's steps."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from foretell.domain.inventory import PlanSettings
from foretell.domain.plan import CommitRef, PlanRequest, PlanStatus
from foretell.domain.result import Status
from foretell.ports import Step
from tests.fakes import FakeAgents
from tests.integration.engine.engine_world import World, some_resources
from tests.services.terraform_cloud.state import Script
from tests.terraform_cloud_harness import (
    ENVIRON,
    TOKEN,
    UPDATE_PLAN,
    TerraformCloudHarness,
    open_terraform_cloud,
)


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[TerraformCloudHarness]:
    async with open_terraform_cloud(tmp_path, Script(plan=UPDATE_PLAN)) as new_cloud:
        yield new_cloud


async def planned_by(world: World, cloud: TerraformCloudHarness, targets: int = 1) -> None:
    cloud.agent._tools = replace(cloud.agent._tools, clock=world.clock)
    cloud.fake.state.clock = world.clock
    for number in range(targets):
        cloud.fake.add("acme", f"web-{number}", Script(plan=UPDATE_PLAN))
    config = {
        "organization": "acme",
        "token": {"env": "TOKEN"},
        "template": {
            "workspace": "{{ resource.name }}",
            "variables": {"tag": "{{ version.tag }}", "password": {"env": "DB_PW"}},
        },
        "repository": {"url": f"{cloud.repository}?ref=main"},
    }
    world.agents = FakeAgents(cloud.agent)
    world.specs = [replace(spec, type=cloud.agent.type, config=config) for spec in world.specs]
    world.resources = [
        replace(resource, name=f"web-{number}")
        for number, resource in enumerate(some_resources(targets))
    ]
    world.deployment = replace(world.deployment, plan=PlanSettings(enabled=True))
    await world.write()


async def test_every_target_is_planned_without_listing_runs(
    world: World, cloud: TerraformCloudHarness
) -> None:
    await planned_by(world, cloud, targets=3)
    plan, report = await world.completed()
    assert plan.status is PlanStatus.COMPLETED
    assert [target.has_changes for target in report.targets] == [True] * 3
    assert len({target.results[0].content_hash for target in report.targets}) == 3
    assert len(cloud.fake.runs) == 3
    assert not [call for call in cloud.fake.find_calls("GET") if call.path.endswith("/runs")]
    assert len({run.configuration_version.content for run in cloud.fake.runs}) == 1


@pytest.mark.parametrize("how", ["cancelled", "superseded"])
async def test_a_stopped_plan_cancels_its_runs(
    world: World, cloud: TerraformCloudHarness, how: str
) -> None:
    await planned_by(world, cloud, targets=2)
    pull = PlanRequest("v2", github=CommitRef("acme", "infra", "1" * 40, 7))
    plan = await world.fanned_out(pull)
    await world.run(Step.INVOKE)
    assert cloud.fake.runs == []
    await world.run(Step.INVOKE)
    assert len(cloud.fake.runs) == 2
    if how == "cancelled":
        await world.cancel(plan)
    else:
        await world.submit(replace(pull, github=CommitRef("acme", "infra", "2" * 40, 7)))
    await world.drain()
    assert (await world.plan(plan.id)).reason == how
    assert [run.ended_as for run in cloud.fake.runs[:2]] == ["canceled", "canceled"]


async def test_a_waiting_target_shows_its_position_in_the_queue(
    world: World, cloud: TerraformCloudHarness
) -> None:
    await planned_by(world, cloud, targets=3)
    cloud.fake.state.organizations["acme"].concurrency = 1
    plan = await world.fanned_out()
    for _ in range(3):
        await world.run(Step.INVOKE)
    messages = [target.message for target in (await world.report(plan)).targets]
    assert sum("number 1 in the queue" in message for message in messages) == 1
    assert sum("number 2 in the queue" in message for message in messages) == 1


async def test_a_deployment_that_does_not_enable_the_agent_causes_no_call(
    world: World, cloud: TerraformCloudHarness
) -> None:
    await planned_by(world, cloud)
    world.deployment = replace(world.deployment, plan=PlanSettings())
    await world.write()
    _, report = await world.completed()
    assert [target.status for target in report.targets] == [Status.UNSUPPORTED]
    assert cloud.fake.calls == []


async def test_no_secret_is_stored(world: World, cloud: TerraformCloudHarness) -> None:
    await planned_by(world, cloud)
    await world.completed()
    for secret in (TOKEN, ENVIRON["DB_PW"], "SIGNED"):
        assert secret not in world.dump()


async def test_a_target_that_times_out_leaves_fingerprints(
    world: World, cloud: TerraformCloudHarness
) -> None:
    await planned_by(world, cloud)
    plan = await world.fanned_out()
    world.clock.advance(world.limits.deadline)
    await world.drain()
    assert (await world.the_invocation(plan)).reason == "timeout"
    assert await world.rows("SELECT FROM secret_fingerprint")
