"""Share Argo CD clients, and the limits on their load, between the plans of a process.

Three limits protect each server, however many tokens are used with it:

- The number of Applications that this process plans at once (`target_semaphore`).
- The number of renders that this process runs at once (`ConcurrencyLimit`).
- The renders per second of all worker processes together (`_SharedRateLimiter`).
"""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, NamedTuple

from foretell.engine.agent.interface import AgentTools
from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.argocd.server.config import ArgoCdConfig
from foretell.kubernetes.argocd.server.rest.client import ArgoCD, connect
from foretell.kubernetes.argocd.server.rest.concurrency import ConcurrencyLimit
from foretell.kubernetes.argocd.server.rest.connection import RenderRateLimiter
from foretell.kubernetes.argocd.server.settings import ArgoCdSettings
from foretell.system.net.allowed_servers import Network
from foretell.system.net.rate_limit import RateLimiter
from foretell.text.urls import parse_url


class ArgoCdServer(Frozen):
    """An Argo CD server, and a client that calls it with one token.

    Hold `target_semaphore` while planning an Application on this server.
    """

    url: str
    client: ArgoCD
    target_semaphore: NoRepr[asyncio.Semaphore]


class _ClientKey(NamedTuple):
    url: str
    token: str
    ca_file: str


class _ServerLimits(NamedTuple):
    renders: ConcurrencyLimit
    targets: asyncio.Semaphore


class ServerPool:
    """Keeps a client for each server and token. Clients of the same server share its limits."""

    def __init__(self, tools: AgentTools, transport: Any = None) -> None:
        self._tools = tools
        self._transport = transport
        self._limits: dict[str, _ServerLimits] = {}
        self._servers: dict[_ClientKey, ArgoCdServer] = {}

    def get_or_create(self, config: ArgoCdConfig) -> ArgoCdServer:
        """Return the server of a config. Raises InvalidRequest for an invalid CA file."""
        key = _ClientKey(config.server_url, config.api_key, config.ca_file or "")
        if key not in self._servers:
            limits = self._get_or_create_limits(key.url, config.concurrency)
            client = connect(
                key.url,
                key.token,
                ca_file=key.ca_file,
                limit=limits.renders,
                network=Network.from_settings(self._tools.settings),
                transport=self._transport,
                rate_limiter=self._make_rate_limiter(key.url, burst=config.concurrency),
            )
            self._servers[key] = ArgoCdServer(key.url, client, limits.targets)
        return self._servers[key]

    def list_all(self) -> Iterable[ArgoCdServer]:
        """Return every server that this process has used, once for each token."""
        return list(self._servers.values())

    async def close(self) -> None:
        """Close all connections."""
        for server in self._servers.values():
            await server.client.close()
        self._servers.clear()

    def _get_or_create_limits(self, url: str, concurrency: int) -> _ServerLimits:
        """Return a server's limits. If configs disagree on `concurrency`, the first one wins."""
        if url not in self._limits:
            # Admit 25% more Applications than renders, so that one is ready when a render ends.
            spare_targets = max(1, concurrency // 4)
            self._limits[url] = _ServerLimits(
                renders=ConcurrencyLimit(concurrency),
                targets=asyncio.Semaphore(concurrency + spare_targets),
            )
        return self._limits[url]

    def _make_rate_limiter(self, url: str, burst: int) -> RenderRateLimiter:
        per_second = self._tools.settings.get(ArgoCdSettings).argocd_renders_per_second
        key = f"argocd {parse_url(url).server}"
        return _SharedRateLimiter(self._tools.rate_limiter, key, per_second, burst)


@dataclass(frozen=True, slots=True)
class _SharedRateLimiter(RenderRateLimiter):
    """A rate limit that all workers share through the database."""

    rate_limiter: RateLimiter
    key: str
    per_second: float
    burst: int

    async def acquire(self) -> None:
        await self.rate_limiter.acquire(self.key, per_second=self.per_second, burst=self.burst)

    async def pause(self, duration: timedelta) -> None:
        await self.rate_limiter.pause(self.key, duration)
