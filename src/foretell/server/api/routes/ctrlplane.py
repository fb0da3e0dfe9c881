"""Aliases for the two requests of `ctrlc api plan version`, a command of ctrlplane's client.

That client puts `/api` before each path, sends its token in the header `X-API-Key`, and looks up
the id of a workspace first. The aliases aren't in the OpenAPI description.
"""

from typing import Annotated

from fastapi import APIRouter, Request, Response, Security

from foretell.model.roles import Role
from foretell.report.document.encoding import encode
from foretell.server.api.responses import make_json_response
from foretell.server.api.routes import plans
from foretell.server.auth.dependencies import Access, RequireAccess

router = APIRouter(prefix="/api/v1/workspaces", include_in_schema=False)

_Viewer = Annotated[Access, Security(RequireAccess(Role.VIEWER, accepts_api_key=True))]
_Planner = Annotated[Access, Security(RequireAccess(Role.PLANNER, accepts_api_key=True))]


@router.get("/slug/{workspaceId}")
async def get_workspace(access: _Viewer) -> Response:
    """Return the workspace with its `id`."""
    return make_json_response(encode(access.workspace))


@router.post("/{workspaceId}/deployments/{deploymentId}/plan")
async def create_plan(
    request: Request, access: _Planner, key: plans.IdempotencyKey = None
) -> Response:
    """Request a plan, exactly as without the prefix."""
    return await plans.create_plan(request, access, key)
