"""Limit parallel renders, and adapt the limit to the load that an Argo CD server can take."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass


@dataclass(slots=True)
class Slot:
    """Permission for one render. Set `overloaded` if the server was too busy for it.

    `reduction_count` is how often the concurrency limit had been halved when the render started.
    """

    reduction_count: int
    overloaded: bool = False


class ConcurrencyLimit:
    """Limits parallel renders to the server's capacity, up to `maximum`.

    For example, if the server is overloaded at a limit of 40, the limit drops to 20. Overloads of
    renders that were already running don't lower it again. It rises to 21 after 20 successful
    renders, to 22 after 21 more, and so on. It stops at 39, because 40 was too high.
    """

    def __init__(self, maximum: int) -> None:
        self._maximum = maximum
        self._limit = maximum
        self._running_count = 0
        self._successes = 0
        self._reduction_count = 0
        self._waiters: deque[asyncio.Future[None]] = deque()

    @property
    def limit(self) -> int:
        """Return how many renders may run now."""
        return self._limit

    @asynccontextmanager
    async def acquire(self) -> AsyncIterator[Slot]:
        """Wait for a slot, first come, first served."""
        await self._wait_for_slot()
        slot = Slot(self._reduction_count)
        try:
            yield slot
        finally:
            self._running_count -= 1
            if slot.overloaded:
                self._reduce_limit(slot)
            else:
                self._count_success()
            self._grant_free_slots()

    async def _wait_for_slot(self) -> None:
        if self._running_count < self._limit and not self._waiters:
            self._running_count += 1
            return

        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiters.append(waiter)
        try:
            await waiter  # `_grant_free_slots` counts this render as running
        except asyncio.CancelledError:
            # If the slot was granted just before the cancellation, pass it on.
            if waiter.done() and not waiter.cancelled():
                self._running_count -= 1
                self._grant_free_slots()
            raise

    def _grant_free_slots(self) -> None:
        """Wake waiting renders, oldest first, until the concurrency limit is reached."""
        while self._waiters and self._running_count < self._limit:
            waiter = self._waiters.popleft()
            if not waiter.done():
                self._running_count += 1
                waiter.set_result(None)

    def _reduce_limit(self, slot: Slot) -> None:
        # One overload fails many running renders. Only the first of them halves the limit.
        if slot.reduction_count != self._reduction_count:
            return

        overloaded_at = self._limit
        self._maximum = max(1, overloaded_at - 1)
        self._limit = max(1, overloaded_at // 2)
        self._reduction_count += 1
        self._successes = 0

    def _count_success(self) -> None:
        self._successes += 1
        if self._successes >= self._limit and self._limit < self._maximum:
            self._successes = 0
            self._limit += 1
