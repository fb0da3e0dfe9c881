"""A rate limit for the calls of one process, without a shared database."""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta
from time import monotonic


class ProcessBudget:
    """The Budget port for one event loop, in memory.

    It uses the generic cell rate algorithm (ITU-T I.371, annex A): each call delays the next one by
    an interval, and a pause allows up to `burst` calls at once.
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

    async def take(self, name: str, *, per_second: float, burst: int = 1) -> None:
        """Wait until one call is allowed."""
        interval = 1 / per_second
        now = self._now()
        earliest = now - (burst - 1) * interval
        due_at = max(
            self._next_call_at.get(name, earliest),
            earliest,
            self._blocked_until.get(name, earliest),
        )
        self._next_call_at[name] = due_at + interval
        if due_at > now:
            await self._sleep(due_at - now)

    async def hold(self, name: str, wait_for: timedelta) -> None:
        """Block all calls for the duration `wait_for`."""
        until = self._now() + wait_for.total_seconds()
        self._blocked_until[name] = max(self._blocked_until.get(name, until), until)
