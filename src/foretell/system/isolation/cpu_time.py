"""Limit the time of child processes in a way that doesn't depend on how busy the machine is.

A build that needs 16 seconds of a processor can take minutes on a shared runner. So the limit
counts the CPU time of the processes and their descendants. A process that sleeps or is blocked
uses none, so the same limit also applies to the time that it waits without making progress.
Waiting for a free processor doesn't count.

A system without /proc, such as macOS, counts the wall clock instead.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Iterable
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Final, Self

from foretell.frozen import Frozen, replace
from foretell.system.isolation import process_tree
from foretell.system.isolation.process_tree import Activity

_SAMPLES_PER_LIMIT: Final = 100
_PROGRESS_RATIO: Final = 0.1
"""Using this share of the limit is progress. A process that only polls uses less."""


class OutOfTime(TimeoutError):
    """The processes have reached the limit. The message is a phrase such as `60 s of CPU time`."""


class TimeAccount(Frozen):
    """The time that processes have used, in seconds.

    Attributes:
        worked: Their CPU time.
        waited: How long they have been asleep or blocked since their last progress.
        worked_at_progress: Their CPU time at that moment.
    """

    limit: float
    worked: float = 0.0
    waited: float = 0.0
    worked_at_progress: float = 0.0

    def add(self, *, worked: float, waited: float) -> Self:
        """Return the account after one more sample."""
        total = self.worked + worked
        if total - self.worked_at_progress >= self.limit * _PROGRESS_RATIO:
            return replace(self, worked=total, waited=0.0, worked_at_progress=total)
        return replace(self, worked=total, waited=self.waited + waited)

    def describe_excess(self) -> str:
        """Return the limit that is reached, or "".

        >>> TimeAccount(60).add(worked=60, waited=0).describe_excess()
        '60 s of CPU time'
        >>> TimeAccount(60).add(worked=1, waited=60).describe_excess()
        '60 s without progress'
        """
        if self.worked >= self.limit:
            return f"{self.limit:g} s of CPU time"
        return f"{self.limit:g} s without progress" if self.waited >= self.limit else ""


async def wait_until_out_of_time(pids: Collection[int], limit: timedelta) -> str:
    """Return a phrase for the limit, once the processes have reached it from now on.

    The first sample comes after a hundredth of the limit, so a short run costs nothing.
    """
    seconds = limit.total_seconds()
    if not process_tree.can_measure():
        await asyncio.sleep(seconds)
        return f"{seconds:g} s"

    interval = seconds / _SAMPLES_PER_LIMIT
    await asyncio.sleep(interval)
    previous = _measure(pids)
    account = TimeAccount(seconds, worked=interval)

    while not (excess := account.describe_excess()):
        await asyncio.sleep(interval)
        current = _measure(pids)
        # The sum drops when a process becomes an orphan. A late sample counts as one interval:
        # this process was slow then, and the others may have waited for it to read a pipe.
        account = account.add(
            worked=max(current.cpu_seconds - previous.cpu_seconds, 0),
            waited=0 if current.is_runnable else interval,
        )
        previous = current
    return excess


def _measure(pids: Iterable[int]) -> Activity:
    trees = list(map(process_tree.measure_activity, pids))
    return Activity(
        sum(tree.cpu_seconds for tree in trees), any(tree.is_runnable for tree in trees)
    )


@asynccontextmanager
async def limit_cpu_time(pids: Collection[int], limit: timedelta) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but count the time of these processes. Raises OutOfTime."""
    timeout = asyncio.timeout(None)

    async def watch() -> str:
        excess = await wait_until_out_of_time(pids, limit)
        timeout.reschedule(0)
        return excess

    try:
        async with timeout:
            watcher = asyncio.ensure_future(watch())
            try:
                yield
            finally:
                watcher.cancel()
    except TimeoutError as error:
        if timeout.expired():
            raise OutOfTime(watcher.result()) from error
        raise
