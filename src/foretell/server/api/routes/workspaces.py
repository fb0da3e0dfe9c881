"""Create and rename workspaces.

An *instance admin* has an admin token for all workspaces (`caller.workspace_id` is None). A
*workspace admin* has a token for one workspace, and can only rename that one.
"""

from typing import Annotated

from fastapi import APIRouter, Path, Request, Response

from foretell.errors import Conflict, InvalidRequest, Problem
from foretell.inventory.identity import parse_uuid
from foretell.inventory.load.schema import SLUG
from foretell.model.plan import WorkspaceId
from foretell.report.document.encoding import encode
from foretell.server.api.bodies import WorkspaceBody
from foretell.server.api.openapi import (
    WRITE_ERRORS,
    describe_body,
    describe_problems,
    describe_success,
)
from foretell.server.api.requests import read_model
from foretell.server.api.responses import make_json_response
from foretell.server.api.services import get_services
from foretell.server.auth.dependencies import AnyAdmin
from foretell.server.auth.slugs import save_workspace
from foretell.server.auth.tokens import Caller, require_workspace
from foretell.server.store.inventory import Workspace
from foretell.server.store.postgres import Tx
from foretell.system.ids import new_id

router = APIRouter(prefix="/v1/workspaces")

WorkspaceRef = Annotated[str, Path(alias="workspaceId", description="A UUID or a slug.")]


@router.put(
    "/{workspaceId}",
    operation_id="putWorkspace",
    summary="Create or rename a workspace",
    responses={
        200: describe_success(Workspace, "The workspace."),
        201: describe_success(Workspace, "The new workspace."),
        **describe_problems(*WRITE_ERRORS),
    },
    openapi_extra=describe_body(WorkspaceBody),
    tags=["workspaces"],
)
async def put_workspace(request: Request, ref: WorkspaceRef, caller: AnyAdmin) -> Response:
    """Only an instance admin can create workspaces.

    Returns 403 for a rename from or to a slug that one of the server's settings names, and for a
    new workspace with such a slug if another one had it before.
    """
    services = get_services(request)
    body = await read_model(request, WorkspaceBody)
    try:
        async with services.store.begin() as tx:
            await tx.lock_workspace_slugs()
            old = await _find_workspace(tx, ref, caller)
            workspace = _build_workspace(old, ref, body)
            await save_workspace(tx, services.named_slugs, old=old, new=workspace)
    except Conflict as error:
        raise Conflict("another workspace has this slug") from error
    return make_json_response(encode(workspace), 201 if old is None else 200)


async def _find_workspace(tx: Tx, ref: str, caller: Caller) -> Workspace | None:
    """Return the workspace, or None if it doesn't exist and the caller may create it.

    Raises NotFound if the caller may not see it, or if it's missing and they may not create it.
    """
    workspace = await tx.find_workspace(ref)
    if workspace is None and caller.workspace_id is None:
        return None
    return require_workspace(caller, workspace, ref)


def _build_workspace(old: Workspace | None, ref: str, body: WorkspaceBody) -> Workspace:
    """Return `old` with the changes in `body`, or a new workspace whose slug is the URL's `ref`."""
    if old is not None:
        return Workspace(old.id, body.slug or old.slug, body.name or old.name)

    if not SLUG.match(ref) or parse_uuid(ref):
        message = "expected a slug: at most 63 lowercase letters, digits and hyphens, not a UUID"
        raise InvalidRequest(message, [Problem("path", "workspaceId", message)])
    slug = body.slug or ref
    if slug != ref:
        message = f"workspace {ref!r} doesn't exist; to create it, omit `slug` from the body"
        raise InvalidRequest(message, [Problem("path", "workspaceId", message)])
    # A renamed workspace keeps its id, so an id that is derived from the slug could be taken.
    return Workspace(WorkspaceId(new_id()), slug, body.name or slug)
