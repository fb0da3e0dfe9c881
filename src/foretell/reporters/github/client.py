"""A client for GitHub's REST API with rate limits, pages and errors of `domain/errors.py`.

Everything that uses the same GitHub shares one client. The API of an Enterprise server is at
`https://HOST/api/v3`. Source of the limits: GitHub REST docs, "Rate limits for the REST API" and
"Best practices for using the REST API".
"""

import asyncio
import re
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from foretell.domain.errors import (
    ForetellError,
    NotFound,
    RateLimited,
)
from foretell.kit.http import Http, Response
from foretell.ports import Budget, Clock
from foretell.reporters.errors import choose_error
from foretell.reporters.github.auth import (
    Auth,
    Author,
    Repository,
    make_headers,
    read_response_time,
)

READS_PER_SECOND = 10.0
"""GitHub allows 900 reads per minute per account, shared with other clients."""
WRITES_PER_SECOND = 1.0
"""GitHub allows 80 new items per minute per account, and asks for one second between writes."""
READ_BURST = 30
WRITE_BURST = 10
DEFAULT_WAIT = timedelta(minutes=1)
"""The wait after a secondary rate limit that doesn't specify one."""
_MAX_WAIT = timedelta(hours=1)
PAGE_SIZE = 100
"""The largest page size of GitHub."""
_NEXT = re.compile(r'<([^<>]+)>;\s*rel="next"')
_MOVED = frozenset({301, 307, 308})


@dataclass(frozen=True, slots=True)
class _Call:
    method: str
    path: str
    body: Mapping[str, Any] | None
    params: Mapping[str, str] | None
    repeatable: bool


class Github:
    """Sends requests about a repository with its credentials.

    Every method raises NotFound, Forbidden (401, 403), Conflict (409), InvalidRequest (400, 422),
    Unavailable (5xx, no answer), and RateLimited with GitHub's waiting time, which applies to
    all workers. A request waits up to `max_wait` for Foretell's own rate limit, then raises
    RateLimited, so that the worker can do something else.
    """

    def __init__(
        self,
        http: Http,
        access: Auth,
        budget: Budget,
        clock: Clock,
        max_wait: timedelta = timedelta(seconds=20),
    ) -> None:
        self._http = http
        self._access = access
        self._budget = budget
        self._clock = clock
        self._max_wait = max_wait

    @property
    def can_create_check_runs(self) -> bool:
        """Return whether these credentials can create check runs."""
        return self._access.can_create_check_runs

    async def get_author(self) -> Author:
        """Return the account of these credentials."""
        return await self._access.get_author()

    async def get(
        self, repository: Repository, path: str, params: Mapping[str, str] | None = None
    ) -> Any:
        """Return the JSON at a path below the repository, such as `pulls/7`."""
        return (await self._request("GET", repository, path, params=params)).json()

    async def post(self, repository: Repository, path: str, body: Mapping[str, Any]) -> Any:
        """Create an item. The request isn't repeated if the connection breaks."""
        return (await self._request("POST", repository, path, body=body)).json()

    async def patch(self, repository: Repository, path: str, body: Mapping[str, Any]) -> Any:
        """Update an item. It is repeated if the connection breaks."""
        return (await self._request("PATCH", repository, path, body=body)).json()

    async def add(self, repository: Repository, path: str, body: Mapping[str, Any]) -> Any:
        """Send a PATCH that adds to an item, so it isn't repeated if the connection breaks."""
        return (await self._request("PATCH", repository, path, body=body, repeatable=False)).json()

    async def delete(self, repository: Repository, path: str) -> None:
        """Delete an item if it exists."""
        try:
            await self._request("DELETE", repository, path)
        except NotFound:
            return

    async def read_pages(
        self,
        repository: Repository,
        path: str,
        params: Mapping[str, str] | None = None,
        *,
        list_key: str = "",
    ) -> AsyncIterator[Any]:
        """Yield the items of all pages. `list_key` is the key of the list if it is in an object."""
        page: Mapping[str, str] = {"per_page": str(PAGE_SIZE), "page": "1", **(params or {})}
        while True:
            response = await self._request("GET", repository, path, params=page)
            content = response.json()
            for item in content[list_key] if list_key else content:
                yield item
            if not _NEXT.search(response.headers.get("link", "")):
                return
            page = {**page, "page": str(int(page["page"]) + 1)}

    async def _request(
        self,
        method: str,
        repository: Repository,
        path: str,
        *,
        body: Mapping[str, Any] | None = None,
        params: Mapping[str, str] | None = None,
        repeatable: bool = True,
    ) -> Response:
        """Return a successful response, or raise. If the token is rejected, renew it once."""
        full_path = f"{repository.path}/{path}"
        call = _Call(method, full_path, body, params, repeatable and method != "POST")
        response = await self._send(repository, call)
        if response.status == 401 and self._access.forget_token(repository):
            response = await self._send(repository, call)
        if response.status in _MOVED:
            # Its new name may belong to another workspace, so the redirect isn't followed.
            raise NotFound(
                f"the repository {repository.owner}/{repository.name} was renamed or moved: write "
                "its new name into the inventory"
            )
        if 200 <= response.status < 300:
            return response
        raise await self._make_error(method, repository, full_path, response)

    async def _send(self, repository: Repository, call: _Call) -> Response:
        token = await self._access.get_token(repository)
        await self._wait_for_rate_limit(repository, writes=call.method != "GET")
        return await self._http.request(
            call.method,
            call.path,
            body=call.body,
            params=call.params,
            headers=make_headers(token),
            idempotent=call.repeatable,
        )

    async def _wait_for_rate_limit(self, repository: Repository, *, writes: bool) -> None:
        rate, burst = (WRITES_PER_SECOND, WRITE_BURST) if writes else (READS_PER_SECOND, READ_BURST)
        name = self._get_budget_name(repository, writes=writes)
        try:
            async with asyncio.timeout(self._max_wait.total_seconds()):
                await self._budget.take(name, per_second=rate, burst=burst)
        except TimeoutError as error:
            raise RateLimited(
                f"{name}: rate limit reached; try again later", self._max_wait
            ) from error

    def _get_budget_name(self, repository: Repository, *, writes: bool) -> str:
        """Return the key under which the account's reads or writes are rate-limited."""
        account = self._access.get_account(repository)
        return f"github {self._http.host} {account} {'write' if writes else 'read'}"

    async def _make_error(
        self, method: str, repository: Repository, path: str, response: Response
    ) -> ForetellError:
        """Return the error for a failed response. A rate limit also pauses further requests."""
        reason = _describe_error(response)
        message = f"GitHub refused {method} {path} (status {response.status}): {reason}"
        wait = read_requested_wait(response, self._clock.now())
        if wait is None:
            return choose_error(response, message)
        # GitHub limits the account, not the kind of request.
        for writes in (True, False):
            await self._budget.hold(self._get_budget_name(repository, writes=writes), wait)
        return RateLimited(message, wait)


def _describe_error(response: Response) -> str:
    permissions = response.headers.get("x-accepted-github-permissions", "")
    hint = (
        f"; it needs the permission {permissions}" if permissions and response.status == 403 else ""
    )
    return f"{response.text(300)}{hint}"


def read_requested_wait(response: Response, now: datetime) -> timedelta | None:
    """Return how long GitHub asks to wait, or None if the request wasn't rate-limited.

    GitHub also returns 403 for missing permissions. The reset time refers to GitHub's clock.
    `now` is used if the response has no date.
    """
    if response.status not in (403, 429):
        return None
    retry_after = response.headers.get("retry-after", "")
    if retry_after.isdecimal():
        return _cap_wait(timedelta(seconds=int(retry_after)))
    if response.headers.get("x-ratelimit-remaining") == "0":
        reset = response.headers.get("x-ratelimit-reset", "")
        return _cap_wait(_compute_time_until(reset, read_response_time(response) or now))
    text = response.text().lower()
    if response.status == 429 or "rate limit" in text or "abuse detection" in text:
        return DEFAULT_WAIT
    return None


def _compute_time_until(reset: str, now: datetime) -> timedelta:
    if not reset.isdecimal():
        return DEFAULT_WAIT
    # One more second, because the reset time is rounded.
    return datetime.fromtimestamp(int(reset), UTC) - now + timedelta(seconds=1)


def _cap_wait(wait: timedelta) -> timedelta:
    return min(max(wait, timedelta(seconds=1)), _MAX_WAIT)
