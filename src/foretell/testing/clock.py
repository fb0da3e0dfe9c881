"""A clock that tests control."""

from datetime import UTC, datetime, timedelta


class ManualClock:
    """A clock that only moves when a test advances it."""

    def __init__(self, start: datetime = datetime(2026, 1, 1, 12, tzinfo=UTC)) -> None:
        self._now = start

    def now(self) -> datetime:
        """Return the current time in UTC."""
        return self._now

    def advance(self, duration: timedelta) -> None:
        """Move the clock forward. Raises ValueError for a negative duration."""
        if duration < timedelta(0):
            raise ValueError(f"cannot advance the clock by a negative duration: {duration}")
        self._now += duration
