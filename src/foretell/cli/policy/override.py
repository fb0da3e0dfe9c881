"""`foretell policy override`: allow a change that a rule has denied.

This command only sends the request. The server checks the user's role, and counts the overrides.
"""

import asyncio
from collections.abc import Mapping
from typing import Annotated, Any

import typer

from foretell.cli.shared.client import DeploymentRef, open_client
from foretell.cli.shared.options import (
    DEFAULT_SERVER,
    DeploymentOption,
    Server,
    ServerOption,
    TokenOption,
    WorkspaceOption,
    require_options,
)
from foretell.model.plan import PlanId


def override(  # noqa: PLR0913 - a command's options are its parameters
    plan_id: Annotated[str, typer.Argument(help="The plan's id.")],
    *,
    rule: Annotated[
        str, typer.Option(metavar="NAME", help="The rule that denied the change.")
    ] = "",
    reason: Annotated[
        str, typer.Option(metavar="TEXT", help="Why the change may be deployed anyway.")
    ] = "",
    target: Annotated[
        str,
        typer.Option(
            "--target",
            metavar="TARGET",
            help="Only this target: its id, or ENVIRONMENT/RESOURCE. Default: all denied targets.",
        ),
    ] = "",
    policy: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="The rule's policy. Needed if several policies use the rule's name.",
        ),
    ] = "",
    workspace: WorkspaceOption = "",
    deployment: DeploymentOption = "",
    server: ServerOption = DEFAULT_SERVER,
    token: TokenOption = "",
) -> None:
    """Override a rule's denial. Records your name and your reason.

    The rule's policy names the role that you need, and how many people have to override. The denial
    stays visible, with everybody who overrode it.

    Example:  foretell policy override 3b1f… --rule freeze --reason "the fix for the outage"
    """
    require_options(workspace=workspace, deployment=deployment, rule=rule, reason=reason)
    body = {"rule": rule, "reason": reason, "target": target, "policy": policy}
    deployment_ref = DeploymentRef(workspace, deployment)
    result = asyncio.run(
        _send_override(Server(server, token), deployment_ref, PlanId(plan_id), body)
    )

    state = "still denied" if result["blocks"] else "denial lifted"
    typer.echo(
        f"Recorded {result['by']}'s override of rule {result['rule']} (policy {result['policy']}): "
        f"{result['given']} of {result['needed']} required overrides, {state}"
    )


async def _send_override(
    server: Server, deployment_ref: DeploymentRef, plan_id: PlanId, body: Mapping[str, str]
) -> Mapping[str, Any]:
    async with open_client(server.url, server.token) as client:
        return await client.override(deployment_ref, plan_id, body)
