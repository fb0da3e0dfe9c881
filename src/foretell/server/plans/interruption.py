"""Interrupt the work for a plan that has been canceled, superseded or timed out.

Any process can end a plan, so each worker polls the plans of its slow jobs. Work that another plan
shares goes on: a `MemoryCache` stops a call only with its last caller.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial

from foretell.errors import ForetellError
from foretell.model.plan import PlanId, PlanStatus
from foretell.server.store.postgres import Store
from foretell.system.cancellation import Interrupted, pass_on_interruption

POLL_SECONDS = 2.0


@asynccontextmanager
async def interrupt_when_ended(store: Store, plan_id: PlanId) -> AsyncIterator[None]:
    """Cancel the block and raise Interrupted soon after the plan has ended."""
    interruption = asyncio.timeout(None)
    finished = asyncio.get_running_loop().create_future()

    async def watch() -> None:
        while not finished.done():
            await asyncio.wait({finished}, timeout=POLL_SECONDS)
            if not finished.done() and await _has_ended(store, plan_id):
                break
        if not finished.done():
            interruption.reschedule(0)

    watcher = asyncio.create_task(watch())
    try:
        async with interruption:
            with pass_on_interruption(partial(interrupt_when_ended, store, plan_id)):
                yield
    except TimeoutError:
        if interruption.expired():
            raise Interrupted from None
        raise
    finally:
        finished.set_result(None)
        await watcher


async def _has_ended(store: Store, plan_id: PlanId) -> bool:
    with suppress(ForetellError):  # a database error must not cost the result
        async with store.begin() as tx:
            plan = await tx.get_plan(plan_id)
        return plan is None or plan.status is not PlanStatus.COMPUTING
    return False
