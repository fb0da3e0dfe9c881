"""Tests of overrides: they're part of their plan, and the log keeps them after it expires."""

from foretell.frozen import replace
from foretell.model.override import Override, OverrideRequirement, PlanOverride
from foretell.model.plan import Plan
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.server.store.overrides import OverrideRecord
from foretell.system.ids import new_id
from tests.support.store_contract.harness import (
    MINUTE,
    NOW,
    UNCHANGED,
    UNUSUAL_JSON,
    UNUSUAL_TEXT,
    StoreHarness,
    StoreTests,
)

DENIED = Verdict(
    "p",
    "r",
    VerdictStatus.DENIED,
    denials=(Denial(UNUSUAL_TEXT),),
    override_requirement=OverrideRequirement("admin", 2),
)


def _make_record(plan: Plan, by: str = "kim") -> OverrideRecord:
    return OverrideRecord(
        id=new_id(),
        workspace_id=plan.workspace_id,
        deployment_id=plan.deployment_id,
        plan_id=plan.id,
        token_id=new_id(),
        plan_override=PlanOverride(Override(by, UNUSUAL_TEXT, NOW), "p", "r"),
        subject=UNUSUAL_JSON,
    )


async def _insert_denied_plan(harness: StoreHarness) -> Plan:
    plan, ids = await harness.fan_out()
    for id in ids:
        assert await harness.save_results(id, UNCHANGED, [DENIED])
    return plan


class OverrideTests(StoreTests):
    async def test_every_way_to_read_a_plan_has_its_overrides(self, harness: StoreHarness) -> None:
        plan = await _insert_denied_plan(harness)
        plan_wide_override = _make_record(plan)
        async with harness.store.begin() as tx:
            first, *_ = await tx.get_first_round(plan.id)
            target_override = replace(
                _make_record(plan, by="lee"),
                plan_override=replace(plan_wide_override.plan_override, target_id=first.id),
            )
            await tx.insert_override(plan_wide_override)
            await tx.insert_override(target_override)
        async with harness.store.begin() as tx:
            assert {override.target_id for override in await tx.list_overrides(plan.id)} == {
                None,
                first.id,
            }
            report = await tx.get_report(plan.id)
        assert report is not None
        counts = {
            row.target.id: len(verdict.overrides)
            for row in report.targets
            for verdict in row.verdicts
        }
        assert counts == {id: 2 if id == first.id else 1 for id in counts}
        assert len(counts) == 4

    async def test_the_document_of_a_completed_plan_is_replaced_and_counted(
        self, harness: StoreHarness
    ) -> None:
        plan = await _insert_denied_plan(harness)
        async with harness.store.begin() as tx:
            assert not await tx.save_overridden_plan(plan, b'{"summary": null}')
        current = await harness.get_plan(plan.id)
        async with harness.store.begin() as tx:
            assert await tx.complete_plan(current.complete(NOW), b'{"summary": {"total": 4}}')
        async with harness.store.begin() as tx:
            assert await tx.save_overridden_plan(current, b'{"summary": {"total": 5}}')
            assert await tx.get_report_json(plan.id) == b'{"summary": {"total": 5}}'
        assert (current.overrides, (await harness.get_plan(plan.id)).overrides) == (0, 1)

    async def test_the_log_is_paginated_and_keeps_overrides_of_deleted_plans(
        self, harness: StoreHarness
    ) -> None:
        plan = await _insert_denied_plan(harness)
        records = []
        for minutes in range(3):
            record = _make_record(plan)
            override = replace(record.plan_override.override, at=NOW + minutes * MINUTE)
            records.append(
                replace(record, plan_override=replace(record.plan_override, override=override))
            )
        async with harness.store.begin() as tx:
            for record in records:
                await tx.insert_override(record)
            await tx.complete_plan((await harness.get_plan(plan.id)).complete(NOW), b"{}")
        async with harness.store.begin() as tx:
            assert await tx.delete_expired(plan.expires_at) == 1
        newest = records[::-1]
        async with harness.store.begin() as tx:
            page = list(await tx.list_override_log(harness.workspace.id, "", 2))
            next_page = list(await tx.list_override_log(harness.workspace.id, page[-1].id, 2))
            others = await tx.list_override_log(type(harness.workspace.id)(new_id()), "", 2)
        assert (page, next_page, list(others)) == (newest[:2], newest[2:], [])
