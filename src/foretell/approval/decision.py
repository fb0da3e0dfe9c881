"""Choose the next operation of a target."""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final

from foretell.approval.exports import Exports, Guard, choose_guard
from foretell.approval.history import History, Operation, Outcome
from foretell.approval.plan import EMPTY_HASH, Plan, Reason

MINUTE: Final = timedelta(minutes=1)
MAX_WAIT: Final = 10 * MINUTE
REMEDIATION: Final = "DriftRemediation"


@dataclass(frozen=True, slots=True)
class Situation:
    """Everything that a decision depends on."""

    now: datetime
    inputs_hash: str
    """The hash of the desired inputs, or "" if they can't be built."""
    state_hash: str | None
    """The inputs hash of the Terraform state: "" if it has none, None if there is no state."""
    history: History = field(default_factory=History)
    plan: Plan | None = None
    """The live plan."""
    exports: Exports | None = None
    """Set for a pool."""
    is_manual: bool = False
    is_paused: bool = False
    is_deleting: bool = False
    should_retain: bool = False
    should_restore: bool = False
    should_remediate: bool = False
    drift_interval: timedelta = timedelta(0)
    """0 turns drift checks off."""
    refresh_interval: timedelta = timedelta(0)
    """0 turns refreshes off."""
    failed_limit: int = 3

    @property
    def guard(self) -> Guard:
        if self.exports is None:
            return Guard.SETTLED
        return choose_guard(self.exports, self.history, self.plan, self.state_hash or "")

    @property
    def current_hash(self) -> str:
        """The hash of the inputs that the next Job gets."""
        if self.exports and self.guard is Guard.HELD:
            return self.exports.held_inputs_hash
        return self.inputs_hash

    @property
    def approval_hash(self) -> str:
        """The hash to approve if a machine pool's apply is checked for deletions, else ""."""
        if self.exports and self.guard in (Guard.GUARDED, Guard.UNHELD):
            return self.exports.approval_hash
        return ""

    @property
    def is_state_lost(self) -> bool:
        """Whether the state is missing although an apply has succeeded."""
        return self.state_hash is None and self.history.applied is not None


@dataclass(frozen=True, slots=True)
class Decision:
    """A Job to start, or the time to wait. `plan` names the live plan if it's still needed."""

    reason: str
    operation: Operation | None = None
    wait_for: timedelta = MINUTE
    plan: str = ""
    expect_plan: str = ""
    allow_deletes_hash: str = ""
    removes_finalizer: bool = False
    is_conclusive: bool = True
    """Whether the inputs were compared. If not, no plan may be superseded or pruned."""


def decide(situation: Situation) -> Decision:
    """Return what to do next."""
    if decision := _decide_before_inputs(situation):
        return replace(decision, is_conclusive=False)
    reason = find_apply_reason(situation)
    if not reason:
        return _schedule_checks(situation, Decision("UpToDate", wait_for=MAX_WAIT))
    if situation.is_manual and situation.state_hash is not None:
        decision = _decide_manual_apply(situation, reason)
    else:
        decision = _decide_automatic_apply(situation, reason)
    # A drift check with changed inputs would report the waiting change as drift.
    if decision.operation is None and situation.current_hash == situation.state_hash:
        return _schedule_checks(situation, decision)
    return _back_off(situation, decision)


def find_apply_reason(situation: Situation) -> str:
    """Return why an apply is due, or ""."""
    history = situation.history
    may_retry = history.remediation_failures < max(situation.failed_limit, 1)
    reasons = {
        "NoState": situation.state_hash is None,
        "StateWithoutInputsHash": not situation.state_hash,
        "InputsChanged": situation.current_hash != situation.state_hash,
        "LastApplyFailed": history.needs_retry,
        REMEDIATION: situation.should_remediate and history.has_drift and may_retry,
    }
    return next((reason for reason, applies in reasons.items() if applies), "")


def compute_retry_delay(failures: int, failed_limit: int) -> timedelta:
    """Return 1, 2, 4, 8, then 10 minutes. From `failed_limit` on (0: unlimited), return 10."""
    if 0 < failed_limit <= failures:
        return MAX_WAIT
    return min(MINUTE * 2.0 ** min(failures - 1, 4), MAX_WAIT)


def _decide_before_inputs(situation: Situation) -> Decision | None:
    """Return the decision for a busy, paused, deleted or broken target, or None."""
    deleting, destroy = situation.is_deleting, Decision("Deleting", Operation.DESTROY)
    run = situation.history.last_run
    has_succeeded = run and run.outcome is Outcome.SUCCEEDED
    is_destroyed = run and has_succeeded and run.job.operation is Operation.DESTROY
    rules = (
        (situation.history.active, Decision("JobActive")),
        (situation.is_paused, Decision("Paused", wait_for=MAX_WAIT)),
        (deleting and situation.should_retain, Decision("Retained", removes_finalizer=True)),
        (deleting and is_destroyed, Decision("Destroyed", removes_finalizer=True)),
        (situation.should_restore, Decision("RestoreRequested", Operation.RESTORE)),
        # Without this, deleting the state would create everything again, without approval.
        (situation.is_state_lost, Decision("StateLost")),
        (deleting and situation.state_hash is None, Decision("NoState", removes_finalizer=True)),
        (deleting, _back_off(situation, destroy)),
        (not situation.inputs_hash, Decision("InputsUnavailable")),
    )
    return next((decision for applies, decision in rules if applies), None)


def _decide_manual_apply(situation: Situation, reason: str) -> Decision:
    """Decide whether to plan, wait or apply when every change needs an approval."""
    plan = situation.plan
    if situation.history.empty_plan == situation.current_hash:
        return Decision(reason, Operation.APPLY, expect_plan=EMPTY_HASH)
    if plan and plan.reason is Reason.MANUAL and plan.inputs_hash == situation.current_hash:
        return _apply_if_approved(plan, reason, "PlanAwaitingApproval")
    return Decision(reason, Operation.PLAN)


def _decide_automatic_apply(situation: Situation, reason: str) -> Decision:
    """Decide whether to wait or apply when only destructive changes need an approval."""
    plan = situation.plan
    required = (
        (Reason.EXPORTS_CHANGE, situation.approval_hash)
        if situation.exports
        else (Reason.DESTRUCTIVE, situation.current_hash)
    )
    if plan and (plan.reason, plan.inputs_hash) == required:
        return _apply_if_approved(plan, reason, "DestructivePlanBlocked")
    run = situation.history.stopped
    if run and is_blocked_without_plan(situation):
        remaining = run.finished_at + MAX_WAIT - situation.now
        if remaining > timedelta(0):
            return Decision("DestructivePlanBlocked", wait_for=remaining)
    return Decision(reason, Operation.APPLY)


def is_blocked_without_plan(situation: Situation) -> bool:
    """Return whether an apply of the current inputs was blocked, and left nothing to approve."""
    run = situation.history.stopped
    if run is None or run.outcome is not Outcome.BLOCKED or run.has_plan:
        return False
    if situation.guard is Guard.UNHELD and run.job.approval_hash:
        return run.job.approval_hash == situation.approval_hash
    return run.job.inputs_hash == situation.current_hash


def _apply_if_approved(plan: Plan, reason: str, wait_reason: str) -> Decision:
    if not plan.approved_by:
        return Decision(wait_reason, wait_for=MAX_WAIT, plan=plan.name)
    apply = Decision(reason, Operation.APPLY, plan=plan.name)
    if plan.reason is Reason.EXPORTS_CHANGE:
        return replace(apply, allow_deletes_hash=plan.inputs_hash)
    return replace(apply, expect_plan=plan.plan_hash)


def _schedule_checks(situation: Situation, waiting: Decision) -> Decision:
    """Return a drift check or refresh that is due. Otherwise, wait at most until the next one."""
    history, decisions = situation.history, []
    for reason, operation, interval, last_at in (
        ("DriftCheckDue", Operation.DRIFT, situation.drift_interval, history.drift_checked_at),
        ("RefreshDue", Operation.REFRESH, situation.refresh_interval, history.refreshed_at),
    ):
        if not interval:
            continue
        if last_at and (remaining := last_at + interval - situation.now) > timedelta(0):
            decision = replace(waiting, wait_for=min(waiting.wait_for, remaining))
        else:
            decision = _back_off(situation, Decision(reason, operation, plan=waiting.plan))
        if decision.operation:
            return decision
        decisions.append(decision)
    return min(decisions, key=lambda decision: decision.wait_for, default=waiting)


def _back_off(situation: Situation, decision: Decision) -> Decision:
    """Return a decision to wait if the operation failed recently, else `decision` unchanged."""
    if decision.operation and (failures := situation.history.failures.get(decision.operation)):
        retry_at = failures.last_at + compute_retry_delay(failures.count, situation.failed_limit)
        if retry_at > situation.now:
            return Decision("Backoff", wait_for=retry_at - situation.now, plan=decision.plan)
    return decision
