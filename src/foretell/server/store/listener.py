"""Wake the tasks that wait for a plan to change, whichever process changes it.

Statements such as `complete_plan` call `pg_notify` with the plan's id, and PostgreSQL delivers that
notification when the transaction commits. Notifications are lost while the listening connection is
broken, so watchers also wake after each reconnect, and periodically.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from datetime import timedelta

import psycopg

from foretell.server.store.keepalive import enable_server_keepalive
from foretell.server.store.session import Connection

CHANNEL = "foretell_plan"
"""Must match the `pg_notify` calls in `sql/`."""
POLL_INTERVAL = timedelta(seconds=2)
"""How often `watch` yields without a notification, in case a broken connection has lost one."""
RECONNECT_SECONDS = 0.5


class Listener:
    """Listens on a dedicated connection, which the first call of `watch` opens."""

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
                    await connection.execute(f"LISTEN {CHANNEL}".encode())
                    # Anything may have changed while there was no connection.
                    self._wake(*self._events_by_plan)
                    async for notification in connection.notifies():
                        self._wake(notification.payload)
            await asyncio.sleep(RECONNECT_SECONDS)

    def _wake(self, *plan_ids: str) -> None:
        for plan_id in plan_ids:
            for event in self._events_by_plan.get(plan_id, ()):
                event.set()
