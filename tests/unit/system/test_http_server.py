"""The server's connections."""

import asyncio
import socket
from contextlib import suppress
from urllib.parse import urlsplit

import pytest
from fastapi import FastAPI, Request

from foretell.system.net import http_server as server
from tests.support.waiting import TIMEOUT

HEADER = b"GET / HTTP/1.1\r\nHost: x\r\n"
BODY = b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n"
CHUNKS = b"POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nfffff\r\n"

app = FastAPI()


@app.api_route("/", methods=["GET", "POST"])
async def count_bytes(request: Request) -> int:
    return len(await request.body())


@pytest.mark.slow
@pytest.mark.parametrize(
    "prefix", [b"", HEADER + b"X: ", BODY, CHUNKS, HEADER + b"\r\n" + HEADER + b"X: "]
)
async def test_a_request_that_never_ends_is_closed_although_bytes_arrive(
    prefix: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "READ_TIMEOUT_SECONDS", 0.3)
    async with server.serve_app(app, "127.0.0.1", 0) as address:
        reader, writer = await asyncio.open_connection("127.0.0.1", urlsplit(address).port)
        writer.write(prefix)
        with suppress(ConnectionResetError):
            async with asyncio.timeout(TIMEOUT):
                while not reader.at_eof():
                    writer.write(b"a")
                    with suppress(TimeoutError):
                        await asyncio.wait_for(reader.read(1000), 0.05)
        writer.close()


def test_connections_send_small_responses_without_delay() -> None:
    with (
        server._listen("127.0.0.1", 0) as listener,
        socket.create_connection(listener.getsockname()),
        listener.accept()[0] as connection,
    ):
        assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


@pytest.mark.slow
async def test_an_incomplete_second_request_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "READ_TIMEOUT_SECONDS", 0.3)
    async with server.serve_app(app, "127.0.0.1", 0) as address:
        reader, writer = await asyncio.open_connection("127.0.0.1", urlsplit(address).port)
        writer.write(HEADER + b"\r\n" + BODY)
        with suppress(ConnectionResetError):
            await asyncio.wait_for(reader.read(), TIMEOUT)
        writer.close()
