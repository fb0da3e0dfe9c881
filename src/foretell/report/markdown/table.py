"""Format tables and lists in Markdown, with as many rows as fit."""

from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import TypeVar

from foretell.model.rollup import TargetRollup
from foretell.model.summary import TargetCategory, classify_target
from foretell.report.changes.change_groups import MANY_TARGETS, ChangeGroup
from foretell.report.changes.counts import describe_groups
from foretell.report.markdown.budget import join_lines_within_limit
from foretell.report.markdown.escape import escape_inline, format_code
from foretell.report.markdown.findings import format_text
from foretell.report.sections.cells import CellPart, Column, Style
from foretell.report.sections.findings import is_breaking, is_failing
from foretell.report.sections.highlights import list_highlights
from foretell.report.sections.object_table import CHANGE_COLUMNS, DESTRUCTIVE_ACTIONS, ChangeRow
from foretell.report.sections.target_tables import (
    GROUP_COLUMNS,
    count_violations,
    list_target_columns,
)
from foretell.text.wording import pluralize

R = TypeVar("R")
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


def format_table_header(columns: Sequence[Column[R]]) -> str:
    """Return the header row of a table, and the line of dashes below it."""
    titles = " | ".join(column.title for column in columns)
    return f"| {titles} |\n| {' | '.join('---' for _ in columns)} |"


def format_table_row(columns: Sequence[Column[R]], row: R) -> str:
    """Return a row of a table."""
    cells = (", ".join(map(_format_part, column.cell(row).parts)) or "—" for column in columns)
    return f"| {' | '.join(cells)} |"


def _format_part(part: CellPart) -> str:
    """Return one part of a table cell as Markdown."""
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


def format_highlights(
    groups: Sequence[ChangeGroup], budget: int, charts: Counter[str] | None = None
) -> str:
    """Return the lists of `list_highlights`, or "" if they exceed `budget`."""
    text = "\n\n".join(
        "\n".join([f"**{title}**\n", *(f"- {_format_part(part)}" for part in parts)])
        for title, parts in list_highlights(groups, charts).items()
        if charts is not None or title != "Replaced"  # a plan's alerts name these
    )
    return text if len(text) <= budget else ""


def format_target_table(
    targets: Sequence[TargetRollup], groups: Sequence[ChangeGroup], budget: int, reserved: int = 0
) -> str:
    """Return the table of targets in at most `budget` characters, or "" if no row fits.

    With many targets, a table with a row per change group comes first, and the table of targets is
    inside a collapsed `<details>` element.

    If not all targets fit, the least urgent are left out, and a last row counts them. In that case,
    `reserved` characters of the budget stay free for the diffs.
    """
    if len(targets) <= MANY_TARGETS:
        return _format_targets(targets, budget, reserved)
    intro = f"{describe_groups(groups)}:\n\n"
    prefix = _format_table(GROUP_COLUMNS, groups[:MAX_GROUP_ROWS], len(groups), budget // 2, intro)
    table = _format_folded_targets(targets, budget - len(prefix) - len("\n\n"), reserved)
    return f"{prefix}\n\n{table}" if table else ""


def _format_folded_targets(targets: Sequence[TargetRollup], budget: int, reserved: int) -> str:
    start, end = f"<details>\n<summary>All {len(targets):,} targets</summary>\n\n", "\n\n</details>"
    table = _format_targets(targets, budget - len(start + end), reserved)
    return f"{start}{table}{end}" if table else ""


def _format_targets(targets: Sequence[TargetRollup], budget: int, reserved: int) -> str:
    columns = list_target_columns(targets)

    def format_omission(count: int) -> str:
        return f"| … | and {pluralize(count, 'more target')} {'| ' * (len(columns) - 2)}|"

    ranked_indexes = sorted(range(len(targets)), key=lambda index: _rank_urgency(targets[index]))
    max_rows = max(budget, 0) // MIN_ROW_LENGTH + 1
    rows = {i: format_table_row(columns, targets[i]) for i in ranked_indexes[:max_rows]}
    header = format_table_header(columns)
    if len(rows) < len(targets) or len("\n".join([header, *rows.values()])) > budget:
        budget -= reserved
    return join_lines_within_limit(header, rows, budget, len(targets), format_omission)


def format_rows(columns: Sequence[Column[R]], rows: Sequence[R], budget: int) -> str:
    """Return a table of the rows that fit in `budget` characters, or "" if there are none."""
    return _format_table(columns, rows[:MAX_CHANGE_ROWS], len(rows), budget) if rows else ""


def _format_table(
    columns: Sequence[Column[R]], rows: Iterable[R], total: int, budget: int, intro: str = ""
) -> str:
    """Format the rows that fit in `budget` characters, and say how many of `total` are omitted."""

    def format_omission(count: int) -> str:
        return f"| and {count} more {'| ' * (len(columns) - 1)}|"

    lines = {index: format_table_row(columns, row) for index, row in enumerate(rows)}
    header = intro + format_table_header(columns)
    return join_lines_within_limit(header, lines, budget, total, format_omission)


def format_change_table(rows: Iterable[ChangeRow], total: int, budget: int) -> str:
    """Return a table of the rows that fit in `budget` characters, or "" if none fits."""
    return _format_table(CHANGE_COLUMNS, islice(rows, MAX_CHANGE_ROWS), total, budget)


def _rank_urgency(rollup: TargetRollup) -> tuple[bool, int]:
    """Return a sort key that puts targets with destructive changes or violations first."""
    is_destructive = any(change.action in DESTRUCTIVE_ACTIONS for change in rollup.resources)
    is_urgent = (
        is_destructive or count_violations(rollup) > 0 or is_failing(rollup) or is_breaking(rollup)
    )
    return (not is_urgent, _URGENCY_ORDER.index(classify_target(rollup)))


def join_target_names(target_names: Sequence[str], limit: int = MAX_LISTED_TARGETS) -> str:
    """Escape and join the first `limit` names, and count the others."""
    omitted = len(target_names) - limit
    names = ", ".join(escape_inline(name) for name in target_names[:limit])
    return f"{names} and {omitted} more" if omitted > 0 else names
