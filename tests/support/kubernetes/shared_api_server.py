"""Let consecutive plans validate with the same API server, as those of a server's worker do.

A start takes about 4 s of CPU time, which is longer than most plans take. The processes belong to
one event loop, and each plan has its own, so they run on a loop in a background thread.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path

from anyio.from_thread import BlockingPortal, start_blocking_portal

from foretell.frozen import replace
from foretell.system.api_server import ApiServer, _serve
from foretell.system.net.http import HttpClient


@dataclass
class SharedApiServer:
    """Its method `serve` replaces the function with which `ApiServers` starts a server."""

    portal: BlockingPortal
    processes: ExitStack
    running: ApiServer | None = None

    @asynccontextmanager
    async def serve(
        self, tool: Path, etcd: Path, options: Sequence[str]
    ) -> AsyncIterator[ApiServer]:
        """Yield the server with a client for this event loop. Stop it unless it's reusable."""
        if self.running is None:
            start = self.portal.wrap_async_context_manager(_serve(tool, etcd, options))
            self.running = await asyncio.to_thread(self.processes.enter_context, start)

        original = self.running.http
        async with HttpClient(f"https://{original.host}", original._options) as http:
            borrowed = replace(self.running, http=http)
            try:
                yield borrowed
            finally:
                if not borrowed.is_reusable:
                    self.running = None
                    self.processes.close()


@contextmanager
def open_shared_api_server() -> Iterator[SharedApiServer]:
    """Start the background loop. The first plan that needs a server starts it."""
    with start_blocking_portal() as portal, ExitStack() as processes:
        yield SharedApiServer(portal, processes)
