"""The baseline of the plan benchmark: bare queue jobs that do one INSERT each."""

import asyncio
import time

import psycopg
from pgqueuer.core.qm import QueueManager
from pgqueuer.domain.models import Job as DequeuedJob

from foretell.server.store.queue import Job, Step, enqueue
from foretell.server.store.queue.driver import PostgresQueue


async def run_bare_jobs(dsn: str, n: int) -> float:
    """Return the seconds from enqueueing `n` jobs until the last one has finished.

    Uses pgqueuer without Foretell's worker or transactions. The database must have an empty queue.
    """
    everything_done = asyncio.Event()
    async with (
        PostgresQueue(dsn).open() as link,
        await psycopg.AsyncConnection.connect(dsn, autocommit=True) as connection,
    ):
        await connection.execute("CREATE TABLE bench_floor (id text, note text)")
        queries = link.queries()
        manager = QueueManager(queries, channel=queries.qbe.settings.channel)
        done = 0

        @manager.entrypoint(Step.INVOKE, accepts_context=False)
        async def insert(job: DequeuedJob) -> None:
            nonlocal done
            id_ = (job.payload or b"").decode()
            await connection.execute("INSERT INTO bench_floor VALUES (%s, 'x')", [id_])
            done += 1
            if done == n:
                everything_done.set()

        running = asyncio.create_task(manager.run())
        began = time.perf_counter()
        await enqueue(connection, [Job(Step.INVOKE, str(number)) for number in range(n)])
        await everything_done.wait()
        took = time.perf_counter() - began
        manager.shutdown.set()
        await running
        await connection.execute("DROP TABLE bench_floor")
    return took
