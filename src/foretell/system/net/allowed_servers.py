"""Connect only to allowed servers: public ones, and private ones in FORETELL_PRIVATE_HOSTS.

URLs in files, redirects and responses can be chosen by an attacker. They must not lead Foretell to
its internal network, or to a cloud's metadata service.

The invariant: a connection goes to the IP address that was checked. Checking a name isn't enough,
because its DNS server could return a public address for the check, and a private one for the
connection (DNS rebinding). So every client connects to the result of `Network.resolve`:

- Foretell's own requests do that in `transport.py`.
- Tools such as git and helm run through `Network.run`. It gives them a local proxy that checks
  every server, even after a redirect.

The exception is a proxy from HTTPS_PROXY, which resolves names itself: see `Network.choose_proxy`.
"""

import asyncio
import ipaddress
import os
import socket
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Final

from foretell.errors import InvalidRequest, Unavailable
from foretell.frozen import Frozen, replace
from foretell.prose import compose
from foretell.system.agent_settings import AgentSettings
from foretell.system.isolation import limits_child
from foretell.system.isolation.process import CompletedProcess, Limits, run
from foretell.system.net.proxies import Proxy, find_proxy_variable, open_tunnel, read_proxy
from foretell.system.net.socks_proxy import open_socks_proxy
from foretell.system.quiet import get_log
from foretell.text.urls import DEFAULT_PORTS, Url, parse_url

_IpAddress = ipaddress.IPv4Address | ipaddress.IPv6Address
_GLOBAL_UNICAST: Final = ipaddress.IPv6Network("2000::/3")
_NAT64_PREFIX: Final = ipaddress.IPv6Network("64:ff9b::/96")
"""NAT64 (RFC 6052): the last 32 bits are an IPv4 address."""
_METADATA_NETWORKS: Final = [
    ipaddress.IPv4Network(network) for network in ("168.63.129.16/32", "192.0.0.0/24")
]
"""Metadata services of Azure and Oracle Cloud, which look like public addresses."""
_PRIVATE_DOMAINS: Final = ("internal", "local", "localhost", "svc")
_PROXY_LOOKUP_SECONDS: Final = 3
"""Behind a proxy, a firewall may drop the queries for outside names instead of answering them."""


class Network(Frozen):
    """Decides which servers can be reached.

    Attributes:
        private_hosts: The host names (in lower case), IP addresses and networks that are allowed in
            addition to public servers. `()` allows only public servers. None turns the check off,
            as in a local plan, whose files are trusted.
        uses_proxy: Whether variables such as HTTPS_PROXY apply.
    """

    private_hosts: tuple[str, ...] | None
    uses_proxy: bool = False

    @classmethod
    def from_settings(cls, settings: AgentSettings, *hosts: str) -> Network:
        """Return the network restrictions from the settings, with `hosts` also allowed."""
        if settings.trusted:
            return UNRESTRICTED
        return cls(private_hosts=(*settings.private_hosts, *hosts), uses_proxy=settings.use_proxy)

    @property
    def is_restricted(self) -> bool:
        """Whether connections are checked at all."""
        return self.private_hosts is not None

    async def choose_proxy(self, url: Url) -> Proxy | None:
        """Return the environment's proxy for an http(s) URL, or None for a direct connection.

        The proxy resolves the name again, so it has to refuse private addresses itself.

        Raises:
            InvalidRequest: The host is private, or it doesn't resolve here and may be private.
        """
        proxy = read_proxy(url) if self.uses_proxy else None
        if proxy is None or self.allows_by_name(url.host):
            return proxy

        try:
            async with asyncio.timeout(_PROXY_LOOKUP_SECONDS):
                addresses = await _look_up(url.host)
        except Unavailable, TimeoutError:
            if _looks_public(url):
                return proxy
            raise InvalidRequest(
                compose(t"cannot find {url.host}, and {url.origin} may be a private server").advise(
                    t"Add the host to FORETELL_PRIVATE_HOSTS to let the proxy connect to it"
                )
            ) from None

        if not all(map(self._allows_address, addresses)):  # the proxy may choose any
            raise _make_private_host_error(url.host)
        return proxy

    def describe_unused_proxy(self, url: Url) -> str:
        """Return a sentence to append to a connection's error if a proxy is ignored, or else ""."""
        name = "" if self.uses_proxy else find_proxy_variable(url)
        return name and f". {name} is set, but it applies here only with FORETELL_USE_PROXY=true"

    async def resolve(self, host: str) -> str:
        """Return an allowed IP address of `host`.

        Connect to this address: a second lookup could return a different one (DNS rebinding).
        Raises InvalidRequest if `host` has no allowed address, Unavailable if it can't be resolved.
        """
        for address in await _look_up(host):
            if self._allows_address(address, host=host):
                return address
        raise _make_private_host_error(host)

    def allows_by_name(self, host: str) -> bool:
        """Return whether `host` is allowed by name, even if its IP addresses are private."""
        return self.private_hosts is None or host.rstrip(".").lower() in self.private_hosts

    def _allows_address(self, address: str, *, host: str = "") -> bool:
        """Return whether an IP address is allowed. `host` is the name that resolved to it."""
        if self.private_hosts is None or self.allows_by_name(host):
            return True

        without_zone = address.partition("%")[0]  # as in fe80::1%eth0
        ip = _unwrap_ipv4(ipaddress.ip_address(without_zone))
        if is_public(ip):
            return True
        return any(ip in network for network in _parse_networks(self.private_hosts))

    def make_go_env(self) -> dict[str, str]:
        """Return the variables that give a Go tool this machine's CAs, and any unchecked proxy."""
        names = ["SSL_CERT_FILE", "SSL_CERT_DIR"]
        if self.uses_proxy and not self.is_restricted:
            names += (
                "HTTPS_PROXY",
                "https_proxy",
                "HTTP_PROXY",
                "http_proxy",
                "NO_PROXY",
                "no_proxy",
            )
        return {name: os.environ[name] for name in names if name in os.environ}

    async def _connect(
        self, host: str, port: int, *, tunnels: bool
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect a tool to an allowed server, for HTTPS through the proxy."""
        server = parse_url(Url("https", host, "", port).origin)
        tunnels = tunnels and port != DEFAULT_PORTS["http"]
        if tunnels and (proxy := await self.choose_proxy(server)):
            return await open_tunnel(proxy, server)

        hint = self.describe_unused_proxy(server) if tunnels else ""
        try:
            return await asyncio.open_connection(await self.resolve(host), port)
        except Unavailable as error:
            raise Unavailable(error.message + hint) from error
        except OSError as error:
            raise Unavailable(f"cannot connect to {host}: {error.strerror}{hint}") from error

    async def run(
        self,
        argv: Sequence[str],
        *,
        limits: Limits,
        env: Mapping[str, str],
        cwd: Path | None = None,
        stdin: bytes | None = None,
        tunnels: bool = True,
    ) -> CompletedProcess:
        """Run a tool that uses HTTP, and let it connect only to allowed servers.

        Same as `process.run`, but if the tool failed because a server isn't allowed or can't be
        found, it raises InvalidRequest or Unavailable.

        Args:
            tunnels: False if the tool speaks plain HTTP, so that `HTTPS_PROXY` doesn't apply.
        """
        if not self.is_restricted:
            return await run(argv, limits=limits, env=env, cwd=cwd, stdin=stdin)

        async with open_socks_proxy(partial(self._connect, tunnels=tunnels)) as proxy:
            # Go programs bypass the proxy for 127.0.0.1. Unless that address is allowed anyway,
            # block all ports except the proxy's. That needs Linux 6.7, see `limits_child.py`.
            blocks_ports = not self._allows_address("127.0.0.1") and can_restrict_ports()
            allowed_port = proxy.port if blocks_ports else None
            completed = await run(
                argv,
                limits=replace(limits, allowed_port=allowed_port),
                env={**env, **proxy.make_env()},
                cwd=cwd,
                stdin=stdin,
            )

        # The tool gets only a SOCKS status code. The proxy's error has the host and the solution.
        if completed.returncode != 0 and proxy.errors:
            raise proxy.errors[0]
        return completed


UNRESTRICTED: Final = Network(private_hosts=None, uses_proxy=True)


def _looks_public(url: Url) -> bool:
    """Return whether a URL whose host doesn't resolve here may be left to the proxy."""
    name, _, last_label = url.host.rstrip(".").rpartition(".")
    # A label such as `1` or `0x7f` may be a part of an IP address for the proxy.
    is_public_name = bool(name) and last_label[:1].isalpha() and last_label not in _PRIVATE_DOMAINS
    return url.scheme == "https" and url.port in (None, 443) and is_public_name


def _make_private_host_error(host: str) -> InvalidRequest:
    return InvalidRequest(
        compose(t"{host} is not a public server").advise(
            t"Add it to FORETELL_PRIVATE_HOSTS to allow connections to it"
        )
    )


async def _look_up(host: str) -> list[str]:
    """Return a host's IP addresses. Raises Unavailable."""
    loop = asyncio.get_running_loop()
    try:
        results = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or error
        raise Unavailable(f"cannot find {host}: {reason}") from error
    return [str(socket_address[0]) for *_, socket_address in results]


def is_public(ip: _IpAddress) -> bool:
    """Return whether the address is publicly routable, and not a cloud metadata service.

    >>> is_public(ipaddress.ip_address("8.8.8.8"))
    True
    >>> private = ["10.0.0.1", "169.254.169.254", "168.63.129.16", "::1"]
    >>> any(is_public(ipaddress.ip_address(address)) for address in private)
    False
    """
    if isinstance(ip, ipaddress.IPv6Address):
        return ip in _GLOBAL_UNICAST and ip.is_global
    return ip.is_global and not ip.is_multicast and not any(ip in net for net in _METADATA_NETWORKS)


def _unwrap_ipv4(ip: _IpAddress) -> _IpAddress:
    """Return the IPv4 address that an IPv6 address embeds, or else `ip`.

    The connection ends up at the embedded address, so that is the one to check.

    >>> spellings = ["::ffff:10.0.0.1", "64:ff9b::10.0.0.1", "2002:a00:1::"]
    >>> {str(_unwrap_ipv4(ipaddress.ip_address(address))) for address in spellings}
    {'10.0.0.1'}
    """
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


@cache
def can_restrict_ports() -> bool:
    """Return whether `Limits.allowed_port` works here. If not, warn once per process."""
    if sys.platform == "linux" and limits_child.has_port_rules():
        return True

    get_log().warning(
        "network.not_restricted",
        reason="Landlock's port rules are unavailable, so a tool that bypasses Foretell's proxy "
        "can connect to private addresses, such as 127.0.0.1. Use Linux 6.7 or newer with "
        "Landlock, or restrict network access yourself",
    )
    return False
