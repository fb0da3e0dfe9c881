"""Cache results in memory, and compute both sides of a plan at the same time.

Choose a cache by the *lifetime* of its results, instead of adding a scope to the key:

    ToolCache       the process              facts about the installed tools
    ContentCache    until it's evicted       the key identifies the content of every input
    RunCache        a local command, or      the key has paths or URLs, whose content can change
                    one plan on a server     between two runs
    PlanCache       one plan                 the result depends on the plan's request or round

A step is cached with `call`, which derives the key from its arguments: see `cache_keys.py`.
`get_or_create` takes a key of your own. It's for a fetch, whose result must stay the same for a
plan although the remote changes, and for remembering the first of several equivalent values.
"""

import asyncio
import pickle
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, ClassVar

from foretell.system.cache_keys import Service, make_key
from foretell.system.quiet import get_log

_hits = Counter[str]()
_misses = Counter[str]()


class MemoryCache(Service):
    """Deduplicates concurrent calls with the same key, and caches their results.

    Results stay in the memory of this process, because they contain secrets. So workers don't share
    results with each other. An error is raised in all waiting callers, but isn't cached.

    `max_results` limits the number of cached results. For example, the current and the proposed
    render of 20 charts are 40 results. `max_bytes` limits their total size when pickled.
    A call stops when its last caller is canceled.
    """

    lifetime: ClassVar[str] = ""

    def __init__(self, max_results: int = 256, max_bytes: int = 128 * 1024**2) -> None:
        self._max_results = max_results
        self._max_bytes = max_bytes

        # Running and successful calls, with the least recently used first.
        self._tasks: OrderedDict[str, asyncio.Task[Any]] = OrderedDict()
        # Only keys whose call has succeeded have a size. `_total_bytes` is the sum.
        self._sizes: dict[str, int] = {}
        self._total_bytes = 0
        # By task rather than key, because callers can still wait for an evicted task.
        self._caller_counts: dict[asyncio.Task[Any], int] = {}

    async def call[**P, T](
        self, step: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Return the result of a step. Raises TypeError for an argument that can't be in a key."""
        return await self._call("", partial(step, *args, **kwargs))

    async def _call[T](self, scope: str, step: partial[Awaitable[T]]) -> T:
        return await self.get_or_create(make_key(scope, step), step)

    async def get_or_create[T](self, key: str, create: Callable[[], Awaitable[T]]) -> T:
        """Return the result for `key`. Canceling one caller doesn't cancel the others."""
        task = self._tasks.get(key)
        (_misses if task is None else _hits)[self.lifetime] += 1
        if task is None:
            task = asyncio.ensure_future(create())
            self._cache_task(key, task)
        self._tasks.move_to_end(key, last=True)

        self._caller_counts[task] = self._caller_counts.get(task, 0) + 1
        try:
            result: T = await asyncio.shield(task)
            return result
        finally:
            self._caller_counts[task] -= 1
            if self._caller_counts[task] == 0:
                del self._caller_counts[task]
                await self._cancel_if_running(key, task)

    def find[**P, T](
        self, step: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T | None:
        """Return the result of an earlier `call`, or None unless it's ready."""
        key = make_key("", partial(step, *args, **kwargs))
        return self._tasks[key].result() if key in self._sizes else None

    async def _cancel_if_running(self, key: str, task: asyncio.Task[Any]) -> None:
        was_running = task.cancel()
        if was_running:
            if self._tasks.get(key) is task:
                self._evict(key)
            await asyncio.wait([task])  # until it has stopped its processes

    def _cache_task(self, key: str, task: asyncio.Task[Any]) -> None:
        self._tasks[key] = task
        task.add_done_callback(lambda done: self._record_result(key, done))
        while len(self._tasks) > self._max_results:
            self._evict(next(iter(self._tasks)))

    def _record_result(self, key: str, task: asyncio.Task[Any]) -> None:
        """Remove a failed call from the cache. Evict older results if the cache is too large."""
        # Read the exception even for an evicted task. Otherwise, asyncio logs it as unretrieved.
        failed = task.cancelled() or task.exception() is not None
        if self._tasks.get(key) is not task:
            return  # it was evicted while it ran
        if failed:
            self._evict(key)
            return

        self._sizes[key] = _estimate_memory_bytes(task.result())
        self._total_bytes += self._sizes[key]
        while self._total_bytes > self._max_bytes:
            finished_keys = (cached_key for cached_key in self._tasks if cached_key in self._sizes)
            self._evict(next(finished_keys))

    def _evict(self, key: str) -> None:
        del self._tasks[key]
        self._total_bytes -= self._sizes.pop(key, 0)


class ToolCache(MemoryCache):
    """Keeps facts about the installed tools, such as their versions."""

    lifetime = "tools"


class ContentCache(MemoryCache):
    """Keeps results whose key identifies all their inputs, so that any plan can use them."""

    lifetime = "content"


class _PlanResults(MemoryCache):
    lifetime = "plan"


class _RunResults(MemoryCache):
    lifetime = "run"


class _ScopedCache(Service):
    """Shares results only within the scope of a plan. The limits are for all plans together."""

    def __init__(self, results: MemoryCache, *, has_one_scope: bool) -> None:
        self._results = results
        self._has_one_scope = has_one_scope

    def _get_scope(self, plan_id: str) -> str:
        return "" if self._has_one_scope else plan_id

    async def call[**P, T](
        self, plan_id: str, step: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T:
        return await self._results._call(self._get_scope(plan_id), partial(step, *args, **kwargs))

    async def get_or_create[T](
        self, plan_id: str, key: str, create: Callable[[], Awaitable[T]]
    ) -> T:
        return await self._results.get_or_create(f"{self._get_scope(plan_id)} {key}", create)


class PlanCache(_ScopedCache):
    """Shares results only among the targets of one plan."""

    def __init__(self, max_results: int = 256, max_bytes: int = 128 * 1024**2) -> None:
        super().__init__(_PlanResults(max_results, max_bytes), has_one_scope=False)


class RunCache(_ScopedCache):
    """Like `PlanCache`, but all deployments and rounds of a local command share their results.

    Args:
        is_one_run: This cache ends with the command, whose files don't change meanwhile.
    """

    def __init__(
        self, max_results: int = 256, max_bytes: int = 128 * 1024**2, *, is_one_run: bool
    ) -> None:
        super().__init__(_RunResults(max_results, max_bytes), has_one_scope=is_one_run)


def log_cache_counts() -> None:
    """Log this process's hits and misses by lifetime. No key is logged."""
    for lifetime, misses in sorted(_misses.items()):
        get_log().debug("cache.used", lifetime=lifetime, hits=_hits[lifetime], misses=misses)


class _ByteCounter:
    """A file that only counts the bytes written to it."""

    size = 0

    def write(self, data: bytes) -> int:
        self.size += len(data)
        return len(data)


def _estimate_memory_bytes(result: object) -> int:
    """Estimate a result's memory by the size of its pickle."""
    counter = _ByteCounter()
    # Objects that can't be pickled, such as locks, are small. Don't count them.
    with suppress(Exception):
        pickle.Pickler(counter).dump(result)
    return counter.size


async def await_both_sides[C, P](current: Awaitable[C], proposed: Awaitable[P]) -> tuple[C, P]:
    """Await both sides at the same time. If both fail, raise the error of the proposed side."""
    before, after = await asyncio.gather(current, proposed, return_exceptions=True)
    if isinstance(after, BaseException):
        raise after
    if isinstance(before, BaseException):
        raise before
    return before, after
