"""Create, finish, supersede and prune the plans of one target, and describe its next Job.

Sequences of plans are sorted newest first.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from foretell.operator.decisions.decision import REMEDIATION, Decision, Snapshot
from foretell.operator.decisions.exports import ExportsMode
from foretell.operator.decisions.history import FinishedJob, JobOperation, Outcome, RunnerJob
from foretell.operator.decisions.names import TargetRef
from foretell.operator.decisions.plan import ApprovalReason, PlanPhase, TerraformPlan

PLAN_HISTORY_LIMIT: Final = 10
_FINAL_PHASES: Final = {
    Outcome.SUCCEEDED: PlanPhase.APPLIED,
    Outcome.PLAN_CHANGED: PlanPhase.FAILED,
}


def find_unfinished_plan(plans: Sequence[TerraformPlan]) -> TerraformPlan | None:
    """Return the newest plan that is Pending or Approved."""
    return next((plan for plan in plans if not plan.is_finished), None)


def supersede(plan: TerraformPlan) -> TerraformPlan:
    """Return the plan as Superseded, unless it's finished."""
    return plan if plan.is_finished else replace(plan, phase_label=PlanPhase.SUPERSEDED)


def sync_plans(
    target: TargetRef, plans: Sequence[TerraformPlan], run: FinishedJob | None, *, is_manual: bool
) -> list[TerraformPlan]:
    """Return the plans with their phases updated for approvals and for `run`. Idempotent.

    If `run` produced a plan that needs approval, that plan comes first. All unfinished plans except
    the newest are superseded.
    """
    synced = [replace(plan, phase_label=_find_phase_after_run(plan, run)) for plan in plans]
    if run and (reason := _find_approval_reason(run, plans, is_manual)):
        name = target.make_plan_name(run.job.name, run.plan_hash)
        if all(plan.name != name for plan in plans):
            inputs_hash = run.job.approval_hash or run.job.inputs_hash
            synced.insert(0, TerraformPlan(name, reason, run.plan_hash, inputs_hash, run.summary))
        # Move this run's plan to the front. If it already existed, it can be behind an older plan
        # that was created in the same second.
        synced.sort(key=lambda plan: plan.name != name)
    kept_plan = find_unfinished_plan(synced)
    return [plan if plan is kept_plan else supersede(plan) for plan in synced]


def _find_phase_after_run(plan: TerraformPlan, run: FinishedJob | None) -> PlanPhase:
    if run and run.job.plan == plan.name and plan.phase is PlanPhase.APPROVED:
        return _FINAL_PHASES.get(run.outcome, PlanPhase.APPROVED)
    return plan.phase


def _find_approval_reason(
    run: FinishedJob, plans: Sequence[TerraformPlan], is_manual: bool
) -> ApprovalReason | None:
    """Return why the plan that `run` produced needs an approval, or None if it needs none."""
    if not run.has_planned_changes:
        return None
    match run.job.operation, run.outcome:
        case JobOperation.PLAN, Outcome.SUCCEEDED:
            return ApprovalReason.MANUAL
        case JobOperation.APPLY, Outcome.BLOCKED:
            return (
                ApprovalReason.EXPORTS_CHANGE
                if run.job.approval_hash
                else ApprovalReason.DESTRUCTIVE
            )
        case JobOperation.APPLY, Outcome.PLAN_CHANGED:
            approved_plan = next((plan for plan in plans if plan.name == run.job.plan), None)
            needs_approval = (
                approved_plan.reason is ApprovalReason.MANUAL if approved_plan else is_manual
            )
            return ApprovalReason.MANUAL if needs_approval else None
        case _:
            return None


def find_supersede_reason(snapshot: Snapshot, decision: Decision) -> str:
    """Return why the pending or approved plan must be superseded, or "" to keep it."""
    plan = snapshot.plan
    if plan is None or not decision.inputs_compared or decision.plan == plan.name:
        return ""
    if plan.reason is ApprovalReason.EXPORTS_CHANGE:
        if snapshot.exports is None or snapshot.exports_mode is ExportsMode.UNCHANGED:
            return "the change of the cluster's exports was withdrawn"
        is_current = plan.inputs_hash == snapshot.exports.approval_hash
        return "" if is_current else "the cluster's exports or the pool's inputs changed again"
    if (plan.reason is ApprovalReason.MANUAL) != snapshot.is_manual:
        return f"applyPolicy is {'Manual now' if snapshot.is_manual else 'no longer Manual'}"
    if plan.inputs_hash != snapshot.next_inputs_hash:
        return "the inputs changed"
    return "no apply of its inputs is due anymore"  # for example, the drift is gone


def select_plans_to_prune(plans: Sequence[TerraformPlan]) -> list[TerraformPlan]:
    """Return the finished plans except the 10 newest."""
    return [plan for plan in plans if plan.is_finished][PLAN_HISTORY_LIMIT:]


def make_job(target: TargetRef, snapshot: Snapshot, decision: Decision) -> RunnerJob | None:
    """Return the Job that the decision starts, or None if the decision is to wait."""
    if decision.operation is None:
        return None
    history, inputs_hash = snapshot.history, snapshot.next_inputs_hash
    attempt, is_held = history.attempt + 1, snapshot.exports_mode is ExportsMode.HELD
    name = target.make_job_name(decision.operation, attempt, inputs_hash)
    job = RunnerJob(name, decision.operation, attempt, inputs_hash, is_held=is_held)
    if decision.operation is not JobOperation.APPLY:
        return job
    exports_hash = snapshot.exports.hash if snapshot.exports else ""
    return replace(
        job,
        plan=decision.plan,
        expect_plan=decision.expect_plan,
        allow_deletes_hash=decision.allow_deletes_hash,
        is_remediation=decision.reason == REMEDIATION,
        exports_hash=history.applied.exports_hash if history.applied and is_held else exports_hash,
        approval_hash=snapshot.approval_hash,
    )
