"""Random errors, and workers that die before they save what they did."""

import random
from collections import Counter
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from foretell.domain.errors import AgentUnavailable
from foretell.domain.result import Done, Pending
from tests.services.terraform_cloud.faults import Break, Fault
from tests.terraform_cloud_harness import TerraformCloudHarness, open_terraform_cloud

HOW: list[Break | int] = [500, 502, 503, 429, Break.PAGE, Break.BEFORE, Break.AFTER]


class Sometimes(Fault):
    """Fail one call in seven at random."""

    chance: random.Random

    def hits(self, method: str, path: str) -> bool:
        self.how = self.chance.choice(HOW)
        return self.chance.random() < 1 / 7


async def planned(harness: TerraformCloudHarness, id: str, chance: random.Random) -> Done:
    """Plan as the engine does. Sometimes the worker dies before it saves the outcome."""
    state: Any = None
    for attempt in range(1, 200):
        try:
            outcome = await harness.agent.plan(
                replace(harness.make_context(id=id), attempt=attempt), state
            )
        except AgentUnavailable as error:
            harness.clock.advance(error.retry_after or timedelta(seconds=5))
            continue
        if isinstance(outcome, Done):
            return outcome
        assert isinstance(outcome, Pending)
        if chance.random() > 1 / 10:
            state = outcome.state
            harness.clock.advance(outcome.after)
    raise AssertionError("no answer after 200 calls")


@pytest.mark.parametrize("seed", [1, 2, 3])
async def test_random_errors_lead_to_one_run_with_one_result(tmp_path: Path, seed: int) -> None:
    chance = random.Random(seed)
    async with open_terraform_cloud(tmp_path) as harness:
        fault = Sometimes("GET", "", 500)
        fault.chance = chance
        harness.fake.faults.append(fault)
        for number in range(5):
            answer = await planned(harness, f"i-{number}", chance)
            assert answer.results[0].has_changes is True
        runs = Counter(run.message.split(":")[0] for run in harness.fake.runs)
        assert list(runs.values()) == [1] * 5
