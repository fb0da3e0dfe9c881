"""Sign in at the identity provider, with a token or with a one-time code, and sign out."""

import re
import secrets
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote

import structlog
from fastapi import Request, Response

from foretell.engine.store.interface import Tx
from foretell.errors import Forbidden, ForetellError, NotFound
from foretell.server.api.services import get_services
from foretell.server.auth.dependencies import Authentication
from foretell.server.auth.sessions import create_session, exchange_login_code, exchange_token
from foretell.server.web.access import (
    SESSION_COOKIE,
    SignInRequired,
    authenticate,
    choose_cookie_name,
    hash_session_cookie,
    uses_https,
)
from foretell.server.web.base import read_form, redirect, render_response

if TYPE_CHECKING:
    from foretell.server.auth.sign_in import IdentityProvider

_ATTEMPT_COOKIE = "foretell_sign_in"
"""Holds the secret of an attempt to sign in at the provider, and the page to return to."""
_ATTEMPT_SECONDS = 15 * 60
_log = structlog.get_logger()
_LOCAL_PATH = re.compile(r"/[a-z][!-~]*")
"""Paths that are safe to redirect to. Browsers would read `//host` or `/\\host` as another site."""


async def show_login(request: Request) -> Response:
    """Show the form, or sign in with a one-time code."""
    with suppress(SignInRequired):
        await authenticate(request)
        return redirect(_read_next_path(request))
    if code := request.query_params.get("code"):
        return await _start_session(request, exchange_login_code, code)
    has_ended = choose_cookie_name(request) in request.cookies
    return _render_form(request, 200, "Your session has ended. Sign in again." if has_ended else "")


async def sign_in(request: Request) -> Response:
    """Exchange a token for a session cookie."""
    form = await read_form(request)
    return await _start_session(request, exchange_token, form.get("token", "").strip())


async def redirect_to_provider(request: Request) -> Response:
    """Start to sign in at the identity provider. Nothing is stored on the server yet."""
    provider, secret = _require_provider(request), secrets.token_urlsafe(32)
    try:
        response = redirect(await provider.make_authorization_url(secret))
    except ForetellError as error:
        return _render_provider_error(request, error)
    path = quote(_read_next_path(request), safe="")
    # Browsers drop a cookie of more than 4 KB.
    value = f"{secret}.{path if len(path) < 3000 else ''}"
    _set_cookie(request, response, _ATTEMPT_COOKIE, value, _ATTEMPT_SECONDS)
    return response


async def finish_at_provider(request: Request) -> Response:
    """Start a session for the person that the identity provider has sent back."""
    services, provider = get_services(request), _require_provider(request)
    attempt = request.cookies.get(choose_cookie_name(request, _ATTEMPT_COOKIE), "")
    secret, _, path = attempt.partition(".")
    request.state.next_path = unquote(path)
    try:
        identity = await provider.identify(secret, request.query_params)
    except ForetellError as error:
        return _render_provider_error(request, error)
    async with services.store.begin() as tx:
        session = await create_session(tx, identity, services.clock.now() + provider.session_ttl)
        response = await _replace_session(request, tx, session)
    _log.info("sign_in", person=identity.name, id=identity.id, groups=identity.groups)
    _set_cookie(request, response, _ATTEMPT_COOKIE, "", max_age=0)
    return response


async def sign_out(request: Request) -> Response:
    """End the session on the server too, so that a copy of the cookie is useless."""
    async with get_services(request).store.begin() as tx:
        await tx.delete_session(hash_session_cookie(request), is_code=False)
    response = redirect("/login")
    response.delete_cookie(choose_cookie_name(request), secure=uses_https(request))
    return response


async def _start_session(
    request: Request, exchange: Callable[[Tx, str, datetime], Awaitable[str]], credential: str
) -> Response:
    """Exchange a token or one-time code for a session cookie. If it's invalid, show the form."""
    services = get_services(request)
    try:
        async with services.store.begin() as tx:
            secret = await exchange(tx, credential, services.clock.now())
            return await _replace_session(request, tx, secret)
    except Forbidden as error:
        return _render_form(request, 403, error.message)


async def _replace_session(request: Request, tx: Tx, secret: str) -> Response:
    """End the browser's earlier session, and send it to the next page with the new cookie."""
    await tx.delete_session(hash_session_cookie(request), is_code=False)
    response = redirect(_read_next_path(request))
    _set_cookie(request, response, SESSION_COOKIE, secret)
    return response


def _set_cookie(
    request: Request, response: Response, name: str, value: str, max_age: int | None = None
) -> None:
    # With SameSite=Strict, each link from a pull request would lead to the sign-in page.
    response.set_cookie(
        choose_cookie_name(request, name),
        value,
        max_age,
        secure=uses_https(request),
        httponly=True,
        samesite="lax",
    )


def _require_provider(request: Request) -> "IdentityProvider":
    authentication: Authentication = request.app.state.authentication
    if authentication.provider is None:
        raise NotFound("this server has no identity provider. Sign in with a token")
    return authentication.provider


def _render_provider_error(request: Request, error: ForetellError) -> Response:
    _log.warning("sign_in.failed", error=error.message)
    if isinstance(error, Forbidden):
        return _render_form(request, 403, error.message)
    host = _require_provider(request).host
    problem = f"The request to {host} failed. Try again, or ask an admin to check the server's log."
    return _render_form(request, 502, problem)


def _render_form(request: Request, status: int, problem: str) -> Response:
    services, provider = get_services(request), request.app.state.authentication.provider
    return render_response(
        request,
        "login.html",
        status,
        problem=problem,
        next=_read_next_path(request),
        provider=provider,
        # The provider returns to the public URL, so the attempt's cookie must be set there.
        public_url=services.public_url,
        uses_token=request.method == "POST",
    )


def _read_next_path(request: Request) -> str:
    path = getattr(request.state, "next_path", request.query_params.get("next", ""))
    return path if _LOCAL_PATH.fullmatch(path) else "/"
