"""The page that lists the TerraformPlans waiting for approval."""

from http import HTTPStatus

from fastapi import Request, Response

from foretell.api.approvals import get_approvals
from foretell.web.routes.base import authorize, render_response


async def list_approvals(request: Request) -> Response:
    """List unfinished TerraformPlans, each with the CLI command that approves it."""
    workspace = (await authorize(request)).workspace
    plans = await get_approvals(request).list_unfinished(workspace.slug)
    status = HTTPStatus.BAD_GATEWAY if plans is None else HTTPStatus.OK
    return render_response(request, "approvals.html", status, workspace=workspace, plans=plans)
