"""Derive the columns of a plan's HTML tables from the columns in `report.sections`.

By default, a table shows a report column unchanged. It can also replace the column with *custom
columns*, which have links and symbols. Their markup is in the template `plan/tables.html`,
which selects it by title. If you add or rename a custom column, update that template too.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from foretell.report.sections import object_table, target_tables
from foretell.report.sections.cells import Cell, Column


class PageColumn(NamedTuple):
    """A column of an HTML table. `cell` is None for a custom column."""

    title: str
    cell: Callable[[Any], Cell] | None = None


def list_target_columns() -> list[PageColumn]:
    """Return the columns of the Targets view."""
    replacements = {
        "Resource": ["Resource"],
        "Changes": ["Status", "Changes", "Kinds"],
        "Details": ["Rules", "Group", "Duration"],
    }
    return _replace_columns(target_tables.TARGET_COLUMNS, replacements)


def list_group_columns() -> list[PageColumn]:
    """Return the columns of the Groups view. The title of the change group comes first."""
    replacements = {
        "Targets": ["Where"],
        "Changes": ["Changes", "Kinds"],
        "Details": ["Group"],
    }
    columns = _replace_columns(target_tables.GROUP_COLUMNS, replacements)
    return sorted(columns, key=lambda column: column.title != "Group")


def list_object_columns() -> list[PageColumn]:
    """Return the columns of the Objects view. It omits lines and notes, which vary by target."""
    replacements = {"Object": ["Object"], "Change": ["Change"], "Lines": [], "Notes": []}
    return _replace_columns(object_table.CHANGE_COLUMNS, replacements)


def _replace_columns(
    columns: Sequence[Column[Any]], replacements: Mapping[str, Sequence[str]]
) -> list[PageColumn]:
    """Convert report columns to page columns.

    `replacements` maps the title of a report column to the custom columns to show in its place.
    """
    page_columns: list[PageColumn] = []
    for column in columns:
        if column.title in replacements:
            page_columns += map(PageColumn, replacements[column.title])
        else:
            page_columns.append(PageColumn(column.title, column.cell))
    return page_columns
