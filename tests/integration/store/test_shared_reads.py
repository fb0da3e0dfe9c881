"""Simultaneous requests share a read, and never get data from before their arrival."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from foretell.kit.shared_reads import SharedReads
from foretell.ports import Store, Tx
from foretell.store.postgres import open_store


class NumberedRead:
    """A read that returns how many reads had started when it began."""

    def __init__(self) -> None:
        self.count = 0
        self.started = asyncio.Event()
        self.may_finish = asyncio.Event()

    async def __call__(self, tx: Tx) -> int:
        number = self.count = self.count + 1
        self.started.set()
        await self.may_finish.wait()
        return number


@pytest.fixture
async def store(database: str) -> AsyncIterator[Store]:
    store = await open_store(database, size=3)
    yield store
    await store.close()


async def test_only_equal_reads_are_shared(store: Store) -> None:
    reads, read = SharedReads(), NumberedRead()
    read.may_finish.set()
    first, other, second = await asyncio.gather(*(reads.run(store, key, read) for key in "aba"))
    assert first == second != other


async def test_a_caller_does_not_join_a_read_that_has_started(store: Store) -> None:
    reads, read = SharedReads(), NumberedRead()
    first = asyncio.create_task(reads.run(store, "a", read))
    await read.started.wait()
    read.may_finish.set()
    assert (await reads.run(store, "a", read), await first) == (2, 1)


async def test_a_canceled_caller_does_not_cancel_the_others(store: Store) -> None:
    reads, read = SharedReads(), NumberedRead()
    first, second = (asyncio.create_task(reads.run(store, "a", read)) for _ in range(2))
    await read.started.wait()
    first.cancel()
    read.may_finish.set()
    assert await second == 1
