"""The database's time, which all workers share."""

import time
from datetime import UTC, datetime, timedelta
from typing import Any

import psycopg

_MAX_DRIFT = timedelta(seconds=1)
"""Smaller differences from the database's clock aren't corrected."""
_UPTIME_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""A timer that keeps counting while the machine sleeps."""


class DatabaseClock:
    """A `Clock` with the time of the database, whatever this machine's clock says.

    `now` needs no query. `synchronize` works out when this machine started according to the
    database's clock, and `now` adds the machine's uptime to that.
    """

    def __init__(self) -> None:
        self._booted_at: datetime | None = None
        """When this machine started, according to the database's clock."""

    def now(self) -> datetime:
        """Return the current time in UTC. It moves backward only if the database's clock does."""
        assert self._booted_at is not None, "the first connection synchronizes the clock"
        return self._booted_at + _read_uptime()

    async def synchronize(self, connection: psycopg.AsyncConnection[Any]) -> None:
        """Synchronize this clock with the database's."""
        sent_at = _read_uptime()
        database_time = await read_time(connection)
        received_at = _read_uptime()
        # Assume that the database read its clock halfway through the round trip.
        booted_at = database_time - (sent_at + received_at) / 2

        # A small difference may just be latency, and correcting it could move the time backward.
        tolerance = _MAX_DRIFT + (received_at - sent_at)
        if self._booted_at is None or abs(booted_at - self._booted_at) > tolerance:
            self._booted_at = booted_at


def _read_uptime() -> timedelta:
    return timedelta(seconds=time.clock_gettime(_UPTIME_CLOCK))


async def read_time(connection: psycopg.AsyncConnection[Any]) -> datetime:
    """Return the current time of the database in UTC."""
    cursor = await connection.execute(b"SELECT clock_timestamp()")
    row = await cursor.fetchone()
    assert row is not None, "a SELECT without FROM has one row"
    database_time: datetime = row[0]
    return database_time.astimezone(UTC)
