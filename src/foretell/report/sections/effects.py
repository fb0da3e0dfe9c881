"""Write the sentences above the list of changes, and the one that follows "No changes"."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from foretell.model.rollup import TargetRollup
from foretell.prose import ObjectKey
from foretell.report.changes.application_names import is_stack
from foretell.report.changes.applications import ApplicationChange
from foretell.report.changes.change_groups import SharedChange
from foretell.report.changes.destinations import Destinations, is_guessed
from foretell.report.changes.sentences import (
    format_update,
    join_objects,
)
from foretell.report.sections.findings import (
    is_downtime,
    is_restart,
)
from foretell.text.wording import format_count, join_with_and


def describe_restarts(
    targets: Sequence[TargetRollup],
    destinations: Destinations,
    *,
    skip_changed_objects: bool,
    name_destinations: bool,
    limit: int,
) -> list[str]:
    """Return a sentence for each cause of downtime, and one for all other restarts.

    Args:
        skip_changed_objects: Omit the plain restarts of workloads whose own manifest changes.
        name_destinations: Name the clusters on which a workload is down.
        limit: The maximum number of sentences about downtime.
    """
    restarting = []
    downtimes = defaultdict[tuple[ObjectKey, str], list[tuple[TargetRollup, str]]](list)
    for rollup in targets:
        skipped = {change.title for change in rollup.resources} if skip_changed_objects else set()
        for finding in rollup.findings:
            if finding.about is None:
                continue
            name = destinations.identify(finding.about).styled
            if is_restart(finding) and finding.object not in skipped:
                restarting.append(name)
            elif is_downtime(finding):
                workload = destinations.generalize(rollup, finding.about)
                downtimes[workload, finding.reason].append((rollup, name))

    names_by_downtime = defaultdict[tuple[str, str], list[str]](list)
    for (_, reason), copies in downtimes.items():
        names = list(dict.fromkeys(name for _, name in copies))
        # Several names contain their destinations, and none of them is on all of those.
        is_located = name_destinations and len(names) == 1
        where = destinations.locate([rollup for rollup, _ in copies]) if is_located else ""
        names_by_downtime[where, reason] += names

    sentences = []
    described = set[str]()
    for (where, reason), names in list(names_by_downtime.items())[:limit]:
        first, *alike = dict.fromkeys(names)
        sentences.append(f"{first} restarts{where}, and is down while it does, because {reason}.")
        if alike:
            sentences.append(f"The same applies to {join_objects(alike, limit)}.")
        described.update(names)

    others = [name for name in dict.fromkeys(restarting) if name not in described]
    if others:
        verb = "restart" if len(others) > 1 else "restarts"
        sentences.append(f"{join_objects(others)} {verb}.")
    return sentences


def explain_no_changes(
    targets: Sequence[TargetRollup], destinations: Destinations, file_count: int
) -> str:
    """Return "14 files changed, and all 6 clusters render the same objects as before"."""
    if all(map(is_stack, targets)):
        clause = f"Terraform plans nothing on {destinations.describe(targets)}."
    elif any(map(is_guessed, targets)):
        clause = f"the rendered objects are the same as before{destinations.locate(targets)}."
    elif len(destinations.list_names(targets)) > 1:
        clause = f"{destinations.describe(targets, counts=True)} render the same objects as before."
    else:
        clause = f"{destinations.describe(targets)} renders the same objects as before."

    if file_count:
        return f"{format_count(file_count, 'file')} changed, and {clause}"
    if clause.startswith(("all ", "the ")):  # any other first word may be a cluster's name
        return clause[0].upper() + clause[1:]
    return clause


def describe_location(
    targets: Sequence[TargetRollup],
    destinations: Destinations,
    *,
    in_headline: str | None,
    has_other_diffs: bool,
) -> Iterator[str]:
    """Yield "The changes below are on staging.", unless the headline names that destination.

    Args:
        has_other_diffs: The report also shows the inputs of targets that couldn't be rendered.
    """
    where = destinations.locate(targets).lstrip()
    if where and destinations.describe(targets) != in_headline:
        subject = "The known changes" if has_other_diffs else "The changes below"
        yield f"{subject} are {where}."


def describe_new_charts(
    applications: Iterable[ApplicationChange], *, in_headline: str | None, limit: int
) -> Iterator[str]:
    """Yield a sentence with the chart updates, except those to the headline's version."""
    updates = (
        format_update(update)
        for application in applications
        for update in application.charts
        if update.new != in_headline
    )
    if charts := list(dict.fromkeys(updates))[:limit]:
        subject = "charts are" if len(charts) > 1 else "chart is"
        yield f"The new {subject} {join_with_and(charts)}."


def count_relabeled(
    changes: Iterable[SharedChange], destinations: Destinations, *, has_others: bool
) -> Iterator[str]:
    """Yield a sentence such as "In 3 other objects, only version labels change"."""
    variants = (variant for shared in changes for variant in shared.variants.values())
    if keys := {destinations.identify(variant.change.key) for variant in variants}:
        objects = format_count(len(keys), "other object" if has_others else "object")
        yield f"In {objects}, only version labels change."
