"""FastAPI dependencies that authenticate the caller and check its role."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, NamedTuple

import structlog
from fastapi import HTTPException, Request, Security
from fastapi.security import HTTPBearer
from fastapi.security.base import SecurityBase
from fastapi.security.utils import get_authorization_scheme_param

from foretell.engine.store.interface import Store
from foretell.engine.store.inventory import Workspace
from foretell.engine.store.tokens import RequestContext, Token
from foretell.model.plan import Plan
from foretell.model.roles import Role
from foretell.server.auth.issuer import InvalidToken
from foretell.server.auth.oidc import Oidc, OidcCaller, is_jwt
from foretell.server.auth.tokens import (
    Caller,
    check_role,
    find_caller,
    hash_token,
    require_workspace,
)
from foretell.system.clock import Clock

if TYPE_CHECKING:  # Authlib is slow to import, and only needed if people can sign in
    from foretell.server.auth.sign_in import IdentityProvider

_bearer = HTTPBearer(
    auto_error=False,
    description="A token from `foretell token create`, or from GitHub Actions if that is set up.",
)

_INVALID_TOKEN_CHALLENGE = 'Bearer realm="foretell", error="invalid_token"'


@dataclass(frozen=True, slots=True)
class Authentication:
    """The services for authentication, stored in `app.state.authentication`."""

    store: Store
    clock: Clock
    oidc: Oidc | None = None
    provider: "IdentityProvider | None" = None

    async def read_context(
        self, digest: str, *refs: str, is_session: bool = False
    ) -> RequestContext:
        """Look up a request's token, workspace and plan. See `Tx.get_request_context`.

        `digest` is the hash of the token or session. `refs` are the URL's `PathRefs`.
        """
        async with self.store.begin() as tx:
            return await tx.get_request_context(digest, *refs, is_session=is_session)


class PathRefs(NamedTuple):
    """The UUIDs or slugs in a URL's path, or "" for those that it doesn't have."""

    workspace: str
    deployment: str
    plan: str


@dataclass(frozen=True, slots=True)
class Access:
    """A caller with the required role, and the workspace in the URL.

    `plan` is the plan in the URL if it belongs to the URL's deployment.
    """

    caller: Caller
    refs: PathRefs
    workspace: Workspace
    deployment_slug: str | None = None
    plan: Plan | None = None


class _RequireRole(SecurityBase):
    """A dependency that the OpenAPI description shows as bearer authentication.

    It reads the header and the path itself, because FastAPI is slow to resolve declared parameters.
    """

    model = _bearer.model
    scheme_name = _bearer.scheme_name

    def __init__(self, role: Role) -> None:
        self._role = role


class _RequireAccess(_RequireRole):
    """The dependency for routes of a workspace. Responds with 401, 404 or 403, in that order."""

    async def __call__(self, request: Request) -> Access:
        authentication: Authentication = request.app.state.authentication
        bearer_token, path = _read_bearer_token(request), request.path_params
        refs = PathRefs(path["workspaceId"], path.get("deploymentId", ""), path.get("planId", ""))
        oidc_caller = await _find_oidc_caller(authentication, bearer_token)
        context = await authentication.read_context(hash_token(bearer_token), *refs)
        if oidc_caller:
            caller = oidc_caller.to_workspace_caller(context.workspace, refs.workspace)
        else:
            caller = _authenticate_token(authentication, bearer_token, context.token)
        workspace = require_workspace(caller, context.workspace, refs.workspace)
        check_role(caller, self._role)
        structlog.contextvars.bind_contextvars(workspace=workspace.slug)
        return Access(caller, refs, workspace, context.deployment_slug, context.plan)


class _RequireCaller(_RequireRole):
    """The dependency for routes that need no existing workspace, such as `/metrics`."""

    async def __call__(self, request: Request) -> Caller:
        authentication: Authentication = request.app.state.authentication
        bearer_token = _read_bearer_token(request)
        if oidc_caller := await _find_oidc_caller(authentication, bearer_token):
            caller = oidc_caller.to_viewer()
        else:
            async with authentication.store.begin() as tx:
                token = await tx.find_token(hash_token(bearer_token))
            caller = _authenticate_token(authentication, bearer_token, token)
        check_role(caller, self._role)
        return caller


def _read_bearer_token(request: Request) -> str:
    scheme, token = get_authorization_scheme_param(request.headers.get("authorization"))
    return token if scheme.lower() == "bearer" else ""


async def _find_oidc_caller(authentication: Authentication, bearer_token: str) -> OidcCaller | None:
    """Return the caller if the token comes from an identity provider.

    Call it outside a transaction: the provider may be slow to respond.
    """
    oidc = authentication.oidc
    if oidc is None or not is_jwt(bearer_token):
        return None
    try:
        caller = await oidc.authenticate(bearer_token)
    except InvalidToken as error:
        raise _make_401_error(f"invalid token: {error}", _INVALID_TOKEN_CHALLENGE) from None
    structlog.contextvars.bind_contextvars(token=caller.token_id)
    return caller


def _authenticate_token(
    authentication: Authentication,
    bearer_token: str,
    stored_token: Token | None,
) -> Caller:
    """Return the token's caller. Raises 401 for a missing, unknown, revoked or expired token."""
    if not bearer_token:
        raise _make_401_error(
            "a token is required: Authorization: Bearer ft_…", 'Bearer realm="foretell"'
        )
    caller = find_caller(stored_token, authentication.clock.now())
    if caller is None:
        raise _make_401_error("the token is unknown, revoked or expired", _INVALID_TOKEN_CHALLENGE)
    structlog.contextvars.bind_contextvars(token=caller.token_id)
    return caller


def _make_401_error(detail: str, challenge: str) -> HTTPException:
    return HTTPException(401, detail, headers={"WWW-Authenticate": challenge})


authorize_viewer = _RequireAccess(Role.VIEWER)
Viewer = Annotated[Access, Security(authorize_viewer)]
Planner = Annotated[Access, Security(_RequireAccess(Role.PLANNER))]
Admin = Annotated[Access, Security(_RequireAccess(Role.ADMIN))]
AnyViewer = Annotated[Caller, Security(_RequireCaller(Role.VIEWER))]
AnyAdmin = Annotated[Caller, Security(_RequireCaller(Role.ADMIN))]
