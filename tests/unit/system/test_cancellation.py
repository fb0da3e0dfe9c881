import asyncio

import pytest

from foretell.system.cancellation import run_to_completion


async def test_a_cancellation_waits_for_the_work() -> None:
    may_finish = asyncio.Event()
    work = asyncio.create_task(may_finish.wait())
    caller = asyncio.create_task(run_to_completion(work))
    for _ in range(3):
        await asyncio.sleep(0)
        caller.cancel()
    assert not caller.done()

    may_finish.set()

    with pytest.raises(asyncio.CancelledError):
        await caller
    assert work.result()
