"""A kubeconfig's `proxy-url` and `tls-server-name`, with real TLS connections."""

import asyncio
import json
import ssl
import subprocess
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest
from fastapi import FastAPI

from foretell.errors import InvalidRequest
from foretell.operator.client.client import connect
from foretell.operator.client.config import load_context
from foretell.system.net.http_server import serve_app
from foretell.system.net.socks_proxy import _copy, _read_request, _send_reply


@pytest.fixture
async def port(tmp_path: Path) -> AsyncIterator[int]:
    """Run a server whose certificate is valid only for `kubernetes.test`."""
    command = (
        "openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -keyout key -out certificate "
        "-addext subjectAltName=DNS:kubernetes.test"
    )
    subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(tmp_path / "certificate", tmp_path / "key")

    async with serve_app(FastAPI(), "127.0.0.1", 0, tls) as url:
        yield int(url.rpartition(":")[2])


async def send_request(directory: Path, cluster: dict[str, str]) -> None:
    config = {
        "clusters": [{"name": "c", "cluster": {"certificate-authority": "certificate", **cluster}}],
        "contexts": [{"name": "test", "context": {"cluster": "c"}}],
    }
    (directory / "config").write_text(json.dumps(config))

    async with connect(load_context("test", {"KUBECONFIG": str(directory / "config")})) as client:
        assert await client.get("Job", "a", "b") is None


@pytest.mark.slow
async def test_the_certificate_must_match_the_server_name(tmp_path: Path, port: int) -> None:
    cluster = {"server": f"https://127.0.0.1:{port}"}
    await send_request(tmp_path, cluster | {"tls-server-name": "kubernetes.test"})

    for name in ("", "other.test"):
        with pytest.raises(InvalidRequest, match="not trusted"):
            await send_request(tmp_path, cluster | {"tls-server-name": name})


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["http", "socks5"])
async def test_a_private_server_is_reached_through_the_proxy(
    tmp_path: Path, port: int, scheme: str
) -> None:
    finished = asyncio.Event()

    async def tunnel(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if scheme == "http":
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        else:
            await reader.readexactly(3)
            writer.write(b"\x05\x00")  # no authentication
            await _read_request(reader)
            _send_reply(writer, 0)

        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer), closing(server_writer):
            pipes = _copy(reader, server_writer), _copy(server_reader, writer)
            await asyncio.gather(*pipes, return_exceptions=True)
        finished.set()

    async with await asyncio.start_server(tunnel, "127.0.0.1", 0) as proxy:
        cluster = {
            "server": "https://private.invalid",
            "proxy-url": f"{scheme}://127.0.0.1:{proxy.sockets[0].getsockname()[1]}",
            "tls-server-name": "kubernetes.test",
        }
        await send_request(tmp_path, cluster)
        await finished.wait()


@pytest.mark.parametrize("url", ["ftp://me:canary@proxy", "http://me:canary/@proxy", "canary"])
async def test_an_invalid_proxy_is_reported_without_its_password(tmp_path: Path, url: str) -> None:
    with pytest.raises(InvalidRequest, match="proxy-url") as raised:
        await send_request(tmp_path, {"server": "https://private.invalid", "proxy-url": url})
    assert "canary" not in str(raised.value)
