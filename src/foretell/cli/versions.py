"""`foretell versions`: print the images and chart versions in each environment."""

from enum import StrEnum
from functools import partial
from typing import Annotated

import typer
from rich.text import Text

from foretell.cli.shared.local_plan import run_locally
from foretell.cli.shared.options import EXIT_ERROR, CommandExit, InventoryOption, RevisionOption
from foretell.cli.shared.output import write, write_json
from foretell.kubernetes.environments.versions import make_version_table
from foretell.model.environments import VersionTable
from foretell.planning.environments import render_locations
from foretell.planning.options import LocalPlanOptions
from foretell.report.environments import (
    IN_GIT_NOTE,
    list_problems,
    list_version_columns,
    make_versions_document,
)
from foretell.report.terminal import make_console, print_list, print_table
from foretell.system.tree import WORKTREE

_PIPED_WIDTH = 10_000
"""Outside a terminal, each row stays on one line for `grep`."""


class VersionsOutput(StrEnum):
    """`--output` of `foretell versions`."""

    TABLE = "table"
    MARKDOWN = "markdown"
    JSON = "json"


def versions(
    name: Annotated[str, typer.Argument(help="Show only this application.")] = "",
    *,
    file: InventoryOption = None,
    revision: RevisionOption = WORKTREE,
    output: Annotated[
        VersionsOutput, typer.Option("--output", "-o", help="The format of the table.")
    ] = VersionsOutput.TABLE,
) -> None:
    """Show the images and chart versions in each environment.

    These are the versions in your files, and not those that a cluster runs. A question mark stands
    for a version that can't be rendered.

    Exit codes: 1 for an error, otherwise 0.
    """
    options = LocalPlanOptions.for_revision(file, revision, name)
    rendered = run_locally(partial(render_locations, options, ()))
    table = make_version_table(rendered, rendered.make_secrets())

    match output:
        case VersionsOutput.JSON:
            write_json(make_versions_document(table))
        case VersionsOutput.MARKDOWN:
            from foretell.report.markdown.environments import format_versions

            write(format_versions(table))
        case VersionsOutput.TABLE:
            _print_versions(table)
    raise CommandExit(EXIT_ERROR if table.has_errors else 0)


def _print_versions(table: VersionTable) -> None:
    console = make_console()
    if not console.is_terminal:
        console.width = _PIPED_WIDTH
    if table.rows:
        print_table(console, list_version_columns(table, has_marks=True), table.rows)
    else:
        console.print("Found no image and no chart.")

    title, items = list_problems(table)
    print_list(console, f"{title}:", items)
    console.print(Text(f"\n{IN_GIT_NOTE}", style="dim"))
