"""Connect only to allowed servers: public ones, and private ones in FORETELL_PRIVATE_HOSTS.

A name is resolved once, and the connection goes to the address that was checked. Tools such as
git and helm connect through a proxy that does the same for every server, even after a redirect.
"""

import asyncio
import ipaddress
import socket
from asyncio import StreamReader, StreamWriter
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from foretell.errors import InvalidRequest, Unavailable
from foretell.system.agent_settings import AgentSettings
from foretell.system.isolation.process import CompletedProcess, Limits, run
from foretell.text.urls import Url, parse_url

_IpAddress = ipaddress.IPv4Address | ipaddress.IPv6Address
_GLOBAL_UNICAST: Final = ipaddress.IPv6Network("2000::/3")
_NAT64_PREFIX: Final = ipaddress.IPv6Network("64:ff9b::/96")
"""NAT64 (RFC 6052): the last 32 bits are an IPv4 address."""
_METADATA_NETWORKS: Final = [
    ipaddress.IPv4Network(network) for network in ("168.63.129.16/32", "192.0.0.0/24")
]
"""Metadata services of Azure and Oracle Cloud, which look like public addresses."""
_SOCKS_VERSION: Final = 5
_SOCKS_IPV4: Final = 1
_SOCKS_DOMAIN_NAME: Final = 3
_SOCKS_SUCCEEDED: Final = 0
_SOCKS_NOT_ALLOWED: Final = 2
_SOCKS_HOST_UNREACHABLE: Final = 4


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """A CA to trust besides the machine's, and a client certificate."""

    ca: str = ""
    certificate: str = ""
    key: str = ""
    skips_verification: bool = False


@dataclass(frozen=True, slots=True)
class Network:
    """Decides which servers can be reached.

    Public servers are always allowed. `private_hosts` lists the host names, IP addresses and
    networks that are allowed too. If it's None, as in a local plan, every server is allowed.
    With `uses_proxy`, variables such as HTTPS_PROXY apply.
    """

    private_hosts: tuple[str, ...] | None = None
    uses_proxy: bool = False

    @classmethod
    def from_settings(cls, settings: AgentSettings, *hosts: str) -> "Network":
        """Return the network restrictions from the settings, with `hosts` also allowed."""
        private_hosts = None if settings.trusted else (*settings.private_hosts, *hosts)
        return cls(private_hosts, settings.trusted or settings.use_proxy)

    async def choose_proxy(self, url: Url) -> str:
        """Return the proxy for an http(s) URL, or "". Raises as `resolve` does.

        A proxy resolves the name again, so it has to prevent DNS rebinding itself.
        """
        if not self.uses_proxy or url.is_loopback:
            return ""
        from urllib import request  # slow to import

        proxy = request.getproxies_environment().get(url.scheme)
        if not proxy or request.proxy_bypass(url.server):
            return ""
        proxy = proxy if "://" in proxy else f"http://{proxy}"
        try:
            parse_url(proxy)
        except InvalidRequest:
            raise InvalidRequest(f"{url.scheme.upper()}_PROXY: expected an http(s) URL") from None
        if not self.allows_by_name(url.host):
            await self.resolve(url.host)
        return proxy

    async def resolve(self, host: str) -> str:
        """Return an allowed IP address of `host`.

        Connect to this address: a second lookup could return a different one (DNS rebinding).
        Raises InvalidRequest if `host` has no allowed address, Unavailable if it can't be resolved.
        """
        loop = asyncio.get_running_loop()
        try:
            results = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            reason = getattr(error, "strerror", None) or error
            raise Unavailable(f"cannot find {host}: {reason}") from error
        for *_, address in results:
            if self._allows_address(host, str(address[0])):
                return str(address[0])
        raise InvalidRequest(
            f"{host} is not a public server: add it to FORETELL_PRIVATE_HOSTS to allow "
            "connections to it"
        )

    def allows_by_name(self, host: str) -> bool:
        """Return whether `host` is allowed by name, even if its IP addresses are private."""
        return self.private_hosts is None or host.rstrip(".").lower() in self.private_hosts

    def _allows_address(self, host: str, address: str) -> bool:
        if self.private_hosts is None or self.allows_by_name(host):
            return True
        ip = _find_embedded_address(ipaddress.ip_address(address.partition("%")[0]))
        return is_public(ip) or any(
            ip in network for network in _parse_networks(self.private_hosts)
        )

    async def run(
        self,
        argv: Sequence[str],
        *,
        limits: Limits,
        env: Mapping[str, str],
        cwd: Path | None = None,
        stdin: bytes | None = None,
    ) -> CompletedProcess:
        """Run a tool that uses HTTP, and let it connect only to allowed servers.

        Same as `process.run`, but if the tool failed because a server isn't allowed or can't be
        found, it raises InvalidRequest or Unavailable.
        """
        if self.private_hosts is None:
            return await run(argv, limits=limits, env=env, cwd=cwd, stdin=stdin)
        async with _open_proxy(self) as proxy:
            # Go programs bypass the proxy for 127.0.0.1, so block all ports except the proxy's.
            port = None if self._allows_address("", "127.0.0.1") else proxy.port
            completed = await run(
                argv,
                limits=replace(limits, allowed_port=port),
                env={**env, **proxy.make_env()},
                cwd=cwd,
                stdin=stdin,
            )
        if completed.returncode != 0 and proxy.errors:
            raise proxy.errors[0]
        return completed


UNRESTRICTED: Final = Network()


def is_public(ip: _IpAddress) -> bool:
    """Return whether the address is publicly routable, and not a cloud metadata service."""
    if isinstance(ip, ipaddress.IPv6Address):
        return ip in _GLOBAL_UNICAST and ip.is_global
    return ip.is_global and not ip.is_multicast and not any(ip in net for net in _METADATA_NETWORKS)


def _find_embedded_address(ip: _IpAddress) -> _IpAddress:
    """Return the IPv4 address that an IPv6 address embeds, or else `ip`."""
    if isinstance(ip, ipaddress.IPv4Address):
        return ip
    if ip in _NAT64_PREFIX:
        return ipaddress.IPv4Address(int(ip) & 0xFFFFFFFF)
    return ip.ipv4_mapped or ip.sixtofour or ip


def _parse_networks(hosts: Sequence[str]) -> list[ipaddress.IPv4Network | ipaddress.IPv6Network]:
    networks = []
    for host in hosts:
        with suppress(ValueError):  # a host name, not a network
            networks.append(ipaddress.ip_network(host, strict=False))
    return networks


@dataclass(frozen=True, slots=True)
class _Proxy:
    """A SOCKS5 proxy (RFC 1928) for one tool. `errors` has the blocked and unknown hosts."""

    network: Network
    port: int = 0
    errors: list[InvalidRequest | Unavailable] = field(default_factory=list)

    def make_env(self) -> Mapping[str, str]:
        """Return proxy variables for curl and Go. `socks5h` makes curl leave DNS to the proxy."""
        address = f"://127.0.0.1:{self.port}"
        curl = dict.fromkeys(("http_proxy", "https_proxy"), f"socks5h{address}")
        return curl | dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY"), f"socks5{address}")

    async def serve(self, reader: StreamReader, writer: StreamWriter) -> None:
        """Handle one SOCKS5 client's connection."""
        with suppress(OSError, EOFError):
            try:
                _, method_count = await reader.readexactly(2)
                await reader.readexactly(method_count)
                writer.write(bytes([_SOCKS_VERSION, 0]))  # no authentication
                host, port = await _read_socks_request(reader)
                await self._relay_to_server(host, port, reader, writer)
            finally:
                writer.close()

    async def _relay_to_server(
        self, host: str, port: int, reader: StreamReader, writer: StreamWriter
    ) -> None:
        """Connect a SOCKS client to `host` if that is allowed, and copy data both ways."""
        try:
            ip = await self.network.resolve(host)
            server_reader, server_writer = await asyncio.open_connection(ip, port)
        except (InvalidRequest, Unavailable) as error:
            self.errors.append(error)
            return _send_socks_reply(writer, _SOCKS_NOT_ALLOWED)
        except OSError:
            return _send_socks_reply(writer, _SOCKS_HOST_UNREACHABLE)
        _send_socks_reply(writer, _SOCKS_SUCCEEDED)
        try:
            await asyncio.gather(_pipe(reader, server_writer), _pipe(server_reader, writer))
        finally:
            server_writer.close()


@asynccontextmanager
async def _open_proxy(network: Network) -> AsyncIterator[_Proxy]:
    """Run a SOCKS proxy on loopback that connects only to hosts which `network` allows."""
    tasks = set[asyncio.Task[None]]()
    proxy = _Proxy(network)

    def accept(reader: StreamReader, writer: StreamWriter) -> None:
        task = asyncio.create_task(proxy.serve(reader, writer))
        tasks.add(task)
        task.add_done_callback(tasks.discard)

    server = await asyncio.start_server(accept, "127.0.0.1", 0)
    try:
        yield replace(proxy, port=server.sockets[0].getsockname()[1])
    finally:
        server.close()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _read_socks_request(reader: StreamReader) -> tuple[str, int]:
    """Return the host and port of a SOCKS5 request (RFC 1928, section 4)."""
    *_, address_type = await reader.readexactly(4)
    if address_type == _SOCKS_DOMAIN_NAME:
        (length,) = await reader.readexactly(1)
        host = (await reader.readexactly(length)).decode("ascii", "replace")
    else:
        length = 4 if address_type == _SOCKS_IPV4 else 16
        host = str(ipaddress.ip_address(await reader.readexactly(length)))
    return host, int.from_bytes(await reader.readexactly(2), "big")


def _send_socks_reply(writer: StreamWriter, status: int) -> None:
    writer.write(bytes([_SOCKS_VERSION, status, 0, _SOCKS_IPV4]) + bytes(6))  # bound to 0.0.0.0:0


async def _pipe(reader: StreamReader, writer: StreamWriter) -> None:
    while data := await reader.read(65_536):
        writer.write(data)
        await writer.drain()
    writer.write_eof()
