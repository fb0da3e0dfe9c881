"""Workers that kill themselves.

Each line of stdin starts a child process, which kills itself after so many commit points. Prints
the exit code of each child: -9 if it was killed, 0 if it reported the plan before.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Callable
from datetime import timedelta

from foretell.domain.plan import Plan
from foretell.domain.result import Pending
from foretell.domain.summary import PlanReport
from foretell.store.queue.driver import QueueDatabase
from foretell.testing.scripted import CHANGED, ScriptedAgent
from foretell.worker.queue import Queue, QueueOptions
from tests.fakes import FakeAgents
from tests.integration.engine.engine_world import World, open_world
from tests.integration.engine.faulty_store import FaultyStore

OPTIONS = QueueOptions(
    stale_after=timedelta(milliseconds=300), retry_after=timedelta(milliseconds=10)
)


class Signaling:
    """A reporter that signals when all plans were reported."""

    def __init__(self, count: int = 1) -> None:
        self._missing = count
        self._told: set[str] = set()
        self.all_told = asyncio.Event()

    async def report(self, plan: Plan, report: PlanReport) -> None:
        self._told.add(plan.id)
        if len(self._told) >= self._missing:
            self.all_told.set()


def scripted_agents() -> FakeAgents:
    return FakeAgents(ScriptedAgent(Pending({"run": 1}, timedelta(0)), CHANGED))


async def work(world: World, reporter: Signaling, hook: Callable[[], None]) -> None:
    """Run a worker until every plan is reported."""
    world.agents = scripted_agents()
    world.reporters = [reporter]
    store = FaultyStore(world.store, hook)
    world.store = store
    queue = Queue(QueueDatabase(world.dsn), world.tasks.get_handlers(), OPTIONS)
    running = asyncio.create_task(queue.run())
    await reporter.all_told.wait()
    await queue.stop()
    await running


async def _until_death(dsn: str, after: int) -> None:
    steps_left = after

    def die_in_time() -> None:
        nonlocal steps_left
        steps_left -= 1
        if steps_left == 0:
            os.kill(os.getpid(), signal.SIGKILL)

    async with open_world(dsn) as world:
        await work(world, Signaling(), die_in_time)


def main(dsn: str) -> None:
    for line in sys.stdin:
        child = os.fork()
        if child == 0:
            asyncio.run(_until_death(dsn, int(line)))
            os._exit(0)
        _, status = os.waitpid(child, 0)
        print(os.waitstatus_to_exitcode(status), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
