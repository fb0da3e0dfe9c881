"""The clock, and a timer for the phases of a plan."""

from datetime import UTC, datetime
from typing import Protocol

from foretell.model.results.evidence import Phase
from foretell.system.cache_keys import Service


class Clock(Protocol):
    """Returns the time in UTC, which never runs backward."""

    def now(self) -> datetime: ...


class SystemClock:
    """UTC time that never runs backward, even if the machine's clock is set back."""

    def __init__(self) -> None:
        self._latest = datetime.min.replace(tzinfo=UTC)

    def now(self) -> datetime:
        """Return the current time, but never a time before the previous result."""
        self._latest = max(self._latest, datetime.now(UTC))  # noqa: TID251 - this is the Clock
        return self._latest


class PhaseTimer(Service):
    """Measure the phases of a plan. `begin` also ends the previous phase."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._starts: list[tuple[str, datetime]] = []

    def begin(self, name: str) -> None:
        self._starts.append((name, self._clock.now()))

    def list_phases(self) -> tuple[Phase, ...]:
        """Return all phases in order; the last one ends now."""
        ends = [start for _, start in self._starts[1:]] + [self._clock.now()]
        return tuple(
            Phase(name, (end - start).total_seconds())
            for (name, start), end in zip(self._starts, ends, strict=True)
        )
