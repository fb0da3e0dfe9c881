from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from msgspec import structs

from foretell.frozen import replace
from foretell.operator.decisions.decision import (
    MINUTE,
    Decision,
    Snapshot,
    compute_retry_delay,
    decide,
)
from foretell.operator.decisions.exports import Exports
from foretell.operator.decisions.history import (
    Failures,
    FinishedJob,
    History,
    JobOperation,
    Outcome,
    RunnerJob,
    record_run,
)
from foretell.operator.decisions.lifecycle import find_supersede_reason, sync_plans
from foretell.operator.decisions.names import CLUSTER, TargetRef
from foretell.operator.decisions.plan import ApprovalReason, TerraformPlan
from foretell.terraform.plan.hash import EMPTY_HASH

NOW = datetime(2026, 1, 1, tzinfo=UTC)
APPLY, PLAN, DRIFT = JobOperation.APPLY, JobOperation.PLAN, JobOperation.DRIFT
JOB = RunnerJob("j", APPLY, 1, "new", exports_hash="applied", approval_hash="approval")
FAILURE = Failures(1, NOW - timedelta(seconds=20))


def update(snapshot: Snapshot, **changes: Any) -> Snapshot:
    """Return a copy with these fields of the snapshot or its history replaced."""
    names = {field.name for field in structs.fields(History)} & set(changes)
    history = structs.replace(snapshot.history, **{name: changes.pop(name) for name in names})
    return replace(snapshot, history=history, **changes)


def pending_plan(reason: str, inputs_hash: str = "new") -> TerraformPlan:
    return TerraformPlan("p", ApprovalReason(reason), "p2:x", inputs_hash)


def approved_plan(reason: str, inputs_hash: str = "new") -> TerraformPlan:
    return replace(pending_plan(reason, inputs_hash), approved_by="alice")


def blocked_run(minutes_ago: int) -> FinishedJob:
    return FinishedJob(JOB, Outcome.BLOCKED, NOW - minutes_ago * MINUTE)


# In all of these, a drift check is due.
AUTOMATIC = Snapshot(NOW, "new", "old", drift_interval=30 * MINUTE, is_manual=False)
MANUAL = update(AUTOMATIC, is_manual=True)
DRIFTED = update(AUTOMATIC, state_hash="new", should_remediate=True, has_drift=True)
MANUAL_DRIFTED = update(DRIFTED, is_manual=True)
DELETING = update(DRIFTED, inputs_hash="newer", is_deleting=True)
POOL = update(AUTOMATIC, applied=JOB, exports=Exports("changed", "approval", "held"))
NO_FALLBACK = update(POOL, partial_apply=JOB, stopped_apply=blocked_run(0))
REFRESHING = update(DRIFTED, plan=pending_plan("Destructive"), refresh_interval=MINUTE)
CHECKED_AT = NOW - 26 * MINUTE

APPLIES = Decision("InputsChanged", APPLY)
PLANS = Decision("InputsChanged", PLAN)
EXPECTS = replace(APPLIES, plan="p", expect_plan="p2:x")
ALLOWS = replace(APPLIES, plan="p", allow_deletes_hash="approval")
AWAITS = Decision("PlanAwaitingApproval", requeue_after=10 * MINUTE, plan="p")
BLOCKS = replace(AWAITS, reason="DestructivePlanBlocked")
CHECKS = Decision("DriftCheckDue", DRIFT, plan="p")
REFRESHES = Decision("RefreshDue", JobOperation.REFRESH, plan="p")
BACKS_OFF = Decision("Backoff", requeue_after=timedelta(seconds=40))

DECISIONS = {
    "automatic": (AUTOMATIC, APPLIES),
    "manual": (MANUAL, PLANS),
    "manual, other inputs": (update(MANUAL, plan=approved_plan("Manual", "other")), PLANS),
    "manual, destructive plan": (update(MANUAL, plan=approved_plan("Destructive")), PLANS),
    "manual, pending": (update(MANUAL, plan=pending_plan("Manual")), AWAITS),
    "manual, approved": (update(MANUAL, plan=approved_plan("Manual")), EXPECTS),
    "empty plan": (
        update(MANUAL, empty_plan_inputs_hash="new"),
        replace(APPLIES, expect_plan=EMPTY_HASH),
    ),
    "empty plan of other inputs": (update(MANUAL, empty_plan_inputs_hash="other"), PLANS),
    "first apply": (update(MANUAL, state_hash=None), Decision("NoState", APPLY)),
    "state without hash": (update(MANUAL, state_hash=""), Decision("StateWithoutInputsHash", PLAN)),
    "approved after block": (
        update(MANUAL, plan=approved_plan("Manual"), stopped_apply=blocked_run(1)),
        EXPECTS,
    ),
    "apply failed": (
        update(MANUAL, plan=approved_plan("Manual"), failures={APPLY: FAILURE}),
        replace(BACKS_OFF, plan="p"),
    ),
    "plan failed": (update(MANUAL, failures={PLAN: FAILURE}), BACKS_OFF),
    "manual drift": (MANUAL_DRIFTED, Decision("DriftRemediation", PLAN)),
    "manual drift, check due": (update(MANUAL_DRIFTED, plan=pending_plan("Manual")), CHECKS),
    "manual drift, check soon": (
        update(MANUAL_DRIFTED, plan=pending_plan("Manual"), drift_checked_at=CHECKED_AT),
        replace(AWAITS, requeue_after=4 * MINUTE),
    ),
    "leftover plan": (
        update(MANUAL, state_hash="new", plan=pending_plan("Manual"), drift_checked_at=NOW),
        Decision("UpToDate", requeue_after=10 * MINUTE),
    ),
    "blocked": (
        update(AUTOMATIC, plan=pending_plan("Destructive"), stopped_apply=blocked_run(1)),
        BLOCKS,
    ),
    "blocked, moved": (update(AUTOMATIC, plan=pending_plan("Destructive")), BLOCKS),
    "blocked, approved": (update(AUTOMATIC, plan=approved_plan("Destructive")), EXPECTS),
    "blocked, other inputs": (
        update(AUTOMATIC, plan=approved_plan("Destructive", "other")),
        APPLIES,
    ),
    "blocked, no plan": (
        update(AUTOMATIC, stopped_apply=blocked_run(4)),
        replace(BLOCKS, plan="", requeue_after=6 * MINUTE),
    ),
    "blocked long ago": (update(AUTOMATIC, stopped_apply=blocked_run(10)), APPLIES),
    "blocked, no state": (
        update(AUTOMATIC, state_hash=None, plan=pending_plan("Destructive")),
        BLOCKS,
    ),
    "blocked drift, check due": (update(DRIFTED, plan=pending_plan("Destructive")), CHECKS),
    "blocked drift, check soon": (
        update(DRIFTED, plan=pending_plan("Destructive"), drift_checked_at=CHECKED_AT),
        replace(BLOCKS, requeue_after=4 * MINUTE),
    ),
    "blocked drift, approved": (
        update(DRIFTED, plan=approved_plan("Destructive")),
        replace(EXPECTS, reason="DriftRemediation"),
    ),
    "cluster with a pool's plan": (update(AUTOMATIC, plan=approved_plan("ExportsChange")), APPLIES),
    "pool, approved": (update(POOL, plan=approved_plan("ExportsChange", "approval")), ALLOWS),
    "pool, held": (update(POOL, plan=pending_plan("ExportsChange", "approval")), APPLIES),
    "pool, rotated": (update(POOL, inputs_hash="rotated", stopped_apply=blocked_run(0)), APPLIES),
    "no fallback": (update(NO_FALLBACK, plan=pending_plan("ExportsChange", "approval")), BLOCKS),
    "no fallback, rotated": (update(NO_FALLBACK, inputs_hash="rotated"), replace(BLOCKS, plan="")),
    "no fallback, edited": (update(NO_FALLBACK, exports=Exports("changed", "other")), APPLIES),
    "no fallback, rotated, approved": (
        update(NO_FALLBACK, inputs_hash="rotated", plan=approved_plan("ExportsChange", "approval")),
        ALLOWS,
    ),
    "drift check before refresh": (REFRESHING, CHECKS),
    "refresh": (update(REFRESHING, drift_checked_at=NOW), REFRESHES),
    "refresh after a failed check": (update(REFRESHING, failures={DRIFT: FAILURE}), REFRESHES),
    "no refresh with changed inputs": (update(REFRESHING, state_hash="old"), BLOCKS),
    "change before drift": (update(DRIFTED, inputs_hash="newer"), APPLIES),
    "retry before drift": (update(DRIFTED, needs_retry=True), Decision("LastApplyFailed", APPLY)),
    "remediation gives up": (update(DRIFTED, remediation_failures=3), replace(CHECKS, plan="")),
}


@pytest.mark.parametrize(("snapshot", "decision"), DECISIONS.values(), ids=DECISIONS)
def test_decision(snapshot, decision):
    assert decide(snapshot) == decision


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"active": JOB, "should_retain": True}, Decision("JobActive")),
        ({"is_paused": True}, Decision("Paused", requeue_after=10 * MINUTE)),
        (
            {"should_retain": True, "should_restore": True},
            Decision("Retained", removes_finalizer=True),
        ),
        ({"should_restore": True}, Decision("RestoreRequested", JobOperation.RESTORE)),
        ({"state_hash": None, "applied": JOB}, Decision("StateLost")),
        ({"state_hash": None}, Decision("NoState", removes_finalizer=True)),
        ({}, Decision("Deleting", JobOperation.DESTROY)),
        ({"is_deleting": False, "inputs_hash": ""}, Decision("InputsUnavailable")),
    ],
)
def test_decisions_that_outrank_an_apply_keep_the_plan(changes, expected):
    snapshot = update(DELETING, plan=pending_plan("Manual"), **changes)
    assert decide(snapshot) == replace(expected, inputs_compared=False)
    assert not find_supersede_reason(snapshot, decide(snapshot))


@pytest.mark.parametrize(
    ("failures", "limit", "minutes"),
    [(1, 3, 1), (2, 3, 2), (3, 3, 10), (3, 10, 4), (5, 10, 10), (4, 0, 8), (9999, 0, 10)],
)
def test_retry_delay(failures, limit, minutes):
    assert compute_retry_delay(failures, limit) == minutes * MINUTE


@pytest.mark.parametrize(
    ("snapshot", "plan", "reason"),
    [
        (AUTOMATIC, pending_plan("Manual", "other"), "no longer Manual"),
        (MANUAL, pending_plan("Destructive", "other"), "Manual now"),
        (MANUAL, pending_plan("Manual", "other"), "inputs changed"),
        (update(MANUAL, state_hash="new"), pending_plan("Manual"), "no apply"),
        (POOL, pending_plan("ExportsChange", "other"), "changed again"),
        (
            update(POOL, exports=Exports("applied", "new")),
            pending_plan("ExportsChange"),
            "withdrawn",
        ),
    ],
)
def test_why_a_plan_is_superseded(snapshot, plan, reason):
    snapshot = update(snapshot, plan=plan)
    assert reason in (find_supersede_reason(snapshot, decide(snapshot)) or "")


@pytest.mark.parametrize(
    ("operation", "outcome", "plan_hash", "inputs_hash"),
    [
        (PLAN, Outcome.SUCCEEDED, EMPTY_HASH, "new"),
        (PLAN, Outcome.SUCCEEDED, "p2:x", ""),
        (PLAN, Outcome.FAILED, EMPTY_HASH, ""),
        (APPLY, Outcome.SUCCEEDED, EMPTY_HASH, ""),
        (APPLY, Outcome.PLAN_CHANGED, EMPTY_HASH, "new"),
        (DRIFT, Outcome.SUCCEEDED, "", "earlier"),
    ],
)
def test_an_empty_plan_lasts_until_the_next_plan_or_apply(
    operation, outcome, plan_hash, inputs_hash
):
    job = replace(JOB, operation=operation)
    history = History(active=job, empty_plan_inputs_hash="earlier")
    assert (
        record_run(history, FinishedJob(job, outcome, NOW, plan_hash)).empty_plan_inputs_hash
        == inputs_hash
    )


@pytest.mark.parametrize("outcome", Outcome)
def test_only_failures_count_for_backoff_and_remediation(outcome):
    job = RunnerJob("j", APPLY, 1, "new", is_remediation=True)
    history = record_run(History(active=job), FinishedJob(job, outcome, NOW))
    assert len(history.failures) == history.remediation_failures == (outcome is Outcome.FAILED)
    assert history.needs_retry == (outcome is Outcome.VANISHED)


def test_the_plan_of_the_last_job_supersedes_one_that_looks_newer():
    target = TargetRef(CLUSTER, "default", "demo")
    run = FinishedJob(replace(JOB, operation=PLAN), Outcome.SUCCEEDED, NOW, "p2:x")
    [created] = sync_plans(target, [], run, is_manual=True)
    plans = sync_plans(target, [pending_plan("Manual"), created], run, is_manual=True)
    assert [plan for plan in plans if not plan.is_finished] == [created]
