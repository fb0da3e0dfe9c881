"""A worker with one step, which reports its start and never ends."""

import asyncio
import sys
from datetime import timedelta

from foretell.server.store.queue import Step
from foretell.server.store.queue.driver import PostgresQueue
from foretell.server.worker.queue import Queue, QueueOptions


async def hang(id_: str) -> None:
    print(id_, flush=True)
    await asyncio.Event().wait()


async def main() -> None:
    options = QueueOptions(stale_after=timedelta(seconds=1))
    await Queue(PostgresQueue(sys.argv[1]), {Step.INVOKE: hang}, options).run()


asyncio.run(main())
