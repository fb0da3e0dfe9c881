"""Report on the commit as a whole: its failed plans, and the coverage of its changed files.

A file is *covered* if a planned target reads it. An uncovered file that looks like deployment input
gets an alert, because it may have an effect that the report doesn't show.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from foretell.model.finding import Severity
from foretell.model.plan import PlanStatus
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.commit_report import CommitReport
from foretell.report.changes.quoting import format_code, quote_name
from foretell.report.sections.findings import FindingLine
from foretell.report.sections.headline.counts import INTERRUPTIONS
from foretell.report.sections.headline_model import Clause, DisplayStatus
from foretell.text.wording import format_count, join_names

_MAX_NAMED_FILES = 5


def list_commit_notices(report: CommitReport) -> Iterator[FindingLine]:
    """Yield the alerts that don't belong to any one target."""
    for plan, message in report.list_plan_messages():
        name = quote_name(plan.deployment_name)
        if ending := INTERRUPTIONS.get(plan.reason):
            # For a single plan, the headline says it, and the reason's code would add nothing.
            if plan.message or len(report.plans) > 1:
                yield _make_error(f": {message}", f"The plan of {name} {ending}")
        elif plan.status is PlanStatus.FAILED:
            yield _make_error(f": {message}", f"{name} can't be planned")
        else:
            yield FindingLine(Severity.BREAKS, "Warning", f": {message}")

    for problem in report.entry_problems:
        text = f" in `{problem.key}`: {problem.message}"
        if problem.fails:
            yield _make_error(text, "The inventory has a wrong entry")
        else:
            yield FindingLine(Severity.BREAKS, "Warning", text)

    if report.inventory_changes:
        text = (
            ": the inventory or its rules change. The target branch's version applies to this "
            "change. After the merge, these apply:"
        )
        yield FindingLine(Severity.BREAKS, "Warning", text, items=report.inventory_changes)

    yield from _list_uncovered_lines(report)

    if paths := list(map(_quote_path, report.unseen_files)):
        line = FindingLine(Severity.NOTE, "Note", "")
        yield line.with_names(": No visible effect from the edit of ", paths, noun="file")
    for file in report.files:
        if file.coverage in (Coverage.NO_INPUT, Coverage.PLANNED) and file.note:
            yield FindingLine(Severity.NOTE, "Note", f" on {_quote_path(file)}: {file.note}")
    for ambiguity in report.ambiguities:
        yield FindingLine(Severity.NOTE, "Note", f": {ambiguity}")


def _make_error(text: str, headline: str) -> FindingLine:
    claim = Clause(headline, DisplayStatus.ERRORED)
    return FindingLine(Severity.FAILS, "Error", text, claim=claim, fails_check=True)


def _list_uncovered_lines(report: CommitReport) -> Iterator[FindingLine]:
    if blocking := [file for file in report.uncovered_files if file.blocks]:
        advice = (
            "Add a target for them, or state on the target branch that they aren't "
            "deployed, in `discovery.exclude` or the policy's `undeployedPaths`"
        )
        yield FindingLine(
            Severity.FAILS,
            "Blocked",
            ": no target reads these changed files, so mandatory rules can't see their effect",
            items=tuple(_list_items(blocking)),
            claim=Clause(f"No rule can check {_name_or_count(blocking)}", DisplayStatus.BLOCKED),
            fails_check=True,
            advice=advice if report.lists_files else "",  # a server's own inventory has no branch
        )

    if others := [file for file in report.uncovered_files if not file.blocks]:
        claim = Clause(
            f"Can't tell: no plan covers {_name_or_count(others)}", DisplayStatus.UNKNOWN
        )
        for advice in dict.fromkeys(file.advice for file in others):
            text = f": {advice or 'review these changed files yourself'}:"
            items = tuple(_list_items([file for file in others if file.advice == advice]))
            yield FindingLine(Severity.BREAKS, "Not covered", text, items=items, claim=claim)


def _list_items(files: Sequence[ChangedFile]) -> Iterator[str]:
    """Yield one item for the files of a chart or overlay that have the same note."""
    groups = defaultdict[tuple[str, str], list[ChangedFile]](list)
    for file in files:
        groups[file.directory or file.path, file.note].append(file)

    for (path, note), group in groups.items():
        name = _quote_path(group[0])
        if group[1:]:
            names = [format_code(file.path.removeprefix(f"{path}/")) for file in group]
            directory = format_code(path, limit=len(path))
            name = f"{len(group)} files in {directory}: {join_names(names, _MAX_NAMED_FILES)}"
        yield f"{name} ({note})" if note else name


def _quote_path(file: ChangedFile) -> str:
    return format_code(file.path, limit=len(file.path))


def _name_or_count(files: Sequence[ChangedFile]) -> str:
    """Name one file, or count several, with their chart or overlay if they share one."""
    if not files[1:]:
        return format_code(files[0].path)
    directory, *others = {file.directory for file in files}
    where = f" in {format_code(directory)}" if directory and not others else ""
    return format_count(len(files), "changed file") + where
