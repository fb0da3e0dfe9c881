"""The event stream of a plan works across broken connections."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest

from foretell.cli.client import Client, DeploymentRef, Event, open_client, parse_events
from foretell.cli.options import Server
from foretell.cli.plan.remote import fetch_report
from foretell.domain.errors import InvalidRequest, NotFound
from foretell.domain.plan import PlanId, PlanStatus
from foretell.domain.summary import choose_exit_code
from foretell.formats.document import PlanEndDocument, ResultContentDocument, TargetDocument
from foretell.kit.http import HttpClient, HttpOptions, RetryPolicy
from tests.integration.api.harness import NOW, PLAN, REST, TIMEOUT, ApiHarness, serve_locally

WEB = DeploymentRef("shop", "web")


async def stream(site: ApiHarness, plan_id: str, last: str = "") -> tuple[int, list[Event]]:
    async def lines(text: str) -> AsyncIterator[str]:
        for line in text.split("\n"):
            yield line

    headers = {"Last-Event-ID": last} if last else {}
    async with site.client("viewer") as client, asyncio.timeout(TIMEOUT):
        answer = await client.get(f"{PLAN}/{plan_id}/events", headers=headers)
    return answer.status_code, [event async for event in parse_events(lines(answer.text))]


async def test_each_target_is_sent_once_and_then_the_summary(site: ApiHarness) -> None:
    plan = await site.submit()
    status, events = await stream(site, plan["id"])
    assert status == 200
    assert [event.name for event in events] == ["target"] * 3 + ["summary"]
    assert [event.data for event in events[:3]] == plan["targets"]
    assert events[-1].data["summary"] == plan["summary"]
    assert events[-1].data["status"] == "completed"
    for event in events[:3]:
        assert msgspec.convert(event.data, TargetDocument)
    assert msgspec.convert(events[-1].data, PlanEndDocument)


@pytest.mark.parametrize("position", [1, 2, 3])
async def test_a_stream_continues_after_any_event(site: ApiHarness, position: int) -> None:
    plan = await site.submit()
    _, events = await stream(site, plan["id"])
    _, missed_events = await stream(site, plan["id"], events[position - 1].id)
    assert [event.data for event in missed_events] == [event.data for event in events[position:]]


async def test_a_client_that_has_the_summary_gets_204(site: ApiHarness) -> None:
    plan = await site.submit()
    assert await stream(site, plan["id"], "end") == (204, [])


async def test_an_unknown_event_id_starts_from_the_beginning(site: ApiHarness) -> None:
    plan = await site.submit()
    for odd in ("zzz", "-1", "f" * 200_000):
        _, events = await stream(site, plan["id"], odd)
        assert len(events) == 4


async def test_a_failed_plan_ends_its_stream_with_the_reason(quiet_site: ApiHarness) -> None:
    plan = await quiet_site.submit(**NOW)
    async with quiet_site.client() as client:
        await client.delete(f"{PLAN}/{plan['id']}")
    _, events = await stream(quiet_site, plan["id"])
    assert [(event.name, event.data["reason"]) for event in events] == [("summary", "cancelled")]


async def test_the_client_follows_a_plan_to_its_report(site: ApiHarness) -> None:
    site.agent.open.clear()
    async with (
        asyncio.timeout(TIMEOUT),
        serve_locally(site.app) as address,
        open_client(address, site.tokens["planner"]) as client,
    ):
        submitted = await client.submit(WEB, {"tag": "v2"}, idempotency_key="a")
        again = await client.submit(WEB, {"tag": "v2"}, idempotency_key="a")
        assert submitted.id == again.id
        assert submitted.status is PlanStatus.COMPUTING
        await site.agent.asked.wait()
        site.agent.open.set()
        names = []
        async for event in client.stream_events(WEB, submitted.id):
            names.append(event.name)
            assert event.data.get("diff") is None
        report = await client.get(WEB, submitted.id)
    assert names == ["target"] * 3 + ["summary"]
    assert choose_exit_code(report.status, report.summary, detailed=True) == 2
    assert [row.has_changes for row in report.targets] == [True, False, True]


async def test_diffs_can_have_more_or_less_context(site: ApiHarness) -> None:
    plan = await site.submit()
    async with asyncio.timeout(TIMEOUT), serve_locally(site.app) as address:
        server = Server(address, site.tokens["viewer"])
        stored = await fetch_report(server, WEB, plan["id"])
        bare = await fetch_report(server, WEB, plan["id"], 0)
    assert f" {REST}" in (stored.targets[0].diff or "")
    assert "@@ -1 +1 @@\n-image: v1\n+image: v2\n" in (bare.targets[0].diff or "")
    assert REST not in (bare.targets[0].diff or "")
    assert bare.summary == stored.summary


class Breaking:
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

        async def send_some(message: Any) -> None:
            nonlocal events_left
            if b"event: " in message.get("body", b""):
                if not events_left:
                    raise ConnectionAbortedError("the line is cut")
                events_left -= 1
            await send(message)

        await self.app(scope, receive, send_some)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
async def test_a_broken_connection_neither_loses_nor_repeats_events(site: ApiHarness) -> None:
    plan = await site.submit()
    breaking: Any = Breaking(site.app, events=1)
    retry_policy = RetryPolicy(initial_delay=RetryPolicy().initial_delay / 250)
    token = site.tokens["viewer"]
    options = HttpOptions(headers={"Authorization": f"Bearer {token}"}, retry_policy=retry_policy)
    async with (
        asyncio.timeout(TIMEOUT),
        serve_locally(breaking) as address,
        HttpClient(address, options) as http,
    ):
        events = [event async for event in Client(http).stream_events(WEB, PlanId(plan["id"]))]
    assert breaking.connections == 4
    assert [event.name for event in events] == ["target"] * 3 + ["summary"]
    assert len({event.data["id"] for event in events[:3]}) == 3


async def test_the_client_raises_the_errors_of_the_server(site: ApiHarness) -> None:
    async with (
        serve_locally(site.app) as address,
        open_client(address, site.tokens["planner"]) as client,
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


async def test_a_result_has_both_texts(site: ApiHarness) -> None:
    plan = await site.submit()
    target = next(item for item in plan["targets"] if item["resourceName"] == "Europe")
    result = target["agents"][0]["results"][0]["id"]
    async with site.client("viewer") as client:
        answer = await client.get(f"{PLAN}/{plan['id']}/results/{result}")
        other = await client.get(f"{PLAN}/{plan['id']}/results/{plan['id']}")
        odd = await client.get(f"{PLAN}/{plan['id']}/results/x")
    document = answer.json()
    assert (document["current"], document["proposed"]) == (
        f"image: v1\n{REST}",
        f"image: v2\n{REST}",
    )
    assert document["resources"][0]["before"] == f"image: v1\n{REST}"
    assert msgspec.convert(document, ResultContentDocument)
    assert (other.status_code, odd.status_code) == (404, 404)
