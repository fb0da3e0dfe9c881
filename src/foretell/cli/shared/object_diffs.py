"""Print the diff of one object, in the formats of `foretell diff` and `foretell compare`."""

from enum import StrEnum
from itertools import islice

from rich.console import Console
from rich.text import Text

from foretell.cli.shared.output import write
from foretell.frozen import Frozen
from foretell.model.results.change import ResourceChange
from foretell.report.diffs.side_by_side import Layout, LinePair, PaddedLine, format_side_by_side
from foretell.report.terminal import MAX_DIFF_LINES, print_omitted_line_count
from foretell.text.invisible import escape_invisible


class DiffOutput(StrEnum):
    """`--output` of `foretell diff` and `foretell compare`."""

    TABLE = "table"
    UNIFIED = "unified"
    SIDE_BY_SIDE = "side-by-side"
    MARKDOWN = "markdown"
    HTML = "html"
    JSON = "json"


class DisplayOptions(Frozen):
    """How to show a comparison.

    Attributes:
        full: Add the objects before and after to JSON output.
        numbered: Add line numbers to side-by-side output.
    """

    output: DiffOutput
    context_lines: int = 3
    full: bool = False
    numbered: bool = False


_SIDE_STYLES = {
    "|": ("red", "green"),  # changed
    "<": ("red", ""),  # removed
    ">": ("", "green"),  # added
    " ": ("", ""),  # unchanged
}
"""The styles of the left and the right column, by the mark between them."""
_LINE_STYLES = {"@": "cyan", "+": "green", "-": "red"}
"""The style of a line of a unified diff, by its first character."""
_UNIFIED_HEADER_LINES = 2


def print_object_diff(
    console: Console, heading: str, change: ResourceChange, display: DisplayOptions
) -> None:
    """Print the heading, and the unified or side-by-side diff."""
    console.print(Text(escape_invisible(heading), style="bold"))
    if change.diff and display.output is DiffOutput.UNIFIED:
        _print_unified(console, change.diff)
    elif change.diff:
        _print_side_by_side(console, change, display)
    console.print()


def _print_unified(console: Console, diff: str) -> None:
    """Print the whole diff, with the two header lines that name its sides."""
    if not console.color_system:
        write(escape_invisible(diff.removesuffix("\n")))
        return

    for number, line in enumerate(diff.removesuffix("\n").split("\n")):
        style = "bold" if number < _UNIFIED_HEADER_LINES else _LINE_STYLES.get(line[:1], "")
        console.print(Text(escape_invisible(line), style=style))


def _print_side_by_side(console: Console, change: ResourceChange, display: DisplayOptions) -> None:
    layout = Layout(console.width, display.context_lines, display.numbered, escape_invisible)
    rows = format_side_by_side(change.before, change.after, layout)
    for row in islice(rows, MAX_DIFF_LINES):
        console.print(_format_row(row))

    omitted_count = sum(1 for _ in rows)  # the loop has consumed the printed rows
    print_omitted_line_count(console, omitted_count, "unified")


def _format_row(row: LinePair) -> Text:
    left_style, right_style = _SIDE_STYLES[row.mark]
    text = (
        _format_cell(row.left, left_style)
        + Text(f" {row.mark} ", style="bold")
        + _format_cell(row.right, right_style)
    )
    text.rstrip()
    return text


def _format_cell(cell: PaddedLine, style: str) -> Text:
    text = Text(cell.text, style=style)
    for span in cell.changed:
        text.stylize("reverse", span.start, span.stop)
    return text
