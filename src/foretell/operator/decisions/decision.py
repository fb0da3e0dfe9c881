"""Choose the next Job of a target, or how long to wait.

A target needs an apply when, for example, the hash of its *inputs* (the Terraform module's image
and variables) differs from the hash that the last apply stored with the Terraform state. Whether
the apply needs an approval depends on `spec.applyPolicy`:

    Manual:     plan Job -> TerraformPlan -> approval -> apply Job
    Automatic:  apply Job. If it would delete or replace resources, it stops ("is blocked"):
                apply Job -> TerraformPlan -> approval -> apply Job

Invariant: an approval is only used for the inputs and the `ApprovalReason` that it was given for.
The Job gets the approved hash (`expect_plan` or `allow_deletes_hash`), and verifies it before it
applies anything.

Even under Manual, these need no approval: the first apply, an apply whose plan is empty, and the
destroy of a deleted target. Under Automatic, a pool needs one only if its cluster's exports may
have changed (see `exports.py`).
"""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final

from foretell.frozen import Frozen, replace
from foretell.operator.decisions.exports import Exports, ExportsMode, choose_exports_mode
from foretell.operator.decisions.history import History, JobOperation, Outcome
from foretell.operator.decisions.plan import ApprovalReason, TerraformPlan
from foretell.terraform.plan.hash import EMPTY_HASH

MINUTE: Final = timedelta(minutes=1)
MAX_DELAY: Final = 10 * MINUTE
"""The longest wait between two reconciles, and between two attempts of a Job."""

_MAX_DOUBLINGS: Final = 4
"""A delay of one minute exceeds `MAX_DELAY` after doubling this many times."""


class ApplyReason(StrEnum):
    """Why a target needs an apply."""

    NO_STATE = "NoState"
    STATE_WITHOUT_HASH = "StateWithoutInputsHash"
    INPUTS_CHANGED = "InputsChanged"
    LAST_APPLY_FAILED = "LastApplyFailed"
    DRIFT = "DriftRemediation"


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A target's spec, Terraform state and Job history, as observed by one reconcile.

    Attributes:
        inputs_hash: The hash of the desired inputs, or "" if they can't be built.
        state_hash: The inputs hash that is stored with the Terraform state. It's "" if the state
            has no hash, and None if there is no state.
        plan: The pending or approved plan.
        exports: Set for a machine pool, None for a cluster.
        is_manual: Whether `applyPolicy` is Manual, so that every change needs an approval.
        should_retain: Whether deleting the target keeps its infrastructure.
        should_restore: Whether to restore the Terraform state, as Cluster API Provider Terraform
            can. Foretell's operator can't, so it never sets this.
        should_remediate: Whether to correct drift with an apply, instead of only reporting it.
        drift_interval: The time between drift checks. Zero turns them off.
        refresh_interval: The time between refreshes. Zero turns them off.
        failed_jobs_limit: After this many failures, the backoff is `MAX_DELAY`, and drift is no
            longer corrected until the next drift check.
    """

    now: datetime
    inputs_hash: str
    state_hash: str | None
    history: History = field(default_factory=History)
    plan: TerraformPlan | None = None
    exports: Exports | None = None
    is_manual: bool = field(kw_only=True)
    is_paused: bool = False
    is_deleting: bool = False
    should_retain: bool = False
    should_restore: bool = False
    should_remediate: bool = False
    drift_interval: timedelta = timedelta(0)
    refresh_interval: timedelta = timedelta(0)
    failed_jobs_limit: int = 3

    @property
    def has_state(self) -> bool:
        return self.state_hash is not None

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
        return not self.has_state and self.history.applied is not None


class Decision(Frozen):
    """A Job to start, or the time to wait.

    Attributes:
        reason: Why, as an `ApplyReason` or another word, such as "Paused". It labels a metric.
        operation: The Job to start, or None to wait.
        plan: The name of the TerraformPlan that is awaited or applied. If `inputs_compared` is
            true, a pending or approved plan that isn't named here gets superseded.
        expect_plan: If set, the Job applies only a plan with this hash.
        allow_deletes_hash: The hash of a pool's inputs for which deletions were approved.
        removes_finalizer: Whether the deletion of the target can complete.
        inputs_compared: Whether the inputs were compared with the state. If not, as for a paused
            target, no plan is superseded or pruned.
    """

    reason: str
    operation: JobOperation | None = None
    requeue_after: timedelta = MINUTE
    plan: str = ""
    expect_plan: str = ""
    allow_deletes_hash: str = ""
    removes_finalizer: bool = False
    inputs_compared: bool = True


def decide(snapshot: Snapshot) -> Decision:
    """Return the operation to start for a target, or how long to wait."""
    # This must come first. Below, a target without a state is applied without an approval, which
    # is only safe once a lost state has been ruled out.
    if decision := _decide_special_cases(snapshot):
        return replace(decision, inputs_compared=False)

    apply_reason = find_apply_reason(snapshot)
    if apply_reason is None:
        up_to_date = Decision("UpToDate", requeue_after=MAX_DELAY)
        return _schedule_drift_check_or_refresh(snapshot, up_to_date)

    if snapshot.is_manual and snapshot.has_state:
        decision = _decide_manual_apply(snapshot, apply_reason)
    else:
        decision = _decide_automatic_apply(snapshot, apply_reason)

    # While the apply waits, check for drift only if the inputs are unchanged. Otherwise, the check
    # would report the unapplied change as drift.
    if decision.operation is None and snapshot.next_inputs_hash == snapshot.state_hash:
        return _schedule_drift_check_or_refresh(snapshot, decision)
    return _back_off(snapshot, decision)


def _decide_special_cases(snapshot: Snapshot) -> Decision | None:
    """Return the decision for a busy, paused, deleted or broken target, or None."""
    if snapshot.history.active:
        return Decision("JobActive")
    if snapshot.is_paused:
        return Decision("Paused", requeue_after=MAX_DELAY)

    # These two deletions need no Terraform state, so they complete even if it's lost.
    if snapshot.is_deleting and snapshot.should_retain:
        return Decision("Retained", removes_finalizer=True)
    if snapshot.is_deleting and snapshot.history.last_run_was(
        JobOperation.DESTROY, Outcome.SUCCEEDED
    ):
        return Decision("Destroyed", removes_finalizer=True)

    if snapshot.should_restore:
        return Decision("RestoreRequested", JobOperation.RESTORE)
    # An apply without a state would create all resources again, without waiting for approval.
    if snapshot.is_state_lost:
        return Decision("StateLost")

    if snapshot.is_deleting and not snapshot.has_state:
        return Decision("NoState", removes_finalizer=True)
    if snapshot.is_deleting:
        return _back_off(snapshot, Decision("Deleting", JobOperation.DESTROY))
    if not snapshot.inputs_hash:
        return Decision("InputsUnavailable")
    return None


def find_apply_reason(snapshot: Snapshot) -> ApplyReason | None:
    """Return why the target needs an apply, or None if it needs none."""
    history = snapshot.history
    if not snapshot.has_state:
        return ApplyReason.NO_STATE
    if not snapshot.state_hash:
        return ApplyReason.STATE_WITHOUT_HASH
    if snapshot.next_inputs_hash != snapshot.state_hash:
        return ApplyReason.INPUTS_CHANGED
    if history.needs_retry:
        return ApplyReason.LAST_APPLY_FAILED

    has_attempts_left = history.remediation_failures < max(snapshot.failed_jobs_limit, 1)
    if snapshot.should_remediate and history.has_drift and has_attempts_left:
        return ApplyReason.DRIFT
    return None


def _decide_manual_apply(snapshot: Snapshot, apply_reason: ApplyReason) -> Decision:
    """Decide whether to plan, wait or apply when every change needs an approval."""
    # If the plan of these inputs had no changes, there is nothing to approve. The Job still
    # verifies that the plan is empty.
    if snapshot.history.empty_plan_inputs_hash == snapshot.next_inputs_hash:
        return Decision(apply_reason, JobOperation.APPLY, expect_plan=EMPTY_HASH)

    plan = snapshot.plan
    if plan and plan.covers(ApprovalReason.MANUAL, snapshot.next_inputs_hash):
        return _decide_apply_or_wait(plan, apply_reason, wait_reason="PlanAwaitingApproval")
    return Decision(apply_reason, JobOperation.PLAN)


def _decide_automatic_apply(snapshot: Snapshot, apply_reason: ApplyReason) -> Decision:
    """Decide whether to wait or apply when only destructive changes need an approval."""
    if snapshot.exports:
        approval_reason = ApprovalReason.EXPORTS_CHANGE
        covered_hash = snapshot.approval_hash
    else:
        approval_reason = ApprovalReason.DESTRUCTIVE
        covered_hash = snapshot.next_inputs_hash

    plan = snapshot.plan
    if plan and plan.covers(approval_reason, covered_hash):
        return _decide_apply_or_wait(plan, apply_reason, wait_reason="DestructivePlanBlocked")

    stopped_apply = snapshot.history.stopped_apply
    if stopped_apply and is_blocked_without_plan(snapshot):
        retry_in = stopped_apply.finished_at + MAX_DELAY - snapshot.now
        if retry_in > timedelta(0):
            return Decision("DestructivePlanBlocked", requeue_after=retry_in)

    # This apply has no approval. For a cluster, and for a pool whose exports may have changed,
    # `job_spec.py` adds the flag that blocks its deletions.
    return Decision(apply_reason, JobOperation.APPLY)


def is_blocked_without_plan(snapshot: Snapshot) -> bool:
    """Return whether an apply of the current inputs was blocked but reported no plan to approve."""
    run = snapshot.history.stopped_apply
    if run is None or run.outcome is not Outcome.BLOCKED or run.has_planned_changes:
        return False
    if snapshot.exports_mode is ExportsMode.NEW_WITHOUT_FALLBACK and run.job.may_change_exports:
        return run.job.approval_hash == snapshot.approval_hash
    return run.job.inputs_hash == snapshot.next_inputs_hash


def _decide_apply_or_wait(
    plan: TerraformPlan, apply_reason: ApplyReason, *, wait_reason: str
) -> Decision:
    """Apply `plan` if it's approved, else wait. The caller must have checked `plan.covers`."""
    if not plan.approved_by:
        return Decision(wait_reason, requeue_after=MAX_DELAY, plan=plan.name)

    apply = Decision(apply_reason, JobOperation.APPLY, plan=plan.name)
    if plan.reason is ApprovalReason.EXPORTS_CHANGE:
        # A pool's plan hash changes whenever its bootstrap data rotates. So the approval refers to
        # the hash of the pool's other inputs, not to the plan hash.
        return replace(apply, allow_deletes_hash=plan.covered_hash)
    return replace(apply, expect_plan=plan.plan_hash)


def _schedule_drift_check_or_refresh(snapshot: Snapshot, fallback: Decision) -> Decision:
    """Return the decision to run a drift check or refresh, if one is due.

    Otherwise return `fallback`, but requeue no later than the next check or refresh. If one is due
    but failed recently, the decision can be a backoff instead.
    """
    history = snapshot.history
    schedule = (
        ("DriftCheckDue", JobOperation.DRIFT, snapshot.drift_interval, history.drift_checked_at),
        ("RefreshDue", JobOperation.REFRESH, snapshot.refresh_interval, history.refreshed_at),
    )

    waits = []
    for reason, operation, interval, last_run_at in schedule:
        if not interval:
            continue

        due_in = last_run_at + interval - snapshot.now if last_run_at else timedelta(0)
        if due_in > timedelta(0):
            waits.append(replace(fallback, requeue_after=min(fallback.requeue_after, due_in)))
            continue

        # Keep naming the plan that awaits approval, or it would be superseded.
        decision = _back_off(snapshot, Decision(reason, operation, plan=fallback.plan))
        if decision.operation:
            return decision
        waits.append(decision)

    return min(waits, key=lambda wait: wait.requeue_after, default=fallback)


def _back_off(snapshot: Snapshot, decision: Decision) -> Decision:
    """Return a decision to wait if the operation failed recently, else `decision` unchanged."""
    if decision.operation is None or decision.operation not in snapshot.history.failures:
        return decision

    failures = snapshot.history.failures[decision.operation]
    retry_at = failures.last_at + compute_retry_delay(failures.count, snapshot.failed_jobs_limit)
    if retry_at > snapshot.now:
        return Decision("Backoff", requeue_after=retry_at - snapshot.now, plan=decision.plan)
    return decision


def compute_retry_delay(failure_count: int, failed_jobs_limit: int) -> timedelta:
    """Return 1, 2, 4 or 8 minutes, then `MAX_DELAY`. Reaching a nonzero limit skips to the end."""
    if 0 < failed_jobs_limit <= failure_count:
        return MAX_DELAY
    doublings = min(failure_count - 1, _MAX_DOUBLINGS)
    return min(MINUTE * 2.0**doublings, MAX_DELAY)
