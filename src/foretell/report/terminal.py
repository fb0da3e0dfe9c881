"""Print reports, tables and diffs in a terminal."""

from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import TypeVar

from rich.console import Console
from rich.table import Table
from rich.text import Text

from foretell.model.commit import ChangedFile, CommitReport
from foretell.model.finding import Severity
from foretell.model.plan import PlanStatus
from foretell.model.rollup import TargetRollup, select_affected
from foretell.model.summary import describe_unaffected
from foretell.report.approvals import APPROVALS, list_approvals
from foretell.report.diff_groups import DiffGroup, abbreviate_groups, group_diffs
from foretell.report.diff_lines import DiffLine, format_diff_lines
from foretell.report.edits import (
    MANY_TARGETS,
    Edit,
    count_charts,
    describe_edits,
    group_edits,
    point_to_unknown_reasons,
)
from foretell.report.files import (
    QUESTIONS,
    describe_files,
    list_commit_warnings,
)
from foretell.report.findings import FindingLine, list_finding_lines
from foretell.report.headline import build_commit_headline, format_headline
from foretell.report.rows import (
    EDIT_COLUMNS,
    MAX_LIST_ITEMS,
    Cell,
    CellPart,
    Column,
    Section,
    abbreviate_remarks,
    collect_remarks,
    limit_parts,
    list_highlights,
    list_target_columns,
)
from foretell.text.invisible import escape_invisible
from foretell.text.wording import format_count

R = TypeVar("R")
MAX_DIFF_LINES = 500
"""The maximum number of lines per diff that `--output table` prints."""
MAX_LISTED_TARGETS = 10
"""The maximum number of targets listed for a diff or remark. The others are only counted."""
PIPE_WIDTH = 160
"""Width of tables outside a terminal. Rich's default, 80, would wrap names."""
_STYLE_BY_STATUS = {
    "changed": "yellow",
    "errored": "bold red",
    "unknown": "magenta",
    "unsupported": "dim",
    "unchanged": "green",
    "computing": "cyan",
    "add": "green",
    "modify": "yellow",
    "delete": "red",
    "replace": "red",
    "no-op": "dim",
    "kept": "magenta",
    "denied": "red",
    "warning": "yellow",
    "note": "dim",
}
_LINE_STYLES = {"@": "cyan", "+": "green", "-": "red", "!": "yellow"}


def make_console(*, stderr: bool = False) -> Console:
    """Return a console for standard output or error. Outside a terminal, it's wide and plain."""
    console = Console(stderr=stderr, highlight=False, markup=False, soft_wrap=True)
    if not console.is_terminal:
        console.width = PIPE_WIDTH
    return console


def print_report(console: Console, report: CommitReport) -> None:
    """Print the headline and the risks, then the affected targets and their diffs."""
    console.print(Text(escape_invisible(f"{report.title}  {report.tag}"), style="bold"))
    headline = build_commit_headline(report)
    style = f"bold {_STYLE_BY_STATUS.get(headline[0].status, 'red')}"
    console.print(Text(f"{escape_invisible(format_headline(headline))}.\n", style=style))
    if not (report.plans or report.questions):
        console.print(Text("To see what Foretell finds here, run `foretell inventory discover`."))
    print_findings(console, list_finding_lines(report.targets))
    _print_notices(console, report)
    targets = select_affected(report.targets)
    edits = group_edits(targets)
    print_highlights(console, edits, report.files)
    if len(targets) > MANY_TARGETS:
        print_table(console, EDIT_COLUMNS, edits)
        console.print(Text(f"\n{describe_edits(edits)}. --output json lists each target"))
    elif targets:
        print_table(console, list_target_columns(targets), targets)
    for line in filter(None, (describe_unaffected(report.summary), describe_files(report.files))):
        console.print(Text(escape_invisible(line), style="dim"))
    _print_remarks(console, targets)
    print_diffs(console, abbreviate_groups(group_diffs(edits), len(targets)), "json")
    if any(plan.summary for plan in report.plans):
        line = escape_invisible(report.format_summary_line())
        console.print(Text(f"\nSummary: {line}", style="bold"))
    _print_approvals(console, list_approvals(targets))
    for url in filter(None, (plan.url for plan in report.plans)):
        console.print(Text(f"In a browser: {url}"))


def _print_notices(console: Console, report: CommitReport) -> None:
    for plan, message in report.list_plan_messages():
        is_failed = plan.status is PlanStatus.FAILED
        label, style = ("Failed", "bold red") if is_failed else ("Warning", "yellow")
        console.print(Text(f"{label}: {escape_invisible(message)}\n", style=style))
    for warning in list_commit_warnings(report):
        _print_list(console, f"{warning.title}. {warning.hint}", warning.items)
    _print_list(console, QUESTIONS, list(map(CellPart, report.questions)))


def print_findings(console: Console, lines: Sequence[FindingLine]) -> None:
    """Print the findings, followed by an empty line if there are any."""
    for line in lines:
        style = "" if line.severity is Severity.NOTE else _STYLE_BY_STATUS[line.tone]
        text = Text(escape_invisible(str(line)), style=style)
        text.stylize("bold", 0, len(line.label))
        console.print(text)
        for code in line.block.splitlines():
            console.print(Text(f"    {escape_invisible(code)}"))
    if lines:
        console.print()


def _print_approvals(console: Console, approvals: Sequence[tuple[str, str]]) -> None:
    if approvals:
        console.print(Text(f"\n{APPROVALS}", style="bold"))
    for name, approval in approvals:
        console.print(Text(f"  {escape_invisible(name)}: {approval}"))


def print_highlights(
    console: Console, edits: Sequence[Edit], files: Sequence[ChangedFile] = ()
) -> None:
    """Print the lists of replaced resources, new images and new versions of charts."""
    for title, items in list_highlights(edits, count_charts(edits, files)).items():
        _print_list(console, title, items)


def _print_list(console: Console, title: str, items: list[CellPart]) -> None:
    if items:
        console.print(Text(title, style="bold"))
        lines = (escape_invisible(str(item)) for item in limit_parts(items, MAX_LIST_ITEMS))
        console.print(Text("".join(f"  {line}\n" for line in lines)))


def print_table(console: Console, columns: Sequence[Column[R]], rows: Iterable[R]) -> None:
    """Print the rows as a table without borders."""
    table = Table(box=None, pad_edge=False, header_style="bold")
    for column in columns:
        table.add_column(column.title, overflow="fold")
    for row in rows:
        table.add_row(*(_format_cell(column.cell(row)) for column in columns))
    console.print(table)


def _format_cell(cell: Cell) -> Text:
    parts = map(str, cell.parts)
    return Text(
        escape_invisible(", ".join(parts)) or "—", style=_STYLE_BY_STATUS.get(cell.status, "")
    )


def _print_remarks(console: Console, targets: Sequence[TargetRollup]) -> None:
    for section in abbreviate_remarks(collect_remarks(targets), len(targets)):
        _print_section(console, section)
    if pointer := point_to_unknown_reasons(targets):
        console.print(Text(pointer, style="dim"))


def _print_section(console: Console, section: Section) -> None:
    console.print(Text(f"\n{section.title}", style="bold"))
    for remark in section.remarks:
        text = Text(
            escape_invisible(section.format_remark(remark)),
            style=_STYLE_BY_STATUS[remark.severity],
        )
        console.print(text + Text(_format_target_suffix(section.remarks[remark]), style="dim"))


def print_diffs(console: Console, groups: Sequence[DiffGroup], untruncated_format: str) -> None:
    """Print the diffs. Changes of Helm values are only mentioned in one line at the end.

    Wherever lines are left out, a hint suggests `--output <untruncated_format>`.
    """
    for group in groups:
        if group.is_helm_values:
            continue
        title = Text(f"\n{escape_invisible(group.title)}", style="bold underline")
        if group.target_names:
            title += Text(_format_target_suffix(group.target_names), style="dim not underline")
        console.print(title)
        lines, omitted = format_diff_lines(group.diff, 0 if group.is_collapsed else MAX_DIFF_LINES)
        for line in lines:
            console.print(_format_line(line))
        if group.is_collapsed:
            hint = (
                f"{format_count(omitted, 'line')} folded; --output {untruncated_format} shows all"
            )
            console.print(Text(hint, style="dim"))
        else:
            print_omitted_line_count(console, omitted, untruncated_format)
        if group.note:
            console.print(Text(escape_invisible(group.note), style="bold"))
    targets = {name for group in groups if group.is_helm_values for name in group.target_names}
    if targets:
        note = f"The Helm values of {format_count(len(targets), 'target')} change too"
        console.print(Text(f"\n{note}; --output {untruncated_format} shows them", style="dim"))


def _format_line(line: DiffLine) -> Text:
    text = Text(escape_invisible(line.text), style=_LINE_STYLES.get(line.text[:1], ""))
    # `line.changed` has offsets into the unescaped text, so they're wrong if anything was escaped.
    if line.changed and text.plain == line.text:
        text.stylize("reverse", line.changed.start, line.changed.stop)
    return text


def print_omitted_line_count(console: Console, count: int, untruncated_format: str) -> None:
    """Print the number of omitted lines, and the output format that shows them."""
    if count:
        console.print(
            Text(f"… {count:,} more lines; --output {untruncated_format} shows all", style="bold")
        )


def _format_target_suffix(target_names: Sequence[str]) -> str:
    """List targets grouped by environment, such as `  in production / eu, us; staging / eu`."""
    omitted = len(target_names) - MAX_LISTED_TARGETS
    names_by_prefix = groupby(
        target_names[:MAX_LISTED_TARGETS], key=lambda name: "".join(name.rpartition(" / ")[:2])
    )
    listing = "; ".join(
        prefix + ", ".join(name.removeprefix(prefix) for name in names)
        for prefix, names in names_by_prefix
    )
    return escape_invisible(
        f"  in {listing} and {omitted} more" if omitted > 0 else f"  in {listing}"
    )
