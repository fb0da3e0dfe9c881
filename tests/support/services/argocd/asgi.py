"""A small ASGI application, in memory or on a port."""

import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import parse_qs

from foretell.system.net.http_server import serve_app
from tests.support.services.argocd.faults import ApiError


@dataclass(slots=True)
class Request:
    """An HTTP request, and the status of its response."""

    method: str
    path: str
    query: dict[str, list[str]]
    token: str = field(repr=False)
    body: Any = field(default=None, repr=False)
    status: int = 0

    def get_parameter(self, name: str) -> str:
        """Return a query parameter, or ""."""
        return self.query.get(name, [""])[0]

    def __str__(self) -> str:
        pairs = [f"{name}={value}" for name, values in self.query.items() for value in values]
        return f"{self.method} {self.path}{'?' if pairs else ''}{'&'.join(pairs)}"


App = Callable[[Any, Any, Any], Awaitable[None]]


def make_app(handler: Callable[[Request], Awaitable[Any]]) -> App:
    """Return an ASGI application with the responses of `handler`."""

    async def app(scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] == "lifespan":
            await _handle_lifespan(receive, send)
        elif scope["method"] != "GET" and _get_content_type(scope) != "application/json":
            await _refuse_content_type(send)
        else:
            await _reply(handler, await _read_request(scope, receive), send)

    return app


@asynccontextmanager
async def serve(app: App) -> AsyncIterator[str]:
    """Serve the application on a free port, and return its address."""
    application: Any = app
    async with serve_app(application, "127.0.0.1", 0) as address:
        yield address


async def _reply(handler: Callable[[Request], Awaitable[Any]], request: Request, send: Any) -> None:
    headers = [(b"content-type", b"application/json")]
    try:
        body, request.status = await handler(request), 200
    except ApiError as error:
        body, request.status = error.body(), error.status
        if error.retry_after is not None:
            headers.append((b"retry-after", str(error.retry_after).encode()))
    await send({"type": "http.response.start", "status": request.status, "headers": headers})
    await send({"type": "http.response.body", "body": json.dumps(body).encode()})


async def _refuse_content_type(send: Any) -> None:
    """Refuse the content type in plain text, as the real server does, even without a body."""
    await send({"type": "http.response.start", "status": 415, "headers": []})
    await send({"type": "http.response.body", "body": b"Invalid content type\n"})


def _get_content_type(scope: Any) -> str:
    return _read_headers(scope).get("content-type", "").lower()


def _read_headers(scope: Any) -> dict[str, str]:
    return {name.decode().lower(): value.decode() for name, value in scope["headers"]}


async def _read_request(scope: Any, receive: Any) -> Request:
    body = b""
    while True:
        part = await receive()
        body += part.get("body", b"")
        if not part.get("more_body"):
            break
    return Request(
        scope["method"],
        scope["raw_path"].decode(),
        parse_qs(scope["query_string"].decode(), keep_blank_values=True),
        _read_headers(scope).get("authorization", "").removeprefix("Bearer "),
        json.loads(body) if body else None,
    )


async def _handle_lifespan(receive: Any, send: Any) -> None:
    while True:
        event = (await receive())["type"]
        await send({"type": f"{event}.complete"})
        if event == "lifespan.shutdown":
            return
