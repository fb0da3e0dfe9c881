"""Faults of the stand-in, which tests can set at any time."""

import asyncio
import re
from dataclasses import dataclass, field
from datetime import timedelta

_STATUS_BY_CODE = {2: 500, 3: 400, 4: 504, 5: 404, 7: 403, 8: 429, 13: 500, 14: 503, 16: 401}

UNKNOWN, INVALID, NOT_FOUND, DENIED, EXHAUSTED, UNAVAILABLE, UNAUTHENTICATED = 2, 3, 5, 7, 8, 14, 16


class ApiError(Exception):
    """An error response."""

    def __init__(self, code: int, message: str, *, retry_after: int | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.retry_after = retry_after

    @property
    def status(self) -> int:
        """Return the HTTP status."""
        return _STATUS_BY_CODE[self.code]

    def body(self) -> dict[str, object]:
        """Return the body: `runtimeError`."""
        return {"code": self.code, "error": self.message, "message": self.message}


def make_denied_error() -> ApiError:
    """Return the error for a missing permission. Argo CD never gives a reason."""
    return ApiError(DENIED, "permission denied")


def make_not_found_error(name: str) -> ApiError:
    """Return the error for a missing object, which needs the permission to see it."""
    return ApiError(NOT_FOUND, f'applications.argoproj.io "{name}" not found')


@dataclass(slots=True)
class Fault:
    """Refuses calls with this method and path, `times` of them or all (None)."""

    call: str
    error: ApiError
    times: int | None = 1

    def try_trigger(self, call: str) -> bool:
        """Return whether this call is refused, and count it."""
        if self.times == 0 or not re.search(self.call, call):
            return False
        if self.times is not None:
            self.times -= 1
        return True


@dataclass(slots=True)
class Faults:
    """The configurable faults. None is active by default.

    `render_duration` applies to uncached renders. Renders beyond `max_concurrent` are refused
    with the code `overload_code`. For the commits in `stale`, the server returns an older render
    until a call bypasses the cache, or even then if `always_stale`. `finalizers` are added to each
    new Application, as by a webhook, and block its deletion.

    The keys of `conditions` and `hanging` are regular expressions for Application names. The former
    render nothing and have a condition with a type and a message. The renders of the latter wait
    for an event.
    """

    render_duration: timedelta = timedelta(0)
    max_concurrent: int | None = None
    overload_code: int = EXHAUSTED
    stale: dict[str, str] = field(default_factory=dict)
    always_stale: bool = False
    finalizers: tuple[str, ...] = ()
    conditions: dict[str, tuple[str, str]] = field(default_factory=dict)
    hanging: dict[str, asyncio.Event] = field(default_factory=dict)
    calls: list[Fault] = field(default_factory=list)

    def refuse(
        self, call: str, *, code: int = UNAVAILABLE, message: str = "away", times: int | None = 1
    ) -> None:
        """Refuse calls. `call` is a regular expression for `METHOD /path`."""
        self.calls.append(Fault(call, ApiError(code, message), times))

    def find_condition(self, name: str) -> tuple[str, str] | None:
        """Return the condition that this Application has instead of manifests."""
        conditions = [
            condition for pattern, condition in self.conditions.items() if re.search(pattern, name)
        ]
        return conditions[0] if conditions else None

    def check(self, call: str) -> None:
        """Raise ApiError if a fault applies to this call."""
        for fault in self.calls:
            if fault.try_trigger(call):
                raise fault.error

    async def wait(self, name: str) -> None:
        """Wait until the render is released, and then for its duration."""
        for pattern, event in self.hanging.items():
            if re.search(pattern, name):
                await event.wait()
        if self.render_duration:
            await asyncio.sleep(self.render_duration.total_seconds())
