"""`foretell compare`: show how two environments or clusters differ."""

from functools import partial
from typing import Annotated

import typer
from rich.console import Console
from rich.text import Text

from foretell.cli.shared.local_plan import run_locally
from foretell.cli.shared.object_diffs import DiffOutput, DisplayOptions, print_object_diff
from foretell.cli.shared.options import EXIT_ERROR, CommandExit, InventoryOption, RevisionOption
from foretell.cli.shared.output import write, write_json
from foretell.kubernetes.environments.comparison import compare_locations
from foretell.model.status.conclusion import EXIT_CHANGES
from foretell.planning.environments import render_locations
from foretell.planning.options import LocalPlanOptions
from foretell.report.environments import ComparisonLayout
from foretell.report.terminal import make_console, print_diffs, print_list, print_table
from foretell.system.tree import WORKTREE
from foretell.text.invisible import escape_invisible


def compare(  # noqa: PLR0913 - a command's options are its parameters
    first: Annotated[str, typer.Argument(help="An environment, or a cluster such as prod/eu.")],
    second: Annotated[str, typer.Argument(help="The one to compare it with.")],
    name: Annotated[str, typer.Argument(help="Compare only this application.")] = "",
    *,
    file: InventoryOption = None,
    revision: RevisionOption = WORKTREE,
    output: Annotated[
        DiffOutput, typer.Option("--output", "-o", help="The format of the report.")
    ] = DiffOutput.TABLE,
    context_lines: Annotated[
        int, typer.Option(metavar="NUMBER", min=0, help="Unchanged lines around each difference.")
    ] = 2,
    show_names: Annotated[
        bool,
        typer.Option("--show-names", help="Also show differences in only the environment's name."),
    ] = False,
    full: Annotated[
        bool, typer.Option("--full", help="Include both full objects in JSON output.")
    ] = False,
    detailed_exitcode: Annotated[
        bool,
        typer.Option("--detailed-exitcode", help="Exit with 2 if there are or may be differences."),
    ] = False,
) -> None:
    """Show how two environments or clusters differ.

    It renders the Kubernetes objects of both from your files, and connects to no cluster. Secret
    values are never shown.

    Exit codes: 1 for an error, 2 if there are or may be differences (only with
    --detailed-exitcode), otherwise 0.

    Examples:

      foretell compare staging production

      foretell compare prod/eu prod/us web -o side-by-side
    """
    options = LocalPlanOptions.for_revision(file, revision, name)
    rendered = run_locally(partial(render_locations, options, (first, second)))
    comparison = compare_locations(
        rendered, hides_names=not show_names, context_lines=context_lines
    )

    layout = ComparisonLayout(comparison)
    match output:
        case DiffOutput.JSON:
            write_json(layout.make_document(full=full))
        case DiffOutput.MARKDOWN:
            from foretell.report.markdown.environments import format_environment_comparison

            write(format_environment_comparison(layout).removesuffix("\n"))
        case DiffOutput.HTML:
            from foretell.report.html.files import render_environments_file  # slow to import

            write(render_environments_file(layout))
        case _:
            _print_comparison(make_console(), layout, DisplayOptions(output, context_lines))

    if comparison.versions.has_errors:
        raise CommandExit(EXIT_ERROR)
    may_differ = comparison.has_differences is not False
    raise CommandExit(EXIT_CHANGES if detailed_exitcode and may_differ else 0)


def _print_comparison(console: Console, layout: ComparisonLayout, display: DisplayOptions) -> None:
    if rows := layout.comparison.versions.rows:
        print_table(console, layout.version_columns, rows)
    for title, items in layout.lists:
        print_list(console, f"{title}:", items, style="")

    if display.output is DiffOutput.TABLE:
        print_diffs(console, layout.diffs, "unified")
        console.print()
    else:
        console.print()
        for change in layout.comparison.changes:
            print_object_diff(console, change.title, change, display)

    for note in filter(None, (layout.legend, layout.hidden_note)):
        console.print(Text(escape_invisible(note), style="dim"))
    console.print(Text(escape_invisible(layout.headline), style="bold"))
