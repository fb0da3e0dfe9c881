"""`foretell drift`: find the Terraform stacks that no longer match their files."""

import asyncio
import os
from functools import partial
from typing import Annotated, Final

import typer

from foretell.cli.shared.local_plan import run_locally
from foretell.cli.shared.log import show_warnings
from foretell.cli.shared.options import (
    EXIT_CHANGES,
    EXIT_ERROR,
    CommandExit,
    InventoryOption,
    Output,
)
from foretell.cli.shared.output import write, write_report
from foretell.forges.issue import sync_drift_issue
from foretell.forges.pipeline import retry_request
from foretell.forges.registry import open_repository
from foretell.model.status.drift_report import DriftReport, DriftStatus
from foretell.planning.drift import check_drift
from foretell.planning.local import describe_scope
from foretell.report.markdown.drift import format_drift_issue
from foretell.system.settings import read_settings
from foretell.text.invisible import escape_invisible

_EXIT_CODES: Final = {
    DriftStatus.NO_DRIFT: 0,
    DriftStatus.DRIFT: EXIT_CHANGES,
    DriftStatus.INCOMPLETE: EXIT_ERROR,
}


def drift(
    *,
    file: InventoryOption = None,
    deployment: Annotated[
        str,
        typer.Option(
            "--deployment", "-d", metavar="NAME", help="Check only this deployment. Default: all."
        ),
    ] = "",
    issue: Annotated[
        bool,
        typer.Option(
            "--issue",
            help="In a CI job of GitHub, GitLab, Gitea or Forgejo: open, update or close the issue"
            " about drift.",
        ),
    ] = False,
    output: Annotated[
        Output, typer.Option("--output", "-o", help="The format of the report.")
    ] = Output.TABLE,
) -> None:
    """Find the Terraform stacks that no longer match their files.

    Plans every stack at HEAD against its real state, and changes nothing.

    Exit codes: 1 if a stack can't be checked, 2 for drift (0 with --issue), otherwise 0.
    """
    if issue:
        asyncio.run(_check_forge_access())
    result = run_locally(partial(check_drift, file, deployment))
    _print_result(result, output)

    scope = describe_scope(file, deployment)
    if issue:
        if outcome := asyncio.run(_sync_issue(result, scope)):
            typer.echo(outcome, err=True)
        if result.status is DriftStatus.DRIFT:
            # The issue reports the drift. A failing job would notify somebody again every day.
            raise CommandExit(0)
    raise CommandExit(_EXIT_CODES[result.status])


def _print_result(result: DriftReport, output: Output) -> None:
    if output is Output.MARKDOWN:
        write(format_drift_issue(result).rstrip("\n"))
        return

    is_table = output is Output.TABLE
    if not is_table or result.status is not DriftStatus.NO_DRIFT:
        write_report(result.report, output)

    # With JSON and HTML, standard output has only the document.
    conclusion = f"{result.headline}. {result.describe_unchecked()}".strip()
    typer.echo(escape_invisible(conclusion), err=not is_table)


async def _check_forge_access() -> None:
    """Fail a job without a token before the plans start."""
    settings = read_settings()
    show_warnings(settings)
    async with open_repository(settings, os.environ):
        pass


async def _sync_issue(result: DriftReport, scope: str) -> str:
    """Open, update or close the issue about drift, and return a line for the log, if any."""
    async with open_repository(read_settings(), os.environ) as client:
        return await retry_request(
            lambda: sync_drift_issue(client.issues, result, scope, client.job_url)
        )
