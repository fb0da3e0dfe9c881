"""Connect to GitHub with the credentials of the settings."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path

from foretell.errors import ForetellError, InvalidRequest
from foretell.forges.github.app_keys import validate_private_keys
from foretell.forges.github.auth import AppAuth, Auth, TokenAuth
from foretell.forges.github.client import Github
from foretell.system.clock import Clock
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.system.net.http import HttpClient, HttpOptions, RetryPolicy
from foretell.system.net.rate_limit import RateLimiter
from foretell.system.settings import Settings
from foretell.text.urls import parse_url

_RETRY_POLICY = RetryPolicy(
    read_timeout=timedelta(seconds=20), attempts=3, max_delay=timedelta(seconds=10)
)
"""The timeouts are short, because the queue retries failed reports."""


@asynccontextmanager
async def open_github(
    settings: Settings,
    rate_limiter: RateLimiter,
    clock: Clock,
    on_failure: Callable[[ForetellError], None] | None = None,
) -> AsyncIterator[Github | None]:
    """Open a client for the configured GitHub, or yield None without credentials.

    Raises InvalidRequest if the credentials conflict or are incomplete, or a key is unusable.
    """
    _check_credentials(settings)
    token = settings.github_token.get_secret_value() if settings.github_token else ""
    if not token and not settings.github_app_id:
        yield None
        return

    options = HttpOptions(
        secrets=frozenset({token} if token else ()),
        retry_policy=_RETRY_POLICY,
        network=UNRESTRICTED,
    )
    async with HttpClient(settings.github_api_url, options) as http:
        auth: Auth
        if token:
            auth = TokenAuth(http, token)
        else:
            read_pem = _make_key_reader(settings)
            validate_private_keys(read_pem())
            auth = AppAuth(http, settings.github_app_id, read_pem, clock)

        github = Github(http, auth, rate_limiter, clock)
        github.on_failure = on_failure
        yield github


def find_github_host(settings: Settings) -> str | None:
    """Return GitHub's web host, such as github.com.

    Returns:
        HOST if the API's URL is https://api.HOST or https://HOST/api/v3 (Enterprise Server), ""
        for any other URL, and None if there are no GitHub credentials.
    """
    if not settings.github_token and not settings.github_app_id:
        return None
    url = parse_url(settings.github_api_url)
    if url.host.startswith("api."):
        return url.host.removeprefix("api.")
    return url.host if url.path.startswith("/api/") else ""


def _check_credentials(settings: Settings) -> None:
    keys = [settings.github_private_key, settings.github_private_key_file]
    if settings.github_token and settings.github_app_id:
        raise InvalidRequest(
            "FORETELL_GITHUB_TOKEN and FORETELL_GITHUB_APP_ID are both set: set one of them"
        )
    if settings.github_app_id and sum(key is not None for key in keys) != 1:
        raise InvalidRequest(
            "FORETELL_GITHUB_APP_ID needs the App's key: set one of"
            " FORETELL_GITHUB_PRIVATE_KEY and FORETELL_GITHUB_PRIVATE_KEY_FILE"
        )
    if not settings.github_app_id and any(keys):
        raise InvalidRequest("a GitHub App's key is set, but not FORETELL_GITHUB_APP_ID")


def _make_key_reader(settings: Settings) -> Callable[[], str]:
    """Return a function that rereads the key, so that you can rotate it without a restart."""
    if settings.github_private_key is not None:
        return settings.github_private_key.get_secret_value
    path = settings.github_private_key_file
    assert path is not None, "either the key or its file is set"
    return lambda: _read_key_file(path)


def _read_key_file(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8")
    except (OSError, UnicodeDecodeError) as error:
        raise InvalidRequest(
            f"cannot read FORETELL_GITHUB_PRIVATE_KEY_FILE={path}: {type(error).__name__}"
        ) from error
