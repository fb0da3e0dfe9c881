"""Terraform Cloud plans with the queue's steps."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import pytest

from foretell.frozen import replace
from foretell.model.inputs.inventory import PlanSettings
from foretell.model.invocation import Status
from foretell.model.plan import CommitRef, JsonObject, PlanRequest, PlanStatus
from foretell.model.verdict import Rule, Verdict
from foretell.server.store.queue import Step
from foretell.terraform.cloud.client import CloudClient
from foretell.terraform.cloud.run import Run
from tests.support.engine.fakes import FakeAgents, ScriptedValidator
from tests.support.engine.harness import EngineHarness, make_policy, make_resources
from tests.support.services.terraform_cloud.state import Script
from tests.support.terraform.cloud_harness import (
    ENVIRON,
    TOKEN,
    UPDATE_PLAN,
    TerraformCloudHarness,
    open_terraform_cloud,
)
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[TerraformCloudHarness]:
    async with open_terraform_cloud(tmp_path, Script(plan=UPDATE_PLAN)) as new_cloud:
        yield new_cloud


async def set_up_targets(
    harness: EngineHarness, cloud: TerraformCloudHarness, targets: int = 1
) -> None:
    cloud.agent._tools = replace(cloud.agent._tools, clock=harness.clock)
    cloud.fake.state.clock = harness.clock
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
    harness.agents = FakeAgents(cloud.agent)
    harness.specs = [replace(spec, type=cloud.agent.type, config=config) for spec in harness.specs]
    harness.resources = [
        replace(resource, name=f"web-{number}")
        for number, resource in enumerate(make_resources(targets))
    ]
    harness.deployment = replace(harness.deployment, plan=PlanSettings(enabled=True))
    await harness.save_inventory()


async def test_every_target_is_planned_without_listing_runs(
    harness: EngineHarness, cloud: TerraformCloudHarness
) -> None:
    await set_up_targets(harness, cloud, targets=3)
    plan, report = await harness.run_plan()
    assert plan.status is PlanStatus.COMPLETED
    assert [target.has_changes for target in report.targets] == [True] * 3
    assert len({target.results[0].content_hash for target in report.targets}) == 3
    assert len(cloud.fake.runs) == 3
    assert not [call for call in cloud.fake.find_calls("GET") if call.path.endswith("/runs")]
    assert len({run.configuration_version.content for run in cloud.fake.runs}) == 1


@pytest.mark.parametrize("reason", ["cancelled", "superseded"])
async def test_a_stopped_plan_cancels_its_runs(
    harness: EngineHarness, cloud: TerraformCloudHarness, reason: str
) -> None:
    await set_up_targets(harness, cloud, targets=2)
    request = PlanRequest("v2", github=CommitRef("acme", "infra", "1" * 40, 7))
    plan = await harness.fan_out(request)
    await harness.run_jobs(Step.INVOKE)
    assert cloud.fake.runs == []
    await harness.run_jobs(Step.INVOKE)
    assert len(cloud.fake.runs) == 2
    if reason == "cancelled":
        await harness.cancel(plan)
    else:
        await harness.submit(replace(request, github=CommitRef("acme", "infra", "2" * 40, 7)))
    await harness.drain()
    assert (await harness.get_plan(plan.id)).reason == reason
    assert [run.ended_as for run in cloud.fake.runs[:2]] == ["canceled", "canceled"]


async def test_an_interrupted_request_leaves_no_run(
    harness: EngineHarness, cloud: TerraformCloudHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("foretell.server.plans.interruption.POLL_SECONDS", 0.01)
    await set_up_targets(harness, cloud)
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    (invoke,) = await harness.take_jobs(Step.INVOKE)
    step = asyncio.create_task(harness.tasks.invoke(invoke.id))
    create_run = CloudClient.create_run
    handled = asyncio.Event()

    async def create_late(client: CloudClient, body: JsonObject) -> Run:
        """The cleanup job finds no run yet, and the server goes on if the client hangs up."""
        await harness.cancel(plan)
        await harness.run_jobs(Step.INVOKE)
        while not (step.cancelling() or step.done()):
            await asyncio.sleep(0.01)
        await asyncio.wait({step}, timeout=0.5)
        try:
            return await create_run(client, body)
        finally:
            handled.set()

    monkeypatch.setattr(CloudClient, "create_run", lambda *args: asyncio.shield(create_late(*args)))
    await asyncio.wait_for(asyncio.gather(step, handled.wait()), TIMEOUT)

    assert [run.ended_as for run in cloud.fake.runs] == ["canceled"]


async def test_a_waiting_target_shows_its_position_in_the_queue(
    harness: EngineHarness, cloud: TerraformCloudHarness
) -> None:
    await set_up_targets(harness, cloud, targets=3)
    cloud.fake.state.organizations["acme"].concurrency = 1
    plan = await harness.fan_out()
    for _ in range(3):
        await harness.run_jobs(Step.INVOKE)
    messages = [target.message for target in (await harness.get_report(plan)).targets]
    assert sum("number 1 in the queue" in message for message in messages) == 1
    assert sum("number 2 in the queue" in message for message in messages) == 1


async def test_a_deployment_that_does_not_enable_the_agent_causes_no_call(
    harness: EngineHarness, cloud: TerraformCloudHarness
) -> None:
    await set_up_targets(harness, cloud)
    harness.deployment = replace(harness.deployment, plan=PlanSettings())
    await harness.save_inventory()
    _, report = await harness.run_plan()
    assert [target.status for target in report.targets] == [Status.UNSUPPORTED]
    assert cloud.fake.calls == []


async def test_no_secret_is_stored(harness: EngineHarness, cloud: TerraformCloudHarness) -> None:
    await set_up_targets(harness, cloud)
    await harness.run_plan()
    for secret in (TOKEN, ENVIRON["DB_PW"], "SIGNED"):
        assert secret not in harness.dump()


async def test_a_worker_that_dies_in_a_rule_does_not_cause_a_second_run(
    harness: EngineHarness, cloud: TerraformCloudHarness
) -> None:
    class DyingValidator(ScriptedValidator):
        async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
            raise asyncio.CancelledError

    harness.policies, harness.validator = [make_policy("rule")], DyingValidator()
    await set_up_targets(harness, cloud)
    plan = await harness.submit()
    with pytest.raises(asyncio.CancelledError):
        await harness.drain()
    assert (await harness.get_invocation(plan)).results == ()

    harness.validator = ScriptedValidator()
    await harness.tasks.sweep()
    await harness.drain()
    state = await harness.get_invocation(plan)
    assert (state.status, len(state.verdicts), len(cloud.fake.runs)) == (Status.COMPLETED, 1, 1)
