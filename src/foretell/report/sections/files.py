"""Describe the coverage of the changed files, in all output formats."""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from foretell.model.commit import ChangedFile, CommitReport, Coverage
from foretell.model.finding import Severity
from foretell.model.plan import PlanStatus
from foretell.report.sections.findings import FindingLine
from foretell.text.wording import format_count, join_names

_LABELS = {
    Coverage.PLANNED: "read by targets",
    Coverage.CONFIGURATION: "of the inventory or rules",
    Coverage.NOT_COVERED: "not covered",
    Coverage.OTHER_DEPLOYMENT: "left to other deployments",
    Coverage.NO_INPUT: "not deployment input",
}


def list_commit_notices(report: CommitReport) -> Iterator[FindingLine]:
    """Yield what no target shows: failed plans, the inventory, uncovered files and ambiguities."""
    for plan, message in report.list_plan_messages():
        if plan.status is PlanStatus.FAILED:
            yield FindingLine(Severity.FAILS, "Failed", f": {message}")
        else:
            yield FindingLine(Severity.BREAKS, "Warning", f": {message}")
    files = defaultdict[bool, list[str]](list)
    for file in report.uncovered_files:
        files[file.blocks].append(f"`{file.path}` ({file.note})" if file.note else f"`{file.path}`")
    lists = (
        FindingLine(
            Severity.BREAKS,
            "Inventory and rules",
            ". The target branch's version applies to this change. After the merge, these apply:",
            items=report.inventory_changes,
        ),
        FindingLine(
            Severity.FAILS,
            "Not covered, and blocked",
            ". No target reads these changed files, so mandatory rules can't see their effect. Add "
            "a target for them, or say on the target branch that they aren't deployed, in "
            "`discovery.apps` or the policy's `undeployedPaths`:",
            items=tuple(files[True]),
        ),
        FindingLine(
            Severity.BREAKS,
            "Not covered",
            ". These changed files look like deployment input, but no plan shows their effect:",
            items=tuple(files[False]),
        ),
    )
    yield from (line for line in lists if line.items)
    for file in report.files:
        if file.coverage in (Coverage.NO_INPUT, Coverage.PLANNED) and file.note:
            yield FindingLine(Severity.NOTE, "Note", f" on `{file.path}`: {file.note}")
    yield from (FindingLine(Severity.NOTE, "Ambiguous", f": {text}") for text in report.ambiguities)


def describe_files(files: Sequence[ChangedFile]) -> str:
    """Count the files: `3 changed files: 2 read by targets, 1 not deployment input.`

    Returns "" if the report already shows the effect of each file, or lists it as not covered.
    """
    if all(file.coverage in (Coverage.PLANNED, Coverage.NOT_COVERED) for file in files):
        return ""
    paths = defaultdict[Coverage, list[str]](list)
    for file in files:
        paths[file.coverage].append(file.path)
    counts = [
        f"{len(paths[coverage]):,} {label}"
        + (f" ({join_names(paths[coverage])})" if coverage is Coverage.CONFIGURATION else "")
        for coverage, label in _LABELS.items()
        if coverage in paths
    ]
    return f"{format_count(len(files), 'changed file')}: {', '.join(counts)}."
