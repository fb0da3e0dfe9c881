"""Workers with a queue: plans complete in spite of errors and killed workers."""

import asyncio
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from datetime import timedelta
from random import Random

import pytest
import structlog

from foretell.errors import AgentUnavailable, Unavailable
from foretell.frozen import replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Status
from foretell.model.limits import PlanLimits
from foretell.model.plan import JsonObject, Plan, PlanStatus
from foretell.model.results.result import Done, Outcome, Pending
from foretell.model.verdict import VerdictStatus
from foretell.server.store.queue import Step
from foretell.server.store.queue.driver import PostgresQueue
from foretell.server.worker.queue import Queue, QueueOptions
from foretell.system.clock import SystemClock
from foretell.testing.scripted import ScriptedAgent, make_result
from tests.integration.server.steps.crashing_worker import ReportSignal, run_worker
from tests.support.engine.fakes import FakeAgents
from tests.support.engine.faulty_store import FaultyStore
from tests.support.engine.harness import EngineHarness, make_policy, make_resources
from tests.support.paths import ROOT
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

INTERRUPT_EVERY = 100


@pytest.fixture(autouse=True)
def _silence_logs() -> Iterator[None]:
    """Don't render the tracebacks of hundreds of intended errors, which takes long."""
    with structlog.testing.capture_logs():
        yield


FAST_OPTIONS = QueueOptions(
    stale_after=timedelta(seconds=1),
    retry_after=timedelta(milliseconds=5),
    max_retry_delay=timedelta(milliseconds=40),
    grace_period=timedelta(0),
)
SHORT_DELAY = timedelta(milliseconds=1)


async def assert_complete(harness: EngineHarness, plan: Plan, targets: int) -> None:
    """Check that the plan, its targets and their verdicts are complete."""
    completed = await harness.get_plan(plan.id)
    assert completed.status is PlanStatus.COMPLETED
    states = await harness.list_invocations(plan)
    assert len(states) == targets
    for state in states:
        assert state.status is Status.COMPLETED, state
        assert [result.kind for result in state.results] == ["plan", "other"]
        assert [verdict.status for verdict in state.verdicts] == [VerdictStatus.PASSED]


class FaultInjector:
    """Injects seeded random errors into the store and the agent, and interrupts workers."""

    def __init__(self, seed: int, fault_rate: float) -> None:
        self._random = Random(seed)
        self._fault_rate = fault_rate
        self.count = 0
        self._commits = 0
        self.interrupts = asyncio.Event()

    def should_fail(self) -> bool:
        fails = self._random.random() < self._fault_rate
        self.count += fails
        return fails

    def on_commit(self) -> None:
        self._commits += 1
        if self._commits % INTERRUPT_EVERY == 0:
            self.interrupts.set()
        if self.should_fail():
            raise Unavailable("the database went away")

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        if self.should_fail():
            raise AgentUnavailable("locked", retry_after=SHORT_DELAY)
        if state is None and self._random.random() < 0.3:
            return Pending({"run": context.invocation_id}, SHORT_DELAY)
        return Done((make_result("plan"), make_result("other", has_changes=False)))


@asynccontextmanager
async def run_two_workers(
    harness: EngineHarness, faults: FaultInjector, reports: ReportSignal
) -> AsyncIterator[None]:
    """Run two workers. One of them is interrupted and replaced repeatedly."""

    def make_queue() -> Queue:
        return Queue(PostgresQueue(harness.dsn), reports.watch(harness), FAST_OPTIONS)

    async def keep_restarting() -> None:
        while True:
            running = asyncio.create_task(make_queue().run())
            tasks.add(running)
            # Count commits, not seconds, so that a worker makes progress on a busy machine.
            await faults.interrupts.wait()
            faults.interrupts.clear()
            running.cancel()
            await asyncio.wait({running})
            tasks.remove(running)
            faults.count += 1

    tasks: set[asyncio.Task[None]] = {
        asyncio.create_task(make_queue().run()),
        asyncio.create_task(keep_restarting()),
    }
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def run_plans(
    harness: EngineHarness, *, seed: int, plans: int, targets: int, fault_rate: float
) -> None:
    faults = FaultInjector(seed, fault_rate)
    reports = ReportSignal(plans)
    harness = replace(
        harness,
        clock=SystemClock(),  # type: ignore[arg-type]
        agents=FakeAgents(ScriptedAgent(faults.plan)),
        resources=make_resources(targets),
        policies=[make_policy("rule")],
        limits=PlanLimits(plans, plans),
    )
    await harness.save_inventory()
    submitted = [await harness.submit() for _ in range(plans)]
    faulty = replace(harness, store=FaultyStore(harness.store, faults.on_commit))
    async with asyncio.timeout(TIMEOUT), run_two_workers(faulty, faults, reports):
        await reports.all_reported.wait()
    assert faults.count > plans
    for plan in submitted:
        await assert_complete(harness, plan, targets)


async def test_a_plan_settles_despite_random_faults(harness: EngineHarness) -> None:
    await run_plans(harness, seed=0, plans=10, targets=4, fault_rate=0.05)


async def test_a_larger_plan_settles_despite_frequent_faults(harness: EngineHarness) -> None:
    await run_plans(harness, seed=60, plans=1, targets=60, fault_rate=0.15)


async def test_a_worker_killed_at_every_point_between_two_commits_loses_nothing(
    harness: EngineHarness,
) -> None:
    harness.policies = [make_policy("rule")]
    await harness.save_inventory()
    process = await asyncio.create_subprocess_exec(  # noqa: TID251
        *(sys.executable, "-m", "tests.integration.server.steps.crashing_worker", harness.dsn),
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    assert process.stdin is not None
    assert process.stdout is not None
    kills = 0
    async with asyncio.timeout(TIMEOUT):
        while True:
            plan = await harness.submit()
            process.stdin.write(f"{kills + 1}\n".encode())
            exit_code = int(await process.stdout.readline())
            if exit_code == 0:
                break
            assert exit_code == -9
            kills += 1
            await finish_jobs(harness)
            await assert_recovered(harness, plan)
        await assert_recovered(harness, plan)
        process.stdin.close()
        assert await process.wait() == 0
    # Before and after 7 commits: fan-out, two attempts, saving, validating, settling, reporting.
    assert kills >= 14


async def finish_jobs(harness: EngineHarness) -> None:
    """Let another worker process the remaining jobs.

    The report can come before a killed worker's job is stale, so it doesn't mean that all are done.
    """

    async def wait_for_empty_queue() -> None:
        while await harness.query("SELECT 1 FROM pgqueuer LIMIT 1"):
            await asyncio.sleep(0.02)

    await run_worker(replace(harness), lambda: None, until=wait_for_empty_queue)


async def assert_recovered(harness: EngineHarness, plan: Plan) -> None:
    completed = await harness.get_plan(plan.id)
    assert completed.status is PlanStatus.COMPLETED
    state = await harness.get_invocation(plan)
    assert state.status is Status.COMPLETED
    assert [result.kind for result in state.results] == ["plan"]
    assert len(state.verdicts) == 1
    assert Step.INVOKE not in await harness.list_queued_steps()
