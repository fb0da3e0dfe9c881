"""Tests of waiting for a plan."""

import asyncio

from foretell.domain.plan import PlanReason
from foretell.domain.result import Status
from foretell.ports import FinalStatus
from tests.contract.store.harness import NOW, UNCHANGED, StoreHarness, StoreTests

TIMEOUT_SECONDS = 30.0


class WatchTests(StoreTests):
    async def test_a_watcher_is_notified_at_the_start_and_of_each_change(
        self, harness: StoreHarness
    ) -> None:
        plan, ids = await harness.fan_out()

        async def wait_until_open(count: int) -> None:
            async with harness.store.watch(plan.id) as notifications:
                async for _ in notifications:
                    async with harness.store.begin() as tx:
                        if sum(await tx.count_open_invocations(plan.id)) <= count:
                            return

        async with asyncio.timeout(TIMEOUT_SECONDS):
            await wait_until_open(4)
            waiting = [asyncio.create_task(wait_until_open(0)) for _ in range(3)]
            for id in ids[1:]:
                await harness.save_results(id, UNCHANGED)
            async with harness.store.begin() as tx:
                await tx.save_final_status(ids[0], FinalStatus(Status.ERRORED, "timeout"), NOW)
            await asyncio.gather(*waiting)

    async def test_a_watcher_is_notified_if_a_plan_is_stopped(self, harness: StoreHarness) -> None:
        plan = await harness.insert_plan()
        async with asyncio.timeout(TIMEOUT_SECONDS), harness.store.watch(plan.id) as notifications:
            await anext(notifications)
            async with harness.store.begin() as tx:
                await tx.save_failed_plan(plan.fail(PlanReason.CANCELED, NOW))
            await anext(notifications)
        assert (await harness.get_plan(plan.id)).reason is PlanReason.CANCELED
