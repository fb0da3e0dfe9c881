"""A server with a certificate of a private authority."""

import asyncio
import socket
import ssl
from collections.abc import Iterator
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from foretell.errors import InvalidRequest
from foretell.kubernetes.argocd.server.rest.client import connect
from foretell.system.net.allowed_servers import UNRESTRICTED, Network
from tests.support.services.argocd import ADMIN, FakeArgoCD


class _ApplicationHandler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"metadata": {"name": "web"}}')

    def log_message(self, format: str, *args: object) -> None:
        """Print nothing."""


@pytest.fixture
def server(certificate: Path) -> Iterator[str]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    with HTTPServer(("127.0.0.1", 0), _ApplicationHandler) as http_server:
        http_server.socket = context.wrap_socket(http_server.socket, server_side=True)
        thread = Thread(target=http_server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield f"https://127.0.0.1:{http_server.server_port}"
        finally:
            http_server.shutdown()
            thread.join()


async def test_the_ca_file_makes_the_server_trusted(server: str, certificate: Path) -> None:
    async with connect(server, "token", ca_file=str(certificate), network=UNRESTRICTED) as argocd:
        assert (await argocd.get_application("web")).name == "web"


async def test_a_server_checks_the_certificate_for_the_name_in_the_address(
    server: str, certificate: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It connects to the IP address that it has checked."""

    async def look_up(*_: object, **__: object) -> object:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", 0))]

    monkeypatch.setattr(asyncio.BaseEventLoop, "getaddrinfo", look_up)
    network = Network(("argo.test", "evil.test"))
    open_argocd = partial(connect, token="token", ca_file=str(certificate), network=network)
    async with open_argocd(server.replace("127.0.0.1", "argo.test")) as argocd:
        assert (await argocd.get_application("web")).name == "web"
    async with open_argocd(server.replace("127.0.0.1", "evil.test")) as argocd:
        with pytest.raises(InvalidRequest, match="not trusted: Hostname mismatch"):
            await argocd.get_application("web")


async def test_an_untrusted_certificate_is_a_permanent_error(server: str) -> None:
    async with connect(server, "token", network=UNRESTRICTED) as argocd:
        with pytest.raises(InvalidRequest, match=r"not trusted: self.signed certificate"):
            await argocd.get_application("web")


@pytest.mark.slow
async def test_a_port_without_tls_is_a_permanent_error() -> None:
    async with FakeArgoCD({"token": ADMIN}).serve() as address:
        secure = address.replace("http://", "https://")
        async with connect(secure, "token", network=UNRESTRICTED) as argocd:
            with pytest.raises(InvalidRequest, match="doesn't use TLS"):
                await argocd.get_application("web")


def test_a_wrong_ca_file_is_named() -> None:
    with pytest.raises(InvalidRequest, match=r"/nowhere\.pem"):
        connect("https://argo.example.test", "token", ca_file="/nowhere.pem", network=UNRESTRICTED)
