"""Errors are problem documents that name each wrong field and reveal nothing internal."""

from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest
from structlog.testing import capture_logs

from foretell.errors import Unavailable
from foretell.server.api.documents import ProblemDocument
from foretell.server.auth.dependencies import Authentication
from tests.support.server.api_harness import CANARY, NO_WAIT, PLAN_PATH, ApiHarness

pytestmark = pytest.mark.slow

DEEPLY_NESTED_BODY = b'{"tag":"v2","config":' + b'{"a":' * 70 + b"1" + b"}" * 70 + b"}"


def assert_problem(response: Any, status: int) -> dict[str, Any]:
    assert response.status_code == status, response.text
    assert response.headers["Content-Type"] == "application/problem+json"
    document: dict[str, Any] = response.json()
    assert msgspec.convert(document, ProblemDocument).status == status
    return document


@pytest.mark.parametrize(
    ("body", "fields"),
    [
        ({}, ["tag"]),
        ({"tag": 7}, ["tag"]),
        ({"tag": ""}, ["tag"]),
        ({"tag": "a\x00b"}, ["tag"]),
        ({"tag": "v2", "config": []}, ["config"]),
        ({"tag": "v2", "color": "red", "metadata": "x"}, ["metadata", "color"]),
        ({"tag": "v2", "github": {"owner": "o", "repo": "r"}}, ["github.sha"]),
        (
            {"tag": "v2", "github": {"owner": "a/b", "repo": "r", "sha": "zz", "prNumber": 0}},
            ["github.owner", "github.sha", "github.prNumber"],
        ),
        (
            {"tag": "v2", "github": {"owner": "o", "repo": "r", "sha": "abcd", "prNumber": 2**31}},
            ["github.prNumber"],
        ),
        ({"tag": "v2", "github": {"prNumber": True}}, None),
        ({"version": {}}, ["version.tag"]),
        ({"version": {"tag": "v2"}, "tag": "v3"}, ["tag"]),
        ({"tag": "v2", "environmentSelector": "environment.name =="}, ["environmentSelector"]),
        ({"tag": "v2", "resourceSelector": "1 + 1"}, ["resourceSelector"]),
        ({"tag": "v2", "resourceSelector": "true || " * 1000 + "true"}, ["resourceSelector"]),
        (
            {"tag": "v2", "metadata": {"github/owner": "o", "github/repo": "r", "git/sha": "?"}},
            ["metadata.git/sha"],
        ),
        (
            {
                "tag": "v2",
                "metadata": {
                    "github/owner": "o",
                    "github/repo": "r",
                    "git/sha": "abc123",
                    "github/pull-request": "#7",
                },
            },
            ["metadata.github/pull-request"],
        ),
    ],
)
async def test_invalid_fields_of_a_plan_are_named(
    idle_api: ApiHarness, body: dict[str, Any], fields: list[str] | None
) -> None:
    async with idle_api.client() as client:
        document = assert_problem(await client.post(PLAN_PATH, json=body), 422)
    reported_fields = [item["field"] for item in document["errors"]]
    assert reported_fields
    assert fields is None or sorted(reported_fields) == sorted(fields)
    assert all(item["message"] for item in document["errors"])


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"tag=v2",
        b"[]",
        b"null",
        b"\xff\xfe",
        b'{"tag":"v2"',
        b'{"tag":"v2","tag":"v3"}',
        b'{"tag":"\\ud800"}',
        b'{"tag":"v2","environmentSelector":"environment.name == \\"\\udc00\\""}',
        b'{"tag":"v2","config":{"\\ud800":1}}',
        b'{"tag":"v2","config":{"a":1e999}}',
        b'{"tag":"v2","config":{"a":NaN}}',
        b'{"tag":"v2","config":{"a":1' + b"0" * 5000 + b"}}",
        DEEPLY_NESTED_BODY,
        b"[" * 100_000,
    ],
    ids=lambda body: body[:24].decode(errors="replace"),
)
async def test_a_body_that_is_not_a_json_object_is_rejected(
    idle_api: ApiHarness, body: bytes
) -> None:
    async with idle_api.client() as client:
        document = assert_problem(await client.post(PLAN_PATH, content=body), 422)
    assert document["detail"].startswith("the body ")


async def test_json_values_are_stored_exactly(idle_api: ApiHarness) -> None:
    config = {"big": 2**80, "text": "\u2028 \U0001f600", "none": None, "f": 1.0}
    async with idle_api.client() as client:
        response = await client.post(
            PLAN_PATH,
            content=b'{"tag":"v2","config":{"big":1208925819614629174706176,'
            b'"text":"\\u2028 \\ud83d\\ude00","none":null,"f":1.0}}',
            headers=NO_WAIT,
        )
    assert response.status_code == 202, response.text
    async with idle_api.store.begin() as tx:
        plan = await tx.get_plan(response.json()["id"])
    assert plan is not None
    assert plan.request.config == config


async def test_a_large_body_is_rejected_before_it_is_read(idle_api: ApiHarness) -> None:
    sent = 0

    async def stream_endless_body() -> AsyncIterator[bytes]:
        nonlocal sent
        while True:
            sent += 1_000_000
            yield b" " * 1_000_000

    async with idle_api.client() as client:
        with_length = await client.post(PLAN_PATH, content=b" " * 10_000_000)
        streamed = await client.post(PLAN_PATH, content=stream_endless_body())
    assert_problem(with_length, 413)
    assert_problem(streamed, 413)
    assert sent <= 7_000_000


async def test_unknown_addresses_and_methods_are_problem_documents(idle_api: ApiHarness) -> None:
    async with idle_api.client("root") as client:
        for path in (
            "/",
            "/v1",
            "/v1/workspaces/shop/",
            "/docs",
            "/v1/workspaces/shop/deployments/nope/plans",
            "/v1/workspaces/nope/deployments/web/plans",
            f"{PLAN_PATH}/x",
            f"{PLAN_PATH}/%00",
            f"{PLAN_PATH}/00000000-0000-4000-8000-000000000000",
            "/v1/workspaces/shop/resources/no/such/thing",
            "/v1/workspaces/%00/resources/x",
        ):
            assert_problem(await client.get(path), 404)
        refused = await client.patch(PLAN_PATH)
        assert_problem(refused, 405)
        assert refused.headers["Allow"] == "POST"
        refused = await client.patch(f"{PLAN_PATH}/00000000-0000-4000-8000-000000000000")
        assert refused.headers["Allow"] == "DELETE, GET"


async def test_other_content_types_are_rejected(idle_api: ApiHarness) -> None:
    async with idle_api.client("admin") as client:
        path = "/v1/workspaces/shop/environments/qa"
        xml = await client.put(path, content=b"<a/>", headers={"Content-Type": "text/xml"})
        compressed = await client.put(path, content=b"x", headers={"Content-Encoding": "gzip"})
    assert "application/json" in assert_problem(xml, 415)["detail"]
    assert_problem(compressed, 415)


async def test_invalid_parameters_are_named(idle_api: ApiHarness) -> None:
    plan = await idle_api.submit(**NO_WAIT)
    async with idle_api.client("viewer") as client:
        diff = assert_problem(
            await client.get(f"{PLAN_PATH}/{plan['id']}", params={"diff": "all"}), 422
        )
        limit = assert_problem(await client.get(PLAN_PATH + "s", params={"limit": "0"}), 422)
    assert [item["field"] for item in diff["errors"]] == ["diff"]
    assert [item["field"] for item in limit["errors"]] == ["limit"]


class FailingStore:
    """A store whose every read raises."""

    def __init__(self, error: Exception) -> None:
        self._error = error

    def begin(self) -> Any:
        raise self._error


async def test_a_missing_database_is_503_without_its_address(idle_api: ApiHarness) -> None:
    store: Any = FailingStore(Unavailable(f"connection to server at 10.0.0.1 failed: {CANARY}"))
    idle_api.app.state.authentication = Authentication(store, idle_api.clock)
    async with idle_api.client() as client:
        response = await client.get(PLAN_PATH + "s")
    assert_problem(response, 503)
    assert int(response.headers["Retry-After"]) > 0
    assert CANARY not in response.text
    assert "10.0.0.1" not in response.text


async def test_an_internal_error_has_an_id_that_is_in_the_log(idle_api: ApiHarness) -> None:
    store: Any = FailingStore(RuntimeError(f"password={CANARY}"))
    idle_api.app.state.authentication = Authentication(store, idle_api.clock)
    with capture_logs() as lines:
        async with idle_api.client() as client:
            response = await client.get(PLAN_PATH + "s")
    document = assert_problem(response, 500)
    assert response.headers["X-Request-Id"] == document["id"]
    assert CANARY not in response.text + repr(lines)
    (failed,) = [line for line in lines if line["event"] == "request.failed"]
    assert failed["error"] == "RuntimeError"
    assert any("dependencies.py" in frame for frame in failed["frames"])


async def test_a_problem_document_has_a_size_limit(idle_api: ApiHarness) -> None:
    config = {f"{number}{'k' * 1_500}": 1 for number in range(1_000)}
    async with idle_api.client("planner") as client:
        response = await client.post(PLAN_PATH, json={"tag": "v2", "jobAgentConfig": config})
    document = assert_problem(response, 422)
    assert len(document["errors"]) == 100
    assert document["detail"].endswith("(only the first 100 problems are listed)")
    assert len(response.content) < 150_000
