"""Write the last line of a report: "Nothing changes on staging · 04e7f92 compared with 5d77023"."""

from foretell.model.finding import NO_SCHEMA
from foretell.model.results.change import ResourceChange
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.rollup import TargetRollup
from foretell.reasons import Consequence
from foretell.report.changes.destinations import Destinations, is_guessed
from foretell.report.changes.quoting import format_code
from foretell.report.changes.target_status import is_stack
from foretell.report.sections.baselines import describe_baselines
from foretell.text.stages import rank_stage
from foretell.text.version_labels import abbreviate_version
from foretell.text.wording import format_count, join_names

_SHORT_SHA_LENGTH = 7


def write_footer(report: CommitReport, destinations: Destinations) -> str:
    """Return the unchanged destinations, the unplanned files, missing schemas and revisions."""
    baselines = describe_baselines(report.targets, destinations)
    parts = []
    if unchanged := _list_unchanged(report, destinations):
        parts.append(f"Nothing changes on {destinations.describe(unchanged)}")
    if report.left_out:
        parts.append(f"Left out: {join_names([format_code(name) for name in report.left_out])}")
    if report.summary.suppressed:
        parts.append(f"{report.summary.suppressed:,} suppressed")
    for label, files in (
        ("Not read by any target", report.unread_data_files),
        ("Excluded, and not planned", report.excluded_files),
        ("Changed, but not in this plan", _list_files_of_others(report)),
    ):
        if files:
            parts.append(f"{label}: {join_names([format_code(file.path) for file in files])}")
    if count := _count_without_schema(report, destinations):
        parts.append(f"No schema to validate {format_count(count, 'changed object')}")

    version = abbreviate_version(report.tag)
    if report.github and report.github.sha[:_SHORT_SHA_LENGTH] != version:
        version += f" at {report.github.sha[:_SHORT_SHA_LENGTH]}"
    version = version.replace("`", "'")
    parts.append(f"{version} compared with {baselines}" if baselines else version)
    return " · ".join(filter(None, parts))


def _list_files_of_others(report: CommitReport) -> list[ChangedFile]:
    if not report.selected_name:
        return []
    return [file for file in report.files if file.coverage is Coverage.OTHER_DEPLOYMENT]


def _count_without_schema(report: CommitReport, destinations: Destinations) -> int:
    findings = (finding for rollup in report.targets for finding in rollup.findings)
    keys = (finding.about for finding in findings if finding.reason == NO_SCHEMA)
    return len({destinations.identify(key) for key in keys if key})


def _list_unchanged(report: CommitReport, destinations: Destinations) -> list[TargetRollup]:
    """Return the targets of the declared destinations on which nothing can change."""
    if report.selected_name:  # a destination may have more targets than the report
        return []

    is_partial = any(file.coverage is Coverage.OTHER_DEPLOYMENT for file in report.files)
    has_problems = report.entry_problems or report.failed_plans or report.ambiguities
    has_gaps = report.has_unplanned_changes or report.names_unread_files
    if is_partial or has_problems or has_gaps or any(map(_is_in_doubt, report.targets)):
        return []

    def is_unchanged(rollup: TargetRollup) -> bool:
        if is_stack(rollup) and (report.has_guessed_stacks or rollup.target.id in report.waiting):
            return False
        is_declared = not rollup.names or (rollup.names.is_listed and rollup.names.destination)
        return bool(is_declared) and rollup.has_changes is False and not rollup.findings

    others = [rollup for rollup in report.targets if not is_unchanged(rollup)]
    names = set(destinations.list_names(others))
    # "production" would stand for its clusters, although one of its stacks changes, or vice versa.
    environments = {(rollup.target.environment_name, not is_stack(rollup)) for rollup in others}
    # A hub may deploy the namespace `shop-prod`, which a reader takes for production.
    foreign_namespaces = {
        namespace
        for rollup in others
        for namespace in set(map(_get_namespace, rollup.resources))
        if not _is_named_after(namespace, rollup, destinations)
    }
    return [
        rollup
        for rollup in report.targets
        if names.isdisjoint(destinations.list_names([rollup]))
        and (rollup.target.environment_name, is_stack(rollup)) not in environments
        and not any(_is_named_after(name, rollup, destinations) for name in foreign_namespaces)
    ]


def _get_namespace(change: ResourceChange) -> str:
    return change.name if change.kind == "Namespace" else change.namespace


def _is_named_after(namespace: str, rollup: TargetRollup, destinations: Destinations) -> bool:
    """Return whether a namespace has the name or the stage of a target's destination."""
    names = [rollup.target.environment_name, *destinations.list_names([rollup])]
    if any(f"-{name}-" in f"-{namespace}-" for name in names):
        return True
    stage = rank_stage(namespace)
    return stage is not None and stage in map(rank_stage, names)


def _is_in_doubt(rollup: TargetRollup) -> bool:
    """Return whether a target may change more, or elsewhere, than the report shows."""
    if rollup.has_changes is None or (rollup.has_changes and is_guessed(rollup)):
        return True
    return rollup.is_affected and bool(
        rollup.consequences & (Consequence.UNKNOWN | Consequence.ASSUMED)
    )
