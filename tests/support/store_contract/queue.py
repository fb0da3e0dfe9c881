"""Tests of jobs: they're saved together with the rows, and lost ones are enqueued again."""

from datetime import timedelta

import pytest

from foretell.model.plan import PlanReason
from foretell.server.store.queue import Job, Step
from tests.support.store_contract.harness import (
    MINUTE,
    NOW,
    UNCHANGED,
    QueueReader,
    StoreHarness,
    StoreTests,
)


class AbortError(Exception):
    """Rolls back a transaction."""


class QueueTests(StoreTests):
    async def test_rows_and_jobs_are_committed_together(
        self, harness: StoreHarness, read_queue: QueueReader
    ) -> None:
        plan = harness.make_plan()
        async with harness.store.begin() as tx:
            await tx.insert_plan(plan)
            await tx.enqueue([Job(Step.FAN_OUT, plan.id)])
            assert await read_queue() == {}
        assert await read_queue() == {(Step.FAN_OUT, plan.id): timedelta(0)}

    async def test_rows_and_jobs_are_rolled_back_together(
        self, harness: StoreHarness, read_queue: QueueReader
    ) -> None:
        plan = harness.make_plan()
        with pytest.raises(AbortError):  # noqa: PT012 - the writes must be rolled back
            async with harness.store.begin() as tx:
                await tx.insert_plan(plan)
                await tx.enqueue([Job(Step.FAN_OUT, plan.id)])
                raise AbortError
        assert await read_queue() == {}
        async with harness.store.begin() as tx:
            assert await tx.get_plan(plan.id) is None

    async def test_the_same_step_is_queued_once_at_the_earlier_time(
        self, harness: StoreHarness, read_queue: QueueReader
    ) -> None:
        plan = await harness.insert_plan()
        async with harness.store.begin() as tx:
            await tx.enqueue([])
            await tx.enqueue([Job(Step.SETTLE, plan.id, 30 * MINUTE)])
            await tx.enqueue([Job(Step.SETTLE, plan.id), Job(Step.SETTLE, plan.id, MINUTE)])
            await tx.enqueue([Job(Step.SETTLE, plan.id, 60 * MINUTE)])
        assert await read_queue() == {(Step.SETTLE, plan.id): timedelta(0)}

    async def test_stopping_a_plan_enqueues_its_unsettled_invocations_and_a_report(
        self, harness: StoreHarness, read_queue: QueueReader
    ) -> None:
        plan = await harness.insert_plan()
        targets = harness.make_targets(plan)
        first, *others = (target.invocations[0].id for target in targets)
        async with harness.store.begin() as tx:
            await tx.insert_targets(plan, targets, NOW)
        await harness.save_results(first, UNCHANGED)
        async with harness.store.begin() as tx:
            await tx.enqueue([Job(Step.INVOKE, others[0], 60 * MINUTE)])
            await tx.save_failed_plan(plan.fail(PlanReason.CANCELED, NOW))
        invocation_jobs = [(Step.INVOKE, id) for id in others]
        report_job = (Step.REPORT, plan.id)
        assert await read_queue() == dict.fromkeys([*invocation_jobs, report_job], timedelta(0))

    async def test_lost_jobs_are_enqueued_once(
        self, harness: StoreHarness, read_queue: QueueReader
    ) -> None:
        unplanned = await harness.insert_plan()
        plan = await harness.insert_plan()
        targets = harness.make_targets(plan)
        first, second, third, fourth = (target.invocations[0].id for target in targets)
        async with harness.store.begin() as tx:
            await tx.insert_targets(plan, targets, NOW)
            await tx.enqueue([Job(Step.INVOKE, fourth, MINUTE)])
        await harness.save_results(first, UNCHANGED)
        async with harness.store.begin() as tx:
            assert await tx.enqueue_missing_jobs() == 3
            assert await tx.enqueue_missing_jobs() == 0
        assert (await read_queue()).keys() == {
            (Step.FAN_OUT, unplanned.id),
            (Step.INVOKE, second),
            (Step.INVOKE, third),
            (Step.INVOKE, fourth),
        }

    async def test_a_plan_without_unsettled_invocations_is_settled_if_its_job_was_lost(
        self, harness: StoreHarness, read_queue: QueueReader
    ) -> None:
        plan = await harness.insert_plan()
        targets = harness.make_targets(plan)
        async with harness.store.begin() as tx:
            await tx.insert_targets(plan, targets, NOW)
        for target in targets:
            await harness.save_results(target.invocations[0].id, UNCHANGED)
        async with harness.store.begin() as tx:
            assert await tx.enqueue_missing_jobs() == 1
        assert (await read_queue()).keys() == {(Step.SETTLE, plan.id)}
