"""Tests of plans."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from foretell.domain.context import Deployed, Version
from foretell.domain.errors import Conflict, IllegalTransition, NotFound
from foretell.domain.plan import DeploymentId, PlanId, PlanReason, PlanRequest, make_supersede_key
from foretell.domain.summary import PlannedCommit, PushChanges
from foretell.ports import PlanInputs, PlanUsage
from tests.contract.store.world import (
    MINUTE,
    NOW,
    ODD,
    ODD_JSON,
    SMALL,
    StoreTests,
    World,
    new_id,
)

DOCUMENT = b'{"summary":{"total":4},"targets":[]}'


class PlanTests(StoreTests):
    async def test_a_plan_is_stored_completely(self, world: World) -> None:
        request = PlanRequest(ODD, ODD, ODD_JSON, ODD_JSON, {"pr": "1"}, environment_selector=ODD)
        plan = world.new_plan(request=request)
        async with world.store.begin() as tx:
            await tx.insert_plan(plan)
        assert await world.plan(plan.id) == plan

    async def test_a_missing_plan_is_none(self, world: World) -> None:
        async with world.store.begin() as tx:
            assert await tx.get_plan(PlanId(new_id())) is None
            assert await tx.get_report(PlanId(new_id())) is None
            assert await tx.get_document(PlanId(new_id())) is None

    async def test_an_invalid_id_is_not_found(self, world: World) -> None:
        with pytest.raises(NotFound):
            async with world.store.begin() as tx:
                await tx.get_plan(PlanId("no-such-plan"))

    async def test_a_plan_of_an_unknown_deployment_is_refused(self, world: World) -> None:
        plan = replace(world.new_plan(), deployment_id=DeploymentId(new_id()))
        with pytest.raises(NotFound):
            async with world.store.begin() as tx:
                await tx.insert_plan(plan)

    async def test_an_idempotency_key_belongs_to_one_plan(self, world: World) -> None:
        first, second = world.new_plan(), world.new_plan()
        async with world.store.begin() as tx:
            await tx.insert_plan(first, idempotency_key=ODD, body_digest="b1:1")
        with pytest.raises(Conflict):
            async with world.store.begin() as tx:
                await tx.insert_plan(second, idempotency_key=ODD, body_digest="b1:2")
        async with world.store.begin() as tx:
            plan_of_key = await tx.find_plan_by_key(world.workspace.id, world.deployment.id, ODD)
            other = await tx.find_plan_by_key(world.workspace.id, world.deployment.id, "other")
        assert plan_of_key == (first, "b1:1")
        assert other is None

    async def test_usage_counts_plans_of_the_last_minute_and_computing_plans(
        self, world: World
    ) -> None:
        old = await world.computing(at=NOW - 5 * MINUTE)
        await world.computing(at=NOW)
        async with world.store.begin() as tx:
            usage = await tx.count_plans(world.workspace.id, world.deployment.id, NOW - MINUTE)
            assert usage == PlanUsage(1, 2, 1, 2)
            other = await tx.count_plans(world.workspace.id, DeploymentId(new_id()), NOW - MINUTE)
            assert other == PlanUsage(0, 0, 1, 2)
            await tx.save_failed_plan(old.fail(PlanReason.CANCELED, NOW))
            usage = await tx.count_plans(world.workspace.id, world.deployment.id, NOW - MINUTE)
            assert usage == PlanUsage(1, 1, 1, 1)

    async def test_plans_to_supersede_are_sorted_by_age(self, world: World) -> None:
        second = await world.computing(pr=7, at=NOW)
        first = await world.computing(pr=7, at=NOW - MINUTE)
        await world.computing(pr=8)
        stopped = await world.computing(pr=7, at=NOW - 2 * MINUTE)
        async with world.store.begin() as tx:
            await tx.save_failed_plan(stopped.fail(PlanReason.SUPERSEDED, NOW))
        key = make_supersede_key(world.deployment.id, first.request)
        assert key
        async with world.store.begin() as tx:
            assert list(await tx.list_plans_to_supersede(key)) == [first, second]

    async def test_a_retired_plan_is_not_superseded_and_expires_sooner(self, world: World) -> None:
        plan, ids = await world.fanned_out(pr=7)
        key = make_supersede_key(world.deployment.id, plan.request) or ""
        for id in ids:
            await world.answer(id, SMALL)
        completed = (await world.plan(plan.id)).complete(NOW)
        async with world.store.begin() as tx:
            assert await tx.complete_plan(completed, DOCUMENT)
            await tx.expire_plan_at(plan.id, NOW + 5 * MINUTE)
            assert list(await tx.list_plans_to_supersede(key)) == []
            await tx.expire_plan_at(plan.id, NOW + 500 * MINUTE)
        assert (await world.plan(plan.id)).expires_at == NOW + 5 * MINUTE

    async def test_the_second_of_two_simultaneous_plans_finds_the_first(self, world: World) -> None:
        plans = [world.new_plan(pr=7), world.new_plan(pr=7)]
        key = make_supersede_key(world.deployment.id, plans[0].request) or ""
        both_are_in = asyncio.Barrier(2)

        async def submit(number: int) -> int:
            async with world.store.begin() as tx:
                await both_are_in.wait()
                superseded = await tx.list_plans_to_supersede(key)
                await tx.insert_plan(plans[number])
            return len(superseded)

        assert sorted(await asyncio.gather(submit(0), submit(1))) == [0, 1]

    async def test_a_plan_is_stopped_once_with_a_reason(self, world: World) -> None:
        plan = await world.computing()
        stopped = plan.fail(PlanReason.CANCELED, NOW)
        async with world.store.begin() as tx:
            await tx.save_failed_plan(stopped)
        assert await world.plan(plan.id) == stopped
        with pytest.raises(IllegalTransition):
            async with world.store.begin() as tx:
                await tx.save_failed_plan(stopped)

    async def test_a_plan_is_completed_once(self, world: World) -> None:
        plan, _ = await world.fanned_out()
        completed = (await world.plan(plan.id)).complete(NOW)
        async with world.store.begin() as tx:
            assert await tx.get_document(plan.id) is None
            assert await tx.complete_plan(completed, DOCUMENT)
        async with world.store.begin() as tx:
            assert not await tx.complete_plan(completed, b'{"summary":null}')
            assert await tx.get_document(plan.id) == DOCUMENT
        assert await world.plan(plan.id) == completed

    async def test_a_report_has_the_changes_since_the_last_push(self, world: World) -> None:
        plan, _ = await world.fanned_out(pr=7)
        completed = (await world.plan(plan.id)).complete(NOW)
        push = PushChanges("c1", (ODD,), (), ("x", "y"), 2)
        async with world.store.begin() as tx:
            assert await tx.complete_plan(completed, DOCUMENT, push)
            report = await tx.get_report(plan.id)
        assert report is not None
        assert (report.push, report.github) == (push, plan.request.github)

    async def test_planned_commits_are_kept_in_order_after_their_plans(self, world: World) -> None:
        first, second = PlannedCommit("c1", {ODD: "x"}), PlannedCommit("c2", {})
        async with world.store.begin() as tx:
            assert list(await tx.list_planned_commits("key")) == []
            await tx.save_planned_commits("key", world.deployment.id, [first])
            await tx.save_planned_commits("key", world.deployment.id, [second, first])
            assert list(await tx.list_planned_commits("key")) == [second, first]
            assert list(await tx.list_planned_commits("other")) == []

    async def test_a_stopped_plan_is_not_completed(self, world: World) -> None:
        plan, _ = await world.fanned_out()
        completed = (await world.plan(plan.id)).complete(NOW)
        async with world.store.begin() as tx:
            await tx.save_failed_plan(plan.fail(PlanReason.SUPERSEDED, NOW))
            assert not await tx.complete_plan(completed, DOCUMENT)

    async def test_a_locked_plan_is_waited_for(self, world: World) -> None:
        plan = await world.computing()
        order: list[str] = []
        is_locked = asyncio.Event()

        async def first() -> None:
            async with world.store.begin() as tx:
                await tx.get_plan(plan.id, lock=True)
                is_locked.set()
                await tx.save_failed_plan(plan.fail(PlanReason.CANCELED, NOW))
                order.append("first")

        async def second() -> None:
            await is_locked.wait()
            async with world.store.begin() as tx:
                locked_plan = await tx.get_plan(plan.id, lock=True)
                order.append(f"second sees {locked_plan and locked_plan.status}")

        await asyncio.gather(first(), second())
        assert order == ["first", "second sees failed"]

    async def test_a_plan_uses_the_stored_inventory_and_the_deployed_version(
        self, world: World
    ) -> None:
        plan = await world.computing()
        environment, resource = world.environments[0], world.resources[0]
        deployed = Deployed(Version("v1", config=ODD_JSON), {"replicas": 2}, "h1:1")
        async with world.store.begin() as tx:
            await tx.record_deployed(
                world.deployment.id, environment.id, resource.id, deployed, NOW
            )
            inputs = await tx.get_plan_inputs(plan)
            inventory = await tx.get_inventory(world.workspace.id)
        assert inputs == PlanInputs(
            deployment=world.deployment,
            inventory=inventory,
            deployed={(environment.id, resource.id): deployed},
        )

    async def test_overdue_plans_are_sorted_by_age(self, world: World) -> None:
        late = await world.computing(at=NOW - 90 * MINUTE)
        later = await world.computing(at=NOW - 60 * MINUTE)
        await world.computing(at=NOW)
        async with world.store.begin() as tx:
            assert list(await tx.list_overdue_plans(NOW)) == [late, later]

    async def test_an_expired_plan_is_deleted_if_it_has_no_open_invocation(
        self, world: World
    ) -> None:
        plan, ids = await world.fanned_out()
        after = plan.expires_at + timedelta(seconds=1)
        async with world.store.begin() as tx:
            await tx.save_failed_plan(plan.fail(PlanReason.CANCELED, NOW))
            assert await tx.delete_expired(after) == 0
        for id in ids:
            await world.answer(id, SMALL)
        async with world.store.begin() as tx:
            assert await tx.delete_expired(plan.expires_at - MINUTE) == 0
            assert await tx.delete_expired(after) == 1
            assert await tx.get_plan(plan.id) is None

    async def test_plans_are_listed_in_pages_with_the_newest_first(self, world: World) -> None:
        plans = [await world.computing(at=NOW + (n // 2) * MINUTE) for n in range(5)]
        expected = sorted(plans, key=lambda plan: (plan.created_at, plan.id), reverse=True)
        workspace, deployment = world.workspace.id, world.deployment.id
        plan_ids: list[PlanId] = []
        async with world.store.begin() as tx:
            before = ""
            while page := await tx.list_plans(workspace, deployment, before, 2):
                plan_ids += [plan.id for plan in page]
                before = page[-1].id
        assert plan_ids == [plan.id for plan in expected]
