"""Format Markdown tables and lists, with as many rows as fit in a `budget` of characters.

The columns are defined in `sections/`, which the terminal and HTML use too. A row is a changed
object, a target or a change group.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice

from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import TargetCategory, classify_target
from foretell.report.changes.change_groups import MANY_TARGETS
from foretell.report.changes.counts import describe_groups
from foretell.report.changes.target_status import is_breaking, is_failing
from foretell.report.layout import ReportLayout
from foretell.report.markdown.budget import join_lines_within_limit
from foretell.report.markdown.escape import escape_inline, format_code
from foretell.report.markdown.findings import format_text
from foretell.report.sections.cells import CellPart, Column, Style
from foretell.report.sections.object_table import CHANGE_COLUMNS, DESTRUCTIVE_ACTIONS, ChangeRow
from foretell.report.sections.target_tables import (
    GROUP_COLUMNS,
    count_violations,
    list_target_columns,
)
from foretell.text.wording import pluralize

MAX_CHANGE_ROWS = 200
"""The maximum number of rows in a table of changes, which leaves room for the diffs."""
MAX_GROUP_ROWS = 20
MAX_LISTED_TARGETS = 20
"""The maximum number of targets listed for one diff. The table lists all of them."""
MIN_ROW_LENGTH = 16
"""No row of a target has fewer characters. This limits how many rows are worth formatting."""

_URGENCY_ORDER = (
    TargetCategory.ERRORED,
    TargetCategory.CHANGED,
    TargetCategory.UNKNOWN,
    TargetCategory.COMPUTING,
    TargetCategory.UNSUPPORTED,
    TargetCategory.UNCHANGED,
)


def format_target_table(layout: ReportLayout, budget: int, reserved: int = 0) -> str:
    """Return the table of targets, or "" if no row fits.

    With many targets, a table of change groups comes first, and the table of targets is collapsed.

    Args:
        reserved: The part of the budget to leave for diffs if the table must be truncated anyway.
    """
    targets = layout.targets
    groups = layout.groups
    if len(targets) <= MANY_TARGETS:
        return _format_targets(targets, budget, reserved)

    intro = f"{describe_groups(groups)}:\n\n"
    group_table = _format_table(
        GROUP_COLUMNS, groups[:MAX_GROUP_ROWS], total=len(groups), budget=budget // 2, intro=intro
    )
    opening = f"{group_table}\n\n<details>\n<summary>All {len(targets):,} targets</summary>\n\n"
    closing = "\n\n</details>"
    target_table = _format_targets(targets, budget - len(opening) - len(closing), reserved)
    return f"{opening}{target_table}{closing}" if target_table else ""


def _format_targets(targets: Sequence[TargetRollup], budget: int, reserved: int) -> str:
    """Return a row per target, in the given order. If not all fit, omit the least urgent."""
    columns = list_target_columns(targets)

    def format_omission(count: int) -> str:
        empty_cells = "| " * (len(columns) - 2)
        return f"| … | and {pluralize(count, 'more target')} {empty_cells}|"

    ranked_indexes = sorted(range(len(targets)), key=lambda index: _rank_urgency(targets[index]))
    max_rows = max(budget, 0) // MIN_ROW_LENGTH + 1
    rows = {index: format_table_row(columns, targets[index]) for index in ranked_indexes[:max_rows]}

    header = format_header(columns)
    is_truncated = len(rows) < len(targets) or len("\n".join([header, *rows.values()])) > budget
    if is_truncated:
        budget -= reserved
    return join_lines_within_limit(
        header, rows, budget, total=len(targets), describe_omitted=format_omission
    )


def _rank_urgency(rollup: TargetRollup) -> tuple[bool, int]:
    """Return a sort key that puts targets with destructive changes or violations first."""
    is_destructive = any(change.action in DESTRUCTIVE_ACTIONS for change in rollup.resources)
    is_urgent = (
        is_destructive or count_violations(rollup) > 0 or is_failing(rollup) or is_breaking(rollup)
    )
    return (not is_urgent, _URGENCY_ORDER.index(classify_target(rollup)))


def format_change_table(rows: Iterable[ChangeRow], total: int, budget: int) -> str:
    """Return a table of changed objects, or "" if none fits. `total` is the length of `rows`."""
    return _format_table(CHANGE_COLUMNS, islice(rows, MAX_CHANGE_ROWS), total=total, budget=budget)


def format_rows[R](columns: Sequence[Column[R]], rows: Sequence[R], budget: int) -> str:
    """Return a table of the rows that fit in `budget` characters, or "" if there are none."""
    if not rows:
        return ""
    return _format_table(columns, rows[:MAX_CHANGE_ROWS], total=len(rows), budget=budget)


def _format_table[R](
    columns: Sequence[Column[R]], rows: Iterable[R], *, total: int, budget: int, intro: str = ""
) -> str:

    def format_omission(count: int) -> str:
        empty_cells = "| " * (len(columns) - 1)
        return f"| and {count} more {empty_cells}|"

    lines = {index: format_table_row(columns, row) for index, row in enumerate(rows)}
    header = intro + format_header(columns)
    return join_lines_within_limit(
        header, lines, budget, total=total, describe_omitted=format_omission
    )


def format_header[R](columns: Sequence[Column[R]]) -> str:
    """Return the head of a table. The titles aren't escaped."""
    titles = " | ".join(column.title for column in columns)
    return f"| {titles} |\n| {' | '.join('---' for _ in columns)} |"


def format_table_row[R](columns: Sequence[Column[R]], row: R) -> str:
    """Return a row of a table."""
    cells = (", ".join(map(_format_part, column.cell(row).parts)) or "—" for column in columns)
    return f"| {' | '.join(cells)} |"


def _format_part(part: CellPart) -> str:
    """Format one part of a cell. `ALERT` and `VERBATIM` text isn't escaped, so must be trusted."""
    match part.style:
        case Style.NAME:
            text = format_code(part.text)
        case Style.ALERT:
            text = f"**{part.text}**"
        case Style.SENTENCE:
            text = format_text(part.text)
        case Style.VERBATIM:
            text = part.text
        case Style.TEXT:
            text = escape_inline(part.text) or "—"
    return f"{text} ({escape_inline(part.note)})" if part.note else text


def format_highlights(highlights: Mapping[str, Sequence[CellPart]], budget: int) -> str:
    """Return the titled lists, or "" if they exceed `budget`."""
    paragraphs = []
    for title, entries in highlights.items():
        bullets = [f"- {_format_part(entry)}" for entry in entries]
        paragraphs.append("\n".join([f"**{title}**\n", *bullets]))
    text = "\n\n".join(paragraphs)
    return text if len(text) <= budget else ""


def join_target_names(target_names: Sequence[str], limit: int = MAX_LISTED_TARGETS) -> str:
    """Escape and join the first `limit` names, and count the others."""
    omitted = len(target_names) - limit
    names = ", ".join(escape_inline(name) for name in target_names[:limit])
    return f"{names} and {omitted} more" if omitted > 0 else names
