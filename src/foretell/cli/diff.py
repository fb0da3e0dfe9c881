"""`foretell diff`: compare two renders of Kubernetes manifests.

`foretell.kubernetes.file_diff` reads and compares the files. This module prints the result.
"""

import asyncio
from typing import Annotated

import typer
from rich.console import Console
from rich.text import Text

from foretell.cli.shared.object_diffs import DiffOutput, DisplayOptions, print_object_diff
from foretell.cli.shared.options import CommandExit, ValidateOption
from foretell.cli.shared.output import write, write_json
from foretell.errors import InvalidRequest
from foretell.kubernetes.diff import CompareOptions
from foretell.kubernetes.file_diff.compare import (
    DiffRequest,
    FileDiff,
    TwoPaths,
    TwoRevisions,
    diff_files,
)
from foretell.kubernetes.file_diff.sides import STDIN
from foretell.model.plan import PlanStatus
from foretell.model.status.conclusion import choose_exit_code
from foretell.report.comparison import TargetReport
from foretell.report.sections.object_table import (
    CHANGE_COLUMNS,
    format_change_heading,
    make_change_rows,
)
from foretell.report.terminal import (
    make_console,
    print_diffs,
    print_findings,
    print_highlights,
    print_table,
)
from foretell.secrets.names import SecretNames
from foretell.system.tree import WORKTREE
from foretell.text.invisible import escape_invisible

MAX_NOTES = 50


def diff(  # noqa: PLR0913 - a command's options are its parameters
    paths: Annotated[
        list[str],
        typer.Argument(
            metavar="BEFORE AFTER",
            help="Files, directories, or - for standard input. With --base, a single PATH.",
        ),
    ],
    *,
    base: Annotated[
        str,
        typer.Option(metavar="REVISION", help="Compare PATH with its version at this revision."),
    ] = "",
    head: Annotated[
        str,
        typer.Option(
            metavar="REVISION", help=f"With --base: the new revision. Default: {WORKTREE}."
        ),
    ] = "",
    output: Annotated[
        DiffOutput, typer.Option("--output", "-o", help="The format of the report.")
    ] = DiffOutput.TABLE,
    context_lines: Annotated[
        int, typer.Option(metavar="NUMBER", min=0, help="Unchanged lines around each change.")
    ] = 3,
    namespace: Annotated[
        str,
        typer.Option("--namespace", "-n", metavar="NAME", help="Namespace of objects without one."),
    ] = "",
    live: Annotated[
        bool,
        typer.Option(
            "--live", help="Ignore the fields that a cluster adds, if BEFORE comes from one."
        ),
    ] = False,
    mask_names: Annotated[
        list[str] | None,
        typer.Option(
            "--mask-name", metavar="GLOB", help="Also mask the values of keys that match this glob."
        ),
    ] = None,
    show_names: Annotated[
        list[str] | None,
        typer.Option(
            "--show-name",
            metavar="GLOB",
            help="Show the values of matching keys, even if the name suggests a secret.",
        ),
    ] = None,
    ignore: Annotated[str, typer.Option(metavar="FILE", help="A file with ignore rules.")] = "",
    before_rerender: Annotated[
        str,
        typer.Option(metavar="PATH", help="A second render of BEFORE, to detect random values."),
    ] = "",
    after_rerender: Annotated[
        str, typer.Option(metavar="PATH", help="A second render of AFTER, to detect random values.")
    ] = "",
    full: Annotated[
        bool, typer.Option("--full", help="Include the full old and new objects in JSON output.")
    ] = False,
    line_numbers: Annotated[
        bool, typer.Option("--line-numbers", help="Number the lines of side-by-side output.")
    ] = False,
    validate: ValidateOption = True,
    detailed_exitcode: Annotated[
        bool,
        typer.Option("--detailed-exitcode", help="Exit with 2 if there are or may be changes."),
    ] = False,
) -> None:
    """Compare Kubernetes manifests and show what changes.

    Secret values are never shown. The report counts the differences that --ignore hides.

    Exit codes: 1 for an error or wrong usage, 3 if the change will fail, 2 if there are or may be
    changes (only with --detailed-exitcode), otherwise 0.

    Examples:

      foretell diff before.yaml after.yaml

      helm template web ./chart | foretell diff deployed.yaml - -o side-by-side

      foretell diff --base v1.4.0 --head HEAD manifests/ -o markdown
    """
    sides = _parse_sides(paths, base, head)
    if [*paths, before_rerender, after_rerender, ignore].count(STDIN) > 1:
        raise InvalidRequest("standard input (-) can only be used once. Use files for the others")
    if base and STDIN in paths:
        raise InvalidRequest("--base needs a file or a directory, not standard input (-)")

    options = CompareOptions(
        default_namespace=namespace,
        names=SecretNames(tuple(mask_names or ()), tuple(show_names or ())),
        live=live,
        context=context_lines,
    )
    request = DiffRequest(
        sides=sides,
        options=options,
        before_rerender=before_rerender,
        after_rerender=after_rerender,
        ignore_file=ignore,
        validates=validate,
    )
    result = asyncio.run(diff_files(request))

    _write_diff(result, DisplayOptions(output, context_lines, full=full, numbered=line_numbers))
    summary = result.report.summary
    raise CommandExit(choose_exit_code(PlanStatus.COMPLETED, summary, detailed=detailed_exitcode))


def _parse_sides(paths: list[str], base: str, head: str) -> TwoPaths | TwoRevisions:
    if base:
        if len(paths) != 1:
            raise InvalidRequest(f"expected one path with --base, found {len(paths)}")
        return TwoRevisions(paths[0], base, head or WORKTREE)

    if head:
        raise InvalidRequest("--head needs --base. Pass both revisions, or compare two paths")
    if len(paths) != 2:
        raise InvalidRequest(
            f"expected BEFORE and AFTER, found {len(paths)}. To compare one path with an earlier "
            "revision, pass --base REVISION"
        )
    return TwoPaths(*paths)


def _write_diff(result: FileDiff, display: DisplayOptions) -> None:
    report = result.report
    match display.output:
        case DiffOutput.JSON:
            write_json(report.make_document(full=display.full))
        case DiffOutput.MARKDOWN:
            from foretell.report.markdown.comparison import format_comparison_comment

            write(format_comparison_comment(report).removesuffix("\n"))
        case DiffOutput.HTML:
            from foretell.report.html.files import render_comparison_file  # Jinja is slow to import

            write(render_comparison_file(report, result.before_name, result.after_name))
        case _:
            _print_comparison(make_console(), report, display)


def _print_comparison(console: Console, report: TargetReport, display: DisplayOptions) -> None:
    print_findings(console, report.layout.finding_alerts)

    if display.output is DiffOutput.TABLE:
        print_highlights(console, report.highlights)
        if rows := report.list_rows():
            print_table(console, CHANGE_COLUMNS, rows)
        print_diffs(console, report.list_diffs(), "unified")
        console.print()
    else:
        for row in make_change_rows(report.target.resources):
            print_object_diff(console, format_change_heading(row), row.change, display)

    style = "bold red" if report.deletes_everything else "yellow"
    for note in report.list_notes(MAX_NOTES):
        console.print(Text(escape_invisible(note), style=style))
    console.print(Text(f"Summary: {escape_invisible(report.headline)}", style="bold"))
