"""Limit the rate of calls to other servers: the interface, and a limiter for one process."""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta
from time import monotonic
from typing import Protocol


class RateLimiter(Protocol):
    """Limits the rate of calls to a server, for all workers together."""

    async def acquire(self, key: str, *, per_second: float, burst: int = 1) -> None:
        """Wait until the rate limit allows one more call. Callers are served in order.

        Allows `per_second` calls per second on average. After an idle period, up to `burst` calls
        pass at once. Raises Unavailable if the limit can't be checked.
        """

    async def pause(self, key: str, delay: timedelta) -> None:
        """Block all calls with this key for `delay`, because the server requested a delay."""


class InMemoryRateLimiter:
    """A `RateLimiter` for plans without a shared database. Use it in one event loop.

    It uses the generic cell rate algorithm (ITU-T I.371, annex A): each call delays the next one by
    an interval. After an idle period, up to `burst` calls are allowed at once. For example, with
    `per_second=1` and `burst=3`, five simultaneous calls wait for 0, 0, 0, 1 and 2 seconds.
    """

    def __init__(
        self,
        *,
        now: Callable[[], float] = monotonic,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._now = now
        self._sleep = sleep
        self._next_call_at: dict[str, float] = {}
        self._blocked_until: dict[str, float] = {}

    async def acquire(self, key: str, *, per_second: float, burst: int = 1) -> None:
        """Wait until one call is allowed."""
        interval = 1 / per_second
        now = self._now()

        # Each call gets a time slot. Unused slots of the recent past allow a burst.
        earliest = now - (burst - 1) * interval
        due_at = max(
            self._next_call_at.get(key, earliest),
            earliest,
            self._blocked_until.get(key, earliest),
        )

        # Reserve the slot before sleeping, so that callers are served in order.
        self._next_call_at[key] = due_at + interval
        if due_at > now:
            await self._sleep(due_at - now)

    async def pause(self, key: str, delay: timedelta) -> None:
        """Block all calls with this key for `delay`."""
        until = self._now() + delay.total_seconds()
        self._blocked_until[key] = max(self._blocked_until.get(key, until), until)
