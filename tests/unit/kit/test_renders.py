"""Each input is rendered once, and both sides at the same time."""

import asyncio
from functools import partial

import pytest

from foretell.kit.renders import MemoryCache, await_both_sides


class Making:
    """Counts its calls, and returns after `go` is set."""

    def __init__(self, *, fails: bool = False) -> None:
        self.calls = 0
        self.fails = fails
        self.go = asyncio.Event()

    async def __call__(self) -> int:
        self.calls += 1
        await self.go.wait()
        if self.fails:
            raise ValueError("no chart")
        return self.calls


async def test_callers_with_the_same_key_share_one_call() -> None:
    renders, making = MemoryCache(), Making()
    waiting = [asyncio.create_task(renders.get_or_create("k", making)) for _ in range(5)]
    making.go.set()
    assert await asyncio.gather(*waiting) == [1] * 5
    assert await renders.get_or_create("k", making) == 1
    assert making.calls == 1


async def test_another_key_is_another_call() -> None:
    renders, making = MemoryCache(), Making()
    making.go.set()
    assert [await renders.get_or_create(key, making) for key in ("a", "b", "a")] == [1, 2, 1]


async def test_errors_are_not_cached() -> None:
    renders, making = MemoryCache(), Making(fails=True)
    making.go.set()
    with pytest.raises(ValueError, match="no chart"):
        await renders.get_or_create("k", making)
    making.fails = False
    assert await renders.get_or_create("k", making) == 2


async def test_canceling_one_caller_does_not_cancel_the_others() -> None:
    renders, making = MemoryCache(), Making()
    first = asyncio.create_task(renders.get_or_create("k", making))
    second = asyncio.create_task(renders.get_or_create("k", making))
    await asyncio.sleep(0)
    first.cancel()
    making.go.set()
    assert await second == 1
    assert making.calls == 1


async def test_only_the_latest_results_are_kept() -> None:
    renders, making = MemoryCache(max_results=2), Making()
    making.go.set()
    for key in ("a", "b", "c", "a"):
        await renders.get_or_create(key, making)
    assert making.calls == 4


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
    renders, calls = MemoryCache(max_bytes=1_000), list[str]()

    async def render(name: str, size: int) -> bytes:
        calls.append(name)
        return bytes(size)

    for name, size in (("a", 400), ("b", 400), ("c", 400), ("b", 400), ("a", 400), ("d", 2_000)):
        await renders.get_or_create(name, partial(render, name, size))
    assert calls == ["a", "b", "c", "a", "d"]
    await renders.get_or_create("d", partial(render, "d", 1))
    assert calls[-1] == "d"
