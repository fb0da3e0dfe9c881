"""Open the PostgreSQL store, and run its transactions.

    async with open_database(settings) as (dsn, store):
        async with store.begin() as tx:
            await tx.insert_plan(plan)
            await tx.enqueue([Job(Step.FAN_OUT, plan.id)])

The job queue is in the same database, so the plan and its job are committed together or not at all.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from datetime import timedelta
from typing import Any

import psycopg
from psycopg_pool import AsyncConnectionPool

from foretell.errors import Unavailable
from foretell.model.plan import PlanId
from foretell.server.store.adapters import make_adapters
from foretell.server.store.clock import DatabaseClock
from foretell.server.store.embedded import EmbeddedPostgres
from foretell.server.store.installation import Installation
from foretell.server.store.inventory import Inventories
from foretell.server.store.invocations import Invocations
from foretell.server.store.keepalive import KEEPALIVE, enable_server_keepalive
from foretell.server.store.migrate import migrate_async
from foretell.server.store.pages import Pages
from foretell.server.store.plans import Plans
from foretell.server.store.pull_requests import PullRequests
from foretell.server.store.rate_limiter import PostgresRateLimiter
from foretell.server.store.removed_records import RemovedRecords
from foretell.server.store.reports import Reports
from foretell.server.store.session import Connection, Pool, translate_errors
from foretell.server.store.tokens import Tokens
from foretell.system.settings import Settings

CONNECT_TIMEOUT = timedelta(seconds=30)
"""How long to wait for the database at startup, and later for a free connection in the pool."""
HEALTH_CHECK_TIMEOUT = timedelta(seconds=5)
"""How long `close` waits for a running health check of the pool's connections."""
_CONNECTION_OPTIONS: dict[str, Any] = {
    "application_name": "foretell",
    "options": "-c TimeZone=UTC",
    # `Session` begins and ends the transactions.
    "autocommit": True,
    **KEEPALIVE,
}

_CHANNEL = "foretell_plan"
"""Must match the `pg_notify` calls in `sql/`."""
POLL_INTERVAL = timedelta(seconds=2)
"""How often `watch` yields without a notification, in case a broken connection has lost one."""
_RECONNECT_SECONDS = 0.5


@asynccontextmanager
async def open_database(settings: Settings) -> AsyncIterator[tuple[str, Store]]:
    """Migrate the database, and yield its DSN and store.

    Starts the embedded database if `settings` has no database URL.
    """
    async with AsyncExitStack() as stack:
        if settings.database_url is not None:
            dsn = settings.database_url.get_secret_value()
        else:
            dsn = await stack.enter_async_context(EmbeddedPostgres(settings.data_dir))

        await migrate_async(dsn)
        store = await open_store(dsn, size=settings.worker_concurrency + 2)
        stack.push_async_callback(store.close)
        yield dsn, store


async def open_store(dsn: str, *, size: int = 10, timeout: timedelta = CONNECT_TIMEOUT) -> Store:
    """Return a store with up to `size` connections to the migrated database at `dsn`.

    Raises Unavailable if the database doesn't accept connections within `timeout`.
    """
    clock = DatabaseClock()

    async def configure(connection: Connection) -> None:
        await enable_server_keepalive(connection)
        # The pool replaces its connections every hour, which resynchronizes the clock.
        await clock.synchronize(connection)

    pool = _ShieldedPool(
        dsn,
        min_size=min(size, 2),
        max_size=size,
        open=False,
        kwargs=_CONNECTION_OPTIONS | {"context": make_adapters()},
        configure=configure,
        timeout=timeout.total_seconds(),
    )
    try:
        await pool.open(wait=True, timeout=timeout.total_seconds())
    except psycopg.OperationalError as error:
        await pool.close()
        raise Unavailable(f"the database does not respond: {error}") from error
    return Store(pool, dsn, clock)


class Tx(
    Plans,
    Invocations,
    Inventories,
    RemovedRecords,
    Tokens,
    PullRequests,
    Installation,
    Reports,
    Pages,
):
    """All database operations of one transaction. Locks are held until it ends.

    Each base class adds the methods of one subject. They share the state of a single `Session`.
    """


class Store:
    """Stores rows and jobs in PostgreSQL 15 or later. `pool` must be open; `close` closes it.

    Operations raise Unavailable while the database can't be reached. All times in rows come from
    `clock`, which follows the database's time.
    """

    def __init__(self, pool: Pool, dsn: str, clock: DatabaseClock) -> None:
        self._pool = pool
        self._listener = _Listener(
            lambda: psycopg.AsyncConnection.connect(dsn, **_CONNECTION_OPTIONS)
        )
        self._health_check: asyncio.Future[None] | None = None
        self.clock = clock
        self.rate_limiter = PostgresRateLimiter(pool)

    @asynccontextmanager
    async def begin(self) -> AsyncIterator[Tx]:
        """Yield a transaction. It commits at the end of the block, unless the block raises."""
        try:
            async with translate_errors(), self._pool.connection() as connection:
                tx = Tx(connection)
                yield tx
                await tx.commit()
        except Unavailable:
            self._replace_broken_connections()
            raise

    def _replace_broken_connections(self) -> None:
        """Check the pool in the background. After an outage, all its connections are broken."""
        if self._health_check is None or self._health_check.done():
            self._health_check = asyncio.ensure_future(self._pool.check())

    def watch(self, plan_id: PlanId) -> AbstractAsyncContextManager[AsyncIterator[None]]:
        """Open an iterator that yields at once, and then whenever the plan may have changed.

        It also yields periodically, in case a notification was lost.
        """
        return self._listener.watch(plan_id)

    async def close(self) -> None:
        """Close all connections and roll back the open transactions."""
        if self._health_check is not None:
            # Wait instead of canceling: the pool would consider the connection that it's checking
            # broken, and open a new one.
            await asyncio.wait({self._health_check}, timeout=HEALTH_CHECK_TIMEOUT.total_seconds())
        await self._listener.close()
        await self._pool.close()


class _Listener:
    """Wakes the tasks that wait for a plan to change, whichever process changes it.

    It listens on a dedicated connection, which the first call of `watch` opens.

    Statements such as `complete_plan` call `pg_notify` with the plan's id, and PostgreSQL delivers
    that notification when the transaction commits. Notifications are lost while the listening
    connection is broken, so watchers also wake after each reconnect, and periodically.
    """

    def __init__(self, connect: Callable[[], Awaitable[Connection]]) -> None:
        self._connect = connect
        self._events_by_plan: defaultdict[str, set[asyncio.Event]] = defaultdict(set)
        self._listen_task: asyncio.Task[None] | None = None

    @asynccontextmanager
    async def watch(self, plan_id: str) -> AsyncIterator[AsyncIterator[None]]:
        """Provide an iterator that yields at once, and then whenever the plan may have changed."""
        if self._listen_task is None:
            self._listen_task = asyncio.create_task(self._listen())

        event = asyncio.Event()
        event.set()  # makes the iterator yield at once
        self._events_by_plan[plan_id].add(event)
        try:
            yield self._yield_on_change(event)
        finally:
            self._events_by_plan[plan_id].discard(event)
            if not self._events_by_plan[plan_id]:
                del self._events_by_plan[plan_id]

    async def close(self) -> None:
        """Stop listening."""
        if self._listen_task is not None:
            self._listen_task.cancel()
            with suppress(asyncio.CancelledError):
                await self._listen_task
            self._listen_task = None

    async def _yield_on_change(self, event: asyncio.Event) -> AsyncIterator[None]:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(POLL_INTERVAL.total_seconds()):
                    await event.wait()
            # Clear before yielding, so that a change while the caller reads the plan isn't missed.
            event.clear()
            yield

    async def _listen(self) -> None:
        """Forward notifications until canceled, and reconnect after any database error."""
        while True:
            with suppress(psycopg.Error):
                async with await self._connect() as connection:
                    await enable_server_keepalive(connection)
                    await connection.execute(f"LISTEN {_CHANNEL}".encode())
                    # Anything may have changed while there was no connection.
                    self._wake(*self._events_by_plan)
                    async for notification in connection.notifies():
                        self._wake(notification.payload)
            await asyncio.sleep(_RECONNECT_SECONDS)

    def _wake(self, *plan_ids: str) -> None:
        for plan_id in plan_ids:
            for event in self._events_by_plan.get(plan_id, ()):
                event.set()


class _ShieldedPool(AsyncConnectionPool[Connection]):
    """Works around psycopg, which loses a connection if the task that returns it is canceled."""

    async def putconn(self, conn: Connection) -> None:
        """Return a connection to the pool, even if the caller is canceled meanwhile."""
        await asyncio.shield(super().putconn(conn))
