"""Set up Jinja, with the styles, scripts and table columns that the templates refer to.

The columns of a plan's tables are derived from those in `report.sections`. By default, a table
shows a report column unchanged. It can also replace the column with *custom columns*, which have
links and symbols. Their markup is in the template `plan/tables.html`, which selects it by title. If
you add or rename a custom column, update that template too.
"""

import shlex
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

from jinja2 import ChoiceLoader, Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from foretell.model.plan import make_page_path
from foretell.model.status.summary_text import format_denial_note
from foretell.report.html.diff import render_diff
from foretell.report.html.paging import TablePage, select_page
from foretell.report.html.prose import render_prose
from foretell.report.html.syntax import render_code
from foretell.report.sections import object_table, target_tables
from foretell.report.sections.approvals import list_approvals
from foretell.report.sections.cells import Cell, Column
from foretell.report.sections.change_table import CHANGE_AND_DESTINATION_COLUMNS
from foretell.report.sections.findings import split_code
from foretell.report.sections.object_table import describe_action
from foretell.text.invisible import escape_invisible
from foretell.text.version_labels import abbreviate_version
from foretell.text.wording import fit_text, format_count


@cache
def load_assets() -> dict[str, str]:
    """Return the content of each static file by its name."""
    files = Path(__file__).with_name("static").rglob("*.*")
    return {
        file.name: file.read_text("utf-8")
        for file in files
        if file.suffix in (".css", ".js", ".svg")
    }


@cache
def _get_asset_url(name: str) -> str:
    """Return a URL that changes with the content, so that browsers can cache it forever."""
    content_hash = sha256(load_assets()[name].encode()).hexdigest()
    return f"/static/{name}?v={content_hash[:12]}"


def _escape_invisible_in_output(value: object) -> object:
    is_text = isinstance(value, str) and not isinstance(value, Markup)
    return escape_invisible(str(value)) if is_text else value


@cache
def make_environment(*packages: str) -> Environment:
    """Return an environment with the templates of this package and of `packages`.

    It escapes all text, and makes invisible characters visible.
    """
    environment = Environment(
        loader=ChoiceLoader([PackageLoader(name) for name in (__package__, *packages)]),
        autoescape=True,
        auto_reload=False,
        finalize=_escape_invisible_in_output,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )

    environment.filters.update(
        abbreviate=abbreviate_version,
        fit=fit_text,
        pluralize=format_count,
        number="{:,}".format,
        prose=render_prose,
        shell=shlex.quote,
    )
    environment.globals.update(
        format_denial_note=format_denial_note,
        split_code=split_code,
        CHANGE_AND_DESTINATION_COLUMNS=CHANGE_AND_DESTINATION_COLUMNS,
        describe_action=describe_action,
        select_page=select_page,
        TablePage=TablePage,
        list_approvals=list_approvals,
        get_asset_url=_get_asset_url,
        list_group_columns=_list_group_columns,
        list_object_columns=_list_object_columns,
        list_target_columns=_list_target_columns,
        load_assets=load_assets,
        make_page_path=make_page_path,
        render_code=render_code,
        render_diff=render_diff,
        # The defaults for the web UI. `files.render_file` overrides them.
        is_file=False,
        line_limit=None,
    )
    return environment


class _PageColumn(NamedTuple):
    """A column of an HTML table. `cell` is None for a custom column."""

    title: str
    cell: Callable[[Any], Cell] | None = None


def _list_target_columns() -> list[_PageColumn]:
    """Return the columns of the Targets view."""
    replacements = {
        "Environment": ["Environment"],
        "Resource": ["Resource"],
        "Changes": ["Status", "Changes", "Kinds"],
        "Details": ["Rules", "Group", "Duration"],
    }
    return _replace_columns(target_tables.TARGET_COLUMNS, replacements)


def _list_group_columns() -> list[_PageColumn]:
    """Return the columns of the Groups view. The title of the change group comes first."""
    replacements = {
        "Targets": ["Where"],
        "Changes": ["Changes", "Kinds"],
        "Details": ["Group"],
    }
    columns = _replace_columns(target_tables.GROUP_COLUMNS, replacements)
    return sorted(columns, key=lambda column: column.title != "Group")


def _list_object_columns() -> list[_PageColumn]:
    """Return the columns of the Objects view. It omits lines and notes, which vary by target."""
    replacements = {"Object": ["Object"], "Change": ["Change"], "Lines": [], "Notes": []}
    return _replace_columns(object_table.CHANGE_COLUMNS, replacements)


def _replace_columns(
    columns: Sequence[Column[Any]], replacements: Mapping[str, Sequence[str]]
) -> list[_PageColumn]:
    """Convert report columns to page columns.

    `replacements` maps the title of a report column to the custom columns to show in its place.
    """
    page_columns: list[_PageColumn] = []
    for column in columns:
        if column.title in replacements:
            page_columns += map(_PageColumn, replacements[column.title])
        else:
            page_columns.append(_PageColumn(column.title, column.cell))
    return page_columns
