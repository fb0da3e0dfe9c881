"""Tests of invocations."""

import asyncio
from datetime import timedelta

import pytest

from foretell.engine.planned import FinalStatus
from foretell.errors import IllegalTransition
from foretell.frozen import replace
from foretell.model.invocation import Status
from foretell.model.override import OverrideRequirement
from foretell.model.plan import InvocationId, PlanReason, PlanStatus
from foretell.model.results.result import Pending
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.system.ids import new_id
from tests.support.store_contract.harness import (
    DONE,
    MINUTE,
    NOW,
    POLICY,
    UNCHANGED,
    UNUSUAL_JSON,
    UNUSUAL_TEXT,
    StoreHarness,
    StoreTests,
)

TIMED_OUT = FinalStatus(Status.ERRORED, "timeout", UNUSUAL_TEXT)
VERDICTS = (
    Verdict("p", "a", VerdictStatus.PASSED, warnings=(UNUSUAL_TEXT,)),
    Verdict(
        "p",
        "b",
        VerdictStatus.DENIED,
        False,
        (Denial(UNUSUAL_TEXT, UNUSUAL_JSON),),
        override_requirement=OverrideRequirement("admin", 2),
    ),
    Verdict("q", "a", VerdictStatus.ERRORED, message="too slow"),
)


class InvocationTests(StoreTests):
    async def test_an_invocation_has_the_context_that_was_saved(
        self, harness: StoreHarness
    ) -> None:
        plan = await harness.insert_plan()
        targets = harness.make_targets(plan)
        planned = targets[0].invocations[0]
        async with harness.store.begin() as tx:
            await tx.insert_targets(plan, targets, NOW)
            attempt = await tx.start_attempt(planned.id, NOW)
        assert attempt is not None
        assert (attempt.id, attempt.plan_id, attempt.target_id) == (
            planned.id,
            plan.id,
            targets[0].id,
        )
        assert attempt.context == planned.context
        assert (attempt.timeout, attempt.plan_deadline_at) == (planned.timeout, plan.deadline_at)
        assert (attempt.status, attempt.plan_status) == (Status.COMPUTING, PlanStatus.COMPUTING)
        assert (attempt.started_at, attempt.attempts, attempt.state) == (NOW, 1, None)

    async def test_targets_are_saved_once(self, harness: StoreHarness) -> None:
        plan, _ = await harness.fan_out()
        with pytest.raises(IllegalTransition):
            async with harness.store.begin() as tx:
                await tx.insert_targets(plan, harness.make_targets(plan), NOW)
        assert (await harness.get_plan(plan.id)).fanned_out_at == NOW

    async def test_the_start_time_is_that_of_the_first_attempt(self, harness: StoreHarness) -> None:
        _, (id, *_) = await harness.fan_out()
        async with harness.store.begin() as tx:
            await tx.start_attempt(id, NOW)
            second_attempt = await tx.start_attempt(id, NOW + MINUTE)
        assert second_attempt is not None
        assert (second_attempt.started_at, second_attempt.attempts) == (NOW, 2)

    async def test_a_deleted_invocation_is_none(self, harness: StoreHarness) -> None:
        async with harness.store.begin() as tx:
            assert await tx.start_attempt(InvocationId(new_id()), NOW) is None

    async def test_state_and_message_are_returned_at_the_next_attempt(
        self, harness: StoreHarness
    ) -> None:
        _, (id, other, *_) = await harness.fan_out()
        async with harness.store.begin() as tx:
            assert await tx.save_pending(
                id, Pending(UNUSUAL_JSON, timedelta(seconds=1), UNUSUAL_TEXT)
            )
            assert await tx.save_message(other, "locked")
            attempt, other_attempt = (
                await tx.start_attempt(id, NOW),
                await tx.start_attempt(other, NOW),
            )
        assert attempt is not None
        assert other_attempt is not None
        assert (attempt.state, attempt.message) == (UNUSUAL_JSON, UNUSUAL_TEXT)
        assert (other_attempt.state, other_attempt.message) == (None, "locked")

    async def test_an_invocation_shows_that_its_plan_was_stopped(
        self, harness: StoreHarness
    ) -> None:
        plan, (id, *_) = await harness.fan_out()
        async with harness.store.begin() as tx:
            await tx.save_failed_plan(plan.fail(PlanReason.SUPERSEDED, NOW))
        async with harness.store.begin() as tx:
            attempt = await tx.start_attempt(id, NOW)
        assert attempt is not None
        assert (attempt.plan_status, attempt.plan_reason) == (
            PlanStatus.FAILED,
            PlanReason.SUPERSEDED,
        )

    async def test_an_invocation_needs_verdicts_if_the_workspace_has_rules(
        self, harness: StoreHarness
    ) -> None:
        _, (id, *_) = await harness.fan_out()
        async with harness.store.begin() as tx:
            before = await tx.start_attempt(id, NOW)
            await tx.put_items(harness.workspace.id, [replace(POLICY, id=new_id())])
            after = await tx.start_attempt(id, NOW)
        assert before is not None
        assert after is not None
        assert (before.has_policies, after.has_policies) == (False, True)

    async def test_a_settled_invocation_is_never_started_or_overwritten(
        self, harness: StoreHarness
    ) -> None:
        plan, (id, *_) = await harness.fan_out()
        async with harness.store.begin() as tx:
            invocation = await tx.start_attempt(id, NOW)
            assert invocation is not None
            assert await tx.save_done(invocation.id, DONE, (), NOW)
        async with harness.store.begin() as tx:
            before = await tx.get_first_round(plan.id)
            assert await tx.start_attempt(id, NOW) is None
            assert not await tx.save_done(invocation.id, UNCHANGED, (), NOW)
            assert not await tx.save_done(invocation.id, DONE, VERDICTS, NOW)
            assert not await tx.save_final_status(id, TIMED_OUT, NOW)
            assert not await tx.save_pending(id, Pending({}, MINUTE))
            assert not await tx.save_message(id, "late")
            assert await tx.get_first_round(plan.id) == before

    async def test_verdicts_are_saved_with_the_results(self, harness: StoreHarness) -> None:
        plan, (id, *_) = await harness.fan_out()
        await harness.save_results(id, DONE, VERDICTS)
        async with harness.store.begin() as tx:
            states = [i for target in await tx.get_first_round(plan.id) for i in target.invocations]
        state = next(state for state in states if state.id == id)
        assert (state.status, state.verdicts) == (Status.COMPLETED, VERDICTS)

    async def test_an_invocation_with_results_is_found_by_its_id_or_a_result_id(
        self, harness: StoreHarness
    ) -> None:
        plan, (id, pending_id, *_) = await harness.fan_out()
        other, _ = await harness.fan_out()
        await harness.save_results(id, DONE)
        async with harness.store.begin() as tx:
            states = [i for target in await tx.get_first_round(plan.id) for i in target.invocations]
            (results,) = [state.results for state in states if state.id == id]
            for invocation_id in (id, *(result.id for result in results)):
                invocation = await tx.get_invocation_with_results(plan.id, invocation_id)
                assert invocation is not None
                assert (invocation.id, invocation.results) == (id, DONE.results)
            assert await tx.get_invocation_with_results(plan.id, pending_id) is None
            assert await tx.get_invocation_with_results(other.id, id) is None

    async def test_simultaneous_writes_settle_an_invocation_once(
        self, harness: StoreHarness
    ) -> None:
        _, (id, *_) = await harness.fan_out()
        barrier = asyncio.Barrier(2)

        async def settle() -> bool:
            async with harness.store.begin() as tx:
                await barrier.wait()
                return await tx.save_final_status(id, TIMED_OUT, NOW)

        assert sorted(await asyncio.gather(settle(), settle())) == [False, True]

    async def test_unsettled_invocations_include_what_other_transactions_committed(
        self, harness: StoreHarness
    ) -> None:
        plan, (id, *_) = await harness.fan_out()
        async with harness.store.begin() as tx:
            assert await tx.count_unsettled_invocations(plan.id) == 4
            await harness.save_results(id, UNCHANGED)
            assert await tx.count_unsettled_invocations(plan.id) == 3

    async def test_active_invocations_are_those_that_are_not_settled(
        self, harness: StoreHarness
    ) -> None:
        _, (first, *others) = await harness.fan_out()
        await harness.save_results(first, UNCHANGED)
        async with harness.store.begin() as tx:
            assert await tx.list_unsettled_invocation_ids() == set(others)
