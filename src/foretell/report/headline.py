"""Summarize a plan or a commit in one sentence, with its risks first."""

import re
from collections.abc import Callable, Iterator, Sequence
from enum import StrEnum
from typing import NamedTuple

from foretell.model.commit import ChangedFile, CommitReport
from foretell.model.finding import Check, Severity
from foretell.model.impact import is_destructive, rank_by_risk, rank_fields, scales_to_zero
from foretell.model.places import describe_place, shorten_names
from foretell.model.plan import PlanReason, PlanStatus
from foretell.model.result import Action
from foretell.model.rollup import TargetRollup
from foretell.model.summary import Summary, TargetCategory, classify_target
from foretell.model.verdict import VerdictStatus
from foretell.reasons import Reason
from foretell.report.edits import describe_all_edits, fails_on_assumption, group_edits, is_unknown
from foretell.report.findings import (
    is_breaking,
    is_failing,
    list_unexplained_refusals,
    remove_namespace,
)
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
    """A part of the headline, such as "the plan fails for staging".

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

    With `targets`, the clauses have names: "Service/web is deleted on staging" instead of
    "2 objects are deleted or replaced".
    """
    if status is PlanStatus.FAILED:
        return [_FAILURES.get(reason, Clause("This plan failed", DisplayStatus.ERRORED))]
    if summary is None:
        return [Clause("Computing", DisplayStatus.COMPUTING)]
    if status is PlanStatus.COMPUTING:
        planned_count = sum(target.settled for target in targets)
        return [Clause(f"{planned_count:,} of {summary.total:,} planned", DisplayStatus.COMPUTING)]
    targets = shorten_names(targets)
    return _capitalize([*_list_problems(summary, targets)] or [_describe_result(summary, targets)])


def build_commit_headline(report: CommitReport) -> list[Clause]:
    """Return what blocks a commit and its worst risk, or else its change. Doubts follow."""
    summary, targets = report.summary, shorten_names(report.targets)
    if len(report.plans) == 1 and (plan := report.plans[0]).status is not PlanStatus.COMPLETED:
        return build_headline(plan.status, plan.reason, plan.summary, plan.targets)
    if report.is_computing:
        return build_headline(PlanStatus.COMPUTING, None, summary, report.targets)
    problems = [*_list_commit_problems(report), *_list_problems(summary, targets)]
    doubts = [clause for clause in problems if clause.status is DisplayStatus.UNKNOWN]
    blockers = [clause for clause in problems if clause.status is DisplayStatus.BLOCKED]
    risks = [clause for clause in problems if clause not in blockers + doubts]
    # An error on an assumption may not be real, so it mustn't take the place of a deletion.
    clauses = blockers[:1] + risks[: 2 if any(map(fails_on_assumption, targets)) else 1]
    if repaired := [x for x in targets if any(d.reason is Reason.REPAIRED for d in x.doubts)]:
        clauses = clauses or [
            Clause(f"{describe_place(repaired)} renders again", DisplayStatus.CHANGED)
        ]
    if summary.changed and not clauses:
        clauses.append(_describe_result(summary, targets, report.files))
    clauses += doubts
    if report.inventory_changes:
        clauses.append(Clause("the inventory changes", DisplayStatus.CHANGED))
    if not (clauses or report.plans):
        return [Clause("There is no deployment to plan", DisplayStatus.UNKNOWN)]
    return _capitalize(clauses or [_describe_result(summary, targets)])


def _capitalize(clauses: list[Clause]) -> list[Clause]:
    """Capitalize the first word, unless it's a name."""
    first, *others = clauses
    return [first._replace(text=re.sub("^the ", "The ", first.text)), *others]


def _list_commit_problems(report: CommitReport) -> Iterator[Clause]:
    if names := [plan.deployment_name for plan in report.failed_plans]:
        yield Clause(f"{join_names(names, 2)} can't be planned", DisplayStatus.ERRORED)
    if count := len(report.blocking_files):
        text = format_count(count, "file blocks this", "files block this")
        yield Clause(text, DisplayStatus.BLOCKED)
    if paths := [file.path for file in report.uncovered_files if not file.blocks]:
        verb = "are" if paths[1:] else "is"
        yield Clause(f"{join_names(paths, 1)} {verb} not covered", DisplayStatus.UNKNOWN)


def format_headline(clauses: Sequence[Clause]) -> str:
    """Join the clauses to one sentence, without a period."""
    *first, last = (clause.text for clause in clauses)
    return f"{', '.join(first)}, and {last}" if first else last


def changes_immutable_field(target: TargetRollup) -> bool:
    """Return whether the target gets an update that its API server rejects."""
    return bool(list_unexplained_refusals(target))


def _list_problems(summary: Summary, targets: Sequence[TargetRollup]) -> Iterator[Clause]:
    def locate(predicate: Callable[[TargetRollup], bool], count: int = 0) -> str:
        """Name the matching targets. Without targets, return the summary's count."""
        if found := list(filter(predicate, targets)):
            return describe_place(found)
        return format_count(count, "target") if count else ""

    def name(severity: Severity, verb: str) -> str:
        findings = [x for target in targets for x in target.findings if x.severity is severity]
        subject = next((remove_namespace(x.object) for x in findings if x.object), "the change")
        is_loss = findings and findings[0].check == Check.LOST_DATA
        return f"{subject} {'loses data' if is_loss else verb}"

    failing, breaking = locate(is_failing), locate(is_breaking)
    errored = locate(lambda x: classify_target(x) is TargetCategory.ERRORED, summary.errored)
    immutable, unrenderable = locate(changes_immutable_field), locate(fails_on_assumption)
    unknown = locate(
        lambda x: is_unknown(x) and not fails_on_assumption(x),
        0 if unrenderable else summary.unknown,
    )
    rules = summary.validation_errors and format_count(summary.validation_errors, "rule evaluation")
    problems = (
        (failing and f"{name(Severity.FAILS, 'will fail')} on {failing}", DisplayStatus.BLOCKED),
        (summary.blocking and _describe_denials(summary, targets), DisplayStatus.BLOCKED),
        (rules and f"{rules} failed", DisplayStatus.BLOCKED),
        (errored and f"the plan fails for {errored}", DisplayStatus.ERRORED),
        (unrenderable and f"{unrenderable} can't be rendered", DisplayStatus.ERRORED),
        (breaking and f"{name(Severity.BREAKS, 'breaks')} on {breaking}", DisplayStatus.DELETES),
        (
            summary.resource_changes.delete and _describe_deletions(summary, targets),
            DisplayStatus.DELETES,
        ),
        (_describe_stopped_workloads(targets), DisplayStatus.DELETES),
        (immutable and f"{immutable} can't be updated in place", DisplayStatus.IMMUTABLE),
        (unknown and f"the effect on {unknown} is unknown", DisplayStatus.UNKNOWN),
    )
    return (Clause(text, status, is_problem=True) for text, status in problems if text)


def _describe_denials(summary: Summary, targets: Sequence[TargetRollup]) -> str:
    rules = {
        verdict.rule
        for target in targets
        for verdict in target.verdicts
        if verdict.blocks and verdict.status is VerdictStatus.DENIED and not verdict.is_finding
    }
    if rules:
        return (
            f"{len(rules):,} rules deny this"
            if len(rules) > 1
            else f"the {rules.pop()} rule denies this"
        )
    if any(map(is_failing, targets)):
        return ""
    return format_count(summary.blocking, "violation blocks this", "violations block this")


def _describe_deletions(summary: Summary, targets: Sequence[TargetRollup]) -> str:
    """Describe the most dangerous deletion: `Service/web is deleted on staging (+3 more)`.

    If `targets` is empty, return only a count. Jobs don't count: releases routinely replace them.
    """
    deletions = [
        (target, change)
        for target in targets
        for change in filter(is_destructive, target.resources)
        if change.kind != "Job"
    ]
    if not deletions:
        objects = format_count(summary.resource_changes.delete, "object is", "objects are")
        return "" if targets else f"{objects} deleted or replaced"
    worst = min(
        (change for _, change in deletions),
        key=lambda change: (rank_by_risk(change), rank_fields(change.kind, ())),
    )
    key = worst.short_title, worst.action
    places = {x.target.id: x for x, other in deletions if (other.short_title, other.action) == key}
    verb = "replaced" if worst.action is Action.REPLACE else "deleted"
    other_count = len(deletions) - len(places)
    suffix = f" (+{other_count:,} more)" if other_count else ""
    return f"{worst.short_title} is {verb} on {describe_place(list(places.values()))}{suffix}"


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


def _describe_result(
    summary: Summary, targets: Sequence[TargetRollup], files: Sequence[ChangedFile] = ()
) -> Clause:
    if not summary.total:
        return Clause("No target is selected", DisplayStatus.UNKNOWN)
    of_total = f"of {format_count(summary.total, 'target')}"
    if summary.changed:
        text = format_count(summary.changed, f"{of_total} changes", f"{of_total} change")
        edits = group_edits([target for target in targets if target.has_changes])
        return Clause(describe_all_edits(edits, files) or text, DisplayStatus.CHANGED)
    if summary.unchanged < summary.total:
        return Clause(
            f"{summary.unsupported:,} {of_total} can't be planned", DisplayStatus.UNSUPPORTED
        )
    suppressed = f" ({summary.suppressed:,} suppressed)" if summary.suppressed else ""
    return Clause(f"No changes{suppressed}", DisplayStatus.UNCHANGED)
