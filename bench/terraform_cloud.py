"""Compare planning 100 workspaces with the minimum time at 30 requests per second."""

import asyncio
import tempfile
import time
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from bench import Line
from foretell.frozen import replace
from foretell.model.context import Checkout, DispatchContext
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.result import Done, Pending
from foretell.system.clock import SystemClock
from foretell.system.rate_limit import InMemoryRateLimiter
from foretell.system.settings import Settings
from foretell.terraform.cloud.agent import TerraformCloudAgent
from foretell.testing.agents import agent_tools, make_context, make_side
from tests.support.services.in_process import call_in_process
from tests.support.services.terraform_cloud.archivist import OBJECTS
from tests.support.services.terraform_cloud.server import FakeTerraformCloud
from tests.support.services.terraform_cloud.state import Access, Script

WORKSPACES = 100
PER_SECOND = 30
CONCURRENCY = 16
"""Steps of one worker (`FORETELL_WORKER_CONCURRENCY`)."""
NEEDED_CALLS = 8
"""Find the workspace, create a configuration version, poll it, create the run, poll it,
read the plan and the workspace's variables, archive the upload. Uploads and plan output are on
another host, without a limit."""


@dataclass(frozen=True, slots=True)
class _Measurement:
    seconds: float
    calls: int
    refused: int


def run() -> Iterable[Line]:
    with tempfile.TemporaryDirectory(prefix="foretell-bench-") as directory:
        measured = asyncio.run(_measure(Path(directory)))
    baseline = WORKSPACES * NEEDED_CALLS / PER_SECOND
    yield Line(
        name="terraform-cloud",
        ratio=measured.seconds / baseline,
        goal=1.15,
        note=(
            f"{measured.seconds:.1f} s for {WORKSPACES} workspaces, {baseline:.1f} s for "
            f"{NEEDED_CALLS} calls each at {PER_SECOND} per second; "
            f"{measured.calls / WORKSPACES:.2f} calls each were made"
        ),
    )
    yield Line(
        name="terraform-cloud-429",
        ratio=measured.refused / measured.calls,
        goal=0.01,
        note=f"{measured.refused} of {measured.calls} calls were rate-limited",
    )


async def _measure(directory: Path) -> _Measurement:
    (directory / "repository").mkdir()
    (directory / "repository" / "main.tf").write_text("# a configuration\n")
    fake = FakeTerraformCloud(SystemClock(), {"token": Access.ADMIN})
    fake.limit.per_window = PER_SECOND
    names = [f"workspace-{number}" for number in range(WORKSPACES)]
    for name in names:
        fake.add("acme", name, _make_script())
    settings = Settings(cache_dir=directory)
    async with agent_tools(settings, trusted=True, environ={"TOKEN": "token"}) as tools:
        tools = replace(tools, rate_limiter=InMemoryRateLimiter())
        agent = TerraformCloudAgent(tools, call_in_process(fake))
        slots = asyncio.Semaphore(CONCURRENCY)
        start = time.perf_counter()
        await asyncio.gather(
            *(_plan(agent, _make_context(directory, name), slots) for name in names)
        )
        seconds = time.perf_counter() - start
    calls = sum(not call.path.startswith(OBJECTS) for call in fake.calls)
    return _Measurement(seconds, calls, fake.limit.refused)


def _make_script() -> Script:
    change = {
        "address": "terraform_data.a",
        "mode": "managed",
        "type": "terraform_data",
        "name": "a",
        "change": {"actions": ["create"], "before": None, "after": {"input": 1}},
    }
    plan = {"format_version": "1.2", "resource_changes": [change], "applyable": True}
    statuses = ("pending", "planning", "planned_and_finished")
    return Script(statuses=statuses, status_duration=timedelta(seconds=1), plan=plan)


def _make_context(directory: Path, workspace: str) -> DispatchContext:
    config: JsonObject = {
        "organization": "acme",
        "token": {"env": "TOKEN"},
        "template": {"workspace": workspace, "variables": {"replicas": 3}},
        "repository": {"url": "."},
    }
    side = make_side(config, checkout=Checkout(str(directory / "repository"), ""))
    context = make_context("terraform-cloud", current=None, proposed=side)
    return replace(context, invocation_id=InvocationId(workspace))


async def _plan(
    agent: TerraformCloudAgent, context: DispatchContext, slots: asyncio.Semaphore
) -> None:
    """Plan one target. Other targets can run between two steps, as in a worker."""
    state: JsonObject | None = None
    for attempt in range(1, 1000):
        async with slots:
            outcome = await agent.plan(replace(context, attempt=attempt), state)
        if not isinstance(outcome, Pending):
            assert isinstance(outcome, Done), outcome
            return
        state = outcome.state
        await asyncio.sleep(outcome.after.total_seconds())
