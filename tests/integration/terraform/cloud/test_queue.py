"""Targets wait while the organization's queue is full."""

from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.model.results.result import Outcome, Pending
from foretell.terraform.cloud.agent import TerraformCloudAgent
from foretell.terraform.cloud.run_queue import (
    CAPACITY_TTL,
    GUARANTEED_QUEUE_SLOTS,
    MAX_PENDING,
    MAX_PREPARING,
)
from tests.support.services.in_process import call_in_process
from tests.support.services.terraform_cloud.state import Organization
from tests.support.terraform.cloud_harness import (
    TerraformCloudHarness,
    open_terraform_cloud,
    poll_until_settled,
)


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[TerraformCloudHarness]:
    async with open_terraform_cloud(tmp_path) as harness:
        harness.update_script(
            statuses=("planning", "planned_and_finished"), status_duration=timedelta(seconds=30)
        )
        yield harness


def get_organization(harness: TerraformCloudHarness) -> Organization:
    return harness.fake.state.organizations["acme"]


async def poll_once(
    harness: TerraformCloudHarness, id: str, state: Any, attempt: int, **config: Any
) -> Outcome:
    return await harness.agent.plan_masked(
        replace(harness.make_context(id=id, **config), attempt=attempt), state
    )


async def fill_queue(harness: TerraformCloudHarness) -> None:
    """Keep one run active, and the allowed number of runs pending."""
    get_organization(harness).concurrency = 1
    harness.update_script(status_duration=timedelta(days=1))
    for number in range(MAX_PENDING + 1):
        pending = await poll_once(harness, f"i-{number}", None, 1)
        assert isinstance(pending, Pending)
        await poll_once(harness, f"i-{number}", pending.state, 2)
        harness.clock.advance(CAPACITY_TTL)


@pytest.mark.slow
async def test_a_plan_of_many_targets_does_not_fill_the_queue(
    harness: TerraformCloudHarness,
) -> None:
    get_organization(harness).concurrency = 2
    unfinished: dict[str, Any] = {f"i-{number}": None for number in range(20)}
    peak_pending = 0
    for attempt in range(1, 50):
        for id, state in list(unfinished.items()):
            outcome = await poll_once(harness, id, state, attempt, queueTimeout="30m")
            if isinstance(outcome, Pending):
                unfinished[id] = outcome.state
            else:
                del unfinished[id]
        peak_pending = max(peak_pending, sum(run.started_at is None for run in harness.fake.runs))
        harness.clock.advance(timedelta(seconds=10))
    assert not unfinished
    assert len(harness.fake.runs) == 20
    assert 2 <= peak_pending <= MAX_PENDING + MAX_PREPARING
    assert not harness.has_listed_runs


@pytest.mark.slow
async def test_a_waiting_target_says_so_and_uploads_nothing(harness: TerraformCloudHarness) -> None:
    await fill_queue(harness)
    pending = await poll_once(harness, "i-late", None, 1)
    assert isinstance(pending, Pending)
    assert pending.message == "waiting: 10 runs are queued in the organization acme"
    assert len(harness.fake.state.configuration_versions) == MAX_PENDING + 1


@pytest.mark.slow
async def test_a_queue_full_of_other_runs_does_not_block_a_plan(
    harness: TerraformCloudHarness,
) -> None:
    await fill_queue(harness)
    agent = TerraformCloudAgent(
        harness.agent._tools, call_in_process(harness.fake)
    )  # another process
    outcomes = [
        await agent.plan_masked(replace(harness.make_context(id=f"i-9{number}"), attempt=1), None)
        for number in range(GUARANTEED_QUEUE_SLOTS + 2)
    ]
    waiting = [
        isinstance(outcome, Pending) and outcome.message.startswith("waiting: ")
        for outcome in outcomes
    ]
    assert waiting == [False] * GUARANTEED_QUEUE_SLOTS + [True] * 2


@pytest.mark.slow
async def test_waiting_targets_time_out_with_the_queue_deadline(
    harness: TerraformCloudHarness,
) -> None:
    await fill_queue(harness)
    start = harness.clock.now()
    with pytest.raises(AgentRejected, match=r"within 1m \(queueTimeout\)") as caught:
        await poll_until_settled(harness, harness.make_context(id="i-late", queueTimeout="1m"))
    assert caught.value.reason == "timeout"
    assert harness.clock.now() - start == timedelta(minutes=1)


async def test_a_queued_run_shows_its_position(harness: TerraformCloudHarness) -> None:
    get_organization(harness).concurrency = 1
    for id in ("i-1", "i-2", "i-3"):
        state: Any = None
        for attempt in (1, 2, 3):
            pending = await poll_once(harness, id, state, attempt)
            assert isinstance(pending, Pending)
            state = pending.state
    assert pending.message.endswith("is pending, number 2 in the queue")


@pytest.mark.slow
async def test_without_a_known_capacity_runs_are_not_limited(
    harness: TerraformCloudHarness,
) -> None:
    await fill_queue(harness)
    harness.clock.advance(timedelta(minutes=1))
    harness.fake.state.dialect.reports_capacity = False
    get_organization(harness).concurrency = 0
    harness.update_script(status_duration=timedelta(0))
    await harness.plan(id="i-late")
