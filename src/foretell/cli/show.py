"""`foretell show PLAN_ID`: show a plan that is stored on a server."""

import asyncio
from typing import Annotated

import typer

from foretell.cli.shared.client import DeploymentRef
from foretell.cli.shared.options import (
    DEFAULT_SERVER,
    CommandExit,
    ContextLinesOption,
    DeploymentOption,
    Output,
    Server,
    ServerOption,
    TokenOption,
    WorkspaceOption,
    require_options,
)
from foretell.cli.shared.output import write_stored_plan
from foretell.cli.shared.stored_plan import fetch_report
from foretell.model.status.plan_report import OUTDATED_NOTE


def show(  # noqa: PLR0913 - a command's options are its parameters
    plan_id: Annotated[str, typer.Argument(help="The plan's id.")],
    *,
    workspace: WorkspaceOption = "",
    deployment: DeploymentOption = "",
    server: ServerOption = DEFAULT_SERVER,
    token: TokenOption = "",
    output: Annotated[
        Output, typer.Option("--output", "-o", help="The format of the report.")
    ] = Output.TABLE,
    context_lines: ContextLinesOption = None,
) -> None:
    """Show a plan that is stored on a server.

    `--output markdown` prints the text of the pull request's comment. The exit codes are
    those of `foretell plan`, except that a missing comment or a computing plan gives 0.

    Example:  foretell show 3b1f… --workspace acme --deployment api --output markdown
    """
    require_options(workspace=workspace, deployment=deployment)
    deployment_ref = DeploymentRef(workspace, deployment)
    report = asyncio.run(
        fetch_report(Server(server, token), deployment_ref, plan_id, context_lines)
    )

    write_stored_plan(report, output)
    if any(plan.is_outdated for plan in report.plans):
        typer.echo(OUTDATED_NOTE, err=True)
    raise CommandExit(0 if report.is_computing else report.choose_exit_code(allow_empty=True))
