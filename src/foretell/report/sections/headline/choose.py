"""Choose the headline of a report.

A notification shows only this line, so it's one clause about the most urgent fact. The first form
that fits is used:

    1. a problem           web will fail on staging (and 2 other problems)
    2. a change            web 1.8.2 → 1.9.0 on prod (partly unknown)
    3. an unknown result   Can't tell what changes in web: an input is encrypted
    4. none of these       No changes

docs/reference/reports.md lists all forms. Keep it in sync with the code.
"""

from collections.abc import Iterator, Sequence

from foretell.model.change import IF_PRUNED
from foretell.model.commit import CommitReport
from foretell.model.plan import PlanStatus
from foretell.model.rollup import TargetRollup, fails_on_assumption
from foretell.model.summary import TargetCategory, classify_target
from foretell.reasons import Reason
from foretell.report.changes.applications import ApplicationChange
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.target_status import is_unknown
from foretell.report.sections.diagnostics import name_common_cause
from foretell.report.sections.headline.changes import describe_main_change
from foretell.report.sections.headline.context import HeadlineContext, Occurrence, join_files
from foretell.report.sections.headline.counts import describe_no_change, summarize_plan
from foretell.report.sections.headline.model import DisplayStatus, Headline
from foretell.report.sections.headline.problems import list_problems
from foretell.text.wording import format_count


def write_headline(
    report: CommitReport, destinations: Destinations, applications: Sequence[ApplicationChange]
) -> Headline:
    """Return the first line of a commit's report, or of a plan's page."""
    if len(report.plans) == 1:
        (plan,) = report.plans
        if plan.status is not PlanStatus.COMPLETED:
            return summarize_plan(plan.status, plan.reason, plan.summary)
    if report.is_computing:
        return summarize_plan(PlanStatus.COMPUTING, reason=None, summary=report.summary)

    # Skip targets that differ only because earlier commits are merged, but not yet deployed.
    targets = [
        rollup for rollup in report.targets if rollup.is_affected and not rollup.is_undeployed
    ]
    headline = _choose_form(HeadlineContext(report, destinations, targets, applications))

    unrecorded = [rollup for rollup in targets if _lacks_baseline(rollup)]
    if not unrecorded:
        return headline
    where = f" for {destinations.describe(unrecorded)}" if len(unrecorded) < len(targets) else ""
    return headline.append(f" (no deployed version is recorded{where})")


def _lacks_baseline(rollup: TargetRollup) -> bool:
    """Return whether a target's objects show as new only because no version is recorded."""
    for invocation in rollup.target.invocations:
        evidence = invocation.evidence
        reasons = {diagnostic.reason for diagnostic in evidence.diagnostics}
        is_unrecorded = Reason.NOT_RECORDED in reasons and Reason.UNUSABLE_RECORD not in reasons
        if is_unrecorded and evidence.compared.baseline is None:
            return True
    return False


def _choose_form(context: HeadlineContext) -> Headline:
    problems = list_problems(context)
    unknown = _describe_unknown(context)
    headline = problems[0] if problems else describe_main_change(context)
    if headline is None:
        return unknown or _describe_empty_result(context)

    qualifiers = list(_list_conditions(context))
    if headline.needs_pruning:
        qualifiers.append(IF_PRUNED)
    problem_count = sum(problem.problem_count for problem in problems)
    if problem_count > 1:
        qualifiers.append(f"and {format_count(problem_count - 1, 'other problem')}")
    elif unknown:
        qualifiers.append("partly unknown")
    return headline.append("".join(f" ({qualifier})" for qualifier in qualifiers))


def _list_conditions(context: HeadlineContext) -> Iterator[str]:
    """Yield the reasons why the described change may not happen at all."""
    reasons_by_target = [
        {diagnostic.reason for diagnostic in rollup.diagnostics}
        for rollup in context.targets
        if rollup.resources or rollup.findings or classify_target(rollup) is TargetCategory.ERRORED
    ]
    if any(Reason.OVERRIDDEN_VALUE in reasons for reasons in reasons_by_target):
        yield "CI may override a value"

    are_standalone = [Reason.RENDERED_STANDALONE in reasons for reasons in reasons_by_target]
    if are_standalone and all(are_standalone):
        yield "if deployed"


def _describe_unknown(context: HeadlineContext) -> Headline | None:
    """Describe the targets or files whose effect is unknown, unless they count as problems."""
    unknown = [
        rollup
        for rollup in context.targets
        if is_unknown(rollup) and not fails_on_assumption(rollup)
    ]
    if unknown:
        subject = context.name_subject([Occurrence(rollup) for rollup in unknown])
        headline = Headline(f"Can't tell what changes in {subject.text}", DisplayStatus.UNKNOWN)
        headline = context.add_destination(headline, unknown)
        cause = name_common_cause(unknown)
        return headline.append(f": {cause}") if cause else headline

    paths = [file.path for file in context.report.uncovered_files if not file.blocks]
    if paths:
        text = f"Can't tell what changes: no plan covers {join_files(paths)}"
        return Headline(text, DisplayStatus.UNKNOWN)
    return None


def _describe_empty_result(context: HeadlineContext) -> Headline:
    """Return "No changes", after ruling out the cases in which that would be misleading.

    A new case can go anywhere above the last two, which report that nothing changes.
    """
    report = context.report
    if shared := [Occurrence(rollup) for rollup in report.changed_outside_diff]:
        headline = context.write_clause(
            shared, "changes shared objects", plural="change shared objects"
        )
        return headline.with_status(DisplayStatus.CHANGED)
    if report.inventory_changes:
        return Headline("The inventory changes", DisplayStatus.CHANGED)
    if report.unseen_files:
        return Headline("No rendered changes")
    if paths := [file.path for file in report.excluded_files]:
        verb = "is" if len(paths) == 1 else "are"
        text = f"{join_files(paths)} {verb} excluded, and not planned"
        return Headline(text, DisplayStatus.UNSUPPORTED)
    if not report.plans:
        return Headline("There is no deployment to plan", DisplayStatus.UNKNOWN)

    unsupported = [
        Occurrence(rollup)
        for rollup in context.targets
        if classify_target(rollup) is TargetCategory.UNSUPPORTED
    ]
    if unsupported:
        headline = context.write_clause(unsupported, "can't be planned")
        return headline.with_status(DisplayStatus.UNSUPPORTED)

    if any(rollup.is_undeployed for rollup in report.targets):
        return Headline("No changes from this pull request", DisplayStatus.UNCHANGED)
    return describe_no_change(report.summary)
