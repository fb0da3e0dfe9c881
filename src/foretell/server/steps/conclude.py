"""Step 4b: run the later rounds of a whole repository's plan, and complete it.

In the *first round*, workers planned the known targets. Later rounds check for reverts, and render
the changed files that no target has read (see `planning/commit.py`). They can add targets, and
replace those of the first round.

The later rounds run in memory, with no transaction open, and one transaction saves their results.
If the worker dies, the next one starts again.
"""

import asyncio
from datetime import datetime

from foretell.errors import AgentRejected, InvalidRequest, MachineFailure
from foretell.frozen import replace
from foretell.model.plan import PlanId, PlanStatus
from foretell.server.plans.completion import give_up_at_deadline, save_completed_plan
from foretell.server.plans.outages import fail_plan
from foretell.server.plans.outdated import lock_refreshed_plans
from foretell.server.plans.repository_plan import split_by_deployment
from foretell.server.plans.repository_planner import ConcludedCommit, FirstRound, RepositoryPlanner
from foretell.server.plans.waits import COMPLETION, report_waits
from foretell.server.store.postgres import Store, Tx
from foretell.system.clock import Clock
from foretell.text.wording import join_names

_STATUS_POLL_SECONDS = 2


async def conclude(
    store: Store, clock: Clock, repository: RepositoryPlanner, plan_id: PlanId
) -> None:
    """Run the later rounds of a plan, save their targets, and complete it. Idempotent."""
    async with give_up_at_deadline(store, clock, plan_id):
        first_round = await _load_first_round(store, plan_id)
        if first_round is None:
            return

        concluded = None
        failure = None
        try:
            async with report_waits(store, clock, plan_id, COMPLETION):
                concluded = await _conclude_unless_stopped(store, repository, first_round)
        except (InvalidRequest, AgentRejected, MachineFailure) as error:
            failure = error

        async with store.begin() as tx:
            # Other steps lock the oldest plan first. The opposite order would deadlock with them.
            await lock_refreshed_plans(tx, first_round.plan)

            # Check again under the lock: the plan may have been stopped in the meantime, or a
            # duplicate of this job may have saved its own targets.
            plan = await tx.get_plan(plan_id, lock=True)
            if plan is None or plan.status is not PlanStatus.COMPUTING:
                return
            if concluded:
                await _save(tx, first_round, concluded, clock.now())
            elif failure:
                await fail_plan(tx, plan, failure, message=failure.message, now=clock.now())


async def _load_first_round(store: Store, plan_id: PlanId) -> FirstRound | None:
    async with store.begin() as tx:
        plan = await tx.get_plan(plan_id)
        if plan is None or plan.status is not PlanStatus.COMPUTING:
            return None
        record = await tx.get_repository_record(plan_id)
        report = await tx.get_report(plan_id)
        if record is None or report is None:
            return None

        # The stored plan is still computing, but its first round is complete.
        reports = split_by_deployment(replace(report, status=PlanStatus.COMPLETED), record)
        return FirstRound(plan, await tx.get_plan_inputs(plan), record, reports)


async def _conclude_unless_stopped(
    store: Store, repository: RepositoryPlanner, first_round: FirstRound
) -> ConcludedCommit | None:
    """Run the later rounds. If the plan ends meanwhile, cancel them and return None.

    Canceling frees the worker, so that a newer push doesn't wait for outdated renders.
    """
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
    plan = first_round.plan
    commit_report = concluded.report
    first_round_ids = {rollup.target.id for old in first_round.reports for rollup in old.targets}
    added_targets = [
        replace(rollup.target, deployment=plan_report.deployment_slug)
        for plan_report in commit_report.plans
        for rollup in plan_report.targets
        if rollup.target.id not in first_round_ids
    ]

    final_ids = {rollup.target.id for rollup in commit_report.targets}
    await tx.mark_replaced(first_round_ids - final_ids)
    await tx.insert_later_targets(plan, added_targets, concluded.invocations, now)

    record = replace(
        first_round.record,
        deployments={
            plan_report.deployment_slug: plan_report.deployment_name
            for plan_report in commit_report.plans
        },
        ambiguities=commit_report.ambiguities,
        inventory_changes=commit_report.inventory_changes,
        files=commit_report.files,
        entry_problems=commit_report.entry_problems,
    )
    await tx.save_repository_record(plan.id, record)

    if paths := [file.path for file in commit_report.uncovered_files]:
        plan = replace(plan, message=f"changed, but not covered: {join_names(paths)}")
    await save_completed_plan(tx, plan.complete(now))
