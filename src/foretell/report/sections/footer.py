"""Write the last line of a report: "Routine · 43 other applications are unaffected · 04e7f92"."""

from collections.abc import Sequence
from itertools import filterfalse

from foretell.model.changed_file import Coverage
from foretell.model.commit import CommitReport, Risk
from foretell.model.rollup import TargetRollup
from foretell.reasons import Reason
from foretell.report.changes.application_names import APPLICATION_KINDS, is_application, is_stack
from foretell.report.changes.destinations import Destinations
from foretell.report.sections.files import describe_files
from foretell.text.wording import abbreviate_hashes, format_count

_SHORT_SHA_LENGTH = 7


def write_footer(
    report: CommitReport,
    affected: Sequence[TargetRollup],
    destinations: Destinations,
    baselines: str,
) -> str:
    """Return the risk, the counts of unaffected applications and of files, and the revisions.

    Args:
        affected: The targets (clusters, applications or stacks) whose inputs the commit changes.
        baselines: The result of `describe_baselines`.
    """
    parts = [_describe_risk(report)]
    parts.append(_describe_unaffected(report, affected, destinations))
    if report.summary.suppressed:
        parts.append(f"{report.summary.suppressed:,} suppressed")
    parts.append(describe_files(report.files).removesuffix("."))

    version = abbreviate_hashes(report.tag)
    parts.append(version)
    if report.github:
        short_sha = report.github.sha[:_SHORT_SHA_LENGTH]
        if short_sha != version:
            parts.append(short_sha)
    if baselines:
        parts.append(f"compared with {baselines}")
    return " · ".join(filter(None, parts))


def _describe_risk(report: CommitReport) -> str:
    """Name the risk. Next to "No changes", add the reason if that is a file which no plan reads."""
    if not report.risk:
        return ""
    if report.risk is Risk.REVIEW and not report.summary.changed:
        unread = (file for file in report.files if file.coverage is Coverage.NO_INPUT)
        if count := sum(file.needs_review for file in unread):
            files = format_count(count, "file")
            return f"Review, because {files} may have effects outside this plan"
    return "No risk" if report.risk is Risk.NONE else report.risk.capitalize()


def _describe_unaffected(
    report: CommitReport, affected: Sequence[TargetRollup], destinations: Destinations
) -> str:
    """Count the listed applications that change nowhere, or else the unchanged clusters."""
    if (
        report.uncovered_files
        or report.entry_problems
        or any(map(_may_hide_applications, affected))
    ):
        return ""

    # `has_changes` is None for an unknown result, which must not count as unchanged.
    maybe_changed = [rollup for rollup in affected if rollup.has_changes is not False]
    maybe_changed += report.changed_outside_diff
    unchanged = [
        rollup
        for rollup in report.targets
        if rollup.has_changes is False and destinations.are_listed([rollup])
    ]
    if not maybe_changed:
        # The sentence below "No changes" already covers the targets that were rendered.
        unchanged = [rollup for rollup in unchanged if not rollup.is_affected]

    # A root, such as the directory of a Flux cluster, only holds applications.
    roots = {rollup.target.parent_id for rollup in report.targets}
    applications = [
        rollup for rollup in unchanged if rollup.target.id not in roots or not rollup.names
    ]

    names = set(map(destinations.namer.name_target, applications))
    names -= set(map(destinations.namer.name_target, maybe_changed))
    names -= {finding.application for rollup in affected for finding in rollup.findings}
    noun = "stack" if all(map(is_stack, applications)) else "application"
    # If the headline counts parts of a target as applications, the two counts wouldn't add up.
    if not names or any(_has_several_names(rollup, destinations) for rollup in affected):
        names = set(destinations.list_names(filterfalse(destinations.is_unnamed, unchanged)))
        names -= set(destinations.list_names(maybe_changed))
        noun = destinations.choose_noun(unchanged)
    if not names:
        return ""

    if affected:
        noun = f"other {noun}"
    return format_count(len(names), f"{noun} is", f"{noun}s are") + " unaffected"


def _has_several_names(rollup: TargetRollup, destinations: Destinations) -> bool:
    """Return whether the report attributes the changes of one target to several applications."""
    # A changed Application or Kustomization is a target of its own.
    objects = (change for change in rollup.resources if change.kind not in APPLICATION_KINDS)
    return len({destinations.namer.name_change(rollup, change) for change in objects}) > 1


def _may_hide_applications(rollup: TargetRollup) -> bool:
    """Return whether a discovered root isn't fully rendered, or a path's deployer wasn't found."""
    if not rollup.names or is_application(rollup):
        return False
    return any(
        diagnostic.reason is Reason.RENDERED_STANDALONE
        or (diagnostic.hides_objects and diagnostic.is_top_level)
        for diagnostic in rollup.diagnostics
    )
