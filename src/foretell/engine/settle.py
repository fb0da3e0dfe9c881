"""Step 4: complete the plan after its last invocation has settled.

This step looks for unfinished invocations in its own transaction, after the one that saved an
invocation's result. If one transaction did both, two invocations that finish at the same time could
each see the other as unfinished, and the plan would never complete.
"""

import asyncio
from dataclasses import replace

from foretell.engine.progress import make_progress_job
from foretell.engine.repository_plan import DeploymentReader, split_by_deployment
from foretell.engine.store.interface import Store, Tx
from foretell.engine.store.rows import Job, Step
from foretell.errors import AgentRejected, InvalidRequest, MachineFailure, Unavailable
from foretell.model.commit import Coverage
from foretell.model.plan import Plan, PlanId, PlanReason, PlanStatus, make_supersede_key
from foretell.model.summary import (
    PlanReport,
    PushChanges,
    compare_commits,
    compute_target_digests,
    update_commit_history,
)
from foretell.report.document import encode_report
from foretell.system.clock import Clock
from foretell.text.wording import join_names


async def settle(
    store: Store, clock: Clock, plan_id: PlanId, reader: DeploymentReader | None = None
) -> None:
    """Complete the plan if all its invocations are settled. Otherwise, schedule a progress report.

    Errors propagate, so that the queue retries. After the deadline, an error fails the plan
    instead, unless the database was unavailable.
    """
    try:
        await _complete_or_report_progress(store, clock, plan_id, reader)
    except Unavailable:
        raise
    except Exception as error:
        async with store.begin() as tx:
            has_failed = await _fail_if_overdue(tx, clock, plan_id, error)
        if not has_failed:
            raise


async def _fail_if_overdue(tx: Tx, clock: Clock, plan_id: PlanId, error: Exception) -> bool:
    """Fail the plan and return True if it's past its deadline and all invocations are settled."""
    plan, now = await tx.get_plan(plan_id, lock=True), clock.now()
    if plan is None or plan.status is not PlanStatus.COMPUTING:
        return False
    if now < plan.deadline_at or await tx.has_unsettled_invocations(plan_id):
        return False
    # Report only the type, because the error's text may contain secrets.
    message = f"completing the plan kept failing until the deadline: {type(error).__name__}"
    await tx.save_failed_plan(plan.fail(PlanReason.INTERNAL, now, message))
    return True


async def _complete_or_report_progress(
    store: Store, clock: Clock, plan_id: PlanId, reader: DeploymentReader | None
) -> None:
    async with store.begin() as tx:
        plan = await tx.get_plan(plan_id)
        if plan is None or plan.status is not PlanStatus.COMPUTING or not plan.fanned_out_at:
            return
        if await tx.has_unsettled_invocations(plan_id):
            await tx.enqueue(make_progress_job(plan, clock.now()))
            return
        # Several jobs can get here at the same time, but only one should load all results.
        await tx.lock_results(plan_id)
        plan = await tx.get_plan(plan_id)
        if plan is None or plan.status is not PlanStatus.COMPUTING:
            return
        try:
            if reader and plan.request.webhook.pull_request_key:
                plan = await _save_changed_files(tx, plan, reader)
        except (InvalidRequest, AgentRejected, MachineFailure) as error:
            await tx.save_failed_plan(plan.fail(PlanReason.INTERNAL, clock.now(), error.message))
        else:
            await _save_completed_plan(tx, plan.complete(clock.now()))


async def _save_changed_files(tx: Tx, plan: Plan, reader: DeploymentReader) -> Plan:
    """If the plan is for a whole repository, save which targets read each changed file.

    Returns the plan, with a warning for its own page if files aren't covered.
    """
    findings = await tx.get_repository_findings(plan.id)
    report = findings and await tx.get_report(plan.id)
    if not (findings and report):
        return plan
    reports = split_by_deployment(report, findings)
    policies = await tx.list_policies(plan.workspace_id)
    files = await reader.account_for_files(plan, findings, reports, policies)
    await tx.save_repository_findings(plan.id, replace(findings, files=files))
    paths = [file.path for file in files if file.coverage is Coverage.NOT_COVERED]
    return (
        replace(plan, message=f"changed, but not covered: {join_names(paths)}") if paths else plan
    )


async def _save_completed_plan(tx: Tx, plan: Plan) -> None:
    """Save the completed plan with its report as JSON, and enqueue the job that publishes it."""
    report = await tx.get_report(plan.id)
    assert report is not None, "the plan was read in this transaction"
    push_changes = await _compare_with_previous_commit(tx, plan, report)
    report = replace(
        report,
        status=plan.status,
        completed_at=plan.completed_at,
        message=plan.message,
        push=push_changes,
    )
    report_json = await asyncio.to_thread(encode_report, report)
    if await tx.complete_plan(plan, report_json, push_changes):
        await tx.enqueue([Job(Step.REPORT, plan.id)])


async def _compare_with_previous_commit(
    tx: Tx, plan: Plan, report: PlanReport
) -> PushChanges | None:
    """Save the digests of the plan's targets, and compare them with the previous commit's.

    Returns None if the plan has no pull request, or if no other commit has been planned.
    """
    supersede_key = make_supersede_key(plan.deployment_id, plan.request)
    if supersede_key is None or plan.request.github is None:
        return None
    planned_commit = compute_target_digests(plan.request.github.sha, report.targets)
    commits = update_commit_history(await tx.list_planned_commits(supersede_key), planned_commit)
    await tx.save_planned_commits(supersede_key, plan.deployment_id, commits)
    return compare_commits(commits)
