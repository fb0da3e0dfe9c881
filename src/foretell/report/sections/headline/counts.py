"""Write a headline from a plan's status and counts alone, such as "3 targets change".

This is for unfinished and failed plans, and for lists of plans, which don't load the results.
"""

from foretell.model.plan import PlanReason, PlanStatus
from foretell.model.status.summary import Summary
from foretell.report.sections.headline_model import DisplayStatus, Headline
from foretell.text.wording import format_count

INTERRUPTIONS: dict[str | None, str] = {
    PlanReason.SUPERSEDED: "was superseded",
    PlanReason.CANCELED: "was canceled",
    PlanReason.DEADLINE: "missed its deadline",
    "timeout": "timed out",
}
"""Completes "The plan of web …" for each `reason` that is no verdict on the change."""
_FAILURES: dict[PlanReason | None, Headline] = {
    PlanReason.SUPERSEDED: Headline("A newer plan superseded this one", DisplayStatus.UNKNOWN),
    PlanReason.CANCELED: Headline("This plan was canceled", DisplayStatus.UNKNOWN),
    PlanReason.DEADLINE: Headline("This plan missed its deadline", DisplayStatus.ERRORED),
}


def summarize_plan(
    status: PlanStatus, reason: PlanReason | None, summary: Summary | None
) -> Headline:
    """Return the plan's failure or progress, or else the most serious count that isn't zero."""
    if status is PlanStatus.FAILED:
        return _FAILURES.get(reason, Headline("This plan failed", DisplayStatus.ERRORED))
    if summary is None:
        return Headline("Computing", DisplayStatus.COMPUTING)
    if status is PlanStatus.COMPUTING:
        text = f"{summary.total - summary.computing:,} of {summary.total:,} planned"
        return Headline(text, DisplayStatus.COMPUTING)

    forms = (
        (summary.blocking, "problem blocks this", "problems block this", DisplayStatus.BLOCKED),
        (summary.validation_errors, "rule fails", "rules fail", DisplayStatus.BLOCKED),
        (summary.errored, "target fails", "targets fail", DisplayStatus.ERRORED),
        (
            summary.resource_changes.delete,
            "object is deleted or replaced",
            "objects are deleted or replaced",
            DisplayStatus.DELETES,
        ),
        (summary.unknown, "target is unknown", "targets are unknown", DisplayStatus.UNKNOWN),
        (summary.changed, "target changes", "targets change", DisplayStatus.CHANGED),
    )
    for count, singular, plural, display_status in forms:
        if count:
            return Headline(format_count(count, singular, plural), display_status)
    return describe_no_change(summary)


def describe_no_change(summary: Summary) -> Headline:
    """Return "No changes" only if there are targets, and all are known to be unchanged."""
    if not summary.total:
        return Headline("No target is selected", DisplayStatus.UNKNOWN)
    if summary.unchanged < summary.total:
        total = format_count(summary.total, "target")
        text = f"{summary.unsupported:,} of {total} can't be planned"
        return Headline(text, DisplayStatus.UNSUPPORTED)
    suppressed = f" ({summary.suppressed:,} suppressed)" if summary.suppressed else ""
    return Headline(f"No changes{suppressed}", DisplayStatus.UNCHANGED)
