"""Serve repositories over HTTP with git's own server."""

import asyncio
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from email.parser import BytesParser
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Self

from tests.support.git import copy_environment
from tests.support.waiting import TIMEOUT


@contextmanager
def serve_git(
    root: Path, before_request: Callable[[], object] = lambda: None, authorization: str = ""
) -> Iterator[str]:
    """Serve every repository below `root`, and return the address."""

    class Handler(BaseHTTPRequestHandler):
        def log_message(self, format: str, *args: object) -> None:
            """Print nothing."""

        def do_GET(self) -> None:
            before_request()
            if authorization and self.headers.get("Authorization") != authorization:
                self.send_response(401)
                self.send_header("WWW-Authenticate", "Basic")
                self.end_headers()
                return

            path, _, query = self.path.partition("?")
            size = int(self.headers.get("Content-Length", 0))
            environment = {
                "GIT_PROJECT_ROOT": str(root),
                "GIT_HTTP_EXPORT_ALL": "1",
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "REQUEST_METHOD": self.command,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
                "CONTENT_LENGTH": str(size),
                "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
                "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            }
            process = subprocess.run(
                ["git", "http-backend"],
                input=self.rfile.read(size),
                env=copy_environment() | environment,
                capture_output=True,
                check=True,
            )
            head, _, body = process.stdout.partition(b"\r\n\r\n")
            headers = BytesParser().parsebytes(head)
            self.send_response(int(headers.get("Status", "200").split()[0]))
            for name, value in headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_GET

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02})
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


class SilentHost:
    """A git host that accepts connections, and never answers."""

    def __init__(self) -> None:
        self.url = ""
        self.connection_count = 0

    async def wait_for_connections(self, count: int) -> None:
        """Wait until exactly this many are open."""
        async with asyncio.timeout(TIMEOUT / 2):  # git itself gives up after five minutes
            while self.connection_count != count:
                await asyncio.sleep(0.05)

    async def _hold(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connection_count += 1
        try:
            with suppress(ConnectionError):
                await reader.read()
        finally:
            self.connection_count -= 1
            writer.close()

    async def __aenter__(self) -> Self:
        self._server = await asyncio.start_server(self._hold, "127.0.0.1")
        self.url = f"http://127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
