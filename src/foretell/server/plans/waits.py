"""Record what slow work is waiting for, so that the page and the API can show it.

Fast work writes nothing. Without a row, a target waits for the queue until it has started, and then
for its render: see the statement `waits`.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import structlog

from foretell.errors import ForetellError
from foretell.model.plan import PlanId
from foretell.model.status.wait import WaitKind
from foretell.server.store.postgres import Store
from foretell.system.clock import Clock
from foretell.system.tool_log import track_git_waits

SAMPLE_SECONDS = 3.0
SELECTION = "selection"
COMPLETION = "completion"
"""The subjects of work on a whole plan, before and after its invocations."""
_log = structlog.get_logger()


@asynccontextmanager
async def report_waits(
    store: Store, clock: Clock, plan_id: PlanId, subject: str, *, usual: WaitKind = WaitKind.RENDER
) -> AsyncIterator[None]:
    """Check periodically whether the block waits for git or for the `usual` thing, and save that.

    Args:
        subject: The id of an invocation, `SELECTION` or `COMPLETION`.
    """
    ended = asyncio.get_running_loop().create_future()

    async def sample() -> None:
        saved = None
        while True:
            since = clock.now()
            await asyncio.wait({ended}, timeout=SAMPLE_SECONDS)
            if ended.done():
                return

            kind = WaitKind.GIT if git_waits else usual
            if kind is not saved:
                _log.debug("plan.waiting", plan=plan_id, subject=subject, kind=kind.value)
                with suppress(ForetellError):  # a database error must not cost the result
                    async with store.begin() as tx:
                        await tx.save_wait(plan_id, subject, kind, since)
                    saved = kind

    with track_git_waits() as git_waits:
        sampler = asyncio.create_task(sample())
        try:
            yield
        finally:
            ended.set_result(None)
            await sampler
