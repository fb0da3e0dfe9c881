"""Each input is rendered once, and both sides at the same time."""

import asyncio
from collections import Counter
from functools import partial
from unittest.mock import Mock, call

import pytest

from foretell.system import memory_cache
from foretell.system.memory_cache import (
    ContentCache,
    MemoryCache,
    PlanCache,
    RunCache,
    await_both_sides,
    log_cache_counts,
)


class FakeRenderer:
    """A function that counts its calls, and returns after `can_finish` is set."""

    def __init__(self, *, fails: bool = False) -> None:
        self.calls = 0
        self.fails = fails
        self.can_finish = asyncio.Event()

    async def __call__(self) -> int:
        self.calls += 1
        await self.can_finish.wait()
        if self.fails:
            raise ValueError("no chart")
        return self.calls


async def test_callers_with_the_same_key_share_one_call() -> None:
    cache, renderer = MemoryCache(), FakeRenderer()
    tasks = [asyncio.create_task(cache.get_or_create("k", renderer)) for _ in range(5)]
    renderer.can_finish.set()
    assert await asyncio.gather(*tasks) == [1] * 5
    assert await cache.get_or_create("k", renderer) == 1
    assert renderer.calls == 1


async def test_each_key_has_its_own_call() -> None:
    cache, renderer = MemoryCache(), FakeRenderer()
    renderer.can_finish.set()
    assert [await cache.get_or_create(key, renderer) for key in ("a", "b", "a")] == [1, 2, 1]


async def test_errors_are_not_cached() -> None:
    cache, renderer = MemoryCache(), FakeRenderer(fails=True)
    renderer.can_finish.set()
    with pytest.raises(ValueError, match="no chart"):
        await cache.get_or_create("k", renderer)
    renderer.fails = False
    assert await cache.get_or_create("k", renderer) == 2


async def test_canceling_one_caller_does_not_cancel_the_others() -> None:
    cache, renderer = MemoryCache(), FakeRenderer()
    first = asyncio.create_task(cache.get_or_create("k", renderer))
    second = asyncio.create_task(cache.get_or_create("k", renderer))
    await asyncio.sleep(0)
    first.cancel()
    renderer.can_finish.set()
    assert await second == 1
    assert renderer.calls == 1


async def test_only_the_latest_results_are_kept() -> None:
    cache, renderer = MemoryCache(max_results=2), FakeRenderer()
    renderer.can_finish.set()
    for key in ("a", "b", "c", "a"):
        await cache.get_or_create(key, renderer)
    assert renderer.calls == 4


async def _fail(error: Exception) -> None:
    raise error


async def _return(value: str) -> str:
    return value


async def test_if_both_sides_fail_the_error_of_the_proposed_side_is_raised() -> None:
    with pytest.raises(IndexError):
        await await_both_sides(_fail(KeyError()), _fail(IndexError()))


async def test_the_error_of_one_side_is_raised() -> None:
    with pytest.raises(KeyError):
        await await_both_sides(_fail(KeyError()), _return("proposed"))
    assert await await_both_sides(_return("current"), _return("proposed")) == (
        "current",
        "proposed",
    )


async def test_large_results_replace_older_ones() -> None:
    cache, calls = MemoryCache(max_bytes=1_000), list[str]()

    async def render(name: str, size: int) -> bytes:
        calls.append(name)
        return bytes(size)

    for name, size in (("a", 400), ("b", 400), ("c", 400), ("b", 400), ("a", 400), ("d", 2_000)):
        await cache.get_or_create(name, partial(render, name, size))
    assert calls == ["a", "b", "c", "a", "d"]
    await cache.get_or_create("d", partial(render, "d", 1))
    assert calls.count("d") == 2, "a result that is larger than the cache isn't kept"


async def test_an_unused_call_stops_with_its_last_caller() -> None:
    cache, renderer = MemoryCache(), FakeRenderer()
    others = asyncio.all_tasks()
    callers = [asyncio.create_task(cache.get_or_create("k", renderer)) for _ in range(2)]
    await asyncio.sleep(0)
    for caller, remaining in zip(callers, (2, 0), strict=True):
        caller.cancel()
        await asyncio.wait([caller])
        assert len(asyncio.all_tasks() - others) == remaining
    renderer.can_finish.set()
    assert await cache.get_or_create("k", renderer) == 2


@pytest.mark.parametrize(
    ("cache", "calls"),
    [(PlanCache(), 2), (RunCache(is_one_run=False), 2), (RunCache(is_one_run=True), 1)],
)
async def test_only_the_plans_of_a_local_command_share_results(
    cache: PlanCache | RunCache, calls: int
) -> None:
    renderer = FakeRenderer()
    renderer.can_finish.set()

    for plan_id in ("first", "first", "second"):
        await cache.get_or_create(plan_id, "k", renderer)

    assert renderer.calls == calls


async def test_the_counts_are_logged_without_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    log = Mock()
    monkeypatch.setattr(memory_cache, "get_log", lambda: log)
    monkeypatch.setattr(memory_cache, "_hits", Counter())
    monkeypatch.setattr(memory_cache, "_misses", Counter())
    cache, renderer = ContentCache(), FakeRenderer()
    renderer.can_finish.set()
    for _ in range(3):
        await cache.get_or_create("canary", renderer)

    log_cache_counts()

    assert log.mock_calls == [call.debug("cache.used", lifetime="content", hits=2, misses=1)]
