"""The HTTP client: retries, limits, and errors without secrets."""

import gzip
from collections.abc import Callable
from datetime import timedelta

import httpx
import pytest

from foretell.domain.errors import InvalidRequest, Unavailable
from foretell.kit.http import HttpClient, HttpOptions, Response, RetryPolicy

CANARY = "c4n4ry-s3cr3t"
Reply = Callable[[httpx.Request], httpx.Response]


class Server:
    """Returns the next reply for each request, and then always the last one."""

    def __init__(self, *replies: httpx.Response | Exception) -> None:
        self.replies = list(replies)
        self.requests: list[httpx.Request] = []
        self.pauses: list[float] = []

    def _reply(self, request: httpx.Request) -> httpx.Response:
        self.requests.append(request)
        reply = self.replies.pop(0) if len(self.replies) > 1 else self.replies[0]
        if isinstance(reply, Exception):
            raise reply
        return httpx.Response(reply.status_code, headers=reply.headers, content=reply.content)

    def http(self, **more: object) -> HttpClient:
        async def pause(seconds: float) -> None:
            self.pauses.append(seconds)

        options = HttpOptions(
            headers={"Authorization": f"Bearer {CANARY}"},
            secrets=frozenset({CANARY}),
            transport=httpx.MockTransport(self._reply),
            **more,  # type: ignore[arg-type]
        )
        return HttpClient("https://host.test/below", options, sleep=pause)


OK = httpx.Response(200, json={"a": 1})
AWAY = httpx.Response(503, headers={"Retry-After": "7"})


async def test_paths_are_relative_to_the_address() -> None:
    server = Server(OK)
    async with server.http() as http:
        answer = await http.request("GET", "/v1/x", params={"q": "1"})
    assert str(server.requests[0].url) == "https://host.test/below/v1/x?q=1"
    assert answer.json() == {"a": 1}


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
async def test_idempotent_requests_are_retried(method: str) -> None:
    server = Server(httpx.ReadError("broken"), AWAY, OK)
    async with server.http() as http:
        assert (await http.request(method, "x")).status == 200
    assert len(server.requests) == 3
    assert server.pauses[1] == 7


async def test_other_requests_are_sent_once() -> None:
    server = Server(AWAY, OK)
    async with server.http() as http:
        assert (await http.request("POST", "x")).status == 503
    broken = Server(httpx.ReadError("broken"), OK)
    async with broken.http() as http:
        with pytest.raises(Unavailable):
            await http.request("POST", "x")
    assert (len(server.requests), len(broken.requests)) == (1, 1)


async def test_every_request_is_retried_if_the_connection_failed() -> None:
    server = Server(httpx.ConnectError("refused"), OK)
    async with server.http() as http:
        assert (await http.request("POST", "x", body={"a": 1})).status == 200
    assert [request.content for request in server.requests] == [b'{"a":1}'] * 2


async def test_after_all_attempts_the_last_status_or_error_is_returned() -> None:
    unreachable, away = Server(httpx.ConnectError("refused")), Server(AWAY)
    async with unreachable.http() as http:
        with pytest.raises(
            Unavailable, match=r"GET https://host\.test/below/x: no response: refused"
        ):
            await http.request("GET", "x")
    async with away.http() as http:
        assert (await http.request("GET", "x")).status == 503
    assert len(unreachable.requests) == len(away.requests) == RetryPolicy().attempts


async def test_other_statuses_are_returned() -> None:
    for status in (301, 400, 404, 429, 500):
        server = Server(httpx.Response(status, headers={"Location": "https://other.test/"}))
        async with server.http() as http:
            assert (await http.request("GET", "x")).status == status
        assert len(server.requests) == 1


async def test_errors_and_reprs_do_not_contain_secrets() -> None:
    message = f"cannot reach https://user:{CANARY}@host.test/?token={CANARY}: {CANARY}"
    server = Server(httpx.ConnectError(message))
    async with server.http() as http:
        with pytest.raises(Unavailable) as caught:
            await http.request("GET", f"x?token={CANARY}")
        assert CANARY not in repr(http) + repr(HttpOptions(secrets=frozenset({CANARY})))
    assert CANARY not in str(caught.value)


@pytest.mark.parametrize("path", ["https://evil.test/x", "/https://evil.test/x", "//evil.test/x"])
async def test_a_path_never_leads_to_another_server(path: str) -> None:
    server = Server(httpx.Response(200))
    async with server.http() as http:
        await http.request("GET", path)
        async with http.stream_lines(path, read_timeout=timedelta(seconds=1)):
            pass
    assert {request.url.host for request in server.requests} == {"host.test"}


async def test_a_too_large_response_is_an_error() -> None:
    server = Server(httpx.Response(200, content=b"x" * 1000))
    async with server.http(max_bytes=999) as http:
        with pytest.raises(InvalidRequest, match="more than 999 bytes"):
            await http.request("GET", "x")


@pytest.mark.parametrize(
    ("encoding", "body"),
    [("gzip, gzip", gzip.compress(gzip.compress(b"x"))), ("gzip", b"plain")],
    ids=["nested", "invalid"],
)
async def test_only_one_layer_of_gzip_is_unpacked(encoding: str, body: bytes) -> None:
    headers = {"Content-Encoding": encoding}
    response = httpx.Response(200, headers=headers, stream=httpx.ByteStream(body))
    options = HttpOptions(transport=httpx.MockTransport(lambda _: response))
    async with HttpClient("https://host.test", options) as http:
        with pytest.raises(InvalidRequest, match="cannot unpack"):
            await http.request("GET", "x")


def test_pauses_double_up_to_a_limit_or_follow_retry_after() -> None:
    retry_policy = RetryPolicy(initial_delay=timedelta(seconds=1), max_delay=timedelta(seconds=8))
    for attempt, most in enumerate((1, 2, 4, 8, 8)):
        assert most / 2 <= retry_policy.compute_delay(attempt) <= most
    assert retry_policy.compute_delay(10_000) <= 8
    assert (retry_policy.compute_delay(0, "3"), retry_policy.compute_delay(0, "3000")) == (3, 8)
    assert retry_policy.compute_delay(0, "Wed, 21 Oct 2015 07:28:00 GMT") <= 1


@pytest.mark.parametrize(
    "address", ["", "host", "ftp://host", "https://", "https://[x", f"https://h/?token={CANARY}"]
)
def test_an_invalid_address_is_refused_without_its_secrets(address: str) -> None:
    with pytest.raises(InvalidRequest, match="expected a URL") as caught:
        HttpClient(address)
    assert CANARY not in str(caught.value)


def test_a_body_that_is_not_json_is_an_error_with_a_part_of_it() -> None:
    with pytest.raises(InvalidRequest, match="status 200"):
        Response(200, {}, b"<html>").json()
