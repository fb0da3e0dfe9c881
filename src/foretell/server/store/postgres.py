"""Open the PostgreSQL store, and run its transactions.

    async with open_database(settings) as (dsn, store):
        async with store.begin() as tx:
            await tx.insert_plan(plan)
            await tx.enqueue([Job(Step.FAN_OUT, plan.id)])

The job queue is in the same database, so the plan and its job are committed together or not at all.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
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
from foretell.server.store.listener import Listener
from foretell.server.store.migrate import migrate_async
from foretell.server.store.pages import Pages
from foretell.server.store.plans import Plans
from foretell.server.store.pull_requests import PullRequests
from foretell.server.store.rate_limiter import PostgresRateLimiter
from foretell.server.store.reports import Reports
from foretell.server.store.session import Connection, Pool, translate_errors
from foretell.server.store.tokens import Tokens
from foretell.system.settings import Settings

CONNECT_TIMEOUT = timedelta(seconds=30)
"""How long to wait for the database at startup, and later for a free connection in the pool."""
HEALTH_CHECK_TIMEOUT = timedelta(seconds=5)
"""How long `close` waits for a running health check of the pool's connections."""
_CONNECTION_OPTIONS: dict[str, Any] = {
    "application_name": "foretell",  # `migrate.py` finds running servers and workers by this name
    "options": "-c TimeZone=UTC",
    # `Session` begins and ends the transactions.
    "autocommit": True,
    **KEEPALIVE,
}


@asynccontextmanager
async def open_database(settings: Settings) -> AsyncIterator[tuple[str, "Store"]]:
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


async def open_store(dsn: str, *, size: int = 10, timeout: timedelta = CONNECT_TIMEOUT) -> "Store":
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


class Tx(Plans, Invocations, Inventories, Tokens, PullRequests, Installation, Reports, Pages):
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
        self._listener = Listener(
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


class _ShieldedPool(AsyncConnectionPool[Connection]):
    """Works around psycopg, which loses a connection if the task that returns it is canceled."""

    async def putconn(self, conn: Connection) -> None:
        """Return a connection to the pool, even if the caller is canceled meanwhile."""
        await asyncio.shield(super().putconn(conn))
