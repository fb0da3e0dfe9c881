"""Query and edit the targets in the reports of several deployments."""

from collections.abc import Sequence, Set

from foretell.frozen import replace
from foretell.model.evidence import SourceUse
from foretell.model.plan import TargetId
from foretell.model.plan_report import PlanReport
from foretell.model.rollup import (
    TargetRollup,
    arrange_targets,
)
from foretell.model.summary import summarize


def list_targets(reports: Sequence[PlanReport]) -> list[TargetRollup]:
    """Return the targets of all reports."""
    return [rollup for report in reports for rollup in report.targets]


def list_uses(reports: Sequence[PlanReport]) -> list[SourceUse]:
    """Return the records of which Flux and Argo CD objects may read which changed files."""
    return [use for rollup in list_targets(reports) for use in rollup.uses]


def remove_targets(reports: Sequence[PlanReport], ids: Set[TargetId]) -> list[PlanReport]:
    """Return the reports without these targets."""
    remaining = []
    for report in reports:
        targets = [rollup for rollup in report.targets if rollup.target.id not in ids]
        is_unchanged = len(targets) == len(report.targets)
        remaining.append(report if is_unchanged else replace_targets(report, targets))
    return remaining


def replace_targets(report: PlanReport, targets: Sequence[TargetRollup]) -> PlanReport:
    """Return the report with these targets, and with an updated summary if it has one."""
    arranged = arrange_targets(targets)
    summary = summarize(arranged) if report.summary else None
    return replace(report, targets=arranged, summary=summary)
