"""Choose the conclusion of a check and the exit code."""

from enum import StrEnum

from foretell.model.plan import PlanReason, PlanStatus
from foretell.model.summary import Summary


class Conclusion(StrEnum):
    """The conclusion of a check, as GitHub names it."""

    SUCCESS = "success"
    NEUTRAL = "neutral"
    FAILURE = "failure"
    CANCELED = "cancelled"
    SKIPPED = "skipped"
    ACTION_REQUIRED = "action_required"


def choose_conclusion(
    status: PlanStatus, reason: PlanReason | None, summary: Summary | None
) -> Conclusion:
    """Return the conclusion of the check of a completed or failed plan.

    It's a failure for errors and blocking denials, and canceled for a superseded or canceled plan.
    Otherwise, it's a success if all targets are unchanged, skipped if all are unsupported, and
    neutral in any other case.
    """
    if status is PlanStatus.FAILED:
        stopped = reason in (PlanReason.SUPERSEDED, PlanReason.CANCELED)
        return Conclusion.CANCELED if stopped else Conclusion.FAILURE
    if summary is None or _has_failures(summary):
        return Conclusion.FAILURE
    if summary.total and summary.unsupported == summary.total:
        return Conclusion.SKIPPED
    all_unchanged = summary.total > 0 and summary.unchanged == summary.total
    return Conclusion.SUCCESS if all_unchanged else Conclusion.NEUTRAL


def needs_comment(
    status: PlanStatus,
    reason: PlanReason | None,
    summary: Summary | None,
    *,
    is_untouched: bool = False,
) -> bool:
    """Return whether a pull request needs a comment: for changes, possible changes and failures.

    Unsupported targets, deployments without targets and advisory denials don't trigger a comment,
    because the pull request doesn't cause them. The check still shows them. An unknown result is a
    possible change, unless the pull request changes no file of the deployment (`is_untouched`).
    """
    if status is PlanStatus.FAILED:
        return choose_conclusion(status, reason, summary) is Conclusion.FAILURE
    if summary is None:
        return False
    may_change = summary.unknown > 0 and not is_untouched
    return summary.changed > 0 or may_change or _has_failures(summary)


def _has_failures(summary: Summary) -> bool:
    return bool(summary.errored or summary.blocking or summary.validation_errors)


def choose_exit_code(
    status: PlanStatus,
    summary: Summary | None,
    *,
    detailed: bool = False,
    allow_empty: bool = False,
) -> int:
    """Return the exit code of `foretell plan`.

    - 1: an error, or no target is selected and `allow_empty` is False
    - 3: a mandatory rule denied a change, or a finding says that it will fail
    - 2: a target has changes or an unknown result, and `detailed` is True
    - 0: everything else
    """
    if status is not PlanStatus.COMPLETED or summary is None:
        return 1
    if summary.errored or summary.validation_errors or summary.computing:
        return 1
    if not summary.total and not allow_empty:
        return 1
    if summary.blocking:
        return 3
    return 2 if detailed and (summary.changed or summary.unknown) else 0
