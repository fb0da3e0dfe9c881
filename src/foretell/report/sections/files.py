"""Report on the commit as a whole: its failed plans, and the coverage of its changed files.

A file is *covered* if a planned target reads it. An uncovered file that looks like deployment input
gets an alert, because it may have an effect that the report doesn't show.
"""

from collections.abc import Iterator, Sequence

from foretell.model.changed_file import ChangedFile, Coverage
from foretell.model.commit import CommitReport
from foretell.model.finding import Severity
from foretell.model.plan import PlanStatus
from foretell.report.sections.findings import FindingLine
from foretell.text.wording import format_count, join_names

_MAX_PATHS = 10
_LABELS = {
    Coverage.PLANNED: "read by targets",
    Coverage.CONFIGURATION: "of the inventory or rules",
    Coverage.NOT_COVERED: "not covered",
    Coverage.OTHER_DEPLOYMENT: "left to other deployments",
    Coverage.EXCLUDED: "not planned",
    Coverage.NO_INPUT: "read by none",
}


def list_commit_notices(report: CommitReport) -> Iterator[FindingLine]:
    """Yield the alerts that don't belong to any one target."""
    for plan, message in report.list_plan_messages():
        if plan.status is PlanStatus.FAILED:
            yield FindingLine(Severity.FAILS, "Failed", f": {message}")
        else:
            yield FindingLine(Severity.BREAKS, "Warning", f": {message}")

    for problem in report.entry_problems:
        text = f" in `discovery.apps`: {problem.message}"
        if problem.fails:
            yield FindingLine(Severity.FAILS, "Error", text)
        else:
            yield FindingLine(Severity.BREAKS, "Warning", text)

    if report.inventory_changes:
        yield FindingLine(
            Severity.BREAKS,
            "Inventory and rules",
            ". The target branch's version applies to this change. After the merge, these apply:",
            items=report.inventory_changes,
        )

    yield from _list_uncovered_lines(report)

    if paths := [f"`{file.path}`" for file in report.unseen_files]:
        yield FindingLine(Severity.NOTE, "No visible effect", f": {join_names(paths, _MAX_PATHS)}")
    for file in report.files:
        if file.coverage in (Coverage.NO_INPUT, Coverage.PLANNED) and file.note:
            yield FindingLine(Severity.NOTE, "Note", f" on `{file.path}`: {file.note}")
    for ambiguity in report.ambiguities:
        yield FindingLine(Severity.NOTE, "Ambiguous", f": {ambiguity}")


def _list_uncovered_lines(report: CommitReport) -> Iterator[FindingLine]:
    files = report.uncovered_files
    blocking = tuple(_format_file(file) for file in files if file.blocks)
    if blocking:
        text = ". No target reads these changed files, so mandatory rules can't see their effect"
        if report.lists_files:  # a server's own inventory isn't on any branch
            text += (
                ". Add a target for them, or say on the target branch that they aren't deployed, "
                "in `discovery.exclude` or the policy's `undeployedPaths`"
            )
        yield FindingLine(Severity.FAILS, "Not covered, and blocked", f"{text}:", items=blocking)

    others = tuple(_format_file(file) for file in files if not file.blocks)
    if others:
        yield FindingLine(
            Severity.BREAKS,
            "Not covered",
            ". These changed files look like deployment input, but their effect is uncertain:",
            items=others,
        )


def _format_file(file: ChangedFile) -> str:
    return f"`{file.path}` ({file.note})" if file.note else f"`{file.path}`"


def describe_files(files: Sequence[ChangedFile]) -> str:
    """Count the files: `3 changed files: 2 read by targets, 1 read by none`.

    Returns "" if the report already shows the effect of each file, or lists it as not covered.
    """
    if all(file.coverage in (Coverage.PLANNED, Coverage.NOT_COVERED) for file in files):
        return ""

    counts = []
    for coverage, label in _LABELS.items():
        paths = [file.path for file in files if file.coverage is coverage]
        if paths:
            names = f" ({join_names(paths)})" if coverage is Coverage.CONFIGURATION else ""
            counts.append(f"{len(paths):,} {label}{names}")
    return f"{format_count(len(files), 'changed file')}: {', '.join(counts)}."
