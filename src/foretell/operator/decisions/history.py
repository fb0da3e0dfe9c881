"""Jobs, and the history that a target keeps of them.

Decisions read the history and not the Jobs, which can be pruned, and which `clusterctl move`
doesn't copy. `record_start` and `record_run` return an updated history.

The history is stored as JSON in a Secret, so the field names of these classes are a storage format.
To rename a field of `History`, keep its stored name with `msgspec.field(name=…)`. `exports.py`
explains a pool's *exports*, and when a pool is *held*.
"""

from collections.abc import Mapping
from datetime import datetime
from enum import StrEnum
from typing import Any

import msgspec
from msgspec.structs import replace

from foretell.frozen import Frozen
from foretell.terraform.plan.counts import Summary
from foretell.terraform.plan.hash import EMPTY_HASH


class JobOperation(StrEnum):
    """The `--op` of a Job."""

    PLAN = "plan"
    APPLY = "apply"
    DRIFT = "drift"
    REFRESH = "refresh"
    DESTROY = "destroy"
    RESTORE = "restore"


class Outcome(StrEnum):
    """How a Job ended. Only FAILED counts as a failure for the backoff."""

    SUCCEEDED = "succeeded"
    FAILED = "failed"
    BLOCKED = "blocked"
    """Nothing was applied, because the plan deletes or replaces resources without approval."""
    PLAN_CHANGED = "plan_changed"
    """Nothing was applied, because the plan's hash differs from `RunnerJob.expect_plan`."""
    INTERRUPTED = "interrupted"
    VANISHED = "vanished"
    """The Job was deleted before its result was read."""


class RunnerJob(Frozen):
    """The operation, inputs and approval of a Job. `attempt` numbers all Jobs of the target."""

    name: str
    operation: JobOperation
    attempt: int
    inputs_hash: str
    plan: str = ""
    """The name of the approved plan that the Job applies."""
    expect_plan: str = ""
    """If set, the Job applies only a plan with this hash."""
    allow_deletes_hash: str = ""
    """The hash of a pool's inputs for which deletions were approved."""
    is_remediation: bool = False
    """Whether the Job is an apply that corrects drift."""
    exports_hash: str = ""
    """The hash of the exports that a pool's apply uses."""
    approval_hash: str = ""
    """`Exports.approval_hash` if this is a pool's apply whose deletions need approval."""
    is_held: bool = False
    """Whether a pool's Job uses the previous exports, because the new ones wait for approval."""

    @property
    def may_change_exports(self) -> bool:
        """Whether this is a pool's apply whose exports may differ from the applied ones."""
        return bool(self.approval_hash)

    @property
    def covered_hash(self) -> str:
        """The hash of the inputs that an approval of this Job's plan is valid for."""
        return self.approval_hash if self.may_change_exports else self.inputs_hash


class FinishedJob(Frozen):
    """A finished Job with its result."""

    job: RunnerJob
    outcome: Outcome
    finished_at: datetime
    plan_hash: str = ""
    summary: Summary = msgspec.field(default_factory=dict)
    error: Mapping[str, Any] = msgspec.field(default_factory=dict)
    """`status.lastRun.error`. Its keys `kind`, `step`, `summary` and `resources` are optional."""
    image_digest: str = ""
    has_drift: bool = False
    may_have_applied: bool = True
    """False if it's certain that the Job didn't reach the apply step."""

    @property
    def has_planned_changes(self) -> bool:
        return self.plan_hash not in ("", EMPTY_HASH)


class Failures(Frozen):
    """Consecutive failures of one operation."""

    count: int
    last_at: datetime


class History(msgspec.Struct, frozen=True):
    """The results of a target's Jobs that later decisions depend on."""

    attempt: int = 0
    active: RunnerJob | None = None
    last_run: FinishedJob | None = None
    failures: Mapping[JobOperation, Failures] = msgspec.field(default_factory=dict)
    empty_plan_inputs_hash: str = msgspec.field(default="", name="empty_plan")
    """The inputs hash of the newest plan, if that plan changes nothing."""

    applied: RunnerJob | None = None
    """The newest successful apply."""
    failed: FinishedJob | None = None
    """The newest apply after `applied` that failed, was interrupted or vanished."""
    stopped_apply: FinishedJob | None = msgspec.field(default=None, name="stopped")
    """The newest apply that ended as BLOCKED or PLAN_CHANGED.

    An apply with another outcome clears it, unless that apply uses a pool's previous exports.
    """
    needs_retry: bool = False
    """Whether an apply didn't succeed and must run again, even if the inputs match the state."""
    vanished_apply: RunnerJob | None = msgspec.field(default=None, name="vanished")
    """An apply that was deleted while it ran. The next successful apply clears it."""
    partial_apply: RunnerJob | None = msgspec.field(default=None, name="partial")
    """A pool's apply of other exports that may have applied only some of its changes."""

    refreshed_at: datetime | None = None
    """When the newest successful apply, drift check or refresh ended."""
    drift_checked_at: datetime | None = None
    has_drift: bool = False
    remediation_failures: int = 0
    """Failed attempts to correct drift since the last successful drift check or apply."""

    def last_run_was(self, operation: JobOperation, outcome: Outcome) -> bool:
        """Return whether the newest finished Job had this operation and this outcome."""
        run = self.last_run
        return run is not None and run.job.operation is operation and run.outcome is outcome


def record_start(history: History, job: RunnerJob) -> History:
    """Return the history with `job` as its active Job."""
    return replace(history, attempt=job.attempt, active=job)


def record_run(history: History, run: FinishedJob) -> History:
    """Return the history with `run` added, or unchanged if `run` isn't the active Job's result."""
    if run.job != history.active:
        return history

    history = replace(history, active=None, last_run=run, failures=_count_failures(history, run))
    match run.job.operation, run.outcome:
        case JobOperation.REFRESH, Outcome.SUCCEEDED:
            return replace(history, refreshed_at=run.finished_at)
        case JobOperation.DRIFT, Outcome.SUCCEEDED:
            return replace(
                history,
                refreshed_at=run.finished_at,
                drift_checked_at=run.finished_at,
                has_drift=run.has_drift,
                remediation_failures=0,
            )
        case JobOperation.PLAN, outcome:
            return _record_plan(history, run, has_new_plan=outcome is Outcome.SUCCEEDED)
        case JobOperation.APPLY, outcome:
            history = _record_plan(history, run, has_new_plan=outcome is Outcome.PLAN_CHANGED)
            return _record_apply(history, run)
        case _:
            return history


def _record_plan(history: History, run: FinishedJob, *, has_new_plan: bool) -> History:
    """Set `empty_plan_inputs_hash` if `run` computed a new, empty plan. Otherwise, clear it."""
    is_empty = has_new_plan and run.plan_hash == EMPTY_HASH
    return replace(history, empty_plan_inputs_hash=run.job.inputs_hash if is_empty else "")


def _count_failures(history: History, run: FinishedJob) -> dict[JobOperation, Failures]:
    """Return the consecutive failures of each operation, updated with the outcome of `run`."""
    failures = dict(history.failures)
    operation = run.job.operation
    if run.outcome is Outcome.SUCCEEDED:
        failures.pop(operation, None)
    elif run.outcome is Outcome.FAILED:
        count = failures[operation].count if operation in failures else 0
        failures[operation] = Failures(count + 1, run.finished_at)
    return failures


def _record_apply(history: History, run: FinishedJob) -> History:
    """Return the history after an apply. A success clears the record of earlier failed applies."""
    job = run.job
    if run.outcome in (Outcome.BLOCKED, Outcome.PLAN_CHANGED):
        return replace(history, stopped_apply=run)

    # A held apply uses the previous exports, so the apply of the new exports stays blocked.
    stopped_apply = history.stopped_apply if job.is_held else None
    if run.outcome is Outcome.SUCCEEDED:
        # All other fields, such as `failed` and `has_drift`, are reset to their defaults.
        return History(
            attempt=history.attempt,
            last_run=run,
            failures=history.failures,
            applied=job,
            stopped_apply=stopped_apply,
            refreshed_at=run.finished_at,
            drift_checked_at=history.drift_checked_at or run.finished_at,
        )

    was_deleted = run.outcome is Outcome.VANISHED
    is_partial = job.may_change_exports and run.may_have_applied
    remediation_failed = job.is_remediation and run.outcome is Outcome.FAILED
    # A remediation is normally repeated because of `has_drift`, which has a limit on attempts.
    needs_retry = was_deleted or is_partial or not job.is_remediation
    return replace(
        history,
        failed=run,
        stopped_apply=stopped_apply,
        needs_retry=history.needs_retry or needs_retry,
        vanished_apply=job if was_deleted else history.vanished_apply,
        partial_apply=history.partial_apply or (job if is_partial else None),
        remediation_failures=history.remediation_failures + int(remediation_failed),
    )
