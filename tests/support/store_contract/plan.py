"""Tests of plans."""

import asyncio
from datetime import timedelta

import pytest

from foretell.engine.planned import PlanInputs
from foretell.errors import Conflict, IllegalTransition, NotFound
from foretell.frozen import replace
from foretell.model.inputs.context import Version
from foretell.model.limits import PlanUsage
from foretell.model.plan import DeploymentId, PlanId, PlanReason, PlanRequest, make_supersede_key
from foretell.model.status.since_last_push import PlannedCommit, PushChanges
from foretell.system.ids import new_id
from tests.support.engine.records import make_record
from tests.support.store_contract.harness import (
    MINUTE,
    NOW,
    UNCHANGED,
    UNUSUAL_JSON,
    UNUSUAL_TEXT,
    StoreHarness,
    StoreTests,
)

DOCUMENT = b'{"summary":{"total":4},"targets":[]}'


class PlanTests(StoreTests):
    async def test_a_plan_is_stored_completely(self, harness: StoreHarness) -> None:
        request = PlanRequest(
            UNUSUAL_TEXT,
            UNUSUAL_TEXT,
            UNUSUAL_JSON,
            UNUSUAL_JSON,
            {"pr": "1"},
            environment_selector=UNUSUAL_TEXT,
        )
        plan = harness.make_plan(request=request)
        async with harness.store.begin() as tx:
            await tx.insert_plan(plan)
        assert await harness.get_plan(plan.id) == plan

    async def test_a_missing_plan_is_none(self, harness: StoreHarness) -> None:
        async with harness.store.begin() as tx:
            assert await tx.get_plan(PlanId(new_id())) is None
            assert await tx.get_report(PlanId(new_id())) is None
            assert await tx.get_report_json(PlanId(new_id())) is None

    async def test_an_invalid_id_is_not_found(self, harness: StoreHarness) -> None:
        with pytest.raises(NotFound):
            async with harness.store.begin() as tx:
                await tx.get_plan(PlanId("no-such-plan"))

    async def test_a_plan_of_an_unknown_deployment_is_rejected(self, harness: StoreHarness) -> None:
        plan = replace(harness.make_plan(), deployment_id=DeploymentId(new_id()))
        with pytest.raises(NotFound):
            async with harness.store.begin() as tx:
                await tx.insert_plan(plan)

    async def test_an_idempotency_key_belongs_to_one_plan(self, harness: StoreHarness) -> None:
        first, second = harness.make_plan(), harness.make_plan()
        async with harness.store.begin() as tx:
            await tx.insert_plan(first, idempotency_key=UNUSUAL_TEXT, body_digest="b1:1")
        with pytest.raises(Conflict):
            async with harness.store.begin() as tx:
                await tx.insert_plan(second, idempotency_key=UNUSUAL_TEXT, body_digest="b1:2")
        async with harness.store.begin() as tx:
            plan_of_key = await tx.find_plan_by_key(
                harness.workspace.id, harness.deployment.id, UNUSUAL_TEXT
            )
            other = await tx.find_plan_by_key(harness.workspace.id, harness.deployment.id, "other")
        assert plan_of_key == (first, "b1:1")
        assert other is None

    async def test_usage_counts_plans_of_the_last_minute_and_computing_plans(
        self, harness: StoreHarness
    ) -> None:
        old = await harness.insert_plan(at=NOW - 5 * MINUTE)
        await harness.insert_plan(at=NOW)
        async with harness.store.begin() as tx:
            usage = await tx.count_plans(harness.workspace.id, harness.deployment.id, NOW - MINUTE)
            assert usage == PlanUsage(2, 1)
            other = await tx.count_plans(harness.workspace.id, DeploymentId(new_id()), NOW - MINUTE)
            assert other == PlanUsage(0, 1)
            await tx.save_failed_plan(old.fail(PlanReason.CANCELED, NOW))
            usage = await tx.count_plans(harness.workspace.id, harness.deployment.id, NOW - MINUTE)
            assert usage == PlanUsage(1, 1)

    async def test_plans_to_supersede_are_sorted_by_age(self, harness: StoreHarness) -> None:
        second = await harness.insert_plan(pr=7, at=NOW)
        first = await harness.insert_plan(pr=7, at=NOW - MINUTE)
        await harness.insert_plan(pr=8)
        stopped = await harness.insert_plan(pr=7, at=NOW - 2 * MINUTE)
        async with harness.store.begin() as tx:
            await tx.save_failed_plan(stopped.fail(PlanReason.SUPERSEDED, NOW))
        key = make_supersede_key(harness.deployment.id, first.request)
        assert key
        async with harness.store.begin() as tx:
            assert list(await tx.list_plans_to_supersede(key)) == [first, second]

    async def test_a_plan_set_to_expire_is_not_superseded_or_extended(
        self, harness: StoreHarness
    ) -> None:
        plan, ids = await harness.fan_out(pr=7)
        key = make_supersede_key(harness.deployment.id, plan.request) or ""
        for id in ids:
            await harness.save_results(id, UNCHANGED)
        completed = (await harness.get_plan(plan.id)).complete(NOW)
        async with harness.store.begin() as tx:
            assert await tx.complete_plan(completed, DOCUMENT)
            await tx.mark_superseded(plan.id, NOW + 5 * MINUTE)
            assert list(await tx.list_plans_to_supersede(key)) == []
            await tx.mark_superseded(plan.id, NOW + 500 * MINUTE)
        assert (await harness.get_plan(plan.id)).expires_at == NOW + 5 * MINUTE

    async def test_the_second_of_two_simultaneous_plans_finds_the_first(
        self, harness: StoreHarness
    ) -> None:
        plans = [harness.make_plan(pr=7), harness.make_plan(pr=7)]
        key = make_supersede_key(harness.deployment.id, plans[0].request) or ""
        barrier = asyncio.Barrier(2)

        async def submit(number: int) -> int:
            async with harness.store.begin() as tx:
                await barrier.wait()
                superseded = await tx.list_plans_to_supersede(key)
                await tx.insert_plan(plans[number])
            return len(superseded)

        assert sorted(await asyncio.gather(submit(0), submit(1))) == [0, 1]

    async def test_a_plan_is_stopped_once_with_a_reason(self, harness: StoreHarness) -> None:
        plan = await harness.insert_plan()
        stopped = plan.fail(PlanReason.CANCELED, NOW)
        async with harness.store.begin() as tx:
            await tx.save_failed_plan(stopped)
        assert await harness.get_plan(plan.id) == stopped
        with pytest.raises(IllegalTransition):
            async with harness.store.begin() as tx:
                await tx.save_failed_plan(stopped)

    async def test_a_plan_is_completed_once(self, harness: StoreHarness) -> None:
        plan, _ = await harness.fan_out()
        completed = (await harness.get_plan(plan.id)).complete(NOW)
        async with harness.store.begin() as tx:
            assert await tx.get_report_json(plan.id) is None
            assert await tx.complete_plan(completed, DOCUMENT)
        async with harness.store.begin() as tx:
            assert not await tx.complete_plan(completed, b'{"summary":null}')
            assert await tx.get_report_json(plan.id) == DOCUMENT
        assert await harness.get_plan(plan.id) == completed

    async def test_a_report_has_the_changes_since_the_last_push(
        self, harness: StoreHarness
    ) -> None:
        plan, _ = await harness.fan_out(pr=7)
        completed = (await harness.get_plan(plan.id)).complete(NOW)
        push = PushChanges("c1", (UNUSUAL_TEXT,), (), ("x", "y"), 2)
        async with harness.store.begin() as tx:
            assert await tx.complete_plan(completed, DOCUMENT, push)
            report = await tx.get_report(plan.id)
        assert report is not None
        assert (report.push, report.github) == (push, plan.request.github)

    async def test_planned_commits_are_kept_in_order(self, harness: StoreHarness) -> None:
        first, second = PlannedCommit("c1", {UNUSUAL_TEXT: "x"}), PlannedCommit("c2", {})
        async with harness.store.begin() as tx:
            assert list(await tx.list_planned_commits("key")) == []
            await tx.save_planned_commits("key", harness.deployment.id, [first])
            await tx.save_planned_commits("key", harness.deployment.id, [second, first])
            assert list(await tx.list_planned_commits("key")) == [second, first]
            assert list(await tx.list_planned_commits("other")) == []

    async def test_a_stopped_plan_is_not_completed(self, harness: StoreHarness) -> None:
        plan, _ = await harness.fan_out()
        completed = (await harness.get_plan(plan.id)).complete(NOW)
        async with harness.store.begin() as tx:
            await tx.save_failed_plan(plan.fail(PlanReason.SUPERSEDED, NOW))
            assert not await tx.complete_plan(completed, DOCUMENT)

    async def test_a_locked_plan_is_waited_for(self, harness: StoreHarness) -> None:
        plan = await harness.insert_plan()
        order: list[str] = []
        is_locked = asyncio.Event()

        async def cancel_plan() -> None:
            async with harness.store.begin() as tx:
                await tx.get_plan(plan.id, lock=True)
                is_locked.set()
                await tx.save_failed_plan(plan.fail(PlanReason.CANCELED, NOW))
                order.append("first")

        async def read_plan() -> None:
            await is_locked.wait()
            async with harness.store.begin() as tx:
                locked_plan = await tx.get_plan(plan.id, lock=True)
                order.append(f"second sees {locked_plan and locked_plan.status}")

        await asyncio.gather(cancel_plan(), read_plan())
        assert order == ["first", "second sees failed"]

    async def test_a_plan_uses_the_stored_inventory_and_the_deployed_version(
        self, harness: StoreHarness
    ) -> None:
        plan = await harness.insert_plan()
        environment, resource = harness.environments[0], harness.resources[0]
        deployed = make_record(Version("v1", config=UNUSUAL_JSON), {"replicas": 2})
        async with harness.store.begin() as tx:
            await tx.save_records(
                harness.deployment.id, {(environment.id, resource.id): deployed}, NOW
            )
            inputs = await tx.get_plan_inputs(plan)
            inventory = await tx.get_inventory(harness.workspace.id)
        assert inputs == PlanInputs(
            deployment=harness.deployment,
            inventory=inventory,
            deployed={(environment.id, resource.id): deployed},
            authority="trusted",
        )

    async def test_overdue_plans_are_sorted_by_age(self, harness: StoreHarness) -> None:
        oldest = await harness.insert_plan(at=NOW - 90 * MINUTE)
        newer = await harness.insert_plan(at=NOW - 60 * MINUTE)
        await harness.insert_plan(at=NOW)
        async with harness.store.begin() as tx:
            assert list(await tx.list_overdue_plans(NOW)) == [oldest, newer]

    async def test_an_expired_plan_is_deleted_if_it_has_no_unsettled_invocation(
        self, harness: StoreHarness
    ) -> None:
        plan, ids = await harness.fan_out()
        after_expiry = plan.expires_at + timedelta(seconds=1)
        async with harness.store.begin() as tx:
            await tx.save_failed_plan(plan.fail(PlanReason.CANCELED, NOW))
            assert await tx.delete_expired(after_expiry) == 0
        for id in ids:
            await harness.save_results(id, UNCHANGED)
        async with harness.store.begin() as tx:
            assert await tx.delete_expired(plan.expires_at - MINUTE) == 0
            assert await tx.delete_expired(after_expiry) == 1
            assert await tx.get_plan(plan.id) is None

    async def test_plans_are_listed_in_pages_with_the_newest_first(
        self, harness: StoreHarness
    ) -> None:
        plans = [await harness.insert_plan(at=NOW + (n // 2) * MINUTE) for n in range(5)]
        expected = sorted(plans, key=lambda plan: (plan.created_at, plan.id), reverse=True)
        workspace, deployment = harness.workspace.id, harness.deployment.id
        plan_ids: list[PlanId] = []
        async with harness.store.begin() as tx:
            before = ""
            while page := await tx.list_plans(workspace, deployment, before, 2):
                plan_ids += [plan.id for plan in page]
                before = page[-1].id
        assert plan_ids == [plan.id for plan in expected]
