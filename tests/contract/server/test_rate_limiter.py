"""The rate limits of one process and of several workers follow the same contract."""

import asyncio
from collections.abc import AsyncIterator
from datetime import timedelta

import pytest

from foretell.server.store.postgres import open_store
from foretell.server.store.rate_limiter import PostgresRateLimiter
from foretell.system.net.rate_limit import InMemoryRateLimiter, RateLimiter

INTERVAL = 1_000
"""Seconds between two calls. No test waits for them, so a slow machine makes no difference."""
RATE = 1 / INTERVAL


class SleepRecorder:
    """A replacement for `asyncio.sleep` that records the seconds and returns at once."""

    def __init__(self) -> None:
        self._seconds: list[float] = []

    async def sleep(self, seconds: float) -> None:
        self._seconds.append(seconds)

    @property
    def intervals(self) -> list[int]:
        """The waits in intervals, in ascending order."""
        return sorted(round(seconds / INTERVAL) for seconds in self._seconds)


class RateLimiterContract:
    """Subclass it and override `rate_limiter`, whose sleep is that of the fixture `sleeps`."""

    @pytest.fixture
    def sleeps(self) -> SleepRecorder:
        return SleepRecorder()

    @pytest.fixture
    def rate_limiter(self, sleeps: SleepRecorder) -> RateLimiter:
        raise NotImplementedError("override this fixture to return a new rate limiter")

    async def test_calls_are_spread_over_the_rate(
        self, rate_limiter: RateLimiter, sleeps: SleepRecorder
    ) -> None:
        await asyncio.gather(*(rate_limiter.acquire("a", per_second=RATE) for _ in range(5)))
        assert sleeps.intervals == [1, 2, 3, 4]

    async def test_unused_calls_are_saved_up_to_the_burst(
        self, rate_limiter: RateLimiter, sleeps: SleepRecorder
    ) -> None:
        await asyncio.gather(
            *(rate_limiter.acquire("a", per_second=RATE, burst=3) for _ in range(5))
        )
        assert sleeps.intervals == [1, 2]

    async def test_names_have_separate_limits(
        self, rate_limiter: RateLimiter, sleeps: SleepRecorder
    ) -> None:
        await rate_limiter.acquire("a", per_second=RATE)
        await rate_limiter.acquire("b", per_second=RATE)
        assert sleeps.intervals == []

    async def test_the_longest_pause_delays_the_next_call(
        self, rate_limiter: RateLimiter, sleeps: SleepRecorder
    ) -> None:
        await rate_limiter.pause("a", timedelta(seconds=4 * INTERVAL))
        await rate_limiter.pause("a", timedelta(seconds=INTERVAL))
        await rate_limiter.acquire("a", per_second=RATE, burst=5)
        assert sleeps.intervals == [4]


class TestInMemoryRateLimiter(RateLimiterContract):
    @pytest.fixture
    def rate_limiter(self, sleeps: SleepRecorder) -> RateLimiter:
        return InMemoryRateLimiter(sleep=sleeps.sleep)


class TestPostgresRateLimiter(RateLimiterContract):
    @pytest.fixture
    async def rate_limiter(
        self, database: str, sleeps: SleepRecorder
    ) -> AsyncIterator[RateLimiter]:
        store = await open_store(database, size=4)
        yield PostgresRateLimiter(store._pool, sleep=sleeps.sleep)
        await store.close()

    async def test_two_workers_share_one_rate(self, database: str, sleeps: SleepRecorder) -> None:
        stores = [await open_store(database, size=2) for _ in range(2)]
        rate_limiters = [PostgresRateLimiter(store._pool, sleep=sleeps.sleep) for store in stores]
        await asyncio.gather(
            *(
                rate_limiter.acquire("a", per_second=RATE)
                for rate_limiter in rate_limiters
                for _ in range(5)
            )
        )
        for store in stores:
            await store.close()
        assert sleeps.intervals == [*range(1, 10)]
