"""Workers that kill themselves.

For each number N on stdin, a child process runs a worker and kills itself at the Nth call of
FaultyStore's hook. Prints each child's exit code: -9 if it was killed, 0 if it reported the plan.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Awaitable, Callable
from datetime import timedelta

import structlog

from foretell.model.results.result import Pending
from foretell.server.store.queue import Step
from foretell.server.store.queue.driver import PostgresQueue
from foretell.server.worker.queue import Handler, Queue, QueueOptions
from foretell.testing.scripted import CHANGED, ScriptedAgent
from tests.support.engine.fakes import FakeAgents
from tests.support.engine.faulty_store import FaultyStore
from tests.support.engine.harness import EngineHarness, open_harness

OPTIONS = QueueOptions(
    stale_after=timedelta(milliseconds=300), retry_after=timedelta(milliseconds=10)
)


class ReportSignal:
    """Signals when the last step, `report`, has run for all plans."""

    def __init__(self, count: int = 1) -> None:
        self._plan_count = count
        self._reported_ids: set[str] = set()
        self.all_reported = asyncio.Event()

    def watch(self, harness: EngineHarness) -> dict[Step, Handler]:
        """Return the handlers for a worker whose reports count."""
        tasks = harness.tasks

        async def report(plan_id: str) -> None:
            await tasks.report(plan_id)
            self._reported_ids.add(plan_id)
            if len(self._reported_ids) >= self._plan_count:
                self.all_reported.set()

        return {**tasks.get_handlers(), Step.REPORT: report}


async def run_worker(
    harness: EngineHarness,
    hook: Callable[[], None],
    until: Callable[[], Awaitable[object]] | None = None,
) -> None:
    """Run a worker until a plan is reported, or else until `until` returns."""
    harness.agents = FakeAgents(ScriptedAgent(Pending({"run": 1}, timedelta(0)), CHANGED))
    harness.store = FaultyStore(harness.store, hook)
    reports = ReportSignal()
    queue = Queue(PostgresQueue(harness.dsn), reports.watch(harness), OPTIONS)
    running = asyncio.create_task(queue.run())
    await (until or reports.all_reported.wait)()
    await queue.stop()
    await running


async def _run_until_killed(dsn: str, kill_after: int) -> None:
    calls_left = kill_after

    def count_down_to_kill() -> None:
        nonlocal calls_left
        calls_left -= 1
        if calls_left == 0:
            os.kill(os.getpid(), signal.SIGKILL)

    async with open_harness(dsn) as harness:
        await run_worker(harness, count_down_to_kill)


def main(dsn: str) -> None:
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))
    for line in sys.stdin:
        child = os.fork()
        if child == 0:
            asyncio.run(_run_until_killed(dsn, int(line)))
            os._exit(0)
        _, status = os.waitpid(child, 0)
        print(os.waitstatus_to_exitcode(status), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
