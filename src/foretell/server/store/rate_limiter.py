"""Limit the rate of calls across all workers. The statements are in `sql/rate_limit.sql`."""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta

from foretell.server.store.session import Pool, Session, translate_errors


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
