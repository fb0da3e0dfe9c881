"""FastAPI dependencies that authenticate the caller and check its role."""

from dataclasses import dataclass, field
from typing import Annotated

import structlog
from fastapi import HTTPException, Path, Request, Security
from fastapi.security import HTTPAuthorizationCredentials, HTTPBearer
from fastapi.security.base import SecurityBase

from foretell.auth.oidc import InvalidToken, Oidc, OidcCaller, is_jwt
from foretell.auth.tokens import Caller, check_role, check_workspace, digest_token, find_caller
from foretell.domain.plan import Plan
from foretell.kit.shared_reads import SharedReads
from foretell.ports import Clock, RequestContext, Role, Store, Token, Workspace

_bearer = HTTPBearer(
    auto_error=False,
    description="A token from `foretell token create`, or from GitHub Actions if that is set up.",
)

_INVALID_TOKEN = 'Bearer realm="foretell", error="invalid_token"'


@dataclass(frozen=True, slots=True)
class Authentication:
    """The services for authentication, stored in `app.state.authentication`."""

    store: Store
    clock: Clock
    oidc: Oidc | None = None
    _reads: SharedReads = field(default_factory=SharedReads)

    async def read_context(self, *refs: str, is_session: bool = False) -> RequestContext:
        """Look up a request's token, workspace and plan. See `Tx.get_request_context`."""
        return await self._reads.run(
            self.store,
            (refs, is_session),
            lambda tx: tx.get_request_context(*refs, is_session=is_session),
        )


@dataclass(frozen=True, slots=True)
class Access:
    """A caller with the required role, and the workspace in the URL.

    `plan` is the plan in the URL if it belongs to the URL's deployment.
    """

    caller: Caller
    workspace: Workspace
    deployment_slug: str | None = None
    plan: Plan | None = None


WorkspaceRef = Annotated[str, Path(alias="workspaceId", description="A UUID or a slug.")]


class _RequireRole(SecurityBase):
    """A dependency that the OpenAPI description shows as bearer authentication.

    It calls `_bearer` itself, because FastAPI resolves each nested dependency on every request.
    """

    model = _bearer.model
    scheme_name = _bearer.scheme_name

    def __init__(self, role: Role) -> None:
        self._role = role


class _RequireAccess(_RequireRole):
    """The dependency for routes of a workspace. Responds with 401, 404 or 403, in that order."""

    async def __call__(self, request: Request, ref: WorkspaceRef) -> Access:
        authentication: Authentication = request.app.state.authentication
        credentials, path = await _bearer(request), request.path_params
        oidc_caller = await _find_oidc_caller(authentication, credentials)
        context = await authentication.read_context(
            _digest_credentials(credentials),
            ref,
            path.get("deploymentId", ""),
            path.get("planId", ""),
        )
        if oidc_caller:
            caller = oidc_caller.in_workspace(context.workspace, ref)
        else:
            caller = _check_token(authentication, credentials, context.token)
        workspace = check_workspace(caller, context.workspace, ref)
        check_role(caller, self._role)
        structlog.contextvars.bind_contextvars(workspace=workspace.slug)
        return Access(caller, workspace, context.deployment_slug, context.plan)


class _RequireCaller(_RequireRole):
    """The dependency for routes outside workspaces."""

    async def __call__(self, request: Request) -> Caller:
        authentication: Authentication = request.app.state.authentication
        credentials = await _bearer(request)
        if oidc_caller := await _find_oidc_caller(authentication, credentials):
            caller = oidc_caller.outside_workspaces()
        else:
            async with authentication.store.begin() as tx:
                token = await tx.find_token(_digest_credentials(credentials))
            caller = _check_token(authentication, credentials, token)
        check_role(caller, self._role)
        return caller


async def _find_oidc_caller(
    authentication: Authentication, credentials: HTTPAuthorizationCredentials | None
) -> OidcCaller | None:
    """Return the caller if the token comes from an identity provider.

    Call it outside a transaction: the provider may be slow to respond.
    """
    oidc = authentication.oidc
    if oidc is None or credentials is None or not is_jwt(credentials.credentials):
        return None
    try:
        caller = await oidc.authenticate(credentials.credentials)
    except InvalidToken as error:
        raise _make_unauthorized(f"invalid token: {error}", _INVALID_TOKEN) from None
    structlog.contextvars.bind_contextvars(token=caller.id)
    return caller


def _digest_credentials(credentials: HTTPAuthorizationCredentials | None) -> str:
    return digest_token(credentials.credentials) if credentials else ""


def _check_token(
    authentication: Authentication,
    credentials: HTTPAuthorizationCredentials | None,
    token: Token | None,
) -> Caller:
    if credentials is None:
        raise _make_unauthorized(
            "a token is required: Authorization: Bearer ft_…", 'Bearer realm="foretell"'
        )
    caller = find_caller(token, authentication.clock.now())
    if caller is None:
        raise _make_unauthorized("the token is unknown, revoked or expired", _INVALID_TOKEN)
    structlog.contextvars.bind_contextvars(token=caller.token_id)
    return caller


def _make_unauthorized(detail: str, challenge: str) -> HTTPException:
    return HTTPException(401, detail, headers={"WWW-Authenticate": challenge})


Viewer = Annotated[Access, Security(_RequireAccess(Role.VIEWER))]
Planner = Annotated[Access, Security(_RequireAccess(Role.PLANNER))]
Admin = Annotated[Access, Security(_RequireAccess(Role.ADMIN))]
AnyViewer = Annotated[Caller, Security(_RequireCaller(Role.VIEWER))]
AnyAdmin = Annotated[Caller, Security(_RequireCaller(Role.ADMIN))]
