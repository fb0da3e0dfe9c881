"""Webhook deliveries are verified, limited and received once."""

import gzip
import json
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import httpx
import pytest

from foretell.errors import InvalidRequest
from foretell.server.api.webhook import MAX_BYTES
from foretell.server.store.postgres import Store
from tests.support.forges.github_events import SECRET, WEBHOOK_PATH, Pull, send_event, sign
from tests.support.server.api_harness import ApiHarness, make_api_harness
from tests.support.server.webhook_harness import WebhookHarness, make_webhook_harness

pytestmark = pytest.mark.slow


@pytest.fixture
async def webhook(store: Store, database: str) -> WebhookHarness:
    return await make_webhook_harness(store, database)


async def run_and_list_plans(webhook: WebhookHarness) -> list[tuple[str, str, str]]:
    await webhook.run_step()
    return await webhook.plan_states()


async def test_without_a_secret_the_webhook_is_404(idle_api: ApiHarness) -> None:
    async with idle_api.client("") as client:
        response = await send_event(client, Pull().event("opened"))
    assert response.status_code == 404
    assert response.headers["Content-Type"] == "application/problem+json"


@pytest.mark.parametrize("secret", [b"", b"  ", b"\n"])
async def test_an_empty_secret_is_rejected(store: Store, database: str, secret: bytes) -> None:
    with pytest.raises(InvalidRequest, match="empty"):
        await make_api_harness(store, database, webhook_secret=secret)


async def test_the_secret_is_never_printed(webhook: WebhookHarness) -> None:
    assert SECRET.decode() not in repr(webhook.api.app.state.services)


BODY = json.dumps(Pull().event("opened")).encode()


@pytest.mark.parametrize(
    "sent_signature",
    [
        "",
        sign(BODY, b"another secret"),
        sign(BODY, b""),
        sign(BODY + b" "),
        sign(BODY).upper(),
        sign(BODY)[:-1],
        sign(BODY) + "0",
        sign(BODY).removeprefix("sha256="),
        sign(BODY).replace("sha256=", "sha1="),
        "sha1=" + "0" * 40,
        "sha512=" + "0" * 128,
        "none=",
        "sha256=",
        "sha256=" + "é" * 64,
        "sha256=" + "0" * 100_000,
    ],
    ids=range(15),  # numbered, because the signatures differ between processes
)
async def test_wrong_signatures_are_rejected(webhook: WebhookHarness, sent_signature: str) -> None:
    value: Any = sent_signature.encode()
    response = await webhook.deliver(BODY, X_Hub_Signature_256=value)
    assert response.status_code == 401, response.text
    assert SECRET.decode() not in response.text
    assert sign(BODY).removeprefix("sha256=") not in response.text
    assert await run_and_list_plans(webhook) == []


async def test_a_modified_body_is_rejected(webhook: WebhookHarness) -> None:
    forged = BODY.replace(b'"acme"', b'"evil"')
    response = await webhook.deliver(forged, X_Hub_Signature_256=sign(BODY))
    assert response.status_code == 401


async def test_sha1_signatures_are_rejected(webhook: WebhookHarness) -> None:
    response = await webhook.deliver(
        BODY, X_Hub_Signature_256="", X_Hub_Signature="sha1=" + "0" * 40
    )
    assert response.status_code == 401


@pytest.mark.parametrize("body", [b"{", b"", b"\xff\xfe", b"[" * 100_000])
async def test_nothing_is_parsed_before_the_signature_is_checked(
    webhook: WebhookHarness, body: bytes
) -> None:
    response = await webhook.deliver(body, X_Hub_Signature_256=sign(body, b"wrong"))
    assert response.status_code == 401
    assert (await webhook.deliver(body)).status_code == 422


async def fail_on_read() -> AsyncIterator[bytes]:
    raise AssertionError("the body was read")
    yield b""


async def test_unsigned_and_large_bodies_are_not_read(webhook: WebhookHarness) -> None:
    async with webhook.api.client("") as client:
        unsigned = await client.post(WEBHOOK_PATH, content=fail_on_read())
        large = await client.post(
            WEBHOOK_PATH,
            content=fail_on_read(),
            headers={
                "Content-Length": str(MAX_BYTES + 1),
                "X-Hub-Signature-256": sign(b""),
            },
        )
    assert (unsigned.status_code, large.status_code) == (401, 413)


async def test_a_body_without_a_length_is_limited_too(webhook: WebhookHarness) -> None:
    sent = 0

    async def stream_endless_body() -> AsyncIterator[bytes]:
        nonlocal sent
        while sent < 2 * MAX_BYTES:
            sent += 1_000_000
            yield b" " * 1_000_000

    async with webhook.api.client("") as client:
        response = await client.post(
            WEBHOOK_PATH, content=stream_endless_body(), headers={"X-Hub-Signature-256": sign(b"")}
        )
    assert response.status_code == 413
    assert sent <= MAX_BYTES + 1_000_000


async def test_large_events_are_accepted(webhook: WebhookHarness) -> None:
    event = webhook.pull.event("opened") | {"padding": "x" * 20_000_000}
    assert (await webhook.deliver(event)).status_code == 202


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"X_GitHub_Delivery": ""}, 422),
        ({"X_GitHub_Event": ""}, 422),
        ({"X_GitHub_Delivery": "x" * 201}, 422),
        ({"X_GitHub_Delivery": "with a space"}, 422),
        ({"Content_Type": "application/x-www-form-urlencoded"}, 415),
        ({"Content_Encoding": "gzip"}, 415),
    ],
)
async def test_requests_that_github_would_not_send_are_rejected(
    webhook: WebhookHarness, headers: dict[str, str], status: int
) -> None:
    body = gzip.compress(BODY) if "Content_Encoding" in headers else BODY
    assert (await webhook.deliver(body, **headers)).status_code == status
    assert await run_and_list_plans(webhook) == []


def remove_field(event: dict[str, Any], path: str) -> dict[str, Any]:
    *parents, last = path.split(".")
    part = event
    for name in parents:
        part = part[name]
    del part[last]
    return event


@pytest.mark.parametrize(
    "path",
    [
        "pull_request",
        "pull_request.head.sha",
        "pull_request.base.repo.owner.login",
        "pull_request.base.repo.html_url",
        "pull_request.updated_at",
        "pull_request.state",
        "pull_request.number",
        "sender",
    ],
)
async def test_a_missing_field_is_named(webhook: WebhookHarness, path: str) -> None:
    response = await webhook.deliver(remove_field(webhook.pull.event("opened"), path))
    assert response.status_code == 422
    (problem,) = response.json()["errors"]
    first_field_read = {"pull_request": "base.repo.id", "sender": "sender.login"}
    assert problem["field"] == first_field_read.get(path, path.removeprefix("pull_request."))


@pytest.mark.parametrize(
    "event",
    [
        [],
        "text",
        {"action": "opened", "pull_request": []},
        {"action": "opened", "pull_request": {"head": {"sha": "../../etc"}}},
        {"action": {"a": 1}, "pull_request": None},
    ],
)
async def test_unexpected_events_never_crash(webhook: WebhookHarness, event: Any) -> None:
    response = await webhook.deliver(json.dumps(event).encode())
    assert response.status_code in (204, 422)
    assert await run_and_list_plans(webhook) == []


@pytest.mark.parametrize("sha", ["main", "a" * 39, "G" * 40, "a" * 40 + "\n", "$(id)"])
async def test_a_head_must_be_a_full_commit_id(webhook: WebhookHarness, sha: str) -> None:
    webhook.pull.sha = sha
    assert (await webhook.deliver(webhook.pull.event("opened"))).status_code == 422


@pytest.mark.parametrize(
    ("name", "event"),
    [
        ("ping", {"zen": "Keep it logically awesome."}),
        ("push", {"ref": "refs/heads/main"}),
        ("pull_request", {"action": "assigned"}),
        ("pull_request", {}),
        ("workflow_run", {"action": "completed"}),
        ("issue_comment", {"action": "edited"}),
        ("check_run", {"action": "completed"}),
        ("something-new", {"action": "opened"}),
    ],
)
async def test_events_without_an_action_are_204(
    webhook: WebhookHarness, name: str, event: dict[str, Any]
) -> None:
    response = await webhook.deliver(event, name)
    assert (response.status_code, response.content) == (204, b"")


async def test_comments_on_issues_are_ignored(webhook: WebhookHarness) -> None:
    event = webhook.pull.comment("foretell plan")
    del event["issue"]["pull_request"]
    assert (await webhook.deliver(event, "issue_comment")).status_code == 204


async def test_a_delivery_is_received_once(webhook: WebhookHarness) -> None:
    first = await webhook.deliver(BODY, X_GitHub_Delivery="d")
    again = await webhook.deliver(BODY, X_GitHub_Delivery="d")
    assert (first.status_code, again.status_code) == (202, 204)


async def test_a_replayed_delivery_with_another_id_is_recognized(webhook: WebhookHarness) -> None:
    comment = json.dumps(webhook.pull.comment("foretell plan")).encode()
    assert (await webhook.deliver(comment, "issue_comment")).status_code == 202
    assert len(await run_and_list_plans(webhook)) == 1
    assert (await webhook.deliver(comment, "issue_comment")).status_code == 204
    assert len(await run_and_list_plans(webhook)) == 1


async def test_old_deliveries_are_ignored(webhook: WebhookHarness) -> None:
    opened, comment = webhook.pull.event("opened"), webhook.pull.comment("foretell plan")
    assert (await webhook.deliver(opened)).status_code == 202
    webhook.api.clock.ahead = timedelta(days=30, seconds=1)
    await webhook.run_step()
    for event, name in ((opened, "pull_request"), (comment, "issue_comment")):
        assert (await webhook.deliver(event, name)).status_code == 204


async def test_a_closed_pull_request_is_deleted_after_thirty_days(webhook: WebhookHarness) -> None:
    webhook.pull.update(state="closed")
    await webhook.process(webhook.pull.event("closed"))
    for days, is_known in ((29, True), (31, False)):
        webhook.api.clock.ahead = timedelta(days=days)
        other = Pull(number=days)
        other.update(days * 24 * 3600)
        webhook.pull, original = other, webhook.pull
        await webhook.process(webhook.pull.event("opened"))
        webhook.pull = original
        async with webhook.api.store.begin() as tx:
            state = await tx.get_pull_request_state("github.com/acme/shop#7")
        assert (state is not None) is is_known


async def test_an_event_is_queued_and_not_planned_in_the_request(webhook: WebhookHarness) -> None:
    response: httpx.Response = await webhook.deliver(webhook.pull.event("opened"))
    assert (response.status_code, response.content) == (202, b"")
    assert await webhook.plan_states() == []
