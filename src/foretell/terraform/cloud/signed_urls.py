"""Download from and upload to signed URLs.

The API doesn't transfer configurations, logs and plans itself. It returns a signed URL instead,
which may point to another host, such as an object store. Two rules follow:

- The API token is never sent to a signed URL, so this client has its own connections.
- Anyone who has a signed URL can use it, so the URL is never stored, logged or put in an error.
  Errors start with `operation` instead, a description such as "uploading the configuration".
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest, Unavailable
from foretell.frozen import replace
from foretell.system.net.allowed_servers import Network
from foretell.system.net.http import HttpClient, HttpOptions, Response, RetryPolicy
from foretell.text.urls import parse_url

REDIRECTS: Final = frozenset({301, 302, 303, 307, 308})
_MAX_REDIRECTS: Final = 3
_MAX_HOSTS: Final = 16
_URL: Final = re.compile(r"https?://\S*[^\s:]")


class SignedUrlClient:
    """An HTTP client that sends no credentials. With `require_https`, it rejects http URLs."""

    def __init__(self, network: Network, transport: Any = None) -> None:
        options = HttpOptions(
            retry_policy=RetryPolicy(attempts=3), network=network, transport=transport
        )
        self._get_client = lru_cache(_MAX_HOSTS)(lambda origin: HttpClient(origin, options))

    async def get(
        self,
        url: str,
        operation: str,
        *,
        require_https: bool,
        params: Mapping[str, str] | None = None,
    ) -> Response:
        """Download `url`, following redirects."""
        for _ in range(_MAX_REDIRECTS):
            response = await self._send(
                "GET", url, operation, require_https=require_https, params=params
            )
            if response.status not in REDIRECTS:
                return response
            url = response.headers.get("location", "")
        raise AgentRejected(f"{operation}: stopped after {_MAX_REDIRECTS} redirects")

    async def put(
        self, url: str, content: bytes, operation: str, *, require_https: bool
    ) -> Response:
        """Upload `content`, without following redirects."""
        return await self._send("PUT", url, operation, require_https=require_https, content=content)

    async def _send(
        self,
        method: str,
        url: str,
        operation: str,
        *,
        require_https: bool,
        params: Mapping[str, str] | None = None,
        content: bytes | None = None,
    ) -> Response:
        origin, path = _split_url(url, operation, require_https)
        headers = {"Content-Type": "application/octet-stream"} if content is not None else None
        try:
            return await self._get_client(origin).request(
                method, _append_params(path, params), body=content, headers=headers
            )
        except Unavailable as error:
            # Don't reuse the error's message: it has the URL's path, which may be secret.
            raise AgentUnavailable(f"{operation}: {origin} did not respond") from error
        except InvalidRequest as error:  # about TLS, or the response's size or encoding
            reason = _URL.sub(lambda _: origin, error.message)
            raise AgentRejected(f"{operation}: {reason}") from None


def _split_url(url: str, operation: str, require_https: bool) -> tuple[str, str]:
    """Return a URL's origin, and its path and query. With `require_https`, reject http."""
    with suppress(InvalidRequest):
        parsed = parse_url(url)
        if not parsed.user and (parsed.scheme == "https" or not require_https):
            return str(replace(parsed, path="")), parsed.path.lstrip("/")
    raise AgentRejected(
        f"{operation}: the server returned a URL that is malformed, has a user name or "
        "doesn't use https. Check the server's object storage and proxy settings"
    )


def _append_params(path: str, params: Mapping[str, str] | None) -> str:
    """Append `params` without re-encoding the existing query, which may be signed."""
    if not params:
        return path
    query = "&".join(f"{name}={value}" for name, value in params.items())
    return f"{path}{'&' if '?' in path else '?'}{query}"
