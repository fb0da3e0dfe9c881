"""Serve an application with uvicorn."""

import asyncio
import os
import socket
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

import h11
import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.h11_impl import H11Protocol

from foretell.errors import InvalidRequest

SHUTDOWN_TIMEOUT_SECONDS = 5
"""How long a shutdown waits for the requests in progress."""
READ_TIMEOUT_SECONDS = 45.0
"""How long a client may take to send a request. Load balancers usually close after 60 s."""
WRITE_TIMEOUT_SECONDS = 60
"""How long a client may leave a response unread, where the system supports it (Linux)."""


class _Connection(H11Protocol):
    """A connection that is closed if a request isn't complete in time.

    uvicorn itself only limits how long a connection is idle between requests, so a slow client
    could keep one open forever. h11 tracks the client's progress in `conn.their_state`: `IDLE`
    until the headers are complete, and then `SEND_BODY` until the body is.
    """

    _read_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._read_timer = self.loop.call_later(READ_TIMEOUT_SECONDS, transport.abort)

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        self._update_read_timer()

    def on_response_complete(self) -> None:
        super().on_response_complete()
        # The beginning of the next request may have arrived together with this one.
        if self.conn.their_state is h11.SEND_BODY:
            self._update_read_timer()

    def _update_read_timer(self) -> None:
        """Keep the read timeout running until the client has sent a complete request."""
        is_request_complete = self.conn.their_state not in (h11.IDLE, h11.SEND_BODY)
        if is_request_complete:
            self._cancel_read_timer()
        elif self._read_timer is None:
            self._read_timer = self.loop.call_later(READ_TIMEOUT_SECONDS, self.transport.abort)

    def connection_lost(self, exc: Exception | None) -> None:
        self._cancel_read_timer()
        super().connection_lost(exc)

    def _cancel_read_timer(self) -> None:
        if self._read_timer is not None:
            self._read_timer.cancel()
            self._read_timer = None


class _Server(uvicorn.Server):
    """A uvicorn server that leaves signals to the program, which must also stop its worker."""

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


@asynccontextmanager
async def serve_app(
    app: ASGIApp, host: str, port: int, tls: ssl.SSLContext | None = None
) -> AsyncIterator[str]:
    """Serve `app` and yield its URL. If `port` is 0, use any free port.

    Raises InvalidRequest if the address is not available.
    """
    listener = _listen(host, port)
    config = uvicorn.Config(
        app,
        http=_Connection,
        log_config=None,
        access_log=False,
        server_header=False,
        timeout_graceful_shutdown=SHUTDOWN_TIMEOUT_SECONDS,
        ssl_context_factory=(lambda *_: tls) if tls else None,
    )

    server = _Server(config)
    server_task = asyncio.create_task(server.serve(sockets=[listener]))
    try:
        scheme = "https" if tls else "http"
        bound_port = listener.getsockname()[1]
        yield f"{scheme}://{_format_host(host)}:{bound_port}"
    finally:
        server.should_exit = True
        await server_task
        listener.close()


def _listen(host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        listener = socket.create_server((host, port), family=family, backlog=2048)
    except OSError as error:
        raise InvalidRequest(
            f"cannot listen on {_format_host(host)}:{port}: {os.strerror(error.errno or 0)}; "
            "choose another address with --host and --port"
        ) from error
    # asyncio sets TCP_NODELAY only on its own sockets. Without it, Nagle's algorithm delays a
    # small response body by 40 ms.
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        milliseconds = WRITE_TIMEOUT_SECONDS * 1000
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, milliseconds)
    return listener


def _format_host(host: str) -> str:
    return f"[{host}]" if ":" in host else host
