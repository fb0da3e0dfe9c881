from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from msgspec import structs

from foretell.approval.decision import MINUTE, Decision, Snapshot, compute_retry_delay, decide
from foretell.approval.exports import Exports
from foretell.approval.history import Failures, History, Job, Operation, Outcome, Run, record_run
from foretell.approval.lifecycle import find_supersede_reason, sync_plans
from foretell.approval.names import CLUSTER, Target
from foretell.approval.plan import EMPTY_HASH, Plan, Reason

NOW = datetime(2026, 1, 1, tzinfo=UTC)
APPLY, PLAN, DRIFT = Operation.APPLY, Operation.PLAN, Operation.DRIFT
JOB = Job("j", APPLY, 1, "new", exports_hash="applied", approval_hash="approval")
FAILURE = Failures(1, NOW - timedelta(seconds=20))


def change(snapshot: Snapshot, **changes: Any) -> Snapshot:
    """Change fields of a snapshot or of its history."""
    names = {field.name for field in structs.fields(History)} & set(changes)
    history = structs.replace(snapshot.history, **{name: changes.pop(name) for name in names})
    return replace(snapshot, history=history, **changes)


def pending(reason: str, inputs_hash: str = "new") -> Plan:
    return Plan("p", Reason(reason), "p2:x", inputs_hash)


def approved(reason: str, inputs_hash: str = "new") -> Plan:
    return replace(pending(reason, inputs_hash), approved_by="alice")


def blocked(minutes_ago: int) -> Run:
    return Run(JOB, Outcome.BLOCKED, NOW - minutes_ago * MINUTE)


# In all of these, a drift check is due.
AUTOMATIC = Snapshot(NOW, "new", "old", drift_interval=30 * MINUTE)
MANUAL = change(AUTOMATIC, is_manual=True)
DRIFTED = change(AUTOMATIC, state_hash="new", should_remediate=True, has_drift=True)
MANUAL_DRIFTED = change(DRIFTED, is_manual=True)
DELETING = change(DRIFTED, inputs_hash="newer", is_deleting=True)
POOL = change(AUTOMATIC, applied=JOB, exports=Exports("changed", "approval", "held"))
NO_FALLBACK = change(POOL, partial_apply=JOB, stopped_apply=blocked(0))
REFRESHING = change(DRIFTED, plan=pending("Destructive"), refresh_interval=MINUTE)
CHECKED_AT = NOW - 26 * MINUTE

APPLIES = Decision("InputsChanged", APPLY)
PLANS = Decision("InputsChanged", PLAN)
EXPECTS = replace(APPLIES, plan="p", expect_plan="p2:x")
ALLOWS = replace(APPLIES, plan="p", allow_deletes_hash="approval")
AWAITS = Decision("PlanAwaitingApproval", requeue_after=10 * MINUTE, plan="p")
BLOCKS = replace(AWAITS, reason="DestructivePlanBlocked")
CHECKS = Decision("DriftCheckDue", DRIFT, plan="p")
REFRESHES = Decision("RefreshDue", Operation.REFRESH, plan="p")
BACKS_OFF = Decision("Backoff", requeue_after=timedelta(seconds=40))

DECISIONS = {
    "automatic": (AUTOMATIC, APPLIES),
    "manual": (MANUAL, PLANS),
    "manual, other inputs": (change(MANUAL, plan=approved("Manual", "other")), PLANS),
    "manual, destructive plan": (change(MANUAL, plan=approved("Destructive")), PLANS),
    "manual, pending": (change(MANUAL, plan=pending("Manual")), AWAITS),
    "manual, approved": (change(MANUAL, plan=approved("Manual")), EXPECTS),
    "empty plan": (change(MANUAL, empty_plan="new"), replace(APPLIES, expect_plan=EMPTY_HASH)),
    "empty plan of other inputs": (change(MANUAL, empty_plan="other"), PLANS),
    "first apply": (change(MANUAL, state_hash=None), Decision("NoState", APPLY)),
    "state without hash": (change(MANUAL, state_hash=""), Decision("StateWithoutInputsHash", PLAN)),
    "approved after block": (
        change(MANUAL, plan=approved("Manual"), stopped_apply=blocked(1)),
        EXPECTS,
    ),
    "apply failed": (
        change(MANUAL, plan=approved("Manual"), failures={APPLY: FAILURE}),
        replace(BACKS_OFF, plan="p"),
    ),
    "plan failed": (change(MANUAL, failures={PLAN: FAILURE}), BACKS_OFF),
    "manual drift": (MANUAL_DRIFTED, Decision("DriftRemediation", PLAN)),
    "manual drift, check due": (change(MANUAL_DRIFTED, plan=pending("Manual")), CHECKS),
    "manual drift, check soon": (
        change(MANUAL_DRIFTED, plan=pending("Manual"), drift_checked_at=CHECKED_AT),
        replace(AWAITS, requeue_after=4 * MINUTE),
    ),
    "leftover plan": (
        change(MANUAL, state_hash="new", plan=pending("Manual"), drift_checked_at=NOW),
        Decision("UpToDate", requeue_after=10 * MINUTE),
    ),
    "blocked": (change(AUTOMATIC, plan=pending("Destructive"), stopped_apply=blocked(1)), BLOCKS),
    "blocked, moved": (change(AUTOMATIC, plan=pending("Destructive")), BLOCKS),
    "blocked, approved": (change(AUTOMATIC, plan=approved("Destructive")), EXPECTS),
    "blocked, other inputs": (change(AUTOMATIC, plan=approved("Destructive", "other")), APPLIES),
    "blocked, no plan": (
        change(AUTOMATIC, stopped_apply=blocked(4)),
        replace(BLOCKS, plan="", requeue_after=6 * MINUTE),
    ),
    "blocked long ago": (change(AUTOMATIC, stopped_apply=blocked(10)), APPLIES),
    "blocked, no state": (change(AUTOMATIC, state_hash=None, plan=pending("Destructive")), BLOCKS),
    "blocked drift, check due": (change(DRIFTED, plan=pending("Destructive")), CHECKS),
    "blocked drift, check soon": (
        change(DRIFTED, plan=pending("Destructive"), drift_checked_at=CHECKED_AT),
        replace(BLOCKS, requeue_after=4 * MINUTE),
    ),
    "blocked drift, approved": (
        change(DRIFTED, plan=approved("Destructive")),
        replace(EXPECTS, reason="DriftRemediation"),
    ),
    "cluster with a pool's plan": (change(AUTOMATIC, plan=approved("ExportsChange")), APPLIES),
    "pool, approved": (change(POOL, plan=approved("ExportsChange", "approval")), ALLOWS),
    "pool, held": (change(POOL, plan=pending("ExportsChange", "approval")), APPLIES),
    "pool, rotated": (change(POOL, inputs_hash="rotated", stopped_apply=blocked(0)), APPLIES),
    "no fallback": (change(NO_FALLBACK, plan=pending("ExportsChange", "approval")), BLOCKS),
    "no fallback, rotated": (change(NO_FALLBACK, inputs_hash="rotated"), replace(BLOCKS, plan="")),
    "no fallback, edited": (change(NO_FALLBACK, exports=Exports("changed", "other")), APPLIES),
    "no fallback, rotated, approved": (
        change(NO_FALLBACK, inputs_hash="rotated", plan=approved("ExportsChange", "approval")),
        ALLOWS,
    ),
    "drift check before refresh": (REFRESHING, CHECKS),
    "refresh": (change(REFRESHING, drift_checked_at=NOW), REFRESHES),
    "refresh after a failed check": (change(REFRESHING, failures={DRIFT: FAILURE}), REFRESHES),
    "no refresh with changed inputs": (change(REFRESHING, state_hash="old"), BLOCKS),
    "change before drift": (change(DRIFTED, inputs_hash="newer"), APPLIES),
    "retry before drift": (change(DRIFTED, needs_retry=True), Decision("LastApplyFailed", APPLY)),
    "remediation gives up": (change(DRIFTED, remediation_failures=3), replace(CHECKS, plan="")),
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
        ({"should_restore": True}, Decision("RestoreRequested", Operation.RESTORE)),
        ({"state_hash": None, "applied": JOB}, Decision("StateLost")),
        ({"state_hash": None}, Decision("NoState", removes_finalizer=True)),
        ({}, Decision("Deleting", Operation.DESTROY)),
        ({"is_deleting": False, "inputs_hash": ""}, Decision("InputsUnavailable")),
    ],
)
def test_decisions_that_outrank_an_apply_keep_the_plan(changes, expected):
    snapshot = change(DELETING, plan=pending("Manual"), **changes)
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
        (AUTOMATIC, pending("Manual", "other"), "no longer Manual"),
        (MANUAL, pending("Destructive", "other"), "Manual now"),
        (MANUAL, pending("Manual", "other"), "inputs changed"),
        (change(MANUAL, state_hash="new"), pending("Manual"), "no apply"),
        (POOL, pending("ExportsChange", "other"), "changed again"),
        (change(POOL, exports=Exports("applied", "new")), pending("ExportsChange"), "withdrawn"),
    ],
)
def test_why_a_plan_is_superseded(snapshot, plan, reason):
    snapshot = change(snapshot, plan=plan)
    assert reason in find_supersede_reason(snapshot, decide(snapshot))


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
    history = History(active=job, empty_plan="earlier")
    assert record_run(history, Run(job, outcome, NOW, plan_hash)).empty_plan == inputs_hash


@pytest.mark.parametrize("outcome", Outcome)
def test_only_failures_count_for_backoff_and_remediation(outcome):
    job = Job("j", APPLY, 1, "new", is_remediation=True)
    history = record_run(History(active=job), Run(job, outcome, NOW))
    assert len(history.failures) == history.remediation_failures == (outcome is Outcome.FAILED)
    assert history.needs_retry == (outcome is Outcome.VANISHED)


def test_the_plan_of_the_last_job_supersedes_one_that_looks_newer():
    target = Target(CLUSTER, "default", "demo")
    run = Run(replace(JOB, operation=PLAN), Outcome.SUCCEEDED, NOW, "p2:x")
    [created] = sync_plans(target, [], run, is_manual=True)
    plans = sync_plans(target, [pending("Manual"), created], run, is_manual=True)
    assert [plan for plan in plans if plan.is_live] == [created]
