"""A server for Terraform's `http` backend, without locking."""

from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread


class StateServer(ThreadingHTTPServer):
    """Stores one state. Set `is_read_only` to make Terraform fail after it has applied a plan."""

    state = b""
    is_read_only = False

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.server_port}/state"


class _Handler(BaseHTTPRequestHandler):
    server: StateServer

    def do_GET(self) -> None:
        self._respond(HTTPStatus.OK, self.server.state)

    def do_POST(self) -> None:
        state = self.rfile.read(int(self.headers["Content-Length"]))
        if self.server.is_read_only:
            self._respond(HTTPStatus.FORBIDDEN)
            return

        self.server.state = state
        self._respond(HTTPStatus.OK)

    def _respond(self, status: HTTPStatus, body: bytes = b"") -> None:
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(body)


@contextmanager
def serve_state() -> Iterator[StateServer]:
    """Serve an empty state on a free port."""
    with StateServer(("127.0.0.1", 0), _Handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
