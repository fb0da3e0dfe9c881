"""Plans that run in the background."""

import asyncio
from datetime import timedelta

import pytest

from foretell.errors import AgentRejected, AgentUnavailable
from foretell.kubernetes.argocd.server.agent import BackgroundPlans
from foretell.model.plan import InvocationId
from foretell.model.results.result import Done
from tests.support.waiting import TIMEOUT

INVOCATION = InvocationId("i-1")
NO_WAIT = timedelta(0)


async def test_an_unfetched_result_is_dropped() -> None:
    plans = BackgroundPlans(result_ttl=timedelta(milliseconds=10))
    resume = asyncio.Event()

    async def plan() -> Done:
        await resume.wait()
        return Done(())

    assert await plans.wait_for_result(INVOCATION, plan, timeout=NO_WAIT) is None
    resume.set()
    async with asyncio.timeout(TIMEOUT):
        while len(plans):
            await asyncio.sleep(0.01)


async def test_an_error_is_raised_once_then_the_plan_starts_again() -> None:
    plans = BackgroundPlans()

    async def fail() -> Done:
        raise AgentRejected("no")

    async def succeed() -> Done:
        return Done(())

    with pytest.raises(AgentRejected):
        await plans.wait_for_result(INVOCATION, fail, timeout=timedelta(seconds=TIMEOUT))
    assert await plans.wait_for_result(
        INVOCATION, succeed, timeout=timedelta(seconds=TIMEOUT)
    ) == Done(())


async def test_canceling_a_plan_raises_unavailable_in_the_waiting_caller() -> None:
    plans = BackgroundPlans()

    async def hang() -> Done:
        await asyncio.Event().wait()
        return Done(())

    waiting = asyncio.ensure_future(
        plans.wait_for_result(INVOCATION, hang, timeout=timedelta(seconds=TIMEOUT))
    )
    await asyncio.sleep(0)
    await plans.cancel(INVOCATION)
    with pytest.raises(AgentUnavailable, match="canceled while it ran"):
        await waiting
