"""Format tables and lists of remarks in Markdown, with as many rows as fit."""

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Sequence
from itertools import islice
from typing import TypeVar

from foretell.model.rollup import TargetRollup
from foretell.model.summary import TargetCategory, classify_target
from foretell.report.edits import MANY_TARGETS, Edit, describe_edits
from foretell.report.findings import is_breaking, is_failing
from foretell.report.markdown.escape import escape_inline, format_code
from foretell.report.markdown.excerpts import compute_fair_share
from foretell.report.markdown.truncation import join_lines_within_limit
from foretell.report.rows import (
    CHANGE_COLUMNS,
    DESTRUCTIVE_ACTIONS,
    EDIT_COLUMNS,
    MAX_LIST_ITEMS,
    CellPart,
    ChangeRow,
    Column,
    Remark,
    Section,
    Style,
    count_violations,
    list_highlights,
    list_target_columns,
)
from foretell.text.wording import pluralize

R = TypeVar("R")
MAX_CHANGE_ROWS = 200
"""The maximum number of rows in a table of changes, which leaves room for the diffs."""
MAX_EDIT_ROWS = 20
MAX_LISTED_TARGETS = 20
"""The maximum number of targets listed for one remark. The table lists all of them."""
MIN_ROW_LENGTH = 16
"""No row of a target has fewer characters. This limits how many rows are worth formatting."""

_DETAILS_START = "\n\n<details>\n<summary>All {:,} targets</summary>\n\n"
_DETAILS_END = "\n\n</details>"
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
        case Style.VERBATIM:
            text = part.text
        case Style.TEXT:
            text = escape_inline(part.text) or "—"
    return f"{text} ({escape_inline(part.note)})" if part.note else text


def format_highlights(
    edits: Sequence[Edit],
    budget: int,
    charts: Counter[str] | None = None,
    already_named: Container[str] = (),
) -> str:
    """Return the lists of `list_highlights`, or "" if they exceed `budget`.

    A list is left out if all of its items are in `already_named`.
    """
    text = "\n\n".join(
        "\n".join([f"**{title}**\n", *(f"- {_format_part(part)}" for part in parts)])
        for title, parts in list_highlights(edits, charts).items()
        if not all(part.text in already_named for part in parts)
    )
    return text if len(text) <= budget else ""


def format_list_within_limit(
    heading: str, parts: Sequence[CellPart], budget: int, prefix: str = ""
) -> str:
    """Return `heading` and the first parts as a list of at most `budget` characters.

    `prefix` starts each item's line. Returns "" if there is no part, or none fits.
    """
    lines = {
        index: f"{prefix}- {_format_part(part)}"
        for index, part in enumerate(parts[:MAX_LIST_ITEMS])
    }
    if not lines:
        return ""
    return join_lines_within_limit(
        heading, lines, budget, len(parts), lambda count: f"{prefix}- … and {count} more"
    )


def format_target_table(
    targets: Sequence[TargetRollup], edits: Sequence[Edit], budget: int, reserved: int = 0
) -> str:
    """Return the table of targets in at most `budget` characters, or "" if no row fits.

    With many targets, a table with a row per edit comes first, and the table of targets is inside
    a collapsed `<details>` element.

    If not all targets fit, the least urgent are left out, and a last row counts them. In that case,
    `reserved` characters of the budget stay free for the diffs.
    """
    columns = list_target_columns(targets)

    def format_omission(count: int) -> str:
        return f"| … | and {pluralize(count, 'more target')} {'| ' * (len(columns) - 2)}|"

    prefix, suffix = "", ""
    if len(targets) > MANY_TARGETS:
        intro = f"{describe_edits(edits)}:\n\n"
        prefix = _format_table(EDIT_COLUMNS, edits[:MAX_EDIT_ROWS], len(edits), budget // 2, intro)
        prefix += _DETAILS_START.format(len(targets))
        suffix = _DETAILS_END
        budget -= len(prefix) + len(suffix)
    ranked_indexes = sorted(range(len(targets)), key=lambda index: _rank_urgency(targets[index]))
    max_rows = max(budget, 0) // MIN_ROW_LENGTH + 1
    rows = {i: format_table_row(columns, targets[i]) for i in ranked_indexes[:max_rows]}
    header = format_table_header(columns)
    if len(rows) < len(targets) or len("\n".join([header, *rows.values()])) > budget:
        budget -= reserved
    table = join_lines_within_limit(header, rows, budget, len(targets), format_omission)
    return f"{prefix}{table}{suffix}" if table else ""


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


def format_remark_lists(sections: Sequence[Section], budget: int) -> Iterator[str]:
    """Yield each section with as many of its lines as fit, and a count of the others.

    Each section gets a fair share of `budget` characters, so a long list can't crowd out the rest.
    """
    lists = {
        f"**{section.title}**\n": [_format_remark_line(*item) for item in section.remarks.items()]
        for section in sections
    }
    lengths = [len("\n".join([header, *lines]) + "\n\n") for header, lines in lists.items()]
    limit = compute_fair_share(lengths, budget) - len("\n\n")
    for header, lines in lists.items():
        if text := join_lines_within_limit(
            header, dict(enumerate(lines)), limit, len(lines), lambda count: f"- … and {count} more"
        ):
            yield text


def _format_remark_line(remark: Remark, target_names: Sequence[str]) -> str:
    """Format a remark as a list item: `- **rule** on production / eu: message`."""
    label = join_target_names(target_names)
    if remark.subject:
        note = f" ({escape_inline(remark.note)})" if remark.note else ""
        label = f"{format_subject(remark)}{note} on {label}"
    return f"- {label}: {escape_inline(remark.message)}" if remark.message else f"- {label}"


def format_subject(remark: Remark) -> str:
    """Return the name of a remark's object as code, or that of its rule in bold."""
    if remark.is_object:
        return format_code(remark.subject)
    return f"**{escape_inline(remark.subject)}**"


def join_target_names(target_names: Sequence[str], limit: int = MAX_LISTED_TARGETS) -> str:
    """Escape and join the first `limit` names, and count the others."""
    omitted = len(target_names) - limit
    names = ", ".join(escape_inline(name) for name in target_names[:limit])
    return f"{names} and {omitted} more" if omitted > 0 else names
