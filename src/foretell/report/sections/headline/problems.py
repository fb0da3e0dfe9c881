"""The headlines for problems: a blocked change, lost data, or something that breaks.

The most urgent problem becomes the headline, and the others are only counted:
"web will fail on staging (and 2 other problems)".

A `TargetRollup` has a target's findings and verdicts.
"""

import re
from collections.abc import Callable, Iterator, Sequence

from foretell.model.change import ResourceChange
from foretell.model.finding import Check, Finding, Severity
from foretell.model.impact import qualify_kind
from foretell.model.invocation import Status
from foretell.model.rollup import TargetRollup, fails_on_assumption, list_blocking_verdicts
from foretell.model.verdict import VerdictStatus
from foretell.report.changes.application_names import is_stack
from foretell.report.changes.applications import ApplicationChange
from foretell.report.changes.destinations import join_applications
from foretell.report.changes.quoting import quote_name
from foretell.report.changes.target_status import has_render_finding, list_unexplained_refusals
from foretell.report.sections.deletions import loses_data
from foretell.report.sections.findings import identify_problem
from foretell.report.sections.headline.changes import Destruction, describe_removal
from foretell.report.sections.headline.context import HeadlineContext, Occurrence, join_files
from foretell.report.sections.headline.model import DisplayStatus, Headline

_DATA_NOUNS = (
    (re.compile(r"^namespace$"), "the namespace"),
    (re.compile(r"^custom_resource_definition$"), "the CRD"),
    (re.compile(r"(?i)bucket"), "the bucket"),
    (re.compile(r"(?i)volume|disk"), "the volume"),
    (re.compile(r"(?i)database|postgres|sql|rds|db_|_db"), "the database"),
)
"""The noun for an object that holds data. The first pattern that matches its kind is used."""
_CONTAINER_KINDS = ("Namespace", "CustomResourceDefinition")


def list_problems(context: HeadlineContext) -> list[Headline]:
    """Return the report's problems, the most urgent first.

    The order only selects the headline. All counts are added up, so a new entry must skip the
    problems that another one reports, as `_is_breaking` does.
    """
    return [
        *_list_entry_errors(context),
        *_list_blocking_findings(context),
        *_list_rule_failures(context),
        *_list_planning_failures(context),
        *_list_data_losses(context),
        *_list_breakages(context),
    ]


# Problems that block the change


def _list_entry_errors(context: HeadlineContext) -> Iterator[Headline]:
    if context.report.has_failing_entry:
        yield Headline("The inventory has a wrong entry", DisplayStatus.ERRORED)


def _list_blocking_findings(context: HeadlineContext) -> Iterator[Headline]:
    occurrences, count = _collect_findings(context, _is_blocking)
    if occurrences:
        headline = context.write_clause(occurrences, "will fail")
        yield headline._replace(status=DisplayStatus.BLOCKED, problem_count=count)


def _is_blocking(rollup: TargetRollup, finding: Finding) -> bool:
    if finding.severity is not Severity.FAILS:
        return False
    return any(
        verdict.is_finding and verdict.blocks and verdict.rule == finding.check
        for verdict in rollup.verdicts
    )


def _collect_findings(
    context: HeadlineContext, matches: Callable[[TargetRollup, Finding], bool]
) -> tuple[list[Occurrence], int]:
    """Return the occurrences of the matching findings, and the number of distinct problems."""
    occurrences = []
    problems = set()
    for rollup in context.targets:
        for finding in rollup.findings:
            if matches(rollup, finding):
                changes = (change for change in rollup.resources if change.title == finding.object)
                occurrences.append(Occurrence(rollup, next(changes, None), finding))
                problems.add(identify_problem(rollup, finding, context.destinations))
    return occurrences, len(problems)


def _list_rule_failures(context: HeadlineContext) -> Iterator[Headline]:
    targets_by_failure: dict[tuple[str, VerdictStatus], list[TargetRollup]] = {}
    incomplete = []
    for rollup in context.targets:
        for verdict in list_blocking_verdicts([rollup]):
            if verdict.only_lacks_input:
                incomplete.append(rollup)
            elif not verdict.is_finding:
                targets_by_failure.setdefault((verdict.rule, verdict.status), []).append(rollup)

    def describe(beginning: str, targets: Sequence[TargetRollup]) -> Headline:
        applications = context.name_subject([Occurrence(rollup) for rollup in targets]).text
        headline = Headline(f"{beginning} {applications}", DisplayStatus.BLOCKED)
        return context.add_destination(headline, targets)

    for (rule, status), targets in targets_by_failure.items():
        verb = "can't evaluate" if status is VerdictStatus.ERRORED else "denies"
        yield describe(f"The rule {quote_name(rule)} {verb}", targets)
    if incomplete:
        yield describe("Incomplete input for mandatory rules blocks", incomplete)


def _list_planning_failures(context: HeadlineContext) -> Iterator[Headline]:
    errored = [rollup for rollup in context.targets if rollup.status is Status.ERRORED]
    if errored:
        verb = "can't be planned" if any(map(is_stack, errored)) else "can't be rendered"
        headline = context.write_clause([Occurrence(rollup) for rollup in errored], verb)
        yield headline.with_status(DisplayStatus.ERRORED)

    failed_deployments = [plan.deployment_name for plan in context.report.failed_plans]
    if failed_deployments:
        text = f"{join_applications(failed_deployments)} can't be planned"
        yield Headline(text, DisplayStatus.ERRORED)

    blocking_paths = [file.path for file in context.report.blocking_files]
    if blocking_paths:
        text = f"No rule can check {join_files(blocking_paths)}"
        yield Headline(text, DisplayStatus.BLOCKED)


# Lost data


def _list_data_losses(context: HeadlineContext) -> Iterator[Headline]:
    losses = [
        Destruction(rollup, change)
        for rollup in context.targets
        for change in rollup.resources
        if loses_data(rollup, change)
    ]
    if not losses:
        return

    # Prefer a certain loss, and an object that holds data itself to the Namespace around it.
    main_loss = min(
        losses, key=lambda loss: (loss.change.needs_pruning, loss.change.kind in _CONTAINER_KINDS)
    )
    name = context.destinations.namer.name_change(main_loss.rollup, main_loss.change)
    removed = [application for application in context.applications if application.is_removed]
    are_equally_certain = len({application.needs_pruning for application in removed}) == 1
    if are_equally_certain and any(application.name == name for application in removed):
        removed.sort(key=lambda application: application.name != name)  # name this one first
        headline = _describe_removal_with_data(context, removed, main_loss.change, losses)
    else:
        headline = _describe_lost_object(context, name, main_loss.change, losses)
    yield headline._replace(needs_pruning=main_loss.change.needs_pruning)


def _describe_removal_with_data(
    context: HeadlineContext,
    removed: Sequence[ApplicationChange],
    main_change: ResourceChange,
    losses: Sequence[Destruction],
) -> Headline:
    """Return "wiki is removed from 3 clusters, with its data"."""
    headline = describe_removal(context, removed)
    if main_change.kind != "Namespace":
        pronoun = "their" if len(removed) > 1 else "its"
        headline = headline.append(f", with {pronoun} data")

    removed_names = {application.name for application in removed}
    lost_elsewhere = {
        change.short_title
        for rollup, change in losses
        if context.destinations.namer.name_change(rollup, change) not in removed_names
    }
    return headline._replace(problem_count=1 + len(lost_elsewhere))


def _describe_lost_object(
    context: HeadlineContext,
    application: str,
    change: ResourceChange,
    losses: Sequence[Destruction],
) -> Headline:
    """Return "shop loses the database orders on prod"."""
    kind = qualify_kind(change)
    noun = next((noun for pattern, noun in _DATA_NOUNS if pattern.search(kind)), "the data of")
    # Shorten a Terraform address: `module.db.aws_db_instance.orders` becomes `orders`.
    _, _, object_name = change.name.rpartition(f"{change.kind}.")
    text = f"{quote_name(application)} loses {noun} {quote_name(object_name)}"

    same = [
        Occurrence(*loss)
        for loss in losses
        if loss.change.short_title == change.short_title
        and loss.change.needs_pruning == change.needs_pruning
    ]
    headline = context.add_location(Headline(text, DisplayStatus.DELETES), same)
    lost_objects = {loss.change.short_title for loss in losses}
    return headline._replace(problem_count=len(lost_objects))


# Other problems that don't block the change


def _list_breakages(context: HeadlineContext) -> Iterator[Headline]:
    occurrences, count = _collect_findings(context, _is_breaking)
    if occurrences:
        headline = context.write_clause(occurrences, "breaks", plural="break")
        yield headline._replace(status=DisplayStatus.DELETES, problem_count=count)

    # These targets were only assumed to be deployed, so their render errors don't block.
    failing = [
        Occurrence(rollup)
        for rollup in context.targets
        if fails_on_assumption(rollup) and not has_render_finding(rollup)
    ]
    if failing:
        headline = context.write_clause(failing, "can't be rendered")
        yield headline.with_status(DisplayStatus.ERRORED)

    refused = [
        Occurrence(rollup, change)
        for rollup in context.targets
        for change in list_unexplained_refusals(rollup)
    ]
    if refused:
        headline = context.write_clause(refused, "can't be updated in place")
        yield headline.with_status(DisplayStatus.IMMUTABLE)


def _is_breaking(rollup: TargetRollup, finding: Finding) -> bool:
    """Return whether a finding is a problem, and isn't already counted as blocking or lost data."""
    if finding.severity is Severity.NOTE or finding.check == Check.LOST_DATA:
        return False
    return not any(verdict.blocks and verdict.rule == finding.check for verdict in rollup.verdicts)
