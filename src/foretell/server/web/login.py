"""Sign in and out. There are three ways to get a session cookie.

    API token          POST /login
    one-time link      GET /login?code=…
    identity provider  GET /login/start, then the provider's page, then GET /login/callback

Each ends in `_replace_session`, which deletes the browser's earlier session, sets a cookie with a
new secret, and redirects to the page that the person wanted: the *next path*. An attacker can
choose that path (`/login?next=…`), so it always passes through `_restrict_to_local_path`.

`auth/sessions.py` and `auth/sign_in.py` check the credentials. This module handles the HTTP side.
"""

import re
import secrets
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from http import HTTPStatus
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote

import structlog
from fastapi import Request, Response

from foretell.errors import Forbidden, ForetellError, NotFound, Unavailable
from foretell.server.api.services import get_services
from foretell.server.auth.dependencies import Authentication
from foretell.server.auth.provider_errors import ProviderError
from foretell.server.auth.sessions import create_session, exchange_login_code, exchange_token
from foretell.server.store.postgres import Tx
from foretell.server.web.access import (
    SESSION_COOKIE,
    SignInRequired,
    authenticate,
    choose_cookie_name,
    hash_session_cookie,
    uses_https,
)
from foretell.server.web.base import read_form, redirect, render_response
from foretell.text.wording import truncate

if TYPE_CHECKING:
    from foretell.server.auth.sign_in import IdentityProvider

_ATTEMPT_COOKIE = "foretell_sign_in"
"""Holds `SECRET.NEXT_PATH` while the person signs in at the provider. The path is URL-encoded."""
_REFUSAL_COOKIE = "foretell_refusal"
"""Holds `STATE.REASON` of the last refused attempt. The reason is URL-encoded."""
_MAX_REASON_BYTES = 1000
"""URL-encoding can triple the length, and browsers drop cookies above 4 KB."""
_ATTEMPT_SECONDS = 15 * 60
_ATTEMPT_SECRET_BYTES = 32
_MAX_COOKIE_PATH_LENGTH = 3000
"""A longer next path is left out of the cookie, because browsers drop cookies above 4 KB."""
_LOCAL_PATH = re.compile(r"/[a-z][!-~]*")
"""A slash, a lowercase letter, and then printable ASCII characters other than the space."""
_SESSION_KEPT = (
    "This browser is signed out. The database is unavailable, so a copy of your session's cookie "
    "may work until it expires."
)
_log = structlog.get_logger()


async def show_login(request: Request) -> Response:
    """Show the form, or sign in with a one-time code. Redirect a browser that is signed in."""
    next_path = _read_next_path(request)
    with suppress(SignInRequired):
        await authenticate(request)
        return redirect(next_path)

    if code := request.query_params.get("code"):
        return await _start_session(request, exchange_login_code, code)

    has_stale_cookie = choose_cookie_name(request) in request.cookies
    problem = "Your session has ended. Sign in again." if has_stale_cookie else None
    return _render_form(request, HTTPStatus.OK, problem, next_path)


async def sign_in(request: Request) -> Response:
    """Exchange a token for a session cookie."""
    form = await read_form(request)
    return await _start_session(request, exchange_token, form.get("token", "").strip())


async def redirect_to_provider(request: Request) -> Response:
    """Start to sign in at the identity provider. Nothing is stored on the server yet."""
    provider = _require_provider(request)
    secret = secrets.token_urlsafe(_ATTEMPT_SECRET_BYTES)
    next_path = _read_next_path(request)
    try:
        response = redirect(await provider.make_authorization_url(secret))
    except ForetellError as error:
        return _render_provider_error(request, error, next_path)

    encoded_path = quote(next_path, safe="")
    if len(encoded_path) >= _MAX_COOKIE_PATH_LENGTH:
        encoded_path = ""
    attempt = f"{secret}.{encoded_path}"
    _set_cookie(request, response, _ATTEMPT_COOKIE, attempt, max_age=_ATTEMPT_SECONDS)
    return response


async def finish_at_provider(request: Request) -> Response:
    """Start a session for the person that the identity provider has sent back."""
    services = get_services(request)
    provider = _require_provider(request)

    # Without the cookie, the secret is empty, which `read_code` rejects.
    attempt = request.cookies.get(choose_cookie_name(request, _ATTEMPT_COOKIE), "")
    attempt_secret, _, encoded_path = attempt.partition(".")
    next_path = _restrict_to_local_path(unquote(encoded_path))
    if refusal := _read_refusal(request):
        return _render_form(request, HTTPStatus.FORBIDDEN, refusal, next_path)

    try:
        code = provider.read_code(attempt_secret, request.query_params)
    except Forbidden as error:
        return _render_provider_error(request, error, next_path)

    try:
        identity = await provider.identify(attempt_secret, code)
    except Forbidden as error:
        response = _render_provider_error(request, error, next_path)
        _save_refusal(request, response, error.message)
        return response
    except ForetellError as error:
        return _render_provider_error(request, error, next_path)

    async with services.store.begin() as tx:
        expires_at = services.clock.now() + provider.session_ttl
        session_secret = await create_session(tx, identity, expires_at)
        response = await _replace_session(request, tx, session_secret, next_path)
    _log.info("sign_in", person=identity.name, id=identity.id, groups=identity.groups)
    _set_cookie(request, response, _ATTEMPT_COOKIE, "", max_age=0)  # deletes the cookie
    return response


def _save_refusal(request: Request, response: Response, reason: str) -> None:
    """Keep the reason for a reload of the page, which can't redeem the code a second time."""
    start = truncate(reason, _MAX_REASON_BYTES)
    encoded_reason = quote(reason if start == reason else f"{start}…", safe="")
    refusal = f"{request.query_params['state']}.{encoded_reason}"
    _set_cookie(request, response, _REFUSAL_COOKIE, refusal, max_age=_ATTEMPT_SECONDS)


def _read_refusal(request: Request) -> str | None:
    """Return why the attempt in the URL was refused, if this browser has tried it before."""
    refusal = request.cookies.get(choose_cookie_name(request, _REFUSAL_COOKIE), "")
    state, _, encoded_reason = refusal.partition(".")
    return unquote(encoded_reason) if state and state == request.query_params.get("state") else None


async def sign_out(request: Request) -> Response:
    """End the session on the server too, so that a copy of the cookie is useless.

    The browser loses its cookie even if the database is down.
    """
    try:
        async with get_services(request).store.begin() as tx:
            await tx.delete_session(hash_session_cookie(request), is_code=False)
        response = redirect("/login")
    except Unavailable as error:
        _log.warning("sign_out.failed", error=error.message)
        response = _render_form(request, HTTPStatus.SERVICE_UNAVAILABLE, _SESSION_KEPT, "/")
    response.delete_cookie(choose_cookie_name(request), secure=uses_https(request))
    return response


async def _start_session(
    request: Request, exchange: Callable[[Tx, str, datetime], Awaitable[str]], credential: str
) -> Response:
    """Exchange a token or one-time code for a session cookie. If it's invalid, show the form."""
    services = get_services(request)
    next_path = _read_next_path(request)
    try:
        async with services.store.begin() as tx:
            session_secret = await exchange(tx, credential, services.clock.now())
            return await _replace_session(request, tx, session_secret, next_path)
    except Forbidden as error:
        return _render_form(request, HTTPStatus.FORBIDDEN, error.message, next_path)


async def _replace_session(
    request: Request, tx: Tx, session_secret: str, next_path: str
) -> Response:
    """End the browser's earlier session, and redirect it to `next_path` with the new cookie."""
    await tx.delete_session(hash_session_cookie(request), is_code=False)
    response = redirect(next_path)
    _set_cookie(request, response, SESSION_COOKIE, session_secret)
    return response


def _set_cookie(
    request: Request, response: Response, name: str, value: str, *, max_age: int | None = None
) -> None:
    # With SameSite=Strict, each link from a pull request would lead to the sign-in page.
    response.set_cookie(
        choose_cookie_name(request, name),
        value,
        max_age=max_age,
        secure=uses_https(request),
        httponly=True,
        samesite="lax",
    )


def _require_provider(request: Request) -> IdentityProvider:
    authentication: Authentication = request.app.state.authentication
    if authentication.provider is None:
        raise NotFound("this server has no identity provider. Sign in with a token")
    return authentication.provider


def _render_provider_error(request: Request, error: ForetellError, next_path: str) -> Response:
    """Show a refusal or the provider's own error. Other details go only to the log."""
    _log.warning("sign_in.failed", error=error.message)
    if isinstance(error, Forbidden):
        return _render_form(request, HTTPStatus.FORBIDDEN, error.message, next_path)
    host = _require_provider(request).host
    problem = f"The request to {host} failed. Try again, or ask an admin to check the server's log."
    if isinstance(error, ProviderError):
        problem = f"The request to {host} failed: {error.reason}"
    return _render_form(request, HTTPStatus.BAD_GATEWAY, problem, next_path)


def _render_form(
    request: Request, status: HTTPStatus, problem: str | None, next_path: str
) -> Response:
    return render_response(
        request,
        "login.html",
        status,
        problem=problem,
        next=next_path,
        provider=request.app.state.authentication.provider,
        # The provider returns to the public URL, so the attempt's cookie must be set there.
        public_url=get_services(request).public_url,
        uses_token=request.method == "POST",  # keeps the token form open after a failed attempt
    )


def _read_next_path(request: Request) -> str:
    return _restrict_to_local_path(request.query_params.get("next", ""))


def _restrict_to_local_path(path: str) -> str:
    r"""Return `path` if a redirect to it stays on this server, and otherwise the home page.

    >>> _restrict_to_local_path("/w/shop?page=2")
    '/w/shop?page=2'

    Browsers would read each of these as another site:

    >>> [_restrict_to_local_path(path) for path in ("https://evil", "//evil", "/\\evil")]
    ['/', '/', '/']
    """
    return path if _LOCAL_PATH.fullmatch(path) else "/"
