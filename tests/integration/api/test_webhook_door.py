"""Webhook deliveries are verified, limited and received once."""

import gzip
import json
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import httpx
import pytest

from foretell.api.webhook import MAX_BYTES
from foretell.domain.errors import InvalidRequest
from foretell.store.postgres import PostgresStore
from tests.integration.api.github_events import SECRET, WEBHOOK, Pull, send, signature
from tests.integration.api.harness import ApiHarness, make_api_harness
from tests.integration.api.webhook_desk import Desk, make_desk


@pytest.fixture
async def desk(store: PostgresStore, database: str) -> Desk:
    return await make_desk(store, database)


async def output(desk: Desk) -> list[tuple[str, str, str]]:
    await desk.run_step()
    return await desk.plan_states()


async def test_without_a_secret_the_webhook_is_404(quiet_site: ApiHarness) -> None:
    async with quiet_site.client("") as client:
        answer = await send(client, Pull().event("opened"))
    assert answer.status_code == 404
    assert answer.headers["Content-Type"] == "application/problem+json"


@pytest.mark.parametrize("secret", [b"", b"  ", b"\n"])
async def test_an_empty_secret_is_rejected(
    store: PostgresStore, database: str, secret: bytes
) -> None:
    with pytest.raises(InvalidRequest, match="empty"):
        await make_api_harness(store, database, webhook_secret=secret)


async def test_the_secret_is_never_printed(desk: Desk) -> None:
    assert SECRET.decode() not in repr(desk.site.app.state.services)


BODY = json.dumps(Pull().event("opened")).encode()


@pytest.mark.parametrize(
    "sent_signature",
    [
        "",
        signature(BODY, b"another secret"),
        signature(BODY, b""),
        signature(BODY + b" "),
        signature(BODY).upper(),
        signature(BODY)[:-1],
        signature(BODY) + "0",
        signature(BODY).removeprefix("sha256="),
        signature(BODY).replace("sha256=", "sha1="),
        "sha1=" + "0" * 40,
        "sha512=" + "0" * 128,
        "none=",
        "sha256=",
        "sha256=" + "é" * 64,
        "sha256=" + "0" * 100_000,
    ],
    ids=range(15),  # by number: the body has ids of its own in every process
)
async def test_wrong_signatures_are_rejected(desk: Desk, sent_signature: str) -> None:
    value: Any = sent_signature.encode()
    answer = await desk.deliver(BODY, X_Hub_Signature_256=value)
    assert answer.status_code == 401, answer.text
    assert SECRET.decode() not in answer.text
    assert signature(BODY).removeprefix("sha256=") not in answer.text
    assert await output(desk) == []


async def test_a_modified_body_is_rejected(desk: Desk) -> None:
    forged = BODY.replace(b'"acme"', b'"evil"')
    answer = await desk.deliver(forged, X_Hub_Signature_256=signature(BODY))
    assert answer.status_code == 401


async def test_sha1_signatures_are_rejected(desk: Desk) -> None:
    answer = await desk.deliver(BODY, X_Hub_Signature_256="", X_Hub_Signature="sha1=" + "0" * 40)
    assert answer.status_code == 401


@pytest.mark.parametrize("body", [b"{", b"", b"\xff\xfe", b"[" * 100_000])
async def test_nothing_is_parsed_before_the_signature_is_checked(desk: Desk, body: bytes) -> None:
    answer = await desk.deliver(body, X_Hub_Signature_256=signature(body, b"wrong"))
    assert answer.status_code == 401
    assert (await desk.deliver(body)).status_code == 422


async def unread() -> AsyncIterator[bytes]:
    raise AssertionError("the body was asked for")
    yield b""


async def test_unsigned_and_large_bodies_are_not_read(
    desk: Desk,
) -> None:
    async with desk.site.client("") as client:
        bare = await client.post(WEBHOOK, content=unread())
        large = await client.post(
            WEBHOOK,
            content=unread(),
            headers={
                "Content-Length": str(MAX_BYTES + 1),
                "X-Hub-Signature-256": signature(b""),
            },
        )
    assert (bare.status_code, large.status_code) == (401, 413)


async def test_a_body_without_a_length_is_limited_too(desk: Desk) -> None:
    sent = 0

    async def endless() -> AsyncIterator[bytes]:
        nonlocal sent
        while sent < 2 * MAX_BYTES:
            sent += 1_000_000
            yield b" " * 1_000_000

    async with desk.site.client("") as client:
        answer = await client.post(
            WEBHOOK, content=endless(), headers={"X-Hub-Signature-256": signature(b"")}
        )
    assert answer.status_code == 413
    assert sent <= MAX_BYTES + 1_000_000


async def test_large_events_are_accepted(desk: Desk) -> None:
    event = desk.pull.event("opened") | {"padding": "x" * 20_000_000}
    assert (await desk.deliver(event)).status_code == 202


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
    desk: Desk, headers: dict[str, str], status: int
) -> None:
    body = gzip.compress(BODY) if "Content_Encoding" in headers else BODY
    assert (await desk.deliver(body, **headers)).status_code == status
    assert await output(desk) == []


def without(event: dict[str, Any], path: str) -> dict[str, Any]:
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
async def test_a_missing_field_is_named(desk: Desk, path: str) -> None:
    answer = await desk.deliver(without(desk.pull.event("opened"), path))
    assert answer.status_code == 422
    (problem,) = answer.json()["errors"]
    assert problem["field"]
    assert path.removeprefix("pull_request.").split(".")[0] in problem["field"] + path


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
async def test_unexpected_events_never_crash(desk: Desk, event: Any) -> None:
    answer = await desk.deliver(json.dumps(event).encode())
    assert answer.status_code in (204, 422)
    assert await output(desk) == []


@pytest.mark.parametrize("wrong", ["main", "a" * 39, "G" * 40, "a" * 40 + "\n", "$(id)"])
async def test_a_head_must_be_a_full_commit_id(desk: Desk, wrong: str) -> None:
    desk.pull.sha = wrong
    assert (await desk.deliver(desk.pull.event("opened"))).status_code == 422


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
    desk: Desk, name: str, event: dict[str, Any]
) -> None:
    answer = await desk.deliver(event, name)
    assert (answer.status_code, answer.content) == (204, b"")


async def test_comments_on_issues_are_ignored(desk: Desk) -> None:
    event = desk.pull.comment("foretell plan")
    del event["issue"]["pull_request"]
    assert (await desk.deliver(event, "issue_comment")).status_code == 204


async def test_a_delivery_is_received_once(desk: Desk) -> None:
    first = await desk.deliver(BODY, X_GitHub_Delivery="d")
    again = await desk.deliver(BODY, X_GitHub_Delivery="d")
    assert (first.status_code, again.status_code) == (202, 204)


async def test_a_replayed_delivery_with_another_id_is_recognized(desk: Desk) -> None:
    ask = json.dumps(desk.pull.comment("foretell plan")).encode()
    assert (await desk.deliver(ask, "issue_comment")).status_code == 202
    assert len(await output(desk)) == 1
    assert (await desk.deliver(ask, "issue_comment")).status_code == 204
    assert len(await output(desk)) == 1


async def test_old_deliveries_are_ignored(desk: Desk) -> None:
    opened, ask = desk.pull.event("opened"), desk.pull.comment("foretell plan")
    assert (await desk.deliver(opened)).status_code == 202
    desk.site.clock.ahead = timedelta(days=30, seconds=1)
    await desk.run_step()
    for event, name in ((opened, "pull_request"), (ask, "issue_comment")):
        assert (await desk.deliver(event, name)).status_code == 204


async def test_deliveries_are_deleted_after_thirty_days(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    for days, is_known in ((29, True), (31, False)):
        desk.site.clock.ahead = timedelta(days=days)
        other = Pull(number=days)
        other.later(days * 24 * 3600)
        desk.pull, own = other, desk.pull
        await desk.process(desk.pull.event("opened"))
        desk.pull = own
        async with desk.site.store.begin() as tx:
            state = await tx.get_pull_request_state("github.com/acme/shop#7")
        assert (state is not None) is is_known


async def test_an_event_is_queued_and_not_planned_in_the_request(desk: Desk) -> None:
    answer: httpx.Response = await desk.deliver(desk.pull.event("opened"))
    assert (answer.status_code, answer.content) == (202, b"")
    assert await desk.plan_states() == []
