"""Write the alerts that only a commit's report has, and remove repetition from its alerts."""

from collections.abc import Iterator, Sequence

from foretell.model.change import IF_PRUNED
from foretell.model.finding import Severity
from foretell.model.invocation import Status
from foretell.model.rollup import TargetRollup
from foretell.model.summary_text import describe_changes
from foretell.report.changes.applications import ApplicationChange
from foretell.report.changes.change_groups import ChangeGroup
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.quoting import quote_name
from foretell.report.changes.target_status import describe_inputs
from foretell.report.sections.findings import FindingLine
from foretell.report.sections.headline.model import Headline


def list_missing_results(
    groups: Sequence[ChangeGroup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield a line for results that are unfinished, or unknown without any explanation."""
    for group in groups:
        first = group.targets[0]
        has_message = any(agent.invocation.message for agent in first.agents)
        is_unexplained = first.has_changes is None and not (has_message or first.diagnostics)
        if is_unexplained or not first.settled:
            yield FindingLine(
                severity=Severity.FAILS if first.status is Status.ERRORED else Severity.NOTE,
                label=describe_changes(first),
                text=destinations.locate(group.targets)
                or f" on {destinations.describe(group.targets)}",
                note=describe_inputs(first),
            )


def list_removals(
    applications: Sequence[ApplicationChange], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield a line such as "Removed from prod: wiki" for each removed application."""
    for application in applications:
        if application.is_removed:
            where = destinations.locate(application.targets, preposition="from")
            condition = f", {IF_PRUNED}" if application.needs_pruning else ""
            text = f"{where}: {quote_name(application.name)}{condition}"
            yield FindingLine(Severity.BREAKS, "Removed", text)


def name_destinations_once(
    lines: list[FindingLine],
    headline: Headline,
    changed_targets: Sequence[TargetRollup],
    destinations: Destinations,
) -> list[FindingLine]:
    """Name the clusters only once, if every alert applies to all clusters that change.

    "Breaks on dev and prod: ..." becomes "Breaks: ...".
    """
    everywhere = destinations.locate(changed_targets)
    if not everywhere or len(destinations.list_names(changed_targets)) <= 1:
        return lines

    located = [line for line in lines if line.place]
    if any(line.place != everywhere for line in located):
        return lines

    # The first mention stays. It's either in the headline or in the first alert.
    names = destinations.describe(changed_targets)
    is_in_headline = headline.preposition == "on" and headline.destination == names
    repeats = set(located if is_in_headline else located[1:])
    return [line._replace(place="") if line in repeats else line for line in lines]


def limit_items(line: FindingLine, limit: int) -> FindingLine:
    """Cut the list below a line, and count the omitted items."""
    if len(line.items) <= limit:
        return line
    return line._replace(items=(*line.items[:limit], f"and {len(line.items) - limit} more"))
