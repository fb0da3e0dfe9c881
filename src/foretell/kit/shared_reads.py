"""Let simultaneous requests share one read from the database."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from typing import Any, TypeVar

from foretell.ports import Store, Tx

T = TypeVar("T")


class SharedReads:
    """Runs equal reads once if they arrive together.

    This isn't a cache. A caller only joins a read that hasn't started, so it sees everything that
    was committed before its call, such as the revocation of a token.
    """

    def __init__(self) -> None:
        self._pending: dict[Hashable, asyncio.Task[Any]] = {}

    async def run(self, store: Store, key: Hashable, read: Callable[[Tx], Awaitable[T]]) -> T:
        """Return the result of `read`. Simultaneous calls with the same key share one result.

        The result must therefore be immutable.
        """
        if key not in self._pending:
            self._pending[key] = asyncio.create_task(self._start(store, key, read))
        task: asyncio.Task[T] = self._pending[key]
        return await asyncio.shield(task)

    async def _start(self, store: Store, key: Hashable, read: Callable[[Tx], Awaitable[T]]) -> T:
        """Run `read` in a transaction. Callers that arrive from now on start a new read."""
        del self._pending[key]
        async with store.begin() as tx:
            return await read(tx)
