"""A client for GitHub's REST API that handles rate limits and pagination.

All code that calls the same GitHub server shares one client. The API of an Enterprise server is at
`https://HOST/api/v3`. Source of the limits: GitHub REST docs, "Rate limits for the REST API" and
"Best practices for using the REST API".
"""

import asyncio
import copy
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from typing import Any

from foretell.errors import ForetellError, NotFound, RateLimited, Unavailable
from foretell.forges.errors import (
    CredentialsRecentlyRejected,
    CredentialsRejected,
    RequestsPaused,
    make_status_error,
)
from foretell.forges.github.auth import (
    NEXT_PAGE_LINK,
    AppAuth,
    Auth,
    Author,
    GithubRepository,
    make_headers,
    reject_redirect,
)
from foretell.forges.github.responses import list_messages, parse_retry_delay
from foretell.system.clock import Clock
from foretell.system.net.http import HttpClient, Response
from foretell.system.net.rate_limit import RateLimiter
from foretell.text.wording import shorten

READS_PER_SECOND = 10.0
"""GitHub allows 900 reads per minute per account, shared with other clients."""
WRITES_PER_SECOND = 1.0
"""GitHub allows 80 new items per minute per account, and asks for one second between writes."""
READ_BURST = 30
WRITE_BURST = 10
AUTH_GRACE_PERIOD = timedelta(minutes=5)
"""How long status 401 counts as an outage, before the credentials count as invalid."""
PAGE_SIZE = 100
"""The largest page size of GitHub."""
_REASON_LIMIT = 300
_GRAPHQL_PATH = "/../graphql"
"""It's beside an Enterprise server's `/api/v3`, and at the root of `api.github.com`."""


class Github:
    """Sends requests to a repository's API, with the credentials for that repository.

    Every method raises NotFound, Forbidden (401, 403), Conflict (409), InvalidRequest (400, 422),
    Unavailable (5xx, no response), or RateLimited. If GitHub asks for a delay, all workers pause
    their requests for that long. A request waits up to `max_wait` for Foretell's own rate limit,
    then raises RateLimited, so that the worker can do something else.

    Status 401 raises Unavailable until it has lasted for `auth_grace_period`. Callers treat
    Forbidden as final, so a brief failure would otherwise lose a report or a maintainer's request.

    `forge_name` names the server in errors, because Gitea and Forgejo offer a part of this API.
    """

    def __init__(
        self,
        http: HttpClient,
        auth: Auth,
        rate_limiter: RateLimiter,
        clock: Clock,
        *,
        max_wait: timedelta = timedelta(seconds=20),
        forge_name: str = "GitHub",
    ) -> None:
        self._forge_name = forge_name
        self._http = http
        self._auth = auth
        self._rate_limiter = rate_limiter
        self._clock = clock
        self._max_wait = max_wait
        self._is_urgent = False
        self._rejected_since: dict[str, datetime] = {}
        self.auth_grace_period = AUTH_GRACE_PERIOD
        self.on_failure: Callable[[ForetellError], None] | None = None
        """An optional callback that is called with each error before it's raised."""

    @property
    def app(self) -> AppAuth | None:
        """The GitHub App, unless the credentials are a token."""
        return self._auth if isinstance(self._auth, AppAuth) else None

    def make_urgent(self) -> Github:
        """Return a client that sends its requests at once, even while the others are paused.

        GitHub's limit on new comments can leave other writes possible. Use this rarely: GitHub may
        ban a client that keeps sending requests during a limit.
        """
        urgent = copy.copy(self)
        urgent._is_urgent = True
        return urgent

    async def get_author(self) -> Author:
        """Return the account of these credentials."""
        with self._apply_auth_grace_period("author"):
            return await self._auth.get_author()

    async def get(
        self, repository: GithubRepository, path: str, params: Mapping[str, str] | None = None
    ) -> Any:
        """Return the JSON at a path below the repository, such as `pulls/7`.

        A path that starts with `/` is relative to the API's root instead.
        """
        return (await self._request("GET", repository, path, params=params)).json()

    async def post(self, repository: GithubRepository, path: str, body: Mapping[str, Any]) -> Any:
        """Create an item. The request isn't retried if the connection breaks."""
        return (await self._request("POST", repository, path, body=body, idempotent=False)).json()

    async def query(self, repository: GithubRepository, query: str, **variables: str) -> Any:
        """Return the data of a GraphQL query. An item that the token can't find is None there."""
        body = {"query": query, "variables": variables}
        content = (await self._request("POST", repository, _GRAPHQL_PATH, body=body)).json()
        if not content.get("data"):  # an error, such as a rate limit, has status 200
            reason = self._http.mask(shorten(str(content.get("errors")), _REASON_LIMIT))
            raise Unavailable(f"{self._forge_name} refused a GraphQL query: {reason}")
        return content["data"]

    async def patch(
        self,
        repository: GithubRepository,
        path: str,
        body: Mapping[str, Any],
        *,
        idempotent: bool = True,
    ) -> Any:
        """Update an item. Only an idempotent request is retried if the connection breaks."""
        response = await self._request("PATCH", repository, path, body=body, idempotent=idempotent)
        return response.json()

    async def delete(self, repository: GithubRepository, path: str) -> None:
        """Delete an item if it exists."""
        with suppress(NotFound):
            await self._request("DELETE", repository, path)

    async def paginate(
        self,
        repository: GithubRepository,
        path: str,
        params: Mapping[str, str] | None = None,
        *,
        list_key: str = "",
    ) -> AsyncIterator[Any]:
        """Yield the items of all pages.

        Pass `list_key` if a page is an object instead of a list, such as `{"check_runs": […]}`.
        """
        query: Mapping[str, str] = {"per_page": str(PAGE_SIZE), "page": "1", **(params or {})}
        item_count = 0
        while True:
            response = await self._request("GET", repository, path, params=query)
            content = response.json()
            items = content[list_key] if list_key else (content or ())  # Gitea sends null for []
            for item in items:
                yield item

            item_count += len(items)
            # For some lists, such as reviews, Gitea sends the total but no link to the next page.
            is_below_total = items and item_count < int(response.headers.get("x-total-count", "0"))
            has_next_link = NEXT_PAGE_LINK.search(response.headers.get("link", ""))
            if not is_below_total and not has_next_link:
                return
            query = {**query, "page": str(int(query["page"]) + 1)}

    async def _request(
        self,
        method: str,
        repository: GithubRepository,
        path: str,
        *,
        body: Mapping[str, Any] | None = None,
        params: Mapping[str, str] | None = None,
        idempotent: bool = True,
    ) -> Response:
        """Return a successful response, or raise. If the token is rejected, renew it once."""
        if path.startswith("/"):
            full_path = path.removeprefix("/")
        else:
            full_path = f"{repository.path}/{path}".removesuffix("/")

        is_write = method != "GET" and path != _GRAPHQL_PATH

        async def send(token: str) -> Response:
            headers = make_headers(token)
            if not self._is_urgent:
                await self._wait_for_rate_limit(repository, is_write=is_write)
            return await self._http.request(
                method, full_path, body=body, params=params, headers=headers, idempotent=idempotent
            )

        scope = self._make_rate_limit_key(repository, is_write=is_write)
        with self._apply_auth_grace_period(scope), self._notify_of_failure():
            token = await self._auth.get_token(repository)
            response = await send(token)
            is_outdated = response.status == 401 or (
                self.app and await self.app.has_gained_permission(repository, response)
            )
            if is_outdated and self._auth.invalidate_token(repository, token):
                response = await send(await self._auth.get_token(repository))
            if self.app:
                self.app.check_replication(repository, response)
            reject_redirect(response, repository)
            if 200 <= response.status < 300:
                return response
            raise await self._make_error(method, repository, full_path, response)

    @contextmanager
    def _notify_of_failure(self) -> Iterator[None]:
        try:
            yield
        except ForetellError as error:
            if self.on_failure:
                self.on_failure(error)
            raise

    @contextmanager
    def _apply_auth_grace_period(self, scope: str) -> Iterator[None]:
        """Convert status 401 to Unavailable at first. A success in `scope` resets the period."""
        try:
            yield
        except CredentialsRejected as error:
            now = self._clock.now()
            rejected_since = self._rejected_since.setdefault(scope, now)
            if now - rejected_since < self.auth_grace_period:
                raise CredentialsRecentlyRejected(error.message) from error
            raise
        self._rejected_since.pop(scope, None)

    async def _wait_for_rate_limit(self, repository: GithubRepository, *, is_write: bool) -> None:
        rate = WRITES_PER_SECOND if is_write else READS_PER_SECOND
        burst = WRITE_BURST if is_write else READ_BURST
        key = self._make_rate_limit_key(repository, is_write=is_write)
        try:
            async with asyncio.timeout(self._max_wait.total_seconds()):
                await self._rate_limiter.acquire(key, per_second=rate, burst=burst)
        except TimeoutError as error:
            raise RequestsPaused(
                f"{key}: rate limit reached; try again later", self._max_wait
            ) from error

    def _make_rate_limit_key(self, repository: GithubRepository, *, is_write: bool) -> str:
        """Return the key under which the account's reads or writes are rate-limited."""
        account = self._auth.get_rate_limit_account(repository)
        return f"github {self._http.host} {account} {'write' if is_write else 'read'}"

    async def _make_error(
        self, method: str, repository: GithubRepository, path: str, response: Response
    ) -> ForetellError:
        """Return the error for a failed response. A rate limit also pauses further requests."""
        reason = self._describe_error(response)
        message = f"{self._forge_name} refused {method} {path} (status {response.status}): {reason}"
        delay = parse_retry_delay(response, self._clock.now())
        if delay is None:
            return make_status_error(response, message)

        # GitHub's limit applies to the whole account, so pause both reads and writes.
        for is_write in (True, False):
            await self._rate_limiter.pause(
                self._make_rate_limit_key(repository, is_write=is_write), delay
            )
        return RateLimited(message, delay)

    def _describe_error(self, response: Response) -> str:
        text = ": ".join(list_messages(response)) or response.text(_REASON_LIMIT)
        reason = shorten(self._http.mask(text), _REASON_LIMIT)
        permissions = response.headers.get("x-accepted-github-permissions", "")
        if permissions and response.status == 403:
            return f"{reason}; it needs the permission {permissions}"
        return reason
