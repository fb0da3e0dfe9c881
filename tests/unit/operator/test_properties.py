"""Properties that hold after any sequence of edits, approvals and Job results."""

from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import accumulate, pairwise

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from foretell.frozen import replace
from foretell.operator.decisions.admission import validate_admission
from foretell.operator.decisions.decision import MAX_DELAY, Snapshot, decide
from foretell.operator.decisions.exports import Exports
from foretell.operator.decisions.history import (
    FinishedJob,
    History,
    JobOperation,
    Outcome,
    RunnerJob,
    record_run,
    record_start,
)
from foretell.operator.decisions.lifecycle import (
    find_supersede_reason,
    find_unfinished_plan,
    supersede,
    sync_plans,
)
from foretell.operator.decisions.names import CLUSTER, TargetRef
from foretell.operator.decisions.next_job import make_job
from foretell.operator.decisions.plan import ApprovalReason, PlanPhase, TerraformPlan
from foretell.terraform.plan.hash import EMPTY_HASH
from tests.support.operator import admission_cases

TARGET = TargetRef(CLUSTER, "default", "demo")
Event = tuple[str, int]


@dataclass(frozen=True)
class OperatorState:
    snapshot: Snapshot
    plans: tuple[TerraformPlan, ...] = ()


def reconcile(state: OperatorState, run: FinishedJob | None) -> OperatorState:
    snapshot = state.snapshot
    plans = sync_plans(TARGET, state.plans, run, is_manual=snapshot.is_manual)
    history = record_run(snapshot.history, run) if run else snapshot.history
    assert history.applied
    state_hash = history.applied.inputs_hash
    snapshot = replace(
        snapshot, history=history, state_hash=state_hash, plan=find_unfinished_plan(plans)
    )
    decision = decide(snapshot)
    if find_supersede_reason(snapshot, decision):
        plans = [supersede(plan) for plan in plans]
    if job := make_job(TARGET, snapshot, decision):
        history = record_start(history, job)
    return OperatorState(replace(snapshot, history=history, plan=None), tuple(plans))


def finish_job(job: RunnerJob, event: Event, now: datetime) -> FinishedJob:
    action, choice = event
    if action == "fail":
        return FinishedJob(
            job, (Outcome.FAILED, Outcome.INTERRUPTED, Outcome.VANISHED)[choice], now
        )
    outcome = Outcome.SUCCEEDED
    if action == "stop" and job.operation is JobOperation.APPLY:
        outcome = Outcome.PLAN_CHANGED if job.expect_plan else Outcome.BLOCKED
    return FinishedJob(job, outcome, now, ("p2:a", "p2:b", EMPTY_HASH)[choice])


def approve(plan: TerraformPlan, user: str) -> TerraformPlan:
    """Approve a plan if admission allows it. An empty user tries to withdraw the approval."""
    old = admission_cases.plan(plan.phase, plan.approved_by)
    new = admission_cases.plan(plan.phase, user)
    return (
        plan if validate_admission(old, new, user, "manager") else replace(plan, approved_by=user)
    )


def apply_event(state: OperatorState, event: Event) -> OperatorState:
    action, choice = event
    snapshot = replace(state.snapshot, now=state.snapshot.now + MAX_DELAY)
    plans, run = state.plans, None
    if action == "edit":
        exports = snapshot.exports and Exports(f"e{choice}", f"a{choice}", "held")
        snapshot = replace(snapshot, inputs_hash=f"h{choice}", exports=exports)
    elif action == "configure":
        is_manual = choice == 0 and not snapshot.exports
        snapshot = replace(snapshot, is_manual=is_manual, is_paused=choice == 2)
    elif action == "approve":
        plans = tuple(approve(plan, ("alice", "bob", "")[choice]) for plan in plans)
    elif job := snapshot.history.active:
        run = finish_job(job, event, snapshot.now)
    return reconcile(OperatorState(snapshot, plans), run)


APPLIED = History(applied=RunnerJob("first", JobOperation.APPLY, 0, "h0", exports_hash="e0"))
AUTOMATIC = Snapshot(datetime(2026, 1, 1, tzinfo=UTC), "h1", "h0", APPLIED, is_manual=False)
INITIAL_SNAPSHOTS = [
    AUTOMATIC,
    replace(AUTOMATIC, is_manual=True),
    replace(AUTOMATIC, exports=Exports("e1", "a1", "held")),
]
ACTIONS = st.sampled_from(["stop", "approve", "succeed", "edit", "fail", "configure"])
EVENTS = st.lists(st.tuples(ACTIONS, st.integers(0, 2)), min_size=15, max_size=40)


def for_every_step(check):
    """Turn a check of the states before and after an event into a property test."""

    @settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
    @given(EVENTS)
    @example([("edit", 1), ("stop", 0), ("approve", 0), ("approve", 2), ("stop", 1), ("edit", 2)])
    def test(events):
        for snapshot in INITIAL_SNAPSHOTS:
            for before, after in pairwise(
                accumulate(events, apply_event, initial=OperatorState(snapshot))
            ):
                check(before, after)

    return test


@pytest.mark.slow
@for_every_step
def test_a_finished_plan_never_changes(before, after):
    assert all(plan in after.plans for plan in before.plans if plan.is_finished)


@pytest.mark.slow
@for_every_step
def test_an_approval_is_never_withdrawn(before, after):
    approvers = {plan.name: plan.approved_by for plan in after.plans}
    assert all(plan.approved_by in ("", approvers[plan.name]) for plan in before.plans)


@pytest.mark.slow
@for_every_step
def test_at_most_one_plan_is_unfinished(before, after):
    assert sum(not plan.is_finished for plan in after.plans) <= 1
    injected = [TerraformPlan("injected", ApprovalReason.MANUAL, "p2:x", "h1"), *after.plans]
    assert (
        sum(not plan.is_finished for plan in sync_plans(TARGET, injected, None, is_manual=True))
        == 1
    )


@pytest.mark.slow
@for_every_step
def test_no_apply_starts_that_the_approval_does_not_cover(before, after):
    snapshot, job = after.snapshot, after.snapshot.history.active
    if job in (None, before.snapshot.history.active) or job.operation is not JobOperation.APPLY:
        return
    assert not snapshot.is_paused
    if snapshot.exports and job.exports_hash != snapshot.history.applied.exports_hash:
        assert job.approval_hash == snapshot.exports.approval_hash
    if not job.plan:
        assert not job.allow_deletes_hash
        assert job.expect_plan == (EMPTY_HASH if snapshot.is_manual else "")
        return
    [plan] = [plan for plan in after.plans if plan.name == job.plan]
    assert plan.phase is PlanPhase.APPROVED
    if snapshot.exports:
        assert job.allow_deletes_hash == plan.covered_hash == snapshot.exports.approval_hash
    else:
        assert (job.expect_plan, job.inputs_hash) == (plan.plan_hash, plan.covered_hash)


@pytest.mark.slow
@for_every_step
def test_replaying_results_gives_the_same_state(before, after):
    run = after.snapshot.history.last_run
    assert reconcile(after, None) == after
    if run != before.snapshot.history.last_run:
        assert reconcile(after, run) == after
        # As after a crash: the plans were saved, but the history wasn't.
        snapshot = replace(before.snapshot, now=after.snapshot.now)
        assert reconcile(OperatorState(snapshot, after.plans), run) == after
