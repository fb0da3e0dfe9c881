"""Choose the next operation of a target."""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final

from foretell.operator.decisions.exports import Exports, ExportsMode, choose_exports_mode
from foretell.operator.decisions.history import History, JobOperation, Outcome
from foretell.operator.decisions.plan import ApprovalReason, TerraformPlan
from foretell.terraform.plan.hash import EMPTY_HASH

MINUTE: Final = timedelta(minutes=1)
MAX_DELAY: Final = 10 * MINUTE
REMEDIATION: Final = "DriftRemediation"
"""The reason for an apply that corrects drift."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A target's spec, Terraform state and Job history, as observed by one reconcile."""

    now: datetime
    inputs_hash: str
    """The hash of the desired inputs, or "" if they can't be built."""
    state_hash: str | None
    """The inputs hash of the Terraform state: "" if it has none, None if there is no state."""
    history: History = field(default_factory=History)
    plan: TerraformPlan | None = None
    """The pending or approved plan."""
    exports: Exports | None = None
    """Set for a machine pool, None for a cluster."""
    is_manual: bool = False
    """Whether `applyPolicy` is Manual, so that every change needs an approval."""
    is_paused: bool = False
    is_deleting: bool = False
    should_retain: bool = False
    should_restore: bool = False
    """Whether to restore the Terraform state, as Cluster API Provider Terraform can.

    Foretell's operator can't restore a state, so it never sets this.
    """
    should_remediate: bool = False
    drift_interval: timedelta = timedelta(0)
    """0 turns drift checks off."""
    refresh_interval: timedelta = timedelta(0)
    """0 turns refreshes off."""
    failed_jobs_limit: int = 3

    @property
    def exports_mode(self) -> ExportsMode:
        if self.exports is None:
            return ExportsMode.UNCHANGED
        return choose_exports_mode(self.exports, self.history, self.plan, self.state_hash or "")

    @property
    def next_inputs_hash(self) -> str:
        """The hash of the inputs that the next Job gets."""
        if self.exports and self.exports_mode is ExportsMode.HELD:
            return self.exports.held_inputs_hash
        return self.inputs_hash

    @property
    def approval_hash(self) -> str:
        """The hash to approve if a pool's next apply deletes resources, or "" if none is needed."""
        needs_approval = self.exports_mode in (ExportsMode.NEW, ExportsMode.NEW_WITHOUT_FALLBACK)
        return self.exports.approval_hash if self.exports and needs_approval else ""

    @property
    def is_state_lost(self) -> bool:
        """Whether the state is missing although an apply has succeeded."""
        return self.state_hash is None and self.history.applied is not None


@dataclass(frozen=True, slots=True)
class Decision:
    """A Job to start, or the time to wait. `plan` names a TerraformPlan that is still needed."""

    reason: str
    operation: JobOperation | None = None
    requeue_after: timedelta = MINUTE
    plan: str = ""
    expect_plan: str = ""
    """If set, the Job applies only a plan with this hash."""
    allow_deletes_hash: str = ""
    """The hash of the inputs for which deletions were approved."""
    removes_finalizer: bool = False
    inputs_compared: bool = True
    """Whether the inputs were compared with the state. If not, no plan is superseded or pruned."""


def decide(snapshot: Snapshot) -> Decision:
    """Return the operation to start for a target, or how long to wait."""
    if decision := _decide_special_cases(snapshot):
        return replace(decision, inputs_compared=False)
    reason = find_apply_reason(snapshot)
    if not reason:
        return _schedule_drift_check_or_refresh(
            snapshot, Decision("UpToDate", requeue_after=MAX_DELAY)
        )
    if snapshot.is_manual and snapshot.state_hash is not None:
        decision = _decide_manual_apply(snapshot, reason)
    else:
        decision = _decide_automatic_apply(snapshot, reason)
    # While the apply waits, check for drift only if the inputs are unchanged. Otherwise, the check
    # would report the unapplied change as drift.
    if decision.operation is None and snapshot.next_inputs_hash == snapshot.state_hash:
        return _schedule_drift_check_or_refresh(snapshot, decision)
    return _back_off(snapshot, decision)


def find_apply_reason(snapshot: Snapshot) -> str:
    """Return why the target needs an apply, or "" if it needs none."""
    history = snapshot.history
    has_attempts_left = history.remediation_failures < max(snapshot.failed_jobs_limit, 1)
    reasons = {
        "NoState": snapshot.state_hash is None,
        "StateWithoutInputsHash": not snapshot.state_hash,
        "InputsChanged": snapshot.next_inputs_hash != snapshot.state_hash,
        "LastApplyFailed": history.needs_retry,
        REMEDIATION: snapshot.should_remediate and history.has_drift and has_attempts_left,
    }
    return next((reason for reason, is_true in reasons.items() if is_true), "")


def compute_retry_delay(failure_count: int, failed_jobs_limit: int) -> timedelta:
    """Return an exponential backoff, or `MAX_DELAY` once a nonzero failure limit is reached."""
    if 0 < failed_jobs_limit <= failure_count:
        return MAX_DELAY
    return min(MINUTE * 2.0 ** min(failure_count - 1, 4), MAX_DELAY)


def _decide_special_cases(snapshot: Snapshot) -> Decision | None:
    """Return the decision for a busy, paused, deleted or broken target, or None."""
    deleting, run = snapshot.is_deleting, snapshot.history.last_run
    has_succeeded = run and run.outcome is Outcome.SUCCEEDED
    is_destroyed = run and has_succeeded and run.job.operation is JobOperation.DESTROY
    cases = (
        (snapshot.history.active, Decision("JobActive")),
        (snapshot.is_paused, Decision("Paused", requeue_after=MAX_DELAY)),
        (deleting and snapshot.should_retain, Decision("Retained", removes_finalizer=True)),
        (deleting and is_destroyed, Decision("Destroyed", removes_finalizer=True)),
        (snapshot.should_restore, Decision("RestoreRequested", JobOperation.RESTORE)),
        # An apply without a state would create all resources again, without waiting for approval.
        (snapshot.is_state_lost, Decision("StateLost")),
        (deleting and snapshot.state_hash is None, Decision("NoState", removes_finalizer=True)),
        (deleting, _back_off(snapshot, Decision("Deleting", JobOperation.DESTROY))),
        (not snapshot.inputs_hash, Decision("InputsUnavailable")),
    )
    return next((decision for condition, decision in cases if condition), None)


def _decide_manual_apply(snapshot: Snapshot, apply_reason: str) -> Decision:
    """Decide whether to plan, wait or apply when every change needs an approval."""
    plan = snapshot.plan
    # If the plan of these inputs had no changes, there is nothing to approve.
    if snapshot.history.empty_plan_inputs_hash == snapshot.next_inputs_hash:
        return Decision(apply_reason, JobOperation.APPLY, expect_plan=EMPTY_HASH)
    if (
        plan
        and plan.reason is ApprovalReason.MANUAL
        and plan.inputs_hash == snapshot.next_inputs_hash
    ):
        return _decide_apply_or_wait(plan, apply_reason, "PlanAwaitingApproval")
    return Decision(apply_reason, JobOperation.PLAN)


def _decide_automatic_apply(snapshot: Snapshot, apply_reason: str) -> Decision:
    """Decide whether to wait or apply when only destructive changes need an approval."""
    plan = snapshot.plan
    if snapshot.exports:
        plan_reason, inputs_hash = ApprovalReason.EXPORTS_CHANGE, snapshot.approval_hash
    else:
        plan_reason, inputs_hash = ApprovalReason.DESTRUCTIVE, snapshot.next_inputs_hash
    if plan and plan.reason is plan_reason and plan.inputs_hash == inputs_hash:
        return _decide_apply_or_wait(plan, apply_reason, "DestructivePlanBlocked")
    run = snapshot.history.stopped_apply
    if run and is_blocked_without_plan(snapshot):
        retry_in = run.finished_at + MAX_DELAY - snapshot.now
        if retry_in > timedelta(0):
            return Decision("DestructivePlanBlocked", requeue_after=retry_in)
    return Decision(apply_reason, JobOperation.APPLY)


def is_blocked_without_plan(snapshot: Snapshot) -> bool:
    """Return whether an apply of the current inputs was blocked but reported no plan to approve."""
    run = snapshot.history.stopped_apply
    if run is None or run.outcome is not Outcome.BLOCKED or run.has_planned_changes:
        return False
    if snapshot.exports_mode is ExportsMode.NEW_WITHOUT_FALLBACK and run.job.approval_hash:
        return run.job.approval_hash == snapshot.approval_hash
    return run.job.inputs_hash == snapshot.next_inputs_hash


def _decide_apply_or_wait(plan: TerraformPlan, apply_reason: str, wait_reason: str) -> Decision:
    if not plan.approved_by:
        return Decision(wait_reason, requeue_after=MAX_DELAY, plan=plan.name)
    apply = Decision(apply_reason, JobOperation.APPLY, plan=plan.name)
    if plan.reason is ApprovalReason.EXPORTS_CHANGE:
        # A pool's plan hash changes whenever its bootstrap data rotates. So the approval refers to
        # the hash of the pool's other inputs, not to the plan hash.
        return replace(apply, allow_deletes_hash=plan.inputs_hash)
    return replace(apply, expect_plan=plan.plan_hash)


def _schedule_drift_check_or_refresh(snapshot: Snapshot, fallback: Decision) -> Decision:
    """Return the decision to run a drift check or refresh, if one is due.

    Otherwise return `fallback`, but requeue no later than the next check or refresh. If one is due
    but failed recently, the decision can be a backoff instead.
    """
    history, decisions = snapshot.history, []
    for reason, operation, interval, last_at in (
        ("DriftCheckDue", JobOperation.DRIFT, snapshot.drift_interval, history.drift_checked_at),
        ("RefreshDue", JobOperation.REFRESH, snapshot.refresh_interval, history.refreshed_at),
    ):
        if not interval:
            continue
        if last_at and (due_in := last_at + interval - snapshot.now) > timedelta(0):
            decision = replace(fallback, requeue_after=min(fallback.requeue_after, due_in))
        else:
            decision = _back_off(snapshot, Decision(reason, operation, plan=fallback.plan))
        if decision.operation:
            return decision
        decisions.append(decision)
    return min(decisions, key=lambda decision: decision.requeue_after, default=fallback)


def _back_off(snapshot: Snapshot, decision: Decision) -> Decision:
    """Return a decision to wait if the operation failed recently, else `decision` unchanged."""
    if decision.operation and (failures := snapshot.history.failures.get(decision.operation)):
        delay = compute_retry_delay(failures.count, snapshot.failed_jobs_limit)
        retry_at = failures.last_at + delay
        if retry_at > snapshot.now:
            return Decision("Backoff", requeue_after=retry_at - snapshot.now, plan=decision.plan)
    return decision
