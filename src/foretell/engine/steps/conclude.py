"""Step 4b: finish the plan of a whole repository, after the workers have run its first round.

`planning/commit.py` says what that takes. It runs in this worker's memory, with no transaction
open, and one transaction then saves it all. So if the worker dies, the next one simply starts
again.
"""

import asyncio
from dataclasses import replace
from datetime import datetime

from foretell.engine.plans.completion import give_up_at_deadline, save_completed_plan
from foretell.engine.plans.repository_plan import (
    ConcludedCommit,
    FirstRound,
    RepositorySteps,
    split_by_deployment,
)
from foretell.engine.store.interface import Store, Tx
from foretell.errors import AgentRejected, InvalidRequest, MachineFailure
from foretell.model.plan import PlanId, PlanReason, PlanStatus, TargetId
from foretell.system.clock import Clock
from foretell.text.wording import join_names

_STATUS_POLL_SECONDS = 2


async def conclude(
    store: Store, clock: Clock, repository: RepositorySteps, plan_id: PlanId
) -> None:
    """Run the later rounds of a plan, save their targets, and complete it. Idempotent."""
    async with give_up_at_deadline(store, clock, plan_id):
        first_round = await _load_first_round(store, plan_id)
        if first_round is None:
            return
        concluded, failure = None, ""
        try:
            concluded = await _conclude_unless_stopped(store, repository, first_round)
        except (InvalidRequest, AgentRejected, MachineFailure) as error:
            failure = error.message
        async with store.begin() as tx:
            plan = await tx.get_plan(plan_id, lock=True)
            if plan is None or plan.status is not PlanStatus.COMPUTING:
                return  # it was stopped, or another worker was faster
            if concluded:
                await _save(tx, first_round, concluded, clock.now())
            else:
                await tx.save_failed_plan(plan.fail(PlanReason.INTERNAL, clock.now(), failure))


async def _load_first_round(store: Store, plan_id: PlanId) -> FirstRound | None:
    async with store.begin() as tx:
        plan = await tx.get_plan(plan_id)
        if plan is None or plan.status is not PlanStatus.COMPUTING:
            return None
        record = await tx.get_repository_record(plan_id)
        report = await tx.get_report(plan_id)
        if record is None or report is None:
            return None
        reports = split_by_deployment(replace(report, status=PlanStatus.COMPLETED), record)
        return FirstRound(plan, await tx.get_plan_inputs(plan), record, reports)


async def _conclude_unless_stopped(
    store: Store, repository: RepositorySteps, first_round: FirstRound
) -> ConcludedCommit | None:
    """Return None once the plan has ended, so that a newer push doesn't wait for old renders."""
    task = asyncio.create_task(repository.conclude(first_round))
    try:
        while True:
            await asyncio.wait({task}, timeout=_STATUS_POLL_SECONDS)
            if task.done():
                return task.result()
            async with store.begin() as tx:
                plan = await tx.get_plan(first_round.plan.id)
            if plan is None or plan.status is not PlanStatus.COMPUTING:
                return None
    finally:
        task.cancel()
        await asyncio.wait({task})


async def _save(tx: Tx, first_round: FirstRound, concluded: ConcludedCommit, now: datetime) -> None:
    """Save how the commit's report differs from the first round, and complete the plan."""
    plan, report = first_round.plan, concluded.report
    first_ids = set[TargetId]()
    for deployment in first_round.reports:
        first_ids.update(rollup.target.id for rollup in deployment.targets)
    added = []
    for deployment in report.plans:
        for rollup in deployment.targets:
            if rollup.target.id not in first_ids:
                added.append(replace(rollup.target, deployment=deployment.deployment_slug))
    await tx.mark_replaced(first_ids - {rollup.target.id for rollup in report.targets})
    await tx.insert_later_targets(plan, added, concluded.invocations, now)

    record = replace(
        first_round.record,
        deployments={item.deployment_slug: item.deployment_name for item in report.plans},
        ambiguities=report.ambiguities,
        suggestions=report.suggestions,
        inventory_changes=report.inventory_changes,
        files=report.files,
    )
    await tx.save_repository_record(plan.id, record)
    if paths := [file.path for file in report.uncovered_files]:
        plan = replace(plan, message=f"changed, but not covered: {join_names(paths)}")
    await save_completed_plan(tx, plan.complete(now))
