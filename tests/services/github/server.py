"""The ASGI app: authentication, rate limits, faults and routes."""

import asyncio
import json
import re
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from email.utils import format_datetime
from typing import Any
from urllib.parse import parse_qsl

import uvicorn

from foretell.ports import Clock
from foretell.testing.clock import ManualClock
from tests.services.github.authentication import authenticate, check_permission
from tests.services.github.rate_limits import Limits, Meter
from tests.services.github.request import Request, Response, Route
from tests.services.github.routes import ROUTES
from tests.services.github.shapes import API
from tests.services.github.state import Call, Refused
from tests.services.github.world import World

Scope = Mapping[str, Any]
Receive = Callable[[], Awaitable[Mapping[str, Any]]]
Send = Callable[[Mapping[str, Any]], Awaitable[None]]
_UNFINISHED = [(b"content-length", b"1000")]
_PATTERN = re.compile(r"\\\{(\w+)\\\}")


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


class Broken(Exception):
    """The connection broke before the response."""


class FakeGithub(World):
    """GitHub with its API below `prefix`, which is `/api/v3` on an Enterprise server.

    `calls` records all calls. `faults` are applied in order. If `pause` is set, each response waits
    for it.
    """

    def __init__(
        self, clock: Clock | None = None, limits: Limits | None = None, prefix: str = ""
    ) -> None:
        super().__init__(clock or ManualClock())
        self.meter = Meter(limits or Limits())
        self.calls: list[Call] = []
        self.faults: list[Fault] = []
        self.pause: Callable[[str, str], Awaitable[None]] | None = None
        self.prefix = prefix
        self._routes = [(route, _compile(route.template)) for route in ROUTES]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        body = await _read(receive)
        path = scope["path"]
        headers = {name.decode(): value.decode() for name, value in scope["headers"]}
        query = scope["query_string"].decode()
        response = await self.respond(scope["method"], path, query, headers, body)
        if response.status == 0:
            await send({"type": "http.response.start", "status": 200, "headers": _UNFINISHED})
            raise Broken(f"{scope['method']} {path}")
        await _send(send, response)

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
        self.calls.append(replace(call, status=response.status, answer=response.body))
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
        call = Call(method, path, 0, query, _parse(body))
        try:
            caller = authenticate(self, headers.get("authorization", ""))
            call = replace(call, account=caller.account)
            moved = self._find_redirect(path)
            if moved is not None:
                return moved, call
            refused = self.meter.check_limits(
                caller.account, self.clock.now(), writes=method != "GET"
            )
            if refused is not None:
                status, limits, message = refused
                return Response(status, {"message": message}, limits), call
            route, parts = self._find_route(method, path)
            call = replace(call, needed=tuple(route.needs))
            check_permission(caller, route.needs)
            content = call.body if isinstance(call.body, dict) else {}
            request = Request(method, path, dict(parse_qsl(query)), content, caller, parts)
            response = route.handler(self, request)
            limits = self.meter.headers(caller.account, self.clock.now())
            return replace(response, headers={**limits, **response.headers}), call
        except Refused as refusal:
            return _make_error_response(refusal), call

    def _find_route(self, method: str, path: str) -> tuple[Route, dict[str, str]]:
        for route, pattern in self._routes:
            match = pattern.fullmatch(path)
            if match and route.method == method:
                return route, match.groupdict()
        raise Refused(404, "Not Found")

    def _find_redirect(self, path: str) -> Response | None:
        match = re.match(r"/repos/([^/]+/[^/]+)(/.*)?$", path)
        repo = self.moved.get(match[1].lower()) if match else None
        if match is None or repo is None:
            return None
        url = f"{API}{self.prefix}/repos/{repo.full_name}{match[2] or ''}"
        return Response(301, {"message": "Moved Permanently", "url": url}, {"location": url})


class _Server(uvicorn.Server):
    """A server that leaves signals to the test."""

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


@asynccontextmanager
async def serve_github(fake: FakeGithub) -> AsyncIterator[str]:
    """Serve the stand-in on a free port, and return the address of its API."""
    listener = socket.create_server(("127.0.0.1", 0))
    config = uvicorn.Config(fake, log_config=None, access_log=False, lifespan="off")
    server = _Server(config)
    serving = asyncio.create_task(server.serve(sockets=[listener]))
    try:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}{fake.prefix}"
    finally:
        server.should_exit = True
        await serving
        listener.close()


def _compile(template: str) -> re.Pattern[str]:
    return re.compile(_PATTERN.sub(r"(?P<\1>[^/]+)", re.escape(template)))


def _parse(body: bytes) -> Any:
    try:
        return json.loads(body) if body else None
    except ValueError:
        return None


def _make_error_response(refusal: Refused) -> Response:
    body: dict[str, Any] = {
        "message": refusal.message,
        "documentation_url": "https://docs.github.com/rest",
    }
    if refusal.errors:
        body["errors"] = list(refusal.errors)
    return Response(refusal.status, body, refusal.headers)


async def _read(receive: Receive) -> bytes:
    body = bytearray()
    while True:
        message = await receive()
        body += message.get("body", b"")
        if not message.get("more_body"):
            return bytes(body)


async def _send(send: Send, response: Response) -> None:
    headers = {"content-type": "application/json; charset=utf-8", **response.headers}
    pairs = [(name.encode(), value.encode()) for name, value in headers.items()]
    await send({"type": "http.response.start", "status": response.status, "headers": pairs})
    await send({"type": "http.response.body", "body": response.content})
