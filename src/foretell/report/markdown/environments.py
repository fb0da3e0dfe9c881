"""Format the results of `foretell versions` and `foretell compare` as Markdown."""

from collections.abc import Sequence

from foretell.frozen import replace
from foretell.model.environments import VersionRow, VersionTable
from foretell.report.environments import (
    IN_GIT_NOTE,
    ComparisonLayout,
    list_problems,
    list_version_columns,
)
from foretell.report.markdown.budget import join_lines_within_limit, join_paragraphs
from foretell.report.markdown.comment import COMMENT_LIMIT
from foretell.report.markdown.escape import escape_inline
from foretell.report.markdown.table import format_header, format_rows, format_table_row
from foretell.report.markdown.truncation import append_diffs_within_limit
from foretell.report.sections.cells import Column, FoldedList


def format_versions(table: VersionTable) -> str:
    """Return the whole table, however long it is."""
    columns = _escape_titles(list_version_columns(table, has_marks=True))
    lines = [format_header(columns), *(format_table_row(columns, row) for row in table.rows)]
    problems = _format_list(list_problems(table), COMMENT_LIMIT)
    return join_paragraphs("\n".join(lines) if table.rows else "", problems, IN_GIT_NOTE)


def format_environment_comparison(layout: ComparisonLayout, limit: int = COMMENT_LIMIT) -> str:
    """Return the comparison in `limit` characters, of which about half are left for diffs."""
    rows = layout.comparison.versions.rows
    header = join_paragraphs(
        f"**{escape_inline(layout.headline)}**",
        format_rows(_escape_titles(layout.version_columns), rows, limit // 8),
        *(_format_list(items, limit // 16) for items in layout.lists),
        escape_inline(" ".join(filter(None, (layout.hidden_note, layout.legend)))),
    )
    return append_diffs_within_limit(header, layout.diffs, limit)


def _escape_titles(columns: Sequence[Column[VersionRow]]) -> list[Column[VersionRow]]:
    return [replace(column, title=escape_inline(column.title)) for column in columns]


def _format_list(items: FoldedList, budget: int) -> str:
    if not items.items:
        return ""
    return join_lines_within_limit(
        f"**{escape_inline(items.title)}**\n",
        {index: f"- {escape_inline(item)}" for index, item in enumerate(items.items)},
        budget,
        total=len(items.items),
        describe_omitted=lambda count: f"- and {count} more",
    )
