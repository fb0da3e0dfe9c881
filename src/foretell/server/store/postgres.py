"""The PostgreSQL store. It saves data and enqueues jobs in the same transaction."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from datetime import timedelta
from typing import Any

import psycopg
from psycopg_pool import AsyncConnectionPool

from foretell.engine.store.interface import Store, Tx
from foretell.errors import Unavailable
from foretell.model.plan import PlanId
from foretell.server.store.adapters import make_adapters
from foretell.server.store.clock import DatabaseClock
from foretell.server.store.embedded import EmbeddedPostgres
from foretell.server.store.inventory import Installation, Inventories, Tokens
from foretell.server.store.invocations import Invocations
from foretell.server.store.keepalive import KEEPALIVE, enable_server_keepalive
from foretell.server.store.migrate import migrate_async
from foretell.server.store.pages import Pages
from foretell.server.store.plans import Plans
from foretell.server.store.pull_requests import PullRequests, Reports
from foretell.server.store.session import Connection, Pool, Session, translate_errors
from foretell.system.settings import Settings


class PostgresRateLimiter:
    """A rate limiter that all workers share. It has a row per key and uses the database's clock."""

    def __init__(
        self, pool: Pool, *, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    ) -> None:
        self._pool = pool
        self._sleep = sleep

    async def acquire(self, key: str, *, per_second: float, burst: int = 1) -> None:
        """Wait until the rate limit allows one call, without holding a connection."""
        interval = timedelta(seconds=1 / per_second)
        params = {"name": key, "interval": interval, "burst_window": (burst - 1) * interval}
        async with translate_errors(), self._pool.connection() as connection:
            session = Session(connection)
            delay: timedelta = await session.fetch_value("reserve_call", params)
            await session.commit()
        if delay > timedelta():
            await self._sleep(delay.total_seconds())

    async def pause(self, key: str, delay: timedelta) -> None:
        """Block all calls with this key for `delay`."""
        async with translate_errors(), self._pool.connection() as connection:
            session = Session(connection)
            await session.execute("block_calls", {"name": key, "delay": delay})
            await session.commit()


CHANNEL = "foretell_plan"
POLL_INTERVAL = timedelta(seconds=2)
"""How often `watch` yields without a notification, in case a broken connection has lost one."""
RECONNECT_SECONDS = 0.5


class Listener:
    """Listens for PostgreSQL notifications on its own connection.

    Each notification wakes the callers of `watch` for the plan it names.
    """

    def __init__(self, connect: Callable[[], Awaitable[Connection]]) -> None:
        self._connect = connect
        self._waiters: defaultdict[str, set[asyncio.Event]] = defaultdict(set)
        self._listen_task: asyncio.Task[None] | None = None

    @asynccontextmanager
    async def watch(self, plan_id: str) -> AsyncIterator[AsyncIterator[None]]:
        """Provide an iterator that yields at once, and then whenever the plan may have changed."""
        if self._listen_task is None:
            self._listen_task = asyncio.create_task(self._listen())
        event = asyncio.Event()
        event.set()
        self._waiters[plan_id].add(event)
        try:
            yield self._yield_on_change(event)
        finally:
            self._waiters[plan_id].discard(event)
            if not self._waiters[plan_id]:
                del self._waiters[plan_id]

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
        while True:
            with suppress(psycopg.Error):
                async with await self._connect() as connection:
                    await enable_server_keepalive(connection)
                    await connection.execute(f"LISTEN {CHANNEL}".encode())
                    # Anything may have changed while there was no connection.
                    self._notify(*self._waiters)
                    async for notification in connection.notifies():
                        self._notify(notification.payload)
            await asyncio.sleep(RECONNECT_SECONDS)

    def _notify(self, *plan_ids: str) -> None:
        for plan_id in plan_ids:
            for event in self._waiters.get(plan_id, ()):
                event.set()


CONNECT_TIMEOUT = timedelta(seconds=30)
"""How long to wait for the database at startup, and later for a free connection in the pool."""
HEALTH_CHECK_TIMEOUT = timedelta(seconds=5)
"""How long `close` waits for a running health check of the pool's connections."""
OPTIONS: dict[str, Any] = {
    "application_name": "foretell",
    "options": "-c TimeZone=UTC",
    # `Session` begins and ends the transactions.
    "autocommit": True,
    **KEEPALIVE,
}


class PostgresTx(
    Plans, Invocations, Inventories, Tokens, PullRequests, Installation, Reports, Pages
):
    """All database operations of one transaction."""


class PostgresStore:
    """The `Store` on PostgreSQL 15 or later. `pool` must be open; `close` closes it."""

    def __init__(self, pool: Pool, dsn: str, clock: DatabaseClock) -> None:
        self._pool = pool
        self._listener = Listener(lambda: psycopg.AsyncConnection.connect(dsn, **OPTIONS))
        self.clock = clock
        self._health_check: asyncio.Future[None] | None = None
        self.rate_limiter = PostgresRateLimiter(pool)

    @asynccontextmanager
    async def begin(self) -> AsyncIterator[Tx]:
        try:
            async with translate_errors(), self._pool.connection() as connection:
                tx = PostgresTx(connection)
                yield tx
                await tx.commit()
                for call in tx.after_commit:
                    call()
                if tx.has_large_buffers:
                    await connection.close()
        except Unavailable:
            self._replace_broken_connections()
            raise

    def _replace_broken_connections(self) -> None:
        """Check the pool in the background. After an outage, all its connections are broken."""
        if self._health_check is None or self._health_check.done():
            self._health_check = asyncio.ensure_future(self._pool.check())

    def watch(self, plan_id: PlanId) -> AbstractAsyncContextManager[AsyncIterator[None]]:
        return self._listener.watch(plan_id)

    async def close(self) -> None:
        """Close all connections and roll back the open transactions."""
        if self._health_check is not None:
            # Wait instead of canceling: the pool would consider the connection that it's checking
            # broken, and open a new one.
            await asyncio.wait({self._health_check}, timeout=HEALTH_CHECK_TIMEOUT.total_seconds())
        await self._listener.close()
        await self._pool.close()


class _ShieldedPool(AsyncConnectionPool[Connection]):
    """Works around psycopg, which loses a connection if the task that returns it is canceled."""

    async def putconn(self, conn: Connection) -> None:
        """Return a connection to the pool, even if the caller is canceled meanwhile."""
        await asyncio.shield(super().putconn(conn))


async def open_store(
    dsn: str, *, size: int = 10, timeout: timedelta = CONNECT_TIMEOUT
) -> PostgresStore:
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
        kwargs=OPTIONS | {"context": make_adapters()},
        configure=configure,
        timeout=timeout.total_seconds(),
    )
    try:
        await pool.open(wait=True, timeout=timeout.total_seconds())
    except psycopg.OperationalError as error:
        await pool.close()
        raise Unavailable(f"the database does not respond: {error}") from error
    return PostgresStore(pool, dsn, clock)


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
