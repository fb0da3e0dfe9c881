"""Shared by all pages: sessions, CSRF protection, security headers, error pages and assets."""

from collections.abc import Awaitable, Callable
from http import HTTPStatus
from urllib.parse import parse_qsl, quote, urlencode

import structlog
from fastapi import Request, Response
from fastapi.responses import HTMLResponse, RedirectResponse
from starlette.routing import Match, Route
from starlette.types import Receive, Scope, Send

from foretell.engine.store.tokens import RequestContext
from foretell.errors import (
    Expired,
    Forbidden,
    ForetellError,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
)
from foretell.model.roles import Role
from foretell.report.html.render import load_assets
from foretell.server.api.problems import handle_foretell_error
from foretell.server.api.requests import read_chunks
from foretell.server.api.services import get_services
from foretell.server.auth.dependencies import Access, Authentication, PathRefs
from foretell.server.auth.oidc import OidcCaller
from foretell.server.auth.tokens import (
    Caller,
    check_role,
    find_caller,
    hash_token,
    require_workspace,
)
from foretell.server.web.render import render

SESSION_COOKIE = "foretell_session"
_MEDIA_TYPES = {"css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}

_MAX_FORM_BYTES = 64 * 1024
_SECURITY_HEADERS = (
    (
        b"content-security-policy",
        b"default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        b"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    (b"referrer-policy", b"same-origin"),
)


class SignInRequired(Exception):
    """The request has no valid session."""


class PageRoute(Route):
    """A route that rejects cross-site forms, calls `view`, and shows errors as pages."""

    def __init__(
        self, method: str, path: str, view: Callable[[Request], Awaitable[Response]]
    ) -> None:
        super().__init__(path, view)
        # Don't accept HEAD, or a link checker would use up the one-time code of a sign-in link.
        self.methods = {method}
        self.app = self._respond

    async def _respond(self, scope: Scope, receive: Receive, send: Send) -> None:
        scope["route"] = self  # for the metrics
        request = Request(scope, receive)
        try:
            _check_origin(request)
            response = await self.endpoint(request)
        except SignInRequired:
            response = _redirect_to_login(request)
        except ForetellError as error:
            response = await _render_error(request, error)
        response.headers.setdefault("Cache-Control", "no-store")
        response.raw_headers += _SECURITY_HEADERS
        await response(scope, receive, send)


class NotFoundRoute(PageRoute):
    """Shows browsers an HTML error page for unknown URLs outside `/v1/`. Must be the last route."""

    def __init__(self) -> None:
        super().__init__("GET", "/{path:path}", _raise_not_found)

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        is_page = scope.get("method") == "GET" and not scope["path"].startswith("/v1/")
        if is_page and "text/html" in Request(scope).headers.get("accept", ""):
            return super().matches(scope)
        return Match.NONE, {}


async def _raise_not_found(request: Request) -> Response:
    raise NotFound("this page doesn't exist. Check the URL")


async def authenticate(request: Request) -> Caller | OidcCaller:
    """Return the signed-in caller. Raises SignInRequired."""
    caller, _ = await _authenticate_session(request, PathRefs("", "", ""))
    return caller


async def authorize(request: Request, role: Role = Role.VIEWER) -> Access:
    """Check that the caller has `role` in the URL's workspace, and resolve the URL's parameters.

    Raises SignInRequired, NotFound or Forbidden, in that order.
    """
    path = request.path_params
    refs = PathRefs(path["workspace"], path.get("deployment", ""), path.get("plan", ""))
    caller, context = await _authenticate_session(request, refs)
    if isinstance(caller, OidcCaller):
        caller = caller.to_workspace_caller(context.workspace, refs.workspace)
    workspace = require_workspace(caller, context.workspace, refs.workspace)
    check_role(caller, role)
    return Access(caller, refs, workspace, context.deployment_slug, context.plan)


def render_response(
    request: Request, template: str, status: int = 200, **values: object
) -> Response:
    """Render a page. Its template also gets `user`: the signed-in caller, or None."""
    caller = getattr(request.state, "caller", None)
    return HTMLResponse(render(template, user=caller, **values), status)


def redirect(path: str) -> Response:
    """Redirect the browser to another page."""
    return RedirectResponse(path, HTTPStatus.SEE_OTHER)


async def read_form(request: Request) -> dict[str, str]:
    """Return the non-empty fields of a URL-encoded form. Responds with 413 above 64 KiB."""
    body = b"".join([chunk async for chunk in read_chunks(request, _MAX_FORM_BYTES)])
    return dict(parse_qsl(body.decode(errors="replace")))


def uses_https(request: Request) -> bool:
    """Return whether browsers reach the server over HTTPS, directly or through a proxy."""
    public_url = get_services(request).public_url
    return request.scope["scheme"] == "https" or public_url.startswith("https:")


def choose_cookie_name(request: Request, name: str = SESSION_COOKIE) -> str:
    """Return a cookie's name. `__Host-` stops other subdomains from setting it."""
    return f"__Host-{name}" if uses_https(request) else name


def hash_session_cookie(request: Request) -> str:
    """Return the hash of the session cookie, which is the session's key in the database."""
    return hash_token(request.cookies.get(choose_cookie_name(request), ""))


async def _authenticate_session(
    request: Request, refs: PathRefs
) -> tuple[Caller | OidcCaller, RequestContext]:
    """Return the caller and the records for the URL's parameters. Raises SignInRequired."""
    authentication: Authentication = request.app.state.authentication
    context = await authentication.read_context(
        hash_session_cookie(request), *refs, is_session=True
    )
    now, provider = authentication.clock.now(), authentication.provider
    caller: Caller | OidcCaller | None = find_caller(context.token, now)
    if provider and context.identity and now < (context.identity_expires_at or now):
        caller = provider.find_caller(context.identity)
    if caller is None:
        raise SignInRequired
    structlog.contextvars.bind_contextvars(token=caller.token_id)
    request.state.caller = caller
    return caller, context


def _check_origin(request: Request) -> None:
    """Raise Forbidden unless the request is a GET or comes from the server's own origin.

    Browsers send `Sec-Fetch-Site` only over HTTPS or to localhost. Without that header, this checks
    `Origin`, which browsers send with every POST.
    """
    if request.method == "GET":
        return
    if fetch_site := request.headers.get("sec-fetch-site"):
        is_same_origin = fetch_site == "same-origin"
    else:
        origin = request.headers.get("origin")
        own_origins = (str(request.base_url).rstrip("/"), get_services(request).public_url)
        is_same_origin = bool(origin) and origin in own_origins
    if not is_same_origin:
        raise Forbidden(
            "this form was sent from another site. If the server is behind a proxy, set "
            "FORETELL_PUBLIC_URL to the URL in your browser"
        )


def _redirect_to_login(request: Request) -> Response:
    if "hx-request" in request.headers:
        return Response(status_code=HTTPStatus.UNAUTHORIZED, headers={"HX-Refresh": "true"})
    path = quote(request.scope["path"])
    # After signing in, return to the form's page: `…/plans/ID` for a POST to `…/plans/ID/retries`.
    page = path if request.method == "GET" else path.rpartition("/")[0]
    next_url = f"{page}?{request.query_params}".rstrip("?")
    return redirect(f"/login?{urlencode({'next': next_url})}")


async def _render_error(request: Request, error: ForetellError) -> Response:
    status = HTTPStatus((await handle_foretell_error(request, error)).status_code)
    is_internal = status >= HTTPStatus.INTERNAL_SERVER_ERROR
    message = "the database is unavailable. Reload the page" if is_internal else error.message
    heading = "This plan has expired" if isinstance(error, Expired) else status.phrase.capitalize()
    if isinstance(error, OutcomeUnknown) and request.method != "GET":
        message = (
            "the connection to the database broke, so the change may have been saved. Check for"
            " the change before you send the form again"
        )
    if isinstance(error, InvalidRequest):
        heading = "Invalid request"
        message = "; ".join(f"{item.field}: {item.message}" for item in error.problems) or message
    return render_response(
        request,
        "error.html",
        status,
        heading=heading,
        message=message,
        path_params=request.path_params,
    )


async def get_asset(request: Request) -> Response:
    """Send a static file. It needs no session, because the sign-in page uses it."""
    name = request.path_params["name"]
    if name not in load_assets():
        raise NotFound(f"file {name!r} not found")
    headers = {"Cache-Control": "public, max-age=31536000, immutable"}
    return Response(load_assets()[name], 200, headers, _MEDIA_TYPES[name.rpartition(".")[2]])
