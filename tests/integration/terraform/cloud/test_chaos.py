"""Random errors, and workers that die before they save what they did."""

import random
from collections import Counter
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from foretell.errors import AgentUnavailable
from foretell.frozen import replace
from foretell.model.results.result import Done, Pending
from tests.support.services.terraform_cloud.faults import Failure, Fault
from tests.support.terraform.cloud_harness import TerraformCloudHarness, open_terraform_cloud

FAILURES: list[Failure | int] = [
    500,
    502,
    503,
    429,
    Failure.ERROR_PAGE,
    Failure.REQUEST_LOST,
    Failure.RESPONSE_LOST,
]


class RandomFault(Fault):
    """Fail one call in seven at random."""

    rng: random.Random

    def try_trigger(self, method: str, path: str) -> bool:
        self.failure = self.rng.choice(FAILURES)
        return self.rng.random() < 1 / 7


async def plan_with_crashes(harness: TerraformCloudHarness, id: str, rng: random.Random) -> Done:
    """Plan as the engine does. Sometimes the worker dies before it saves the outcome."""
    state: Any = None
    for attempt in range(1, 200):
        try:
            outcome = await harness.agent.plan_masked(
                replace(harness.make_context(id=id), attempt=attempt), state
            )
        except AgentUnavailable as error:
            harness.clock.advance(error.retry_after or timedelta(seconds=5))
            continue
        if isinstance(outcome, Done):
            return outcome
        assert isinstance(outcome, Pending)
        if rng.random() > 1 / 10:
            state = outcome.state
            harness.clock.advance(outcome.after)
    raise AssertionError("still pending after 200 calls")


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3])
async def test_random_errors_lead_to_one_run_with_one_result(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    async with open_terraform_cloud(tmp_path) as harness:
        fault = RandomFault("GET", "", 500)
        fault.rng = rng
        harness.fake.faults.append(fault)
        for number in range(5):
            outcome = await plan_with_crashes(harness, f"i-{number}", rng)
            assert outcome.results[0].has_changes is True
        runs = Counter(run.message.split(":")[0] for run in harness.fake.runs)
        assert list(runs.values()) == [1] * 5
        statuses = {call.status for call in harness.fake.calls if call.status in FAILURES}
        assert len(statuses) > 1, "only the base class's single fault was injected"
