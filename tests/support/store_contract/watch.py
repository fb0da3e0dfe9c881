"""Tests of waiting for a plan."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest

from foretell.engine.planned import FinalStatus
from foretell.model.invocation import Status
from foretell.model.plan import PlanId, PlanReason
from foretell.server.store.postgres import Store
from tests.support.store_contract.harness import NOW, UNCHANGED, StoreHarness, StoreTests
from tests.support.waiting import TIMEOUT


@asynccontextmanager
async def watch_without_polling(store: Store, id: PlanId) -> AsyncIterator[AsyncIterator[None]]:
    """Start the store's first watcher. Polling would wake it even if notifications were lost."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr("foretell.server.store.postgres.POLL_INTERVAL", timedelta(hours=1))
        async with asyncio.timeout(TIMEOUT), store.watch(id) as notifications:
            await anext(notifications)  # at the start
            await anext(notifications)  # the store is listening
            yield notifications


class WatchTests(StoreTests):
    async def test_a_watcher_is_notified_at_the_start_and_of_each_change(
        self, harness: StoreHarness
    ) -> None:
        plan, ids = await harness.fan_out()
        async with (
            watch_without_polling(harness.store, plan.id) as first,
            harness.store.watch(plan.id) as second,
        ):
            await anext(second)
            for id in ids[1:]:
                await harness.save_results(id, UNCHANGED)
                await asyncio.gather(anext(first), anext(second))
            async with harness.store.begin() as tx:
                await tx.save_final_status(ids[0], FinalStatus(Status.ERRORED, "timeout"), NOW)
            await asyncio.gather(anext(first), anext(second))

    async def test_a_watcher_is_notified_if_a_plan_is_stopped(self, harness: StoreHarness) -> None:
        plan = await harness.insert_plan()
        async with watch_without_polling(harness.store, plan.id) as notifications:
            async with harness.store.begin() as tx:
                await tx.save_failed_plan(plan.fail(PlanReason.CANCELED, NOW))
            await anext(notifications)
        assert (await harness.get_plan(plan.id)).reason is PlanReason.CANCELED
