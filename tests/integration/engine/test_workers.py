"""Workers with a queue: plans complete in spite of errors and killed workers."""

import asyncio
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from random import Random

import pytest
import structlog

from foretell.domain.context import DispatchContext
from foretell.domain.errors import AgentUnavailable, Unavailable
from foretell.domain.plan import JsonObject, Plan, PlanStatus
from foretell.domain.result import Done, Outcome, Pending, Status
from foretell.domain.verdict import VerdictStatus
from foretell.kit.clock import SystemClock
from foretell.ports import PlanLimits, Step
from foretell.store.queue.driver import QueueDatabase
from foretell.testing.scripted import ScriptedAgent, make_result
from foretell.worker.queue import Queue, QueueOptions
from tests.fakes import FakeAgents
from tests.integration.engine.engine_world import World, a_policy, some_resources
from tests.integration.engine.faulty_store import FaultyStore
from tests.integration.engine.mortal_worker import Signaling, work

TIMEOUT = 300
"""Only a plan that hangs takes as long, on a busy machine, too."""
INTERRUPT_EVERY = 100


@pytest.fixture(autouse=True)
def _quiet() -> Iterator[None]:
    """Don't render the tracebacks of hundreds of intended errors, which takes long."""
    with structlog.testing.capture_logs():
        yield


BRISK = QueueOptions(
    stale_after=timedelta(seconds=1),
    retry_after=timedelta(milliseconds=5),
    max_retry_delay=timedelta(milliseconds=40),
    grace_period=timedelta(0),
)
SOON = timedelta(milliseconds=1)


async def whole(world: World, plan: Plan, targets: int) -> None:
    """Check that the plan, its targets and their verdicts are complete."""
    completed = await world.plan(plan.id)
    assert completed.status is PlanStatus.COMPLETED
    states = await world.invocations(plan)
    assert len(states) == targets
    for state in states:
        assert state.status is Status.COMPLETED, state
        assert [result.kind for result in state.results] == ["plan", "other"]
        assert [verdict.status for verdict in state.verdicts] == [VerdictStatus.PASSED]


class Trouble:
    """Random errors with a seed: of the store, of agents, and interrupted workers."""

    def __init__(self, seed: int, often: float) -> None:
        self._random = Random(seed)
        self._often = often
        self.count = 0
        self._commits = 0
        self.interrupts = asyncio.Event()

    def strikes(self) -> bool:
        struck = self._random.random() < self._often
        self.count += struck
        return struck

    def store(self) -> None:
        self._commits += 1
        if self._commits % INTERRUPT_EVERY == 0:
            self.interrupts.set()
        if self.strikes():
            raise Unavailable("the database went away")

    async def agent(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        if self.strikes():
            raise AgentUnavailable("locked", retry_after=SOON)
        if state is None and self._random.random() < 0.3:
            return Pending({"run": context.invocation_id}, SOON)
        return Done((make_result("plan"), make_result("other", has_changes=False)))


@asynccontextmanager
async def two_workers(world: World, trouble: Trouble) -> AsyncIterator[None]:
    """Run two workers. One of them is interrupted and replaced all the time."""

    def queue() -> Queue:
        return Queue(QueueDatabase(world.dsn), world.tasks.get_handlers(), BRISK)

    async def one_after_the_other() -> None:
        while True:
            running = asyncio.create_task(queue().run())
            tasks.add(running)
            # Not after a time: on a busy machine, the workers would only start and stop.
            await trouble.interrupts.wait()
            trouble.interrupts.clear()
            running.cancel()
            await asyncio.wait({running})
            tasks.remove(running)
            trouble.count += 1

    tasks: set[asyncio.Task[None]] = {
        asyncio.create_task(queue().run()),
        asyncio.create_task(one_after_the_other()),
    }
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def run_plans(world: World, *, seed: int, plans: int, targets: int, often: float) -> None:
    trouble = Trouble(seed, often)
    reporter = Signaling(plans)
    world = replace(
        world,
        clock=SystemClock(),  # type: ignore[arg-type]
        agents=FakeAgents(ScriptedAgent(trouble.agent)),
        reporters=[reporter],
        resources=some_resources(targets),
        policies=[a_policy("rule")],
        limits=PlanLimits(plans, plans, plans, plans),
    )
    await world.write()
    submitted = [await world.submit() for _ in range(plans)]
    faulty = replace(world, store=FaultyStore(world.store, trouble.store))
    async with asyncio.timeout(TIMEOUT), two_workers(faulty, trouble):
        await reporter.all_told.wait()
    assert trouble.count > plans
    for plan in submitted:
        await whole(world, plan, targets)


@pytest.mark.parametrize("seed", range(10))
async def test_a_plan_settles_whatever_fails(world: World, seed: int) -> None:
    """Settle a hundred plans, ten at a time."""
    await run_plans(world, seed=seed, plans=10, targets=4, often=0.05)


async def test_a_larger_plan_settles_through_more_trouble(world: World) -> None:
    await run_plans(world, seed=60, plans=1, targets=60, often=0.15)


async def test_a_worker_killed_at_every_point_between_two_commits_loses_nothing(
    world: World,
) -> None:
    world.policies = [a_policy("rule")]
    await world.write()
    mortal = await asyncio.create_subprocess_exec(  # noqa: TID251
        *(sys.executable, "-m", "tests.integration.engine.mortal_worker", world.dsn),
        cwd=Path(__file__).parents[3],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    assert mortal.stdin is not None
    assert mortal.stdout is not None
    deaths = 0
    async with asyncio.timeout(TIMEOUT):
        while True:
            plan = await world.submit()
            mortal.stdin.write(f"{deaths + 1}\n".encode())
            ended = int(await mortal.stdout.readline())
            if ended == 0:
                break
            assert ended == -9
            deaths += 1
            await finish(world)
            await settled_in_full(world, plan)
        await settled_in_full(world, plan)
        mortal.stdin.close()
        assert await mortal.wait() == 0
    # fan-out, twice asking and saving, judging, settling, reporting: each before and after.
    assert deaths >= 14


async def finish(world: World) -> None:
    """Let another worker process what is left."""
    if await world.rows("SELECT 1 FROM pgqueuer LIMIT 1"):
        await work(replace(world), Signaling(), lambda: None)


async def settled_in_full(world: World, plan: Plan) -> None:
    completed = await world.plan(plan.id)
    assert completed.status is PlanStatus.COMPLETED
    state = await world.the_invocation(plan)
    assert state.status is Status.COMPLETED
    assert [result.kind for result in state.results] == ["plan"]
    assert len(state.verdicts) == 1
    assert Step.INVOKE not in await world.steps()
