"""The client for Argo CD: requests, errors and retries."""

import asyncio
import json
import re
from collections.abc import Callable
from typing import Any

import httpx
import pytest

from foretell.errors import Forbidden, InvalidRequest, NotFound, Unavailable
from foretell.kubernetes.argocd.server.rest.client import ArgoCD, connect
from foretell.kubernetes.argocd.server.rest.concurrency import ConcurrencyLimit
from foretell.kubernetes.argocd.server.rest.connection import Connection
from foretell.kubernetes.argocd.spec import ApplicationSource
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.system.net.http import HttpClient, HttpOptions, RetryPolicy
from tests.support.waiting import TIMEOUT

TOKEN = "canary-token-71c4"
LOGIN_URL = "https://argo.example.test/login"
HEADERS = {429: {"Retry-After": "7"}, 307: {"Location": LOGIN_URL}}


class FakeServer:
    """Returns the given responses in order, repeats the last one, and records the requests."""

    def __init__(self, *responses: tuple[int, Any]) -> None:
        self._responses = list(responses)
        self.requests: list[httpx.Request] = []
        self.pauses: list[float] = []

    def client(self) -> ArgoCD:
        options = HttpOptions(
            secrets=frozenset({TOKEN}),
            retry_policy=RetryPolicy(attempts=1),
            transport=httpx.MockTransport(self._reply),
            network=UNRESTRICTED,
        )
        http = HttpClient("https://argo.example.test/base", options)
        return ArgoCD(Connection(http, ConcurrencyLimit(4), sleep=self._sleep))

    def _reply(self, request: httpx.Request) -> httpx.Response:
        self.requests.append(request)
        status, body = self._responses.pop(0) if len(self._responses) > 1 else self._responses[0]
        return httpx.Response(status, json=body, headers=HEADERS.get(status, {}))

    async def _sleep(self, seconds: float) -> None:
        self.pauses.append(seconds)


async def test_a_repository_address_is_one_segment_of_the_path() -> None:
    server = FakeServer((200, {"type": "Helm"}))
    source = {"repoURL": "https://git.example.test/a/b.git", "path": "x"}
    async with server.client() as argocd:
        detected = await argocd.detect_source_type(
            ApplicationSource(source), name="web-plan-1", project="shop"
        )
        assert detected == "Helm"
    raw = server.requests[0].url.raw_path.decode()
    assert raw == (
        "/base/api/v1/repositories/https%3A%2F%2Fgit.example.test%2Fa%2Fb.git/appdetails"
    )
    assert json.loads(server.requests[0].content)["appProject"] == "shop"


@pytest.mark.parametrize(
    ("status", "error"),
    [(401, Forbidden), (403, Forbidden), (404, NotFound), (400, InvalidRequest)],
)
async def test_a_refused_call_is_not_retried_and_its_error_has_no_token(
    status: int, error: type[Exception]
) -> None:
    server = FakeServer((status, {"code": 7, "message": f"permission denied for {TOKEN}"}))
    async with server.client() as argocd:
        with pytest.raises(error) as caught:
            await argocd.get_application("web", project="shop")
    assert TOKEN not in str(caught.value)
    assert "permission denied" in str(caught.value)
    assert len(server.requests) == 1


@pytest.mark.parametrize("status", [429, 500])
async def test_a_response_that_is_too_large_is_not_retried(status: int) -> None:
    message = "rpc error: code = ResourceExhausted desc = grpc: received message larger than max"
    server = FakeServer((status, {"code": 8, "message": f"{message} (209715200 vs. 104857600)"}))
    async with server.client() as argocd:
        with pytest.raises(InvalidRequest, match="ARGOCD_GRPC_MAX_SIZE_MB"):
            await argocd.render_application("web")
    assert len(server.requests) == 1


@pytest.mark.parametrize(
    "message",
    [
        "unable to resolve 'topic' to a commit SHA",
        "git fetch failed: fatal: remote error: upload-pack: not our ref 3f9c1d2",
        "git checkout failed: fatal: reference is not a tree: 3f9c1d2",
        "git checkout failed: fatal: unable to read tree (3f9c1d2)",
    ],
)
async def test_an_unknown_commit_is_an_error_that_says_to_push_it(message: str) -> None:
    server = FakeServer((500, {"code": 2, "message": f"error generating manifests: {message}"}))
    async with server.client() as argocd:
        with pytest.raises(InvalidRequest, match=f"{re.escape(message)}.*push it there first"):
            await argocd.render_application("web")


async def test_a_redirect_is_an_error() -> None:
    """Servers redirect from http:// to https://, or to a login page."""
    server = FakeServer((307, {}))
    async with server.client() as argocd:
        with pytest.raises(InvalidRequest, match=f"redirects to {LOGIN_URL}"):
            await argocd.get_application("web")
    assert len(server.requests) == 1


@pytest.mark.parametrize(
    "response",
    [
        (429, {"code": 8, "message": "too many"}),
        (503, {"code": 14, "message": "away"}),
        (500, {"code": 2, "message": "error generating manifests: rpc error: code = Unavailable"}),
    ],
)
async def test_calls_to_an_overloaded_server_are_retried(response: tuple[int, Any]) -> None:
    server = FakeServer(response, response, (200, {"manifests": ["{}"], "revision": "abc"}))
    async with server.client() as argocd:
        manifests = await argocd.render_application("web")
    assert (manifests.revision, len(server.requests)) == ("abc", 3)
    assert (server.pauses == [7.0, 7.0]) == (response[0] == 429)


async def test_a_server_that_keeps_failing_is_unavailable() -> None:
    server = FakeServer((503, {"message": "no healthy upstream"}))
    async with server.client() as argocd:
        with pytest.raises(Unavailable, match="no healthy upstream"):
            await argocd.get_application("web")


async def test_an_invalid_response_is_an_error_that_names_the_field_only() -> None:
    server = FakeServer((200, {"metadata": {"name": ["canary"]}}))
    async with server.client() as argocd:
        with pytest.raises(InvalidRequest, match=r"metadata\.name") as caught:
            await argocd.get_application("web")
    assert "canary" not in str(caught.value)


async def test_deleting_a_missing_application_is_no_error() -> None:
    server = FakeServer((404, {"message": "not found"}))
    async with server.client() as argocd:
        assert await argocd.delete_application("web-plan-1", project="shop") is False
    assert server.requests[0].url.params["cascade"] == "false"


async def _measure_concurrency(
    limit: ConcurrencyLimit, calls: int, accepts: Callable[[int], bool]
) -> tuple[int, int]:
    """Return the highest number of parallel calls, in total and in the second half of the run."""
    running, peaks = 0, []

    async def call() -> None:
        nonlocal running
        while True:
            async with limit.acquire() as slot:
                running += 1
                peaks.append(running)
                slot.overloaded = not accepts(running)
                await asyncio.sleep(0)
                running -= 1
            if not slot.overloaded:
                return

    await asyncio.gather(*(call() for _ in range(calls)))
    return max(peaks), max(peaks[len(peaks) // 2 :])


async def test_the_limit_adapts_to_the_server() -> None:
    peak, late_peak = await _measure_concurrency(
        ConcurrencyLimit(40), 600, lambda running: running <= 8
    )
    assert peak == 40
    assert late_peak <= 8


async def test_the_limit_grows_again_after_an_overload() -> None:
    limit = ConcurrencyLimit(8)
    async with limit.acquire() as slot:
        slot.overloaded = True
    assert limit.limit == 4
    await _measure_concurrency(limit, 100, lambda _: True)
    assert limit.limit == 7


async def test_a_canceled_wait_frees_its_slot() -> None:
    limit = ConcurrencyLimit(1)
    async with limit.acquire():
        waiting = asyncio.ensure_future(limit.acquire().__aenter__())
        await asyncio.sleep(0)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
    async with asyncio.timeout(TIMEOUT), limit.acquire():
        pass


async def test_a_wrong_address_is_refused() -> None:
    with pytest.raises(InvalidRequest, match="expected a URL"):
        connect("argo.example.test", TOKEN, network=UNRESTRICTED)
