"""Events that can't be delivered are given up, and keep no other event waiting."""

from collections import Counter
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from typing import Any

from foretell.errors import ForetellError, NotFound
from foretell.forges.github.redelivery import redeliver_failed_events

NOW = datetime(2026, 1, 1, tzinfo=UTC)


class UnreachableApp:
    """Has two failed deliveries. GitHub no longer finds the older one."""

    requests = 0

    async def list_deliveries(self) -> AsyncIterator[dict[str, Any]]:
        failed = {"status_code": 502, "event": "pull_request", "delivered_at": NOW.isoformat()}
        yield failed | {"id": 2, "guid": "newer"}
        yield failed | {"id": 1, "guid": "older"}

    async def redeliver(self, id: int) -> None:
        if id == 1:
            raise NotFound("no such delivery")
        self.requests += 1


async def test_each_event_is_asked_for_seven_times() -> None:
    app: Any = UnreachableApp()
    looks, failures = Counter[str](), list[ForetellError]()
    for _ in range(100):
        looks = await redeliver_failed_events(app, NOW, looks, failures.append)
    assert (app.requests, len(failures)) == (7, 7)


async def test_a_missed_group_of_the_merge_queue_is_requested_again() -> None:
    class AppWithMissedGroup(UnreachableApp):
        async def list_deliveries(self) -> AsyncIterator[dict[str, Any]]:
            failed = {"status_code": 502, "delivered_at": NOW.isoformat()}
            yield failed | {"id": 3, "guid": "unused", "event": "star"}
            yield failed | {"id": 2, "guid": "group", "event": "merge_group"}

    app: Any = AppWithMissedGroup()
    missing = await redeliver_failed_events(app, NOW, Counter(), print)
    assert (list(missing), app.requests) == (["group"], 1)
