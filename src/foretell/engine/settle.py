"""Step 5: complete the plan after its last invocation.

An invocation is settled in its own transaction, and this step counts in a later one. In a single
transaction, two invocations that finish at the same time wouldn't see each other, and the plan
would compute forever.
"""

import asyncio
from dataclasses import replace

from foretell.domain.plan import Plan, PlanId, PlanStatus, make_supersede_key
from foretell.domain.summary import (
    PlanReport,
    PushChanges,
    compare_commits,
    compute_target_digests,
    update_commit_history,
)
from foretell.engine.plan_secrets import derive_plan_key, mask_saved_results
from foretell.engine.progress import make_progress_job
from foretell.formats.document import encode_report
from foretell.ports import Clock, Job, Step, Store, Tx


async def settle(store: Store, clock: Clock, key: bytes, plan_id: PlanId) -> None:
    """Complete the plan if it has its targets and no invocation is open.

    Masks secrets across targets first, even in a plan that was stopped. `key` is the
    installation's key.
    """
    async with store.begin() as tx:
        plan = await tx.get_plan(plan_id)
        if plan is None or plan.status is PlanStatus.COMPLETED or not plan.fanned_out_at:
            return
        if not await tx.has_open_invocations(plan_id):
            await _finish_plan(tx, clock, key, plan_id)
        elif plan.status is PlanStatus.COMPUTING:
            await tx.enqueue(make_progress_job(plan, clock.now()))


async def _finish_plan(tx: Tx, clock: Clock, key: bytes, plan_id: PlanId) -> None:
    # Each of the last invocations enqueues this step, but only one job should load all results.
    await tx.lock_results(plan_id)
    await mask_saved_results(tx, plan_id, derive_plan_key(key, plan_id))
    plan = await tx.get_plan(plan_id)
    if plan is None or plan.status is not PlanStatus.COMPUTING:
        return
    if await tx.has_open_invocations(plan_id):
        return  # masking has reopened invocations, to evaluate their rules again
    if await _save_completed_plan(tx, plan.complete(clock.now())):
        await tx.enqueue([Job(Step.REPORT, plan_id)])


async def _save_completed_plan(tx: Tx, plan: Plan) -> bool:
    """Save the completed plan with its JSON, which readers get unchanged."""
    report = await tx.get_report(plan.id)
    assert report is not None, "the plan was read in this transaction"
    push = await _compare_with_previous_commit(tx, plan, report)
    final = replace(report, status=plan.status, completed_at=plan.completed_at, push=push)
    return await tx.complete_plan(plan, await asyncio.to_thread(encode_report, final), push)


async def _compare_with_previous_commit(
    tx: Tx, plan: Plan, report: PlanReport
) -> PushChanges | None:
    """Compare with the previous plan of the pull request, if that planned another commit."""
    key = make_supersede_key(plan.deployment_id, plan.request)
    if key is None or plan.request.github is None:
        return None
    commit = compute_target_digests(plan.request.github.sha, report.targets)
    commits = update_commit_history(await tx.list_planned_commits(key), commit)
    await tx.save_planned_commits(key, plan.deployment_id, commits)
    return compare_commits(commits)
