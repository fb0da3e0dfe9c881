"""Plans that run in the background."""

import asyncio
from datetime import timedelta

import pytest

from foretell.agents.argocd.agent import BackgroundPlans
from foretell.domain.errors import AgentRejected, AgentUnavailable
from foretell.domain.plan import InvocationId
from foretell.domain.result import Done

ONE = InvocationId("i-1")
AT_ONCE = timedelta(0)


async def test_an_unfetched_result_is_dropped() -> None:
    plans = BackgroundPlans(result_ttl=timedelta(milliseconds=10))
    goes_on = asyncio.Event()

    async def plan() -> Done:
        await goes_on.wait()
        return Done(())

    assert await plans.wait_for_result(ONE, plan, timeout=AT_ONCE) is None
    goes_on.set()
    async with asyncio.timeout(5):
        while len(plans):
            await asyncio.sleep(0.01)


async def test_an_error_is_raised_once_then_the_plan_starts_again() -> None:
    plans = BackgroundPlans()

    async def fails() -> Done:
        raise AgentRejected("no")

    async def works() -> Done:
        return Done(())

    with pytest.raises(AgentRejected):
        await plans.wait_for_result(ONE, fails, timeout=timedelta(seconds=5))
    assert await plans.wait_for_result(ONE, works, timeout=timedelta(seconds=5)) == Done(())


async def test_canceling_a_plan_raises_unavailable_in_the_waiting_caller() -> None:
    plans = BackgroundPlans()

    async def never() -> Done:
        await asyncio.Event().wait()
        return Done(())

    waiting = asyncio.ensure_future(plans.wait_for_result(ONE, never, timeout=timedelta(seconds=5)))
    await asyncio.sleep(0)
    await plans.cancel(ONE)
    with pytest.raises(AgentUnavailable, match="canceled while it ran"):
        await waiting
