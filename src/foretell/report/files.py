"""Describe how a report accounts for the changed files, in all output formats."""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from foretell.model.commit import ChangedFile, CommitReport, Coverage
from foretell.report.rows import CellPart, Style
from foretell.text.wording import format_count, join_names

QUESTIONS = "Questions"
_LABELS = {
    Coverage.PLANNED: "read by targets",
    Coverage.CONFIGURATION: "of the inventory or rules",
    Coverage.NOT_COVERED: "not covered",
    Coverage.OTHER_DEPLOYMENT: "left to other deployments",
    Coverage.NO_INPUT: "not deployment input",
}


class CommitWarning(NamedTuple):
    """A list of changes that no target shows."""

    title: str
    hint: str
    items: list[CellPart]
    blocks: bool = False


def list_commit_warnings(report: CommitReport) -> list[CommitWarning]:
    """Return the lists at the top of a report. None of them is empty."""
    files = defaultdict[bool, list[CellPart]](list)
    for file in report.uncovered_files:
        files[file.blocks].append(CellPart(file.path, Style.NAME, file.note))
    warnings = (
        CommitWarning(
            "Inventory and rules",
            "The target branch's version judges this change. After the merge, these apply",
            list(map(CellPart, report.inventory_changes)),
        ),
        CommitWarning(
            "Not covered, and blocked",
            "No target reads these changed files, so mandatory rules can't see their effect. Add a "
            "target for them, or list them in the policy's undeployedPaths on the target branch",
            files[True],
            blocks=True,
        ),
        CommitWarning(
            "Not covered",
            "These changed files look like deployment input, but no plan shows their effect",
            files[False],
        ),
    )
    return [warning for warning in warnings if warning.items]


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
