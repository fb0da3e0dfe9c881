"""Keep plans running between the engine's polls, so that a slow render doesn't block a worker.

A plan is identified by its *invocation*: one run of the agent for one Application.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta

from foretell.errors import AgentUnavailable
from foretell.model.plan import InvocationId
from foretell.model.result import Outcome

_RESULT_TTL = timedelta(minutes=2)


class BackgroundPlans:
    """Runs one task for each invocation, and keeps its result until it is fetched.

    A result that nobody fetches within `result_ttl` is dropped: the next call may have gone to
    another worker, which makes its own plan.
    """

    def __init__(self, result_ttl: timedelta = _RESULT_TTL) -> None:
        self._result_ttl = result_ttl
        self._tasks: dict[InvocationId, asyncio.Task[Outcome]] = {}

    def __len__(self) -> int:
        return len(self._tasks)

    async def wait_for_result(
        self,
        invocation_id: InvocationId,
        start: Callable[[], Awaitable[Outcome]],
        *,
        timeout: timedelta,
    ) -> Outcome | None:
        """Return the result, or None if the plan is still running. The first call starts it."""
        task = self._tasks.get(invocation_id) or self._start(invocation_id, start)
        await asyncio.wait({task}, timeout=timeout.total_seconds())
        if not task.done():
            return None

        self._remove_finished_task(invocation_id, task)
        if task.cancelled():
            # A CancelledError would look as if the caller itself was canceled.
            raise AgentUnavailable("the plan was canceled while it ran")
        return task.result()

    async def cancel(self, invocation_id: InvocationId) -> None:
        """Cancel a plan, if it's running."""
        task = self._tasks.pop(invocation_id, None)
        if task is not None:
            await _cancel_tasks([task])

    async def close(self) -> None:
        """Cancel all plans."""
        tasks = list(self._tasks.values())
        self._tasks.clear()
        await _cancel_tasks(tasks)

    def _start(
        self, invocation_id: InvocationId, start: Callable[[], Awaitable[Outcome]]
    ) -> asyncio.Task[Outcome]:
        """Start a plan in the background. An uncollected result expires after `result_ttl`."""
        task = self._tasks[invocation_id] = asyncio.ensure_future(start())
        loop = asyncio.get_running_loop()
        seconds = self._result_ttl.total_seconds()
        task.add_done_callback(
            lambda _: loop.call_later(seconds, self._remove_finished_task, invocation_id, task)
        )
        return task

    def _remove_finished_task(
        self, invocation_id: InvocationId, task: asyncio.Task[Outcome]
    ) -> None:
        if self._tasks.get(invocation_id) is task:
            del self._tasks[invocation_id]
        if not task.cancelled():
            task.exception()  # otherwise asyncio logs an unretrieved exception


async def _cancel_tasks(tasks: Sequence[asyncio.Task[Outcome]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
