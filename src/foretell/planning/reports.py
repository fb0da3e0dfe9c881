"""Query and edit the targets in the reports of several deployments."""

from collections.abc import Sequence, Set

from foretell.frozen import replace
from foretell.model.plan import TargetId
from foretell.model.results.round_facts import SourceUse
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup, arrange_targets
from foretell.model.status.summary import summarize
from foretell.reasons import Reason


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


def flag_unseen_files(
    files: Sequence[ChangedFile], targets: Sequence[TargetRollup]
) -> tuple[ChangedFile, ...]:
    """Flag each edited file that has no visible effect on any target. Add it if it's missing."""
    unseen = {path for rollup in targets for path in rollup.unseen_files}
    for rollup in targets:
        unseen -= rollup.shown_files
        if rollup.has_changes is None or has_reason(rollup, Reason.UNSEEN_EDIT):
            unseen -= rollup.changed_files  # the report already has an Unknown for them

    by_path = {file.path: file for file in files}
    for path in sorted(unseen):
        file = by_path.get(path, ChangedFile(path, Coverage.PLANNED))
        by_path[path] = replace(file, is_overridden=True, is_only_input=False)
    return tuple(by_path.values())


def has_reason(rollup: TargetRollup, *reasons: Reason) -> bool:
    """Return whether a target has a diagnostic with one of these reasons."""
    return any(diagnostic.reason in reasons for diagnostic in rollup.diagnostics)
