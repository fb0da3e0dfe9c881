"""A store with a hook at each point where a worker can die."""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from foretell.model.plan import PlanId
from foretell.server.store.postgres import Store, Tx

Hook = Callable[[], None]


class FaultyStore(Store):
    """Calls `hook` just before and just after each commit. Its exceptions go to the caller."""

    def __init__(self, store: Store, hook: Hook) -> None:
        self._store = store
        self._hook = hook
        self.rate_limiter = store.rate_limiter
        self.clock = store.clock

    @asynccontextmanager
    async def begin(self) -> AsyncIterator[Tx]:
        async with self._store.begin() as tx:
            yield tx
            self._hook()
        self._hook()

    def watch(self, plan_id: PlanId) -> AbstractAsyncContextManager[AsyncIterator[None]]:
        return self._store.watch(plan_id)
