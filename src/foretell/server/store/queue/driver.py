"""Connect a worker to the job queue: `PostgresQueue.open` yields a driver for pgqueuer.

The driver has one connection for queries and one for notifications. With a single connection,
LISTEN would hold the lock that every query needs, and slow down each job.

It also adds operations that pgqueuer lacks, such as `claim_group`. Their `.sql` files are here.
`worker/groups.py` defines groups of jobs. `Job` in this module is pgqueuer's row, not the store's
class of that name.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from datetime import timedelta
from typing import Any
from uuid import UUID

import psycopg
from pgqueuer.adapters.drivers.psycopg import PsycopgDriver
from pgqueuer.adapters.persistence.queries import Queries
from pgqueuer.core.tm import cancel_and_wait
from pgqueuer.domain.models import Job
from pgqueuer.ports.driver import NotifyCallback

from foretell.errors import Unavailable
from foretell.server.store.clock import read_time
from foretell.server.store.keepalive import KEEPALIVE, enable_server_keepalive
from foretell.server.store.queue import make_queue_settings, read_statement

_REQUEUE = read_statement("requeue")
_CLAIM_GROUP = read_statement("claim_group").decode()
_CLAIM_EXCEPT = read_statement("claim_except").decode()
_GIVE_BACK = read_statement("give_back").decode()
_CONNECTION_SQLSTATES = ("08", "57P")
"""The prefixes of PostgreSQL's codes for a broken connection, and for one that the server ends."""


def _is_not_connection_error(record: logging.LogRecord) -> bool:
    error = record.exc_info[1] if record.exc_info else None
    if not isinstance(error, psycopg.OperationalError):
        return True

    # A full disk or a statement timeout has this class too, and nothing else logs it. An error
    # without a code comes from the client.
    return error.sqlstate is not None and not error.sqlstate.startswith(_CONNECTION_SQLSTATES)


# The worker logs a lost connection once. pgqueuer would add a traceback for each of its jobs.
logging.getLogger("pgqueuer").addFilter(_is_not_connection_error)


class PostgresQueue:
    """Connects to the queue's database. `local_clock` returns this machine's Unix time."""

    def __init__(self, dsn: str, local_clock: Callable[[], float] = time.time) -> None:
        self._dsn = dsn
        self._local_clock = local_clock

    @asynccontextmanager
    async def open(self) -> AsyncIterator[PostgresQueueDriver]:
        """Yield a connected driver. Raises Unavailable if the server can't be reached."""
        try:
            async with (
                await self._connect() as query_connection,
                await self._connect() as listen_connection,
            ):
                await enable_server_keepalive(query_connection)
                await enable_server_keepalive(listen_connection)
                await listen_connection.execute(
                    f'LISTEN "{make_queue_settings().channel}"'.encode()
                )
                yield PostgresQueueDriver(query_connection, listen_connection, self._local_clock)
        except psycopg.OperationalError as error:
            raise Unavailable(f"The queue's database is not available: {error}") from error

    async def _connect(self) -> psycopg.AsyncConnection[Any]:
        # pgqueuer only works with autocommit.
        return await psycopg.AsyncConnection.connect(self._dsn, autocommit=True, **KEEPALIVE)


class PostgresQueueDriver(PsycopgDriver):
    """A pgqueuer driver with one connection for queries and one for notifications.

    `listen_connection` must already have run LISTEN. Otherwise it could miss pgqueuer's test
    notification, and pgqueuer would consider the connection broken.

    Attributes:
        connection_lost: Set as soon as either connection is closed.
    """

    def __init__(
        self,
        query_connection: psycopg.AsyncConnection[Any],
        listen_connection: psycopg.AsyncConnection[Any],
        local_clock: Callable[[], float],
    ) -> None:
        super().__init__(query_connection)
        self._local_clock = local_clock
        self._listen_connection = listen_connection
        self._listen_tasks: dict[tuple[str, NotifyCallback], asyncio.Task[None]] = {}
        self.connection_lost = asyncio.Event()

    def queries(self) -> Queries:
        """Return pgqueuer's statements, with Foretell's table names."""
        return Queries(self, make_queue_settings())

    async def fetch(self, query: str, *args: object) -> list[dict[str, object]]:
        with self._detect_lost_connection():
            return await super().fetch(query, *args)

    async def execute(self, query: str, *args: object) -> str:
        with self._detect_lost_connection():
            return await super().execute(query, *args)

    async def add_listener(self, channel: str, callback: NotifyCallback) -> None:
        """Call `callback` with the payload of each notification on `channel`."""
        self._listen_tasks[channel, callback] = asyncio.create_task(self._listen(channel, callback))

    async def remove_listener(self, channel: str, callback: NotifyCallback) -> None:
        await cancel_and_wait(self._listen_tasks.pop((channel, callback)))

    async def check_tables(self) -> None:
        """Raise Unavailable if the queue's tables are too old, as after restoring a backup.

        pgqueuer's own check recommends `pgq upgrade`, after which Foretell's migrations fail.
        """
        missing = await self.queries().missing_schema()
        if missing.blocking:
            names = ", ".join(entry.describe() for entry in missing.blocking)
            raise Unavailable(
                f"The queue's database has no {names}. Restart Foretell to migrate it"
            )

    async def requeue_all(self, worker_id: UUID) -> None:
        """Requeue all jobs that the worker holds, so that they can run again at once."""
        await self._requeue(worker_id, job_id=None, after=timedelta(0), failures=0)

    async def requeue_interrupted(self, worker_id: UUID, job_id: int) -> None:
        """Requeue one job, so that it can run again at once."""
        await self._requeue(worker_id, job_id, after=timedelta(0), failures=0)

    async def requeue_failed(self, worker_id: UUID, job_id: int, delay: timedelta) -> None:
        """Requeue one job with a delay, and count its failed attempt."""
        await self._requeue(worker_id, job_id, after=delay, failures=1)

    async def _requeue(
        self, worker_id: UUID, job_id: int | None, *, after: timedelta, failures: int
    ) -> None:
        with self._detect_lost_connection():
            await self._connection.execute(
                _REQUEUE, {"worker": worker_id, "job": job_id, "after": after, "failures": failures}
            )

    async def claim_group(self, worker_id: UUID, group: str, stale_after: timedelta) -> list[Job]:
        """Pick and return the jobs of a group that are waiting, or whose worker is dead.

        A worker counts as dead if the job's heartbeat is older than `stale_after`.
        """
        rows = await self.fetch(_CLAIM_GROUP, worker_id, group, stale_after)
        return [Job.model_validate(row) for row in rows]

    async def claim_except(
        self,
        worker_id: UUID,
        steps: Sequence[str],
        stale_after: timedelta,
        *,
        owner_ids: Sequence[str] | None,
        unless_above: int | None,
        count: int,
    ) -> list[Job]:
        """Pick and return up to `count` ready jobs, but skip those of some plans and workspaces.

        Args:
            owner_ids: Whose jobs to skip. None stands for everybody.
            unless_above: A job with a higher priority than this is never skipped.
        """
        rows = await self.fetch(
            _CLAIM_EXCEPT, worker_id, steps, stale_after, owner_ids, unless_above, count
        )
        return [Job.model_validate(row) for row in rows]

    async def give_back(self, worker_id: UUID, job_ids: Sequence[int]) -> None:
        """Undo the dequeue of jobs that haven't started."""
        await self.execute(_GIVE_BACK, worker_id, list(job_ids))

    async def measure_clock_skew(self) -> timedelta:
        """Return how far this machine's clock is ahead of the database's. Negative if behind.

        A difference that the query's latency could explain doesn't count.
        """
        sent_at = self._local_clock()
        with self._detect_lost_connection():
            database_time = (await read_time(self._connection)).timestamp()
        received_at = self._local_clock()

        # The database read its clock at some point during the round trip, so the real skew is
        # between these bounds. Return the value between them that is closest to zero.
        min_skew = sent_at - database_time
        max_skew = received_at - database_time
        return timedelta(seconds=max(min_skew, min(max_skew, 0)))

    async def _listen(self, channel: str, callback: NotifyCallback) -> None:
        try:
            async for notification in self._listen_connection.notifies():
                if notification.channel == channel:
                    callback(notification.payload)
        except psycopg.OperationalError:
            self.connection_lost.set()

    @contextmanager
    def _detect_lost_connection(self) -> Iterator[None]:
        try:
            yield
        except psycopg.OperationalError:
            if self._connection.closed:
                self.connection_lost.set()
            raise
