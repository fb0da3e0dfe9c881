"""Share the real sandboxes for functions and for templates among all tests of a process.

Each server and each plan starts its own. Their child processes need up to a second for their
imports, which is longer than most tests take. A sandbox belongs to one event loop, and each test
has its own, so the shared ones run on a loop in a background thread.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from threading import Thread
from typing import Any

from foretell.inventory.template import Templates
from foretell.system.cache_keys import Service
from foretell.system.isolation.sandbox import FunctionSandbox


@dataclass(frozen=True)
class SharedSandbox(Service):
    """An `Isolation` that forwards calls from any event loop to one `FunctionSandbox`."""

    loop: asyncio.AbstractEventLoop
    sandbox: FunctionSandbox

    async def run[T](self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        return await _forward(self.sandbox.run(function, *args, **kwargs), self.loop)


class SharedTemplates(Templates):
    """Forwards the templates that need a child process from any event loop to one sandbox."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__()
        self._loop = loop

    async def __aexit__(self, *_: object) -> None:
        """Keep the sandbox open for the next test."""

    async def _render_in_sandbox(self, *args: Any) -> list[Any]:
        return await _forward(super()._render_in_sandbox(*args), self._loop)


async def _forward[T](call: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> T:
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(call, loop))


@contextmanager
def open_shared_sandboxes() -> Iterator[tuple[SharedSandbox, SharedTemplates]]:
    """Start the background loop. The first call of each starts a child process."""
    loop = asyncio.new_event_loop()
    thread = Thread(target=loop.run_forever, daemon=True)
    thread.start()
    sandbox, templates = FunctionSandbox(max_processes=2), SharedTemplates(loop)
    try:
        yield SharedSandbox(loop, sandbox), templates
    finally:
        for pool in (sandbox, templates):
            asyncio.run_coroutine_threadsafe(pool.aclose(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
