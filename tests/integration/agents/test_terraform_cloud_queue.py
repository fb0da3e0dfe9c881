"""Targets wait while the organization's queue is full."""

from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from foretell.agents.terraform_cloud.agent import TerraformCloudAgent
from foretell.agents.terraform_cloud.invocation import (
    CAPACITY_TTL,
    GUARANTEED_QUEUE_SLOTS,
    MAX_PENDING,
    MAX_STARTING,
)
from foretell.domain.errors import AgentRejected
from foretell.domain.result import Outcome, Pending
from tests.services.in_process import call_in_process
from tests.services.terraform_cloud.state import Organization
from tests.terraform_cloud_harness import (
    TerraformCloudHarness,
    follow,
    open_terraform_cloud,
    plan_until_done,
)


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[TerraformCloudHarness]:
    async with open_terraform_cloud(tmp_path) as harness:
        harness.script(
            statuses=("planning", "planned_and_finished"), status_duration=timedelta(seconds=30)
        )
        yield harness


def organization(harness: TerraformCloudHarness) -> Organization:
    return harness.fake.state.organizations["acme"]


async def ask(
    harness: TerraformCloudHarness, id: str, state: Any, attempt: int, **config: Any
) -> Outcome:
    return await harness.agent.plan(
        replace(harness.make_context(id=id, **config), attempt=attempt), state
    )


async def fill(harness: TerraformCloudHarness) -> None:
    """Keep one run going, and the allowed number of runs pending."""
    organization(harness).concurrency = 1
    harness.script(status_duration=timedelta(days=1))
    for number in range(MAX_PENDING + 1):
        pending = await ask(harness, f"i-{number}", None, 1)
        assert isinstance(pending, Pending)
        await ask(harness, f"i-{number}", pending.state, 2)
        harness.clock.advance(CAPACITY_TTL)


async def test_a_plan_of_many_targets_does_not_fill_the_queue(
    harness: TerraformCloudHarness,
) -> None:
    organization(harness).concurrency = 2
    open_: dict[str, Any] = {f"i-{number}": None for number in range(20)}
    most_pending = 0
    for attempt in range(1, 50):
        for id, state in list(open_.items()):
            outcome = await ask(harness, id, state, attempt, queueTimeout="30m")
            if isinstance(outcome, Pending):
                open_[id] = outcome.state
            else:
                del open_[id]
        most_pending = max(most_pending, sum(run.started_at is None for run in harness.fake.runs))
        harness.clock.advance(timedelta(seconds=10))
    assert not open_
    assert len(harness.fake.runs) == 20
    assert 2 <= most_pending <= MAX_PENDING + MAX_STARTING
    assert not [call for call in harness.fake.find_calls("GET") if call.path.endswith("/runs")]


async def test_a_waiting_target_says_so_and_uploads_nothing(harness: TerraformCloudHarness) -> None:
    await fill(harness)
    pending = await ask(harness, "i-late", None, 1)
    assert isinstance(pending, Pending)
    assert pending.message == "waiting: 10 runs are queued in the organization acme"
    assert len(harness.fake.state.configuration_versions) == MAX_PENDING + 1


async def test_a_queue_full_of_other_runs_does_not_block_a_plan(
    harness: TerraformCloudHarness,
) -> None:
    await fill(harness)
    agent = TerraformCloudAgent(
        harness.agent._tools, call_in_process(harness.fake)
    )  # another process
    admitted = [
        await agent.plan(replace(harness.make_context(id=f"i-9{number}"), attempt=1), None)
        for number in range(GUARANTEED_QUEUE_SLOTS + 2)
    ]
    waiting = [
        isinstance(outcome, Pending) and outcome.message.startswith("waiting: ")
        for outcome in admitted
    ]
    assert waiting == [False] * GUARANTEED_QUEUE_SLOTS + [True] * 2


async def test_waiting_targets_time_out_with_the_queue_deadline(
    harness: TerraformCloudHarness,
) -> None:
    await fill(harness)
    began = harness.clock.now()
    with pytest.raises(AgentRejected, match=r"within 1m \(queueTimeout\)") as caught:
        await follow(harness, harness.make_context(id="i-late", queueTimeout="1m"))
    assert caught.value.reason == "timeout"
    assert harness.clock.now() - began == timedelta(minutes=1)


async def test_a_queued_run_shows_its_position(harness: TerraformCloudHarness) -> None:
    organization(harness).concurrency = 1
    for id in ("i-1", "i-2", "i-3"):
        state: Any = None
        for attempt in (1, 2, 3):
            pending = await ask(harness, id, state, attempt)
            assert isinstance(pending, Pending)
            state = pending.state
    assert pending.message.endswith("is pending, number 2 in the queue")


async def test_without_a_known_capacity_runs_are_not_limited(
    harness: TerraformCloudHarness,
) -> None:
    await fill(harness)
    harness.clock.advance(timedelta(minutes=1))
    harness.fake.state.dialect.reports_capacity = False
    organization(harness).concurrency = 0
    harness.script(status_duration=timedelta(0))
    await plan_until_done(harness, harness.make_context(id="i-late"))
