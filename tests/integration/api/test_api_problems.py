"""Errors are problem documents that name each wrong field and reveal nothing internal."""

from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest
from structlog.testing import capture_logs

from foretell.api.responses import ProblemDocument
from foretell.auth.dependencies import Authentication
from foretell.domain.errors import Unavailable
from tests.integration.api.harness import CANARY, NOW, PLAN, ApiHarness

DEEP = b'{"tag":"v2","config":' + b'{"a":' * 70 + b"1" + b"}" * 70 + b"}"


def problem(answer: Any, status: int) -> dict[str, Any]:
    assert answer.status_code == status, answer.text
    assert answer.headers["Content-Type"] == "application/problem+json"
    document: dict[str, Any] = answer.json()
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
    quiet_site: ApiHarness, body: dict[str, Any], fields: list[str] | None
) -> None:
    async with quiet_site.client() as client:
        document = problem(await client.post(PLAN, json=body), 422)
    result = [item["field"] for item in document["errors"]]
    assert result
    assert fields is None or sorted(result) == sorted(fields)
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
        b'{"tag":"v2","config":{"a":NaN}}',
        b'{"tag":"v2","config":{"a":1' + b"0" * 5000 + b"}}",
        DEEP,
        b"[" * 100_000,
    ],
    ids=lambda body: body[:24].decode(errors="replace"),
)
async def test_a_body_that_is_not_a_json_object_is_rejected(
    quiet_site: ApiHarness, body: bytes
) -> None:
    async with quiet_site.client() as client:
        document = problem(await client.post(PLAN, content=body), 422)
    assert document["detail"].startswith("the body ")


async def test_json_values_are_stored_exactly(quiet_site: ApiHarness) -> None:
    config = {"big": 2**80, "text": "\u2028 \U0001f600", "none": None, "f": 1.0}
    async with quiet_site.client() as client:
        answer = await client.post(
            PLAN,
            content=b'{"tag":"v2","config":{"big":1208925819614629174706176,'
            b'"text":"\\u2028 \\ud83d\\ude00","none":null,"f":1.0}}',
            headers=NOW,
        )
    assert answer.status_code == 202, answer.text
    async with quiet_site.store.begin() as tx:
        plan = await tx.get_plan(answer.json()["id"])
    assert plan is not None
    assert plan.request.config == config


async def test_a_large_body_is_rejected_before_it_is_read(quiet_site: ApiHarness) -> None:
    sent = 0

    async def endless() -> AsyncIterator[bytes]:
        nonlocal sent
        while True:
            sent += 1_000_000
            yield b" " * 1_000_000

    async with quiet_site.client() as client:
        claimed = await client.post(PLAN, content=b" " * 10_000_000)
        streamed = await client.post(PLAN, content=endless())
    problem(claimed, 413)
    problem(streamed, 413)
    assert sent <= 7_000_000


async def test_unknown_addresses_and_methods_are_problem_documents(quiet_site: ApiHarness) -> None:
    async with quiet_site.client("root") as client:
        for path in (
            "/",
            "/v1",
            "/v1/workspaces/shop/",
            "/docs",
            "/v1/workspaces/shop/deployments/nope/plans",
            "/v1/workspaces/nope/deployments/web/plans",
            f"{PLAN}/x",
            f"{PLAN}/%00",
            f"{PLAN}/00000000-0000-4000-8000-000000000000",
            "/v1/workspaces/shop/resources/no/such/thing",
            "/v1/workspaces/%00/resources/x",
        ):
            problem(await client.get(path), 404)
        refused = await client.patch(PLAN)
        problem(refused, 405)
        assert refused.headers["Allow"] == "POST"
        refused = await client.patch(f"{PLAN}/00000000-0000-4000-8000-000000000000")
        assert refused.headers["Allow"] == "DELETE, GET"


async def test_other_content_types_are_rejected(quiet_site: ApiHarness) -> None:
    async with quiet_site.client("admin") as client:
        path = "/v1/workspaces/shop/environments/qa"
        xml = await client.put(path, content=b"<a/>", headers={"Content-Type": "text/xml"})
        packed = await client.put(path, content=b"x", headers={"Content-Encoding": "gzip"})
    assert "application/json" in problem(xml, 415)["detail"]
    problem(packed, 415)


async def test_invalid_parameters_are_named(quiet_site: ApiHarness) -> None:
    plan = await quiet_site.submit(**NOW)
    async with quiet_site.client("viewer") as client:
        diff = problem(await client.get(f"{PLAN}/{plan['id']}", params={"diff": "all"}), 422)
        limit = problem(await client.get(PLAN + "s", params={"limit": "0"}), 422)
    assert [item["field"] for item in diff["errors"]] == ["diff"]
    assert [item["field"] for item in limit["errors"]] == ["limit"]


class Failing:
    """A store whose every transaction raises."""

    def __init__(self, error: Exception) -> None:
        self._error = error

    def begin(self) -> Any:
        raise self._error


async def test_a_missing_database_is_503_without_its_address(quiet_site: ApiHarness) -> None:
    broken: Any = Failing(Unavailable(f"connection to server at 10.0.0.1 failed: {CANARY}"))
    quiet_site.app.state.authentication = Authentication(broken, quiet_site.clock)
    async with quiet_site.client() as client:
        answer = await client.get(PLAN + "s")
    problem(answer, 503)
    assert int(answer.headers["Retry-After"]) > 0
    assert CANARY not in answer.text
    assert "10.0.0.1" not in answer.text


async def test_an_internal_error_has_an_id_that_is_in_the_log(quiet_site: ApiHarness) -> None:
    broken: Any = Failing(RuntimeError(f"password={CANARY}"))
    quiet_site.app.state.authentication = Authentication(broken, quiet_site.clock)
    with capture_logs() as lines:
        async with quiet_site.client() as client:
            answer = await client.get(PLAN + "s")
    document = problem(answer, 500)
    assert answer.headers["X-Request-Id"] == document["id"]
    assert CANARY not in answer.text + repr(lines)
    (failed,) = [line for line in lines if line["event"] == "request.failed"]
    assert failed["error"] == "RuntimeError"
    assert any("dependencies.py" in frame for frame in failed["frames"])


async def test_a_problem_document_has_a_size_limit(quiet_site: ApiHarness) -> None:
    config = {f"{number}{'k' * 1_500}": 1 for number in range(1_000)}
    async with quiet_site.client("planner") as client:
        response = await client.post(PLAN, json={"tag": "v2", "jobAgentConfig": config})
    document = problem(response, 422)
    assert len(document["errors"]) == 100
    assert document["detail"].endswith("(only the first 100 problems are listed)")
    assert len(response.content) < 150_000
