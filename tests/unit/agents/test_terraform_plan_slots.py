"""The number of simultaneous plans depends on the memory."""

import asyncio

from foretell.agents.terraform.running_plans import (
    MEMORY_PER_PLAN_BYTES,
    PlanSlots,
    measure_available_memory,
)


class _Plan:
    """A plan that runs until a test ends it."""

    def __init__(self, room: PlanSlots) -> None:
        self.inside, self._end = asyncio.Event(), asyncio.Event()
        self._task = asyncio.create_task(self._run(room))

    async def _run(self, room: PlanSlots) -> None:
        async with room.acquire():
            self.inside.set()
            await self._end.wait()

    async def end(self) -> None:
        self._end.set()
        await self._task

    async def cancel(self) -> None:
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)


async def _settle() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


async def test_the_number_of_simultaneous_plans_is_limited() -> None:
    room = PlanSlots(2, lambda: None)
    plans = [_Plan(room) for _ in range(3)]
    await _settle()
    assert [plan.inside.is_set() for plan in plans] == [True, True, False]
    await plans[0].end()
    await plans[2].inside.wait()
    await asyncio.gather(plans[1].end(), plans[2].end())


async def test_with_little_memory_plans_run_one_after_another() -> None:
    room = PlanSlots(8, lambda: MEMORY_PER_PLAN_BYTES // 2)
    plans = [_Plan(room) for _ in range(2)]
    await _settle()
    assert [plan.inside.is_set() for plan in plans] == [True, False]
    await plans[0].end()
    await plans[1].inside.wait()
    await plans[1].end()


async def test_memory_of_running_plans_is_reserved() -> None:
    room = PlanSlots(8, lambda: 3 * MEMORY_PER_PLAN_BYTES)
    plans = [_Plan(room) for _ in range(5)]
    await _settle()
    assert sum(plan.inside.is_set() for plan in plans) == 3
    await asyncio.gather(*(plan.end() for plan in plans))


async def test_a_canceled_plan_frees_its_slot() -> None:
    room = PlanSlots(1, lambda: None)
    first, waiting, last = (_Plan(room) for _ in range(3))
    await _settle()
    await waiting.cancel()
    await first.cancel()
    await last.inside.wait()
    await last.end()


def test_the_free_memory_can_be_read() -> None:
    available = measure_available_memory()
    assert available is None or available > 0
