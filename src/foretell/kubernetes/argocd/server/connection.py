"""Send requests to an Argo CD server, with retries, a rate limit and a concurrency limit."""

import asyncio
import re
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from typing import Any, Protocol

from foretell.engine.agent.errors import mask_errors
from foretell.errors import (
    AgentRejected,
    AgentUnavailable,
    Conflict,
    Forbidden,
    ForetellError,
    InvalidRequest,
    NotFound,
    Unavailable,
)
from foretell.system.http import HttpClient, Response, RetryPolicy
from foretell.system.output import tail
from foretell.system.retry import Attempt, call_with_retries

MAX_ATTEMPTS = 8
"""The maximum number of attempts if the server is down or overloaded."""
RETRY_POLICY = RetryPolicy(read_timeout=timedelta(seconds=90), attempts=1)
"""The timeout is longer than Argo CD's own 60 s for a render. The HTTP client doesn't retry:
`Connection` does, so that each attempt of a render waits for the rate and concurrency limits."""
CACHED_ERROR_MARKER = "(cached)"
"""Part of an error that the repo-server returned from its cache."""

_OVERLOAD_STATUSES = frozenset({429, 502, 503, 504})
_REPO_SERVER_OVERLOAD = re.compile(r"code = (?:Unavailable|ResourceExhausted|DeadlineExceeded)\b")
_TOO_LARGE_MARKER = "larger than max"
"""Part of Argo CD's error when a gRPC message between its components exceeds the size limit."""
_NO_SUCH_COMMIT = re.compile(
    "unable to resolve '[^']*' to a commit SHA|not our ref|reference is not a tree"
    "|unable to read tree"
)
"""Errors of git and Argo CD for a revision that the remote doesn't have."""
_ERROR_BY_STATUS: dict[int, type[ForetellError]] = {
    401: Forbidden,
    403: Forbidden,
    404: NotFound,
    409: Conflict,
}


class RenderRateLimiter(Protocol):
    """The rate limit of renders on one server, shared by all workers."""

    async def acquire(self) -> None:
        """Wait until the rate limit allows the next request."""

    async def pause(self, duration: timedelta) -> None:
        """Pause all renders for `duration`, as the server requested."""


class NoRateLimit(RenderRateLimiter):
    """A rate limiter that never waits."""

    async def acquire(self) -> None:
        """Return at once."""

    async def pause(self, duration: timedelta) -> None:
        """Do nothing: there is no shared rate limit to pause."""


@dataclass(frozen=True, slots=True)
class ArgoCdRequest:
    """A request. `target` is a path with its query. If `is_render`, the render limits apply."""

    method: str
    target: str
    body: Any = field(repr=False)
    is_render: bool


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
            self._adjust_limit(slot)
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

    def _adjust_limit(self, slot: Slot) -> None:
        """Halve the limit after an overload, or raise it by one after enough successes.

        Overloads of renders that started before the last reduction are ignored.
        """
        if slot.overloaded:
            if slot.reduction_count == self._reduction_count:
                self._reduction_count += 1
                self._successes = 0
                self._maximum = max(1, self._limit - 1)
                self._limit = max(1, self._limit // 2)
            return
        self._successes += 1
        if self._successes >= self._limit and self._limit < self._maximum:
            self._successes = 0
            self._limit += 1


class Connection:
    """A connection to one server with one token.

    Any request may be retried, because all are idempotent: creating an Application that exists
    updates it, and deleting one that doesn't exist isn't an error.
    """

    def __init__(
        self,
        http: HttpClient,
        limit: ConcurrencyLimit,
        *,
        rate_limiter: RenderRateLimiter | None = None,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._http = http
        self._limit = limit
        self._rate_limiter = rate_limiter or NoRateLimit()
        self._sleep = sleep

    async def close(self) -> None:
        """Close all connections."""
        await self._http.close()

    def mask(self, text: str) -> str:
        """Return `text` without the token and without anything that looks like a secret."""
        return self._http.mask(text)

    async def request(self, request: ArgoCdRequest) -> Response:
        """Send a request, and retry while the server is down or overloaded.

        Returns the last response, whatever its status. Raises Unavailable if the last attempt got
        no response.
        """
        return await call_with_retries(
            partial(self._send_within_limits, request),
            attempts=MAX_ATTEMPTS,
            should_retry=_is_down_or_overloaded,
            compute_delay=RETRY_POLICY.compute_delay_after,
            before_sleep=self._pause_other_renders,
            sleep=self._sleep,
        )

    async def _send_within_limits(self, request: ArgoCdRequest) -> Response:
        if not request.is_render:
            return await self._send(request)
        await self._rate_limiter.acquire()
        async with self._limit.acquire() as slot:
            response = await self._send(request)
            slot.overloaded = indicates_overload(response)
            return response

    async def _send(self, request: ArgoCdRequest) -> Response:
        return await self._http.request(
            request.method, request.target, body=request.body, idempotent=True
        )

    async def _pause_other_renders(self, attempt: Attempt[Response], delay: float) -> None:
        if attempt.result and "retry-after" in attempt.result.headers:
            await self._rate_limiter.pause(timedelta(seconds=delay))


def _is_down_or_overloaded(attempt: Attempt[Response]) -> bool:
    if attempt.result:
        return indicates_overload(attempt.result)
    return isinstance(attempt.error, Unavailable)


def indicates_overload(response: Response) -> bool:
    """Return whether the server or its repo-server is down or overloaded.

    For some errors of the repo-server, the API returns status 500. The original gRPC code is then
    only in the message, as in `code = Unavailable`.
    """
    if _is_too_large(response):
        return False
    if response.status in _OVERLOAD_STATUSES:
        return True
    return response.status == 500 and bool(_REPO_SERVER_OVERLOAD.search(_read_error_text(response)))


def _is_too_large(response: Response) -> bool:
    return response.status >= 400 and _TOO_LARGE_MARKER in _read_error_text(response)


def make_error(request_line: str, response: Response, mask: Callable[[str], str]) -> ForetellError:
    """Return the error for a failed call. `mask` removes secrets from the server's message."""
    message = _read_error_text(response)
    details = f"{request_line}: {response.status}: {mask(tail(message))}"
    if location := response.headers.get("location"):
        return InvalidRequest(
            f"Argo CD redirects to {mask(location)}: set serverUrl to an API URL that isn't "
            "behind a login page. Use https:// if the server has TLS"
        )
    if _is_too_large(response):
        return InvalidRequest(
            f"the response exceeds Argo CD's size limit: {details}; raise ARGOCD_GRPC_MAX_SIZE_MB "
            "on its server and repo-server"
        )
    if indicates_overload(response):
        return Unavailable(f"Argo CD is down or overloaded: {details}")
    if response.status == 401:
        return Forbidden(f"Argo CD does not accept the apiKey: {details}")
    if _NO_SUCH_COMMIT.search(message):
        details += "; Argo CD fetches the revision from the remote: push it there first"
    return _ERROR_BY_STATUS.get(response.status, InvalidRequest)(f"Argo CD refused {details}")


def _read_error_text(response: Response) -> str:
    """Return the message of the API, or the body if a proxy responded."""
    try:
        body: Any = response.json()
    except InvalidRequest:
        return response.text()
    if isinstance(body, dict):
        return str(body.get("message") or body.get("error") or response.text())
    return response.text()


@contextmanager
def translate_errors(secrets: Iterable[str], prefix: str = "") -> Iterator[None]:
    """Convert errors in the block to AgentErrors, with secrets masked and `prefix` prepended."""
    with mask_errors(secrets, prefix):
        try:
            yield
        except Unavailable as error:
            raise AgentUnavailable(error.message) from error
        except Forbidden as error:
            raise AgentRejected(error.message, reason="forbidden") from error


@contextmanager
def explain_forbidden(action: str) -> Iterator[None]:
    """Add the missing permission to a Forbidden error, because Argo CD's message omits it."""
    try:
        yield
    except Forbidden as error:
        raise Forbidden(f"{error.message}; allow the apiKey's account to {action}") from error
