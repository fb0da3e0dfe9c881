"""The ASGI app: authentication, rate limits, faults and routes."""

import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from email.utils import format_datetime
from typing import Any, cast
from urllib.parse import parse_qsl

from foretell.frozen import replace
from foretell.system.clock import Clock
from foretell.system.net.http_server import serve_app
from foretell.testing.clock import ManualClock
from tests.support.services.github.authentication import authenticate, check_permission
from tests.support.services.github.models import ApiError, Call
from tests.support.services.github.rate_limits import Limits, RateLimitCounter
from tests.support.services.github.request import Request, Response, Route
from tests.support.services.github.routes import ROUTES
from tests.support.services.github.shapes import API
from tests.support.services.github.state import GithubState

Scope = Mapping[str, Any]
Receive = Callable[[], Awaitable[Mapping[str, Any]]]
Send = Callable[[Mapping[str, Any]], Awaitable[None]]
_INCOMPLETE_BODY_HEADERS = [(b"content-length", b"1000")]
_PLACEHOLDER = re.compile(r"\\\{(\w+)\\\}")


@dataclass(slots=True)
class Fault:
    """An error for the next `times` matching calls.

    With `after`, the call has its effect and only the response is lost. `status` 0 breaks the
    connection.
    """

    method: str = ""
    path: str = ""
    status: int = 502
    headers: Mapping[str, str] = field(default_factory=dict)
    message: str = "Server Error"
    times: int = 1
    after: bool = False

    def matches(self, method: str, path: str) -> bool:
        """Return whether the fault applies to this call. `path` is a part of the call's path."""
        return self.times > 0 and self.method in ("", method) and self.path in path


class ConnectionBroken(Exception):
    """The connection broke before the response."""


class FakeGithub(GithubState):
    """GitHub with its API below `prefix`, which is `/api/v3` on an Enterprise server.

    `calls` records all calls. `faults` are applied in order. If `pause` is set, each response waits
    for it.
    """

    def __init__(
        self, clock: Clock | None = None, limits: Limits | None = None, prefix: str = ""
    ) -> None:
        super().__init__(clock or ManualClock())
        self.rate_limits = RateLimitCounter(limits or Limits())
        self.calls: list[Call] = []
        self.faults: list[Fault] = []
        self.pause: Callable[[str, str], Awaitable[None]] | None = None
        self.prefix = prefix
        self._routes = [(route, _compile_template(route.template)) for route in ROUTES]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        body = await _read_body(receive)
        path = scope["path"]
        headers = {name.decode(): value.decode() for name, value in scope["headers"]}
        query = scope["query_string"].decode()
        response = await self.respond(scope["method"], path, query, headers, body)
        if response.status == 0:
            await send(
                {"type": "http.response.start", "status": 200, "headers": _INCOMPLETE_BODY_HEADERS}
            )
            raise ConnectionBroken(f"{scope['method']} {path}")
        await _send_response(send, response)

    async def respond(
        self, method: str, path: str, query: str, headers: Mapping[str, str], body: bytes
    ) -> Response:
        """Return GitHub's response with header names in lower case. Status 0 means no response."""
        path = path.removeprefix(self.prefix)
        if self.pause is not None:
            await self.pause(method, path)
        fault = next(
            (candidate for candidate in self.faults if candidate.matches(method, path)), None
        )
        if fault is not None and not fault.after:
            call = Call(method, path, fault.status, query)
            response = self._apply_fault(fault)
        else:
            response, call = self._dispatch(method, path, query, headers, body)
        if fault is not None and fault.after:
            response = self._apply_fault(fault)
        self.calls.append(replace(call, status=response.status, response_body=response.body))
        date = {"date": format_datetime(self.clock.now(), usegmt=True)}
        return replace(response, headers={**date, **response.headers})

    def writes(self, path: str = "") -> list[Call]:
        """Return the calls that changed something and have `path` in their path."""
        methods = ("POST", "PATCH", "DELETE")
        return [
            call
            for call in self.calls
            if call.method in methods and path in call.path and 200 <= call.status < 300
        ]

    def _apply_fault(self, fault: Fault) -> Response:
        fault.times -= 1
        return Response(fault.status, {"message": fault.message}, fault.headers)

    def _dispatch(
        self, method: str, path: str, query: str, headers: Mapping[str, str], body: bytes
    ) -> tuple[Response, Call]:
        call = Call(method, path, 0, query, _parse_json(body))
        try:
            caller = authenticate(self, headers.get("authorization", ""))
            call = replace(call, account=caller.account)
            redirect = self._find_redirect(path)
            if redirect is not None:
                return redirect, call
            rejection = self.rate_limits.check_limits(
                caller.account, self.clock.now(), is_write=method != "GET"
            )
            if rejection is not None:
                status, limits, message = rejection
                return Response(status, {"message": message}, limits), call
            route, path_params = self._find_route(method, path)
            call = replace(call, accepted_permissions=tuple(route.permissions))
            check_permission(caller, route.permissions)
            content = call.body if isinstance(call.body, dict) else {}
            request = Request(method, path, dict(parse_qsl(query)), content, caller, path_params)
            response = route.handler(self, request)
            limits = self.rate_limits.make_headers(caller.account, self.clock.now())
            return replace(response, headers={**limits, **response.headers}), call
        except ApiError as error:
            return _make_error_response(error), call

    def _find_route(self, method: str, path: str) -> tuple[Route, dict[str, str]]:
        for route, pattern in self._routes:
            match = pattern.fullmatch(path)
            if match and route.method == method:
                return route, match.groupdict()
        raise ApiError(404, "Not Found")

    def _find_redirect(self, path: str) -> Response | None:
        match = re.match(r"/repos/([^/]+/[^/]+)(/.*)?$", path)
        repo = self.moved.get(match[1].lower()) if match else None
        if match is None or repo is None:
            return None
        url = f"{API}{self.prefix}/repos/{repo.full_name}{match[2] or ''}"
        return Response(301, {"message": "Moved Permanently", "url": url}, {"location": url})


@asynccontextmanager
async def serve_github(fake: FakeGithub) -> AsyncIterator[str]:
    """Serve the stand-in on a free port, and return the address of its API."""
    async with serve_app(cast(Any, fake), "127.0.0.1", 0) as address:
        yield address + fake.prefix


def _compile_template(template: str) -> re.Pattern[str]:
    return re.compile(_PLACEHOLDER.sub(r"(?P<\1>[^/]+)", re.escape(template)))


def _parse_json(body: bytes) -> Any:
    try:
        return json.loads(body) if body else None
    except ValueError:
        return None


def _make_error_response(error: ApiError) -> Response:
    body: dict[str, Any] = {
        "message": error.message,
        "documentation_url": "https://docs.github.com/rest",
    }
    if error.errors:
        body["errors"] = list(error.errors)
    return Response(error.status, body, error.headers)


async def _read_body(receive: Receive) -> bytes:
    body = bytearray()
    while True:
        message = await receive()
        body += message.get("body", b"")
        if not message.get("more_body"):
            return bytes(body)


async def _send_response(send: Send, response: Response) -> None:
    headers = {"content-type": "application/json; charset=utf-8", **response.headers}
    pairs = [(name.encode(), value.encode()) for name, value in headers.items()]
    await send({"type": "http.response.start", "status": response.status, "headers": pairs})
    await send({"type": "http.response.body", "body": response.content})
