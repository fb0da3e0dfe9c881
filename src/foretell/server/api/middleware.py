"""Give each request an id, log and measure it, and respond to unexpected errors."""

import time
import traceback
from functools import lru_cache
from http import HTTPStatus

import structlog
from prometheus_client import Counter, Histogram
from starlette.requests import ClientDisconnect
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from foretell.server.api.problems import make_problem_response
from foretell.system.ids import new_id

_REQUEST_COUNT = Counter(
    "foretell_http_requests", "Requests by route, method and status.", ["route", "method", "status"]
)
_REQUEST_DURATION = Histogram(
    "foretell_http_request_seconds", "Time to the last byte, by route.", ["route", "method"]
)
_SECURITY_HEADERS = ((b"x-content-type-options", b"nosniff"),)
_UNKNOWN_LABEL = "unknown"
_MAX_LOGGED_FRAMES = 15
_NOT_STARTED = 0
"""The status until the response's headers are sent."""
_CLIENT_CLOSED = 499
"""The status in logs and metrics if the client left before it had sent its request, as in nginx."""
_log = structlog.get_logger()


class RequestMiddleware:
    """ASGI middleware. Its log lines never contain headers or bodies."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a request."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return

        response = _ResponseSender(send, new_id())
        with structlog.contextvars.bound_contextvars(request=response.request_id):
            started = time.perf_counter()
            try:
                await self._app(scope, receive, response.send)
            except ClientDisconnect:
                response.status = _CLIENT_CLOSED
            except Exception as error:
                await _handle_crash(scope, receive, response, error)
            finally:
                _record_request(scope, response.status, time.perf_counter() - started)


class _ResponseSender:
    """Adds the request's id and the security headers to the response, and stores its status."""

    def __init__(self, send: Send, request_id: str) -> None:
        self.request_id = request_id
        self.status = _NOT_STARTED
        self._send = send

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self.status = int(message["status"])
            headers = [*_SECURITY_HEADERS, (b"x-request-id", self.request_id.encode())]
            message = {**message, "headers": [*message.get("headers", ()), *headers]}
        await self._send(message)


async def _handle_crash(
    scope: Scope, receive: Receive, response: _ResponseSender, error: Exception
) -> None:
    # Log the stack trace, but not the error's message, which may contain secrets.
    frames = traceback.extract_tb(error.__traceback__)
    _log.error(
        "request.failed",
        error=type(error).__name__,
        frames=[
            f"{frame.filename}:{frame.lineno} {frame.name}"
            for frame in frames[-_MAX_LOGGED_FRAMES:]
        ],
    )

    if response.status != _NOT_STARTED:
        # The status is already sent, so the only way to signal the error is to disconnect.
        raise ConnectionAbortedError("the request failed after its response had started") from None
    detail = "internal error; search the server's log for this id"
    error_response = make_problem_response(500, "internal", detail, id=response.request_id)
    await error_response(scope, receive, response.send)


@lru_cache(maxsize=256)
def _get_metrics(route: str, method: str, status: int) -> tuple[Counter, Histogram]:
    return _REQUEST_COUNT.labels(route, method, status), _REQUEST_DURATION.labels(route, method)


def _record_request(scope: Scope, status: int, seconds: float) -> None:
    # Label metrics with the route's template, because actual paths have too many distinct values.
    route = getattr(scope.get("route"), "path", _UNKNOWN_LABEL)
    method = scope["method"] if route != _UNKNOWN_LABEL else _UNKNOWN_LABEL
    counter, histogram = _get_metrics(route, method, status)
    counter.inc()
    histogram.observe(seconds)

    # Clients poll plans and pages, and machines poll the health checks and the metrics.
    is_successful_read = scope["method"] in ("GET", "HEAD") and status < HTTPStatus.BAD_REQUEST
    log = _log.debug if is_successful_read else _log.info
    log(
        "request",
        method=scope["method"],
        path=scope["path"],
        status=status,
        seconds=round(seconds, 4),
    )
