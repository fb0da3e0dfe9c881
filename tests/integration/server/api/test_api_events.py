"""The event stream of a plan works across broken connections."""

import asyncio
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import httpx
import msgspec
import pytest

from foretell.cli.shared.client import (
    ApiClient,
    DeploymentRef,
    ServerEvent,
    open_client,
    parse_events,
)
from foretell.cli.shared.options import Server
from foretell.cli.shared.stored_plan import fetch_report
from foretell.errors import InvalidRequest, NotFound
from foretell.model.plan import PlanId, PlanStatus
from foretell.model.roles import Role
from foretell.model.status.conclusion import choose_exit_code
from foretell.report.document.schema import PlanEndDocument, ResultContentDocument, TargetDocument
from foretell.server.auth.tokens import Grant, create_token
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.system.net.http import HttpClient, HttpOptions, RetryPolicy
from tests.support.server.api_harness import (
    NO_WAIT,
    PLAN_PATH,
    UNCHANGED_LINE,
    ApiHarness,
    serve_locally,
)
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


WEB = DeploymentRef("shop", "web")


async def read_events(
    api: ApiHarness, plan_id: str, last_event_id: str = ""
) -> tuple[int, list[ServerEvent]]:
    async def split_lines(text: str) -> AsyncIterator[str]:
        for line in text.split("\n"):
            yield line

    headers = {"Last-Event-ID": last_event_id} if last_event_id else {}
    async with api.client("viewer") as client, asyncio.timeout(TIMEOUT):
        response = await client.get(f"{PLAN_PATH}/{plan_id}/events", headers=headers)
    return response.status_code, [event async for event in parse_events(split_lines(response.text))]


async def test_each_target_is_sent_once_and_then_the_summary(api: ApiHarness) -> None:
    plan = await api.submit()
    status, events = await read_events(api, plan["id"])
    assert status == 200
    assert [event.name for event in events] == ["target"] * 3 + ["summary"]
    assert [event.data for event in events[:3]] == plan["targets"]
    assert events[-1].data["summary"] == plan["summary"]
    assert events[-1].data["status"] == "completed"
    for event in events[:3]:
        assert msgspec.convert(event.data, TargetDocument)
    assert msgspec.convert(events[-1].data, PlanEndDocument)


@pytest.mark.parametrize("position", [1, 2, 3])
async def test_a_stream_continues_after_any_event(api: ApiHarness, position: int) -> None:
    plan = await api.submit()
    _, events = await read_events(api, plan["id"])
    _, missed_events = await read_events(api, plan["id"], events[position - 1].id)
    assert [event.data for event in missed_events] == [event.data for event in events[position:]]


async def test_a_client_that_has_the_summary_gets_204(api: ApiHarness) -> None:
    plan = await api.submit()
    assert await read_events(api, plan["id"], "end") == (204, [])


async def test_an_unknown_event_id_starts_from_the_beginning(api: ApiHarness) -> None:
    plan = await api.submit()
    for invalid in ("zzz", "-1", "f" * 200_000):
        _, events = await read_events(api, plan["id"], invalid)
        assert len(events) == 4


async def test_a_failed_plan_ends_its_stream_with_the_reason(idle_api: ApiHarness) -> None:
    plan = await idle_api.submit(**NO_WAIT)
    async with idle_api.client() as client:
        await client.delete(f"{PLAN_PATH}/{plan['id']}")
    _, events = await read_events(idle_api, plan["id"])
    assert [(event.name, event.data["reason"]) for event in events] == [("summary", "cancelled")]


@pytest.mark.parametrize("reason", ["revoked", "expired"])
async def test_a_stream_ends_with_its_token(idle_api: ApiHarness, reason: str) -> None:
    api, lifetime = idle_api, timedelta(minutes=5)
    plan_path = f"{PLAN_PATH}/{(await api.submit(**NO_WAIT))['id']}"
    grant = Grant("brief", Role.VIEWER, api.workspaces["shop"].id, api.clock.now() + lifetime)
    secret, token = await create_token(api.store, api.clock, grant)
    headers = {"Authorization": f"Bearer {secret}"}
    async with (
        asyncio.timeout(TIMEOUT),
        serve_locally(api.app) as address,
        httpx.AsyncClient(base_url=address, headers=headers, timeout=TIMEOUT) as client,
        client.stream("GET", f"{plan_path}/events") as stream,
        api.client() as planner,
    ):
        assert stream.status_code == 200
        if reason == "expired":
            api.clock.ahead = lifetime
        else:
            async with api.store.begin() as tx:
                await tx.revoke_token(token.id, api.clock.now())
        await planner.delete(plan_path)
        assert b"event: summary" not in await stream.aread()
        assert (await client.get(f"{plan_path}/events")).status_code == 401


async def test_the_client_follows_a_plan_to_its_report(api: ApiHarness) -> None:
    api.agent.unpaused.clear()
    async with (
        asyncio.timeout(TIMEOUT),
        serve_locally(api.app) as address,
        open_client(address, api.tokens["planner"]) as client,
    ):
        (submitted,) = (await client.submit(WEB, {"tag": "v2"}, idempotency_key="a")).plans
        (again,) = (await client.submit(WEB, {"tag": "v2"}, idempotency_key="a")).plans
        assert submitted.id == again.id
        assert submitted.status is PlanStatus.COMPUTING
        await api.agent.called.wait()
        api.agent.unpaused.set()
        names = []
        async for event in client.stream_events(WEB, submitted.id):
            names.append(event.name)
            assert event.data.get("diff") is None
        (report,) = (await client.read_plan(WEB, submitted.id)).plans
    assert names == ["target"] * 3 + ["summary"]
    assert choose_exit_code(report.status, report.summary, detailed=True) == 2
    assert [row.has_changes for row in report.targets] == [True, False, True]


async def test_diffs_can_have_more_or_less_context(api: ApiHarness) -> None:
    plan = await api.submit()
    async with asyncio.timeout(TIMEOUT), serve_locally(api.app) as address:
        server = Server(address, api.tokens["viewer"])
        stored = await fetch_report(server, WEB, plan["id"])
        without_context = await fetch_report(server, WEB, plan["id"], 0)
    assert f" {UNCHANGED_LINE}" in (stored.targets[0].diff or "")
    assert "@@ -1 +1 @@\n-image: v1\n+image: v2\n" in (without_context.targets[0].diff or "")
    assert UNCHANGED_LINE not in (without_context.targets[0].diff or "")
    assert without_context.summary == stored.summary


class DisconnectingProxy:
    """A proxy that breaks every connection after some events."""

    def __init__(self, app: Any, events: int) -> None:
        self.app = app
        self.events = events
        self.connections = 0

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if not scope.get("path", "").endswith("/events"):
            await self.app(scope, receive, send)
            return
        self.connections += 1
        events_left = self.events

        async def send_or_disconnect(message: Any) -> None:
            nonlocal events_left
            if b"event: " in message.get("body", b""):
                if not events_left:
                    raise ConnectionAbortedError("the line is cut")
                events_left -= 1
            await send(message)

        await self.app(scope, receive, send_or_disconnect)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
async def test_a_broken_connection_neither_loses_nor_repeats_events(api: ApiHarness) -> None:
    plan = await api.submit()
    proxy: Any = DisconnectingProxy(api.app, events=1)
    retry_policy = RetryPolicy(initial_delay=RetryPolicy().initial_delay / 250)
    token = api.tokens["viewer"]
    options = HttpOptions(
        headers={"Authorization": f"Bearer {token}"},
        retry_policy=retry_policy,
        network=UNRESTRICTED,
    )
    async with (
        asyncio.timeout(TIMEOUT),
        serve_locally(proxy) as address,
        HttpClient(address, options) as http,
    ):
        events = [event async for event in ApiClient(http).stream_events(WEB, PlanId(plan["id"]))]
    assert proxy.connections == 4
    assert [event.name for event in events] == ["target"] * 3 + ["summary"]
    assert len({event.data["id"] for event in events[:3]}) == 3


async def test_the_client_raises_the_errors_of_the_server(api: ApiHarness) -> None:
    async with (
        serve_locally(api.app) as address,
        open_client(address, api.tokens["planner"]) as client,
    ):
        with pytest.raises(NotFound, match="deployment 'nope' not found"):
            await client.submit(DeploymentRef("shop", "nope"), {"tag": "v2"}, idempotency_key="a")
        with pytest.raises(InvalidRequest) as caught:
            await client.submit(WEB, {"tag": "v2", "color": "red"}, idempotency_key="a")
        with pytest.raises(NotFound):
            async for _ in client.stream_events(
                WEB, PlanId("00000000-0000-4000-8000-000000000000")
            ):
                pass
    assert [problem.field for problem in caught.value.problems] == ["color"]


async def test_a_result_has_both_texts(api: ApiHarness) -> None:
    plan = await api.submit()
    target = next(item for item in plan["targets"] if item["resourceName"] == "Europe")
    result = target["agents"][0]["results"][0]["id"]
    async with api.client("viewer") as client:
        response = await client.get(f"{PLAN_PATH}/{plan['id']}/results/{result}")
        other = await client.get(f"{PLAN_PATH}/{plan['id']}/results/{plan['id']}")
        invalid = await client.get(f"{PLAN_PATH}/{plan['id']}/results/x")
    document = response.json()
    assert (document["current"], document["proposed"]) == (
        f"image: v1\n{UNCHANGED_LINE}",
        f"image: v2\n{UNCHANGED_LINE}",
    )
    assert document["resources"][0]["before"] == f"image: v1\n{UNCHANGED_LINE}"
    assert msgspec.convert(document, ResultContentDocument)
    assert (other.status_code, invalid.status_code) == (404, 404)
