"""A clock and ids that tests control."""

from datetime import UTC, datetime, timedelta
from itertools import count
from uuid import UUID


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
            raise ValueError(f"a clock never goes back: {duration}")
        self._now += duration


class SequentialIds:
    """Ids that are UUIDs, in ascending order, the same in each run."""

    def __init__(self, first: int = 1) -> None:
        self._numbers = count(first)

    def new(self) -> str:
        """Return the next id."""
        return str(UUID(int=next(self._numbers)))
