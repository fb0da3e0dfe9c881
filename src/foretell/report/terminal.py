"""Print reports, tables and diffs in a terminal.

`ReportLayout` chooses the content of a report, and this module only orders and styles it. Pass all
text from a repository through `escape_invisible`, so that it can't inject terminal escape codes.
"""

from collections.abc import Iterable, Mapping, Sequence

from rich.console import Console
from rich.table import Table
from rich.text import Text

from foretell.model.finding import Severity
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.wait import describe_waits
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.diffs.lines import DiffLine, format_diff_lines
from foretell.report.layout import MAX_ITEMS, ReportLayout
from foretell.report.sections.approvals import APPROVALS
from foretell.report.sections.cells import Cell, CellPart, Column
from foretell.report.sections.change_table import CHANGE_AND_DESTINATION_COLUMNS
from foretell.report.sections.findings import FindingLine
from foretell.text.invisible import escape_invisible
from foretell.text.wording import format_count

MAX_DIFF_LINES = 500
"""The maximum number of lines per diff that `--output table` prints."""
PIPE_WIDTH = 160
"""Width of tables outside a terminal. Rich's default, 80, would wrap names."""
_STYLE_BY_STATUS = {
    # The result of a target or plan
    "changed": "yellow",
    "errored": "bold red",
    "unknown": "magenta",
    "unsupported": "dim",
    "unchanged": "green",
    "computing": "cyan",
    # The action on an object
    "add": "green",
    "modify": "yellow",
    "delete": "red",
    "replace": "red",
    "no-op": "dim",
    "kept": "magenta",
    # `FindingLine.tone`
    "denied": "red",
    "warning": "yellow",
    "note": "dim",
}
_STYLE_BY_DIFF_SIGN = {"@": "cyan", "+": "green", "-": "red", "!": "yellow"}


def make_console(*, stderr: bool = False) -> Console:
    """Return a console for standard output or error. Outside a terminal, it's wide and plain."""
    console = Console(stderr=stderr, highlight=False, markup=False, soft_wrap=True)
    if not console.is_terminal:
        console.width = PIPE_WIDTH
    return console


def print_report(console: Console, report: CommitReport) -> None:
    """Print the diffs, and end with the verdict, because a terminal is read from the bottom."""
    layout = ReportLayout(report)
    print_diffs(console, layout.diffs, untruncated_format="json")
    for title, items in layout.folds:
        print_list(console, f"{title}:", items)
    _print_approvals(console, layout.approvals)

    _print_headline(console, layout)
    for line in describe_waits(wait for plan in report.plans for wait in plan.waits):
        _print_wrapped(console, Text(escape_invisible(line)))
    if layout.alerts:
        console.print()
        _print_finding_lines(console, layout.alerts)
    _print_changes(console, layout)
    _print_finding_lines(console, layout.undeployed_notes)

    console.print()
    for line in filter(None, (layout.guess_notice, layout.footer)):
        _print_wrapped(console, Text(escape_invisible(line), style="dim"))
    for plan in report.plans:
        if plan.url:
            console.print(Text(f"In a browser: {plan.url}"))


def print_standing_notes(console: Console, report: CommitReport) -> None:
    """Print the notes that `print_report` leaves out."""
    title, items = ReportLayout(report).standing_notes
    print_list(console, f"{title}:", items)


def _print_headline(console: Console, layout: ReportLayout) -> None:
    style = f"bold {_STYLE_BY_STATUS.get(layout.headline.status, 'red')}"
    console.print()
    _print_wrapped(console, Text(escape_invisible(layout.headline.text), style=style))
    if not (layout.report.plans or layout.report.ambiguities):
        console.print(Text("To see what Foretell finds here, run `foretell inventory discover`."))


def print_list(console: Console, title: str, items: Sequence[str], style: str = "dim") -> None:
    """Print an empty line, the title and the items, unless there are none."""
    if items:
        console.print(Text(f"\n{escape_invisible(title)}", style=style))
    for item in items:
        _print_wrapped(console, Text(f"- {escape_invisible(item)}", style=style))


def _print_changes(console: Console, layout: ReportLayout) -> None:
    """Print the changes as sentences, or as a table if they differ between clusters or stacks."""
    rows = layout.changes[:MAX_ITEMS]
    sentences = layout.change_sentences[:MAX_ITEMS]

    if sentences:
        console.print()
    for sentence in sentences:
        _print_wrapped(console, Text(escape_invisible(sentence)))

    if layout.has_table:
        console.print()
        print_table(console, CHANGE_AND_DESTINATION_COLUMNS, rows)
    if count := len(layout.changes) - len(rows):
        console.print(Text(f"The diffs above show {format_count(count, 'other change')}."))


def _print_wrapped(console: Console, text: Text) -> None:
    """Wrap at words in a terminal. In a pipe, a message stays on one line for `grep`."""
    lines = text.wrap(console, console.width) if console.is_terminal else [text]
    for line in lines:
        line.rstrip()
        console.print(line)


def print_findings(console: Console, lines: Sequence[FindingLine]) -> None:
    """Print the findings, followed by an empty line if there are any."""
    _print_finding_lines(console, lines)
    if lines:
        console.print()


def _print_finding_lines(console: Console, lines: Sequence[FindingLine]) -> None:
    for line in lines:
        style = "" if line.severity is Severity.NOTE else _STYLE_BY_STATUS[line.tone]
        text = Text(escape_invisible(str(line)), style=style)
        text.stylize("bold", 0, len(line.label))
        _print_wrapped(console, text)
        for item in (*line.items, *line.block.splitlines()):
            console.print(Text(f"    {escape_invisible(item)}"))


def _print_approvals(console: Console, approvals: Sequence[tuple[str, str]]) -> None:
    if approvals:
        console.print(Text(f"\n{APPROVALS}", style="bold"))
    for name, approval in approvals:
        console.print(Text(f"  {escape_invisible(name)}: {approval}"))


def print_highlights(console: Console, highlights: Mapping[str, Sequence[CellPart]]) -> None:
    """Print the lists of replaced resources, new images and new versions of charts."""
    for title, items in highlights.items():
        console.print(Text(title, style="bold"))
        console.print(Text("".join(f"  {escape_invisible(str(item))}\n" for item in items)))


def print_table[Row](console: Console, columns: Sequence[Column[Row]], rows: Iterable[Row]) -> None:
    """Print the rows as a table without borders."""
    table = Table(box=None, pad_edge=False, header_style="bold")
    for column in columns:
        table.add_column(Text(escape_invisible(column.title)), overflow="fold")
    for row in rows:
        table.add_row(*(_format_cell(column.cell(row)) for column in columns))

    # Printing the table directly would leave the padding of the last column as trailing spaces.
    for segments in console.render_lines(table, pad=False):
        line = Text.assemble(*((segment.text, segment.style or "") for segment in segments))
        line.rstrip()
        console.print(line)


def _format_cell(cell: Cell) -> Text:
    parts = map(str, cell.parts)
    return Text(
        escape_invisible(", ".join(parts)) or "—", style=_STYLE_BY_STATUS.get(cell.status, "")
    )


def print_diffs(console: Console, groups: Sequence[DiffGroup], untruncated_format: str) -> None:
    """Print the diffs. Changes of Helm values are only mentioned in one line at the end.

    Wherever lines are left out, a hint suggests `--output <untruncated_format>`.
    """
    for group in groups:
        if not group.is_helm_values:
            _print_diff(console, group, untruncated_format)

    if any(group.is_helm_values for group in groups):
        note = f"The Helm values change too; --output {untruncated_format} shows them"
        console.print(Text(f"\n{note}", style="dim"))


def _print_diff(console: Console, group: DiffGroup, untruncated_format: str) -> None:
    console.print(Text(f"\n{escape_invisible(group.title)}", style="bold underline"))

    # The hunks are sorted by risk. Restore the file's order, unless the end will be cut off.
    is_cut = group.diff.count("\n") > MAX_DIFF_LINES
    diff = group.diff if is_cut else str(group.patch.sort_by_line())
    lines, omitted = format_diff_lines(diff, limit=0 if group.is_collapsed else MAX_DIFF_LINES)
    for line in lines:
        console.print(_format_line(line))

    if group.is_collapsed:
        hint = f"{format_count(omitted, 'line')} folded; --output {untruncated_format} shows all"
        console.print(Text(hint, style="dim"))
    else:
        print_omitted_line_count(console, omitted, untruncated_format)
    for note in filter(None, (*group.others, group.note)):
        console.print(Text(escape_invisible(note), style="bold"))


def _format_line(line: DiffLine) -> Text:
    text = Text(escape_invisible(line.text), style=_STYLE_BY_DIFF_SIGN.get(line.text[:1], ""))
    # `line.changed` has offsets into the unescaped text, so they're wrong if anything was escaped.
    if text.plain == line.text:
        for span in line.changed:
            text.stylize("reverse", span.start, span.stop)
    return text


def print_omitted_line_count(console: Console, count: int, untruncated_format: str) -> None:
    """Print the number of omitted lines, and the output format that shows them."""
    if count:
        console.print(
            Text(f"… {count:,} more lines; --output {untruncated_format} shows all", style="bold")
        )
