"""Responses of HCP Terraform: statuses, errors, rate limits and policy results."""

import json
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.errors import AgentRejected, AgentUnavailable
from foretell.system.net.http import Response
from foretell.terraform.cloud.json_api import (
    ApiResource,
    make_api_error,
    parse_document,
    read_error,
)
from foretell.terraform.cloud.policy_evaluation import Evaluation, read_evaluations
from foretell.terraform.cloud.progress import (
    Progress,
    choose_poll_delay,
    compute_time_since,
    read_progress,
)
from foretell.terraform.cloud.rate_limit import RateLimit
from foretell.terraform.cloud.run import (
    TERMINAL_STAGES,
    Stage,
    make_message_prefix,
    parse_invocation_id,
    parse_run,
)
from foretell.testing.agents import FakeRateLimiter


def make_run(status: str, **attributes: Any) -> Any:
    return parse_run(
        ApiResource({"id": "run-1", "attributes": {"status": status, **attributes}}), {}
    )


@pytest.mark.parametrize(
    ("status", "stage"),
    [
        ("pending", Stage.QUEUED),
        ("pre_plan_completed", Stage.QUEUED),
        ("planning", Stage.PLANNING),
        ("planned", Stage.PLANNING),
        ("cost_estimated", Stage.PLANNING),
        ("policy_checked", Stage.PLANNING),
        ("post_plan_completed", Stage.PLANNING),
        ("never heard of", Stage.PLANNING),
        ("", Stage.PLANNING),
        ("policy_override", Stage.AWAITING_DECISION),
        ("planned_and_finished", Stage.FINISHED),
        ("policy_soft_failed", Stage.SOFT_FAILED),
        ("errored", Stage.ERRORED),
        ("force_canceled", Stage.CANCELED),
        ("planned_and_saved", Stage.NOT_PLAN_ONLY),
        ("applied", Stage.NOT_PLAN_ONLY),
    ],
)
def test_each_status_has_a_stage(status: str, stage: Stage) -> None:
    assert make_run(status).stage is stage
    assert make_run(status).has_ended is (stage in TERMINAL_STAGES or status == "applied")


@pytest.mark.parametrize("content", [None, [], {}, {"attributes": 1, "relationships": []}])
def test_invalid_documents_are_empty(content: Any) -> None:
    document = parse_document({"data": content, "included": [1, {"type": "plans"}], "meta": 3})
    assert parse_run(document.first, document.included).id == ""


def test_the_invocation_is_found_in_the_message_of_a_run() -> None:
    assert parse_invocation_id(f"{make_message_prefix('me', 'i-1')} web v2 at abc", "me") == "i-1"
    for foreign in (
        "",
        "foretell",
        "foretell ",
        "foretell: x",
        "my foretell i-1: x",
        "foretell i 1: x",
        "foretell me/i-1",
        "foretell you/i-1: x",
    ):
        assert parse_invocation_id(foreign, "me") is None


def make_response(status: int, body: Any, **headers: str) -> Response:
    content = body if isinstance(body, bytes) else json.dumps(body).encode()
    return Response(status, {name.replace("_", "-"): v for name, v in headers.items()}, content)


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (
            {"errors": [{"title": "bad", "detail": "no", "source": {"pointer": "/data"}}]},
            "bad: no (/data)",
        ),
        ({"errors": ["one", "two"]}, "one; two"),
        ({"errors": [{}]}, "no reason given"),
        ({"errors": "x"}, "status 422"),
        ([], "status 422"),
        (b"", "status 422"),
        (
            b"<html><b>Bad</b> Gateway</html>",
            "got a web page instead of an API response, perhaps from a proxy: Bad Gateway",
        ),
        ({"errors": ["Authorization: Bearer abcdefgh1234"]}, "***"),
    ],
)
def test_three_shapes_of_errors_are_read(body: Any, message: str) -> None:
    assert message in read_error(make_response(422, body))
    assert "abcdefgh" not in read_error(make_response(422, body))


@pytest.mark.parametrize(
    ("status", "error_type", "message"),
    [
        (401, AgentRejected, "wrong, expired or revoked"),
        (403, AgentRejected, "lacks a permission"),
        (404, AgentRejected, "the hint"),
        (409, AgentRejected, "409"),
        (422, AgentRejected, "422"),
        (500, AgentUnavailable, "500"),
        (503, AgentUnavailable, "503"),
    ],
)
def test_errors_are_retryable_or_not_by_their_status(
    status: int, error_type: type[Exception], message: str
) -> None:
    error = make_api_error(make_response(status, {"errors": ["x"]}), "making a run", "the hint")
    assert isinstance(error, error_type)
    assert error.message.startswith("making a run: ")
    assert message in error.message


async def test_the_rate_follows_the_headers() -> None:
    rate_limiter = FakeRateLimiter()
    rate_limit = RateLimit(rate_limiter, "h", "id")
    assert await rate_limit.apply_headers(
        make_response(200, {}, x_ratelimit_limit="10", x_ratelimit_remaining="3")
    ) == (timedelta(0))
    assert rate_limit.per_second == pytest.approx(9.7)
    await rate_limit.apply_headers(make_response(200, {}, x_ratelimit_limit="0"))
    assert rate_limit.per_second > 30
    delay = await rate_limit.apply_headers(
        make_response(
            200, {}, x_ratelimit_limit="30", x_ratelimit_remaining="0", x_ratelimit_reset="0.4"
        )
    )
    assert delay == timedelta(seconds=0.4)
    assert list(rate_limiter.pauses.values()) == [delay]


@pytest.mark.parametrize(
    ("headers", "seconds"),
    [
        ({"retry_after": "3", "x_ratelimit_reset": "0.5"}, 3),
        ({"x_ratelimit_reset": "0.5"}, 0.5),
        ({}, 1),
        ({"retry_after": "soon"}, 1),
        ({"retry_after": "99999"}, 300),
        ({"retry_after": "0"}, 0.05),
    ],
)
async def test_a_429_pauses_for_the_requested_time(headers: dict[str, str], seconds: float) -> None:
    delay = await RateLimit(FakeRateLimiter(), "h", "t").apply_headers(
        make_response(429, {}, **headers)
    )
    assert delay == timedelta(seconds=seconds)


async def test_lists_of_runs_have_their_own_rate() -> None:
    rate_limiter = FakeRateLimiter()
    await RateLimit(rate_limiter, "h", "t").acquire("GET", "/api/v2/workspaces/ws-1/runs")
    assert len(rate_limiter.calls) == 2
    await RateLimit(rate_limiter, "h", "t").acquire("POST", "/api/v2/runs")
    assert sorted(rate_limiter.calls.values()) == [1, 2]


def test_each_token_has_one_budget_for_all_workers() -> None:
    names = {
        RateLimit(FakeRateLimiter(), *key).name for key in (("h", "a"), ("h", "b"), ("i", "a"))
    }
    assert len(names) == 3
    assert RateLimit(FakeRateLimiter(), "h", "a").name in names


def test_poll_delays_grow_to_a_limit_with_jitter() -> None:
    queued = [choose_poll_delay(n, queued=True) for n in range(30)]
    assert max(queued) <= timedelta(seconds=12)
    assert min(queued) >= timedelta(seconds=0.8)
    assert max(choose_poll_delay(n, queued=False) for n in range(30)) <= timedelta(seconds=3.6)
    assert len({choose_poll_delay(9, queued=True) for _ in range(20)}) > 1


def test_a_run_may_be_lost_if_a_response_or_a_saved_state_is_missing() -> None:
    assert not Progress().may_have_lost_run(1)
    assert Progress().may_have_lost_run(2)
    assert Progress().may_have_lost_run(0)
    assert not Progress(attempt=3).may_have_lost_run(4)
    assert Progress(attempt=3, is_run_lost=True).may_have_lost_run(4)


def test_states_of_other_versions_can_be_read() -> None:
    assert read_progress({"run": "run-1", "unheard": 1}).run == "run-1"
    assert read_progress(None) == Progress()
    progress = Progress(attempt=2, run="run-1", queued_at="2026-01-01T00:00:00+00:00")
    assert read_progress(progress.to_dict()) == progress
    now = datetime(2026, 1, 1, 0, 1, tzinfo=UTC)
    assert compute_time_since(progress.queued_at, now) == timedelta(minutes=1)
    assert compute_time_since("", now) == timedelta(0)


class FakeClient:
    """A client that returns one document for every call, and another one for outcomes."""

    def __init__(self, document: Any, status: int = 200, outcomes: Any = None) -> None:
        self._response = make_response(status, document)
        self._outcomes = make_response(200 if outcomes else 404, outcomes or {})
        self.paths: list[str] = []

    async def request(self, method: str, path: str, **_: Any) -> Response:
        self.paths.append(path)
        return self._outcomes if path.endswith("/policy-set-outcomes") else self._response


def make_evaluated_run(name: str) -> Any:
    return parse_run(ApiResource({"id": "r", "relationships": {name: {"data": [{"id": "1"}]}}}), {})


async def describe_evaluations(
    name: str, document: Any, status: int = 200, outcomes: Any = None
) -> list[str]:
    client = FakeClient(document, status, outcomes)
    evaluations = await read_evaluations(client, make_evaluated_run(name))  # type: ignore[arg-type]
    return [str(evaluation) for evaluation in evaluations]


async def test_policy_checks_and_tasks_are_named_with_their_enforcement_level() -> None:
    stage = {
        "attributes": {"stage": "post_plan", "status": "failed"},
        "relationships": {
            "task-results": {"data": [{"id": "t", "type": "task-results"}]},
            "policy-evaluations": {"data": [{"id": "p", "type": "policy-evaluations"}]},
        },
    }
    task = {
        "id": "t",
        "type": "task-results",
        "attributes": {
            "task-name": "scan",
            "status": "failed",
            "workspace-task-enforcement-level": "advisory",
        },
    }
    policies = {
        "id": "p",
        "type": "policy-evaluations",
        "attributes": {
            "policy-kind": "opa",
            "status": "failed",
            "result-count": {"mandatory-failed": 1, "advisory-failed": 0, "passed": 3},
        },
    }
    assert await describe_evaluations(
        "task-stages", {"data": [stage], "included": [task, policies]}
    ) == [
        "post plan task scan failed (advisory)",
        "opa policies failed (1 mandatory failed)",
    ]
    outcomes = [
        {"policy_name": "no-public-bucket", "status": "failed"},
        {"policy_name": "tags", "status": "passed"},
    ]
    outcome_list = {"data": [{"attributes": {"outcomes": outcomes}}]}
    document = {"data": [stage], "included": [task, policies]}
    assert (await describe_evaluations("task-stages", document, outcomes=outcome_list))[1] == (
        "opa policies failed (1 mandatory failed: no-public-bucket)"
    )


async def test_checks_that_did_not_run_are_left_out() -> None:
    document = {"data": [{"attributes": {"status": "unreachable", "scope": "organization"}}]}
    client = FakeClient(document)
    assert await read_evaluations(client, make_evaluated_run("policy-checks")) == ()  # type: ignore[arg-type]
    assert client.paths == ["runs/r/policy-checks"]


async def test_unreadable_policy_results_are_noted() -> None:
    assert await describe_evaluations("policy-checks", {}, 404) == [
        "policy check unreadable (status 404)"
    ]
    assert await describe_evaluations("tf-policy-evaluations", b"<html>") == [
        "policy evaluation unreadable"
    ]


ANY_JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=5),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(
            st.sampled_from(
                ["data", "included", "attributes", "relationships", "result", "status", "type"]
            ),
            inner,
            max_size=4,
        )
    ),
    max_leaves=12,
)


@given(document=ANY_JSON)
async def test_unexpected_responses_are_handled(document: Any) -> None:
    for name in ("policy-checks", "task-stages", "tf-policy-evaluations"):
        await describe_evaluations(name, document)
    run = parse_document({"data": document, "included": document})
    assert parse_run(run.first, run.included).id is not None


def test_failed_and_unknown_checks_count_as_failed() -> None:
    failed = [
        status
        for status in ("passed", "overridden", "pending", "failed", "hard_failed", "new")
        if Evaluation("x", status).failed
    ]
    assert failed == ["failed", "hard_failed", "new"]
