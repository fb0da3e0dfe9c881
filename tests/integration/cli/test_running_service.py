"""A service sweeps at its start and then regularly."""

import asyncio
import os
import signal
from datetime import timedelta
from types import SimpleNamespace
from typing import Any

from foretell.cli.shared.signals import make_stop_event
from foretell.errors import Unavailable
from foretell.server.setup import run_service
from tests.support.waiting import TIMEOUT


class FakeTasks:
    """End the service in the third sweep. The first one fails."""

    def __init__(self) -> None:
        self.sweeps = 0

    async def sweep(self) -> None:
        self.sweeps += 1
        if self.sweeps == 1:
            raise Unavailable("the database is away")
        if self.sweeps == 3:
            os.kill(os.getpid(), signal.SIGTERM)


class EmptyQueue:
    def __init__(self) -> None:
        self._stopping = asyncio.Event()

    async def run(self) -> None:
        await self._stopping.wait()

    async def stop(self) -> None:
        self._stopping.set()


async def test_a_service_sweeps_at_its_start_and_regularly() -> None:
    tasks = FakeTasks()
    backend: Any = SimpleNamespace(
        agents=SimpleNamespace(list_problems=dict),
        make_queue=EmptyQueue,
        settings=SimpleNamespace(sweep_interval=timedelta(milliseconds=1)),
        tasks=tasks,
    )
    async with asyncio.timeout(TIMEOUT):
        await run_service(backend, make_stop_event())
    assert tasks.sweeps == 3
