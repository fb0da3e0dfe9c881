"""Summarize a plan or a commit in one sentence, with its risks first."""

from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import NamedTuple

from foretell.model.commit import CommitReport
from foretell.model.impact import is_destructive, rank_by_risk, rank_fields, scales_to_zero
from foretell.model.plan import PlanReason, PlanStatus
from foretell.model.result import Action
from foretell.model.rollup import TargetRollup
from foretell.model.summary import Summary
from foretell.model.verdict import VerdictStatus
from foretell.report.edits import is_partly_unknown
from foretell.report.findings import is_breaking, is_failing, list_changes_without_failure
from foretell.text.wording import format_count, join_names


class DisplayStatus(StrEnum):
    """The state of a target or a plan, the worst first. Each has an icon and a filter."""

    BLOCKED = "blocked"
    DELETES = "deletes"
    ERRORED = "errored"
    IMMUTABLE = "immutable"
    UNKNOWN = "unknown"
    COMPUTING = "computing"
    CHANGED = "changed"
    UNSUPPORTED = "unsupported"
    UNCHANGED = "unchanged"

    @property
    def rank(self) -> int:
        """A sort key that puts the worst status first."""
        return list(DisplayStatus).index(self)


class Clause(NamedTuple):
    """A part of the headline, such as "2 targets have errors".

    If `is_problem` is True, the page links the text to the targets that have this `status`.
    """

    text: str
    status: DisplayStatus
    is_problem: bool = False


_FAILURES: dict[PlanReason | None, Clause] = {
    PlanReason.SUPERSEDED: Clause("A newer plan superseded this one", DisplayStatus.UNKNOWN),
    PlanReason.CANCELED: Clause("This plan was canceled", DisplayStatus.UNKNOWN),
    PlanReason.DEADLINE: Clause("This plan missed its deadline", DisplayStatus.ERRORED),
}


def build_headline(
    status: PlanStatus,
    reason: PlanReason | None,
    summary: Summary | None,
    targets: Sequence[TargetRollup] = (),
) -> list[Clause]:
    """Return the clauses of a plan's headline, the worst first.

    With `targets`, the clauses are more precise: "2 targets delete a Service" instead of
    "2 objects are deleted or replaced".
    """
    if status is PlanStatus.FAILED:
        return [_FAILURES.get(reason, Clause("This plan failed", DisplayStatus.ERRORED))]
    if summary is None:
        return [Clause("Computing", DisplayStatus.COMPUTING)]
    if status is PlanStatus.COMPUTING:
        planned_count = sum(target.settled for target in targets)
        return [Clause(f"{planned_count:,} of {summary.total:,} planned", DisplayStatus.COMPUTING)]
    problems = [
        Clause(text, display_status, is_problem=True)
        for text, display_status in _list_problems(summary, targets)
    ]
    return problems or [_describe_result(summary)]


def build_commit_headline(report: CommitReport) -> list[Clause]:
    """Return the clauses of the headline over all deployments: the risks, then the result."""
    summary = report.summary
    if len(report.plans) == 1 and (plan := report.plans[0]).status is not PlanStatus.COMPLETED:
        return build_headline(plan.status, plan.reason, plan.summary, plan.targets)
    if report.is_computing:
        return build_headline(PlanStatus.COMPUTING, None, summary, report.targets)
    clauses = [
        Clause(text, status, is_problem=True)
        for text, status in _list_problems(summary, report.targets)
    ]
    if count := len(report.failed_plans):
        text = f"{format_count(count, 'deployment')} can't be planned"
        clauses.insert(0, Clause(text, DisplayStatus.ERRORED))
    if count := sum(map(is_partly_unknown, report.targets)):
        text = format_count(count, "target is partly unknown", "targets are partly unknown")
        clauses.append(Clause(text, DisplayStatus.UNKNOWN))
    blocked, uncovered = _describe_files(report)
    clauses = [*blocked, *clauses, *uncovered]
    if report.inventory_changes:
        text = "the inventory changes" if clauses else "The inventory changes"
        clauses.append(Clause(text, DisplayStatus.CHANGED))
    if not report.plans:
        return clauses or [Clause("There is no deployment to plan", DisplayStatus.UNKNOWN)]
    return [*clauses, _describe_result(summary)] if summary.changed or not clauses else clauses


def _describe_files(report: CommitReport) -> tuple[list[Clause], list[Clause]]:
    """Return a clause about the files that block, and one about the others that aren't covered."""
    blocked, uncovered = [], []
    if count := len(report.blocking_files):
        text = format_count(count, "file blocks this", "files block this")
        blocked.append(Clause(text, DisplayStatus.BLOCKED))
    if count := len(report.uncovered_files) - count:
        text = format_count(count, "changed file is not covered", "changed files are not covered")
        uncovered.append(Clause(text, DisplayStatus.UNKNOWN))
    return blocked, uncovered


def format_headline(clauses: Sequence[Clause]) -> str:
    """Join the clauses to one sentence, without a period."""
    *first, last = (clause.text for clause in clauses)
    return f"{', '.join(first)}, and {last}" if first else last


def changes_immutable_field(target: TargetRollup) -> bool:
    """Return whether the target gets an update that its API server rejects."""
    return any(change.is_refused for change in list_changes_without_failure(target))


def _list_problems(
    summary: Summary, targets: Sequence[TargetRollup]
) -> Iterator[tuple[str, DisplayStatus]]:
    yield from _list_findings(targets)
    if summary.blocking and (denials := _describe_denials(summary, targets)):
        yield denials, DisplayStatus.BLOCKED
    if summary.validation_errors:
        text = f"{format_count(summary.validation_errors, 'rule evaluation')} failed"
        yield text, DisplayStatus.BLOCKED
    if summary.resource_changes.delete and (deletions := _describe_deletions(summary, targets)):
        yield deletions, DisplayStatus.DELETES
    if stopped := _describe_stopped_workloads(targets):
        yield stopped, DisplayStatus.DELETES
    if summary.errored:
        text = format_count(summary.errored, "target has an error", "targets have errors")
        yield text, DisplayStatus.ERRORED
    if count := sum(map(changes_immutable_field, targets)):
        yield f"{format_count(count, 'target')} can't be updated in place", DisplayStatus.IMMUTABLE
    if summary.unknown:
        text = format_count(summary.unknown, "target is unknown", "targets are unknown")
        yield text, DisplayStatus.UNKNOWN


def _list_findings(targets: Sequence[TargetRollup]) -> Iterator[tuple[str, DisplayStatus]]:
    if count := sum(map(is_failing, targets)):
        yield f"{format_count(count, 'target')} will fail", DisplayStatus.BLOCKED
    if count := sum(map(is_breaking, targets)):
        text = format_count(count, "target breaks something", "targets break something")
        yield text, DisplayStatus.DELETES


def _describe_denials(summary: Summary, targets: Sequence[TargetRollup]) -> str:
    rules = {
        (verdict.policy, verdict.rule)
        for target in targets
        for verdict in target.verdicts
        if verdict.blocks and verdict.status is VerdictStatus.DENIED and not verdict.is_finding
    }
    if rules:
        return format_count(len(rules), "rule denies this", "rules deny this")
    if any(map(is_failing, targets)):
        return ""
    return format_count(summary.blocking, "violation blocks this", "violations block this")


def _describe_deletions(summary: Summary, targets: Sequence[TargetRollup]) -> str:
    """Describe the most dangerous deletion: `2 targets delete a Service (+3 more)`.

    If `targets` is empty, return only a count. If none of their changes is destructive, return "".
    """
    deletions = [
        (target.target.id, change)
        for target in targets
        for change in filter(is_destructive, target.resources)
    ]
    if not deletions:
        objects = format_count(summary.resource_changes.delete, "object is", "objects are")
        return "" if targets else f"{objects} deleted or replaced"
    worst = min(
        (change for _, change in deletions),
        key=lambda change: (rank_by_risk(change), rank_fields(change.kind, ())),
    )
    target_ids = {
        id for id, other in deletions if (other.kind, other.action) == (worst.kind, worst.action)
    }
    verb = "replace" if worst.action is Action.REPLACE else "delete"
    subject = format_count(len(target_ids), f"target {verb}s", f"targets {verb}")
    article = "an" if worst.kind.lower().startswith(tuple("aeio")) else "a"
    other_count = len(deletions) - len(target_ids)
    suffix = f" (+{other_count:,} more)" if other_count else ""
    return f"{subject} {article} {worst.kind}{suffix}"


def _describe_stopped_workloads(targets: Sequence[TargetRollup]) -> str:
    """Return a clause such as `21 workloads are scaled to 0 in production`, or ""."""
    environments = [
        target.target.environment_name
        for target in targets
        for change in target.resources
        if scales_to_zero(change)
    ]
    if not environments:
        return ""
    subject = format_count(len(environments), "workload is", "workloads are")
    return f"{subject} scaled to 0 in {join_names(sorted(set(environments)))}"


def _describe_result(summary: Summary) -> Clause:
    if not summary.total:
        return Clause("No target is selected", DisplayStatus.UNKNOWN)
    of_total = f"of {format_count(summary.total, 'target')}"
    if summary.changed:
        text = format_count(summary.changed, f"{of_total} changes", f"{of_total} change")
        return Clause(text, DisplayStatus.CHANGED)
    if summary.unchanged < summary.total:
        return Clause(
            f"{summary.unsupported:,} {of_total} can't be planned", DisplayStatus.UNSUPPORTED
        )
    suppressed = f" ({summary.suppressed:,} suppressed)" if summary.suppressed else ""
    return Clause(f"No changes{suppressed}", DisplayStatus.UNCHANGED)
