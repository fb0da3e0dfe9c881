"""Step 4b: handle the changed files that no target has read, and complete the plan.

With the server's own inventory, they're only listed (see `server/plans/unread_files.py`).

The plan of a whole repository has rounds. In the *first round*, workers planned the known targets.
Later rounds check for reverts, and render the unread files (see `planning/commit.py`). They can add
targets, replace those of the first round, and amend their findings.

The later rounds run in memory, with no transaction open, and one transaction saves their results.
If the worker dies, the next one starts again.
"""

from datetime import datetime

from foretell.errors import AgentRejected, InvalidRequest, MachineFailure
from foretell.frozen import replace
from foretell.model.plan import Plan, PlanId, PlanStatus, UnreadFile
from foretell.server.plans.completion import give_up_at_deadline, save_completed_plan
from foretell.server.plans.interruption import interrupt_when_ended
from foretell.server.plans.outages import fail_plan
from foretell.server.plans.outdated import lock_refreshed_plans
from foretell.server.plans.repository_plan import split_by_deployment
from foretell.server.plans.repository_planner import ConcludedCommit, FirstRound, RepositoryPlanner
from foretell.server.plans.unread_files import UnreadFileFinder
from foretell.server.plans.waits import COMPLETION, report_waits
from foretell.server.store.postgres import Store, Tx
from foretell.system.cancellation import Interrupted
from foretell.system.clock import Clock
from foretell.text.wording import join_names


async def conclude(
    store: Store,
    clock: Clock,
    plan_id: PlanId,
    *,
    repository: RepositoryPlanner | None,
    files: UnreadFileFinder,
) -> None:
    """Save a plan's unread files or its later rounds, and complete it. Idempotent."""
    async with give_up_at_deadline(store, clock, plan_id):
        async with store.begin() as tx:
            plan = await tx.get_plan(plan_id)
            if plan is None or plan.status is not PlanStatus.COMPUTING:
                return
            first_round = await _load_first_round(tx, plan)

        concluded = None
        failure = None
        unread_files: tuple[UnreadFile, ...] = ()
        try:
            async with (
                report_waits(store, clock, plan_id, COMPLETION),
                interrupt_when_ended(store, plan_id),
            ):
                if first_round:
                    assert repository, "it has planned the first round"
                    concluded = await repository.conclude(first_round)
                else:
                    unread_files = await files.find(plan)
        except Interrupted:
            return
        except (InvalidRequest, AgentRejected, MachineFailure) as error:
            failure = error

        async with store.begin() as tx:
            # Other steps lock the oldest plan first. The opposite order would deadlock with them.
            await lock_refreshed_plans(tx, plan)

            # Check again under the lock: the plan may have been stopped in the meantime, or a
            # duplicate of this job may have saved its own targets.
            plan = await tx.get_plan(plan_id, lock=True)
            if plan is None or plan.status is not PlanStatus.COMPUTING:
                return
            if failure:
                await fail_plan(tx, plan, failure, message=failure.message, now=clock.now())
            elif first_round and concluded:
                await _save(tx, first_round, concluded, clock.now())
            else:
                plan = replace(plan, unread_files=unread_files)
                await save_completed_plan(tx, plan.complete(clock.now()))


async def _load_first_round(tx: Tx, plan: Plan) -> FirstRound | None:
    """Return None unless the plan is for a whole repository."""
    record = await tx.get_repository_record(plan.id)
    report = await tx.get_report(plan.id) if record else None
    if record is None or report is None:
        return None

    # The stored plan is still computing, but its first round is complete.
    reports = split_by_deployment(replace(report, status=PlanStatus.COMPLETED), record)
    return FirstRound(plan, await tx.get_plan_inputs(plan), record, reports)


async def _save(tx: Tx, first_round: FirstRound, concluded: ConcludedCommit, now: datetime) -> None:
    """Save how the commit's report differs from the first round, and complete the plan."""
    plan = first_round.plan
    commit_report = concluded.report
    first_targets = {one.target.id: one for old in first_round.reports for one in old.targets}
    added_targets = [
        replace(rollup.target, deployment=plan_report.deployment_slug)
        for plan_report in commit_report.plans
        for rollup in plan_report.targets
        if rollup.target.id not in first_targets
    ]

    final_ids = {rollup.target.id for rollup in commit_report.targets}
    await tx.mark_replaced(first_targets.keys() - final_ids)
    await tx.insert_later_targets(plan, added_targets, concluded.invocations, now)
    for rollup in commit_report.targets:
        if first_targets.get(rollup.target.id, rollup).findings != rollup.findings:
            await tx.amend_findings(rollup.target, now)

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
