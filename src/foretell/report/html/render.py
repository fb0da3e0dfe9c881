"""Set up Jinja, and load the styles and scripts that the templates refer to."""

import shlex
from functools import cache
from hashlib import sha256
from pathlib import Path

from jinja2 import ChoiceLoader, Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from foretell.model.plan import make_page_path
from foretell.model.summary_text import describe_unaffected, format_denial_note
from foretell.report.html.columns import (
    list_group_columns,
    list_object_columns,
    list_target_columns,
)
from foretell.report.html.diff import render_diff
from foretell.report.html.paging import TablePage, select_page
from foretell.report.sections.approvals import list_approvals
from foretell.report.sections.findings import split_code
from foretell.report.sections.object_table import describe_action
from foretell.text.invisible import escape_invisible
from foretell.text.wording import abbreviate_hashes, format_count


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
        abbreviate=abbreviate_hashes,
        pluralize=format_count,
        number="{:,}".format,
        shell=shlex.quote,
    )
    environment.globals.update(
        format_denial_note=format_denial_note,
        split_code=split_code,
        describe_action=describe_action,
        describe_unaffected=describe_unaffected,
        select_page=select_page,
        TablePage=TablePage,
        list_approvals=list_approvals,
        get_asset_url=_get_asset_url,
        list_group_columns=list_group_columns,
        list_object_columns=list_object_columns,
        list_target_columns=list_target_columns,
        load_assets=load_assets,
        make_page_path=make_page_path,
        render_diff=render_diff,
        # The defaults for the web UI. `files.render_file` overrides them.
        is_file=False,
        line_limit=None,
    )
    return environment
