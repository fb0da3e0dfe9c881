"""Ask GitHub for the webhook events that didn't arrive, for example during a restart.

GitHub doesn't repeat a failed delivery by itself. Several servers may ask for the same one, which
is harmless, because the webhook ignores an event that it already has.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from contextlib import aclosing
from datetime import datetime, timedelta
from typing import Any

import structlog

from foretell.errors import ForetellError, RateLimited
from foretell.forges.github.auth import AppAuth
from foretell.system.clock import Clock

INTERVAL = timedelta(minutes=2)
_MAX_AGE = timedelta(days=3)
"""GitHub can repeat only the deliveries of this time."""
_OVERLAP = timedelta(minutes=30)
"""Each look includes older deliveries: GitHub lists some late, and earlier attempts count."""
_ASKING_LOOKS = (1, 2, 4, 8, 16, 26, 36)
"""The looks at a missing event in which it's asked for. No pause may exceed the overlap."""
_MAX_REFUSALS = 5
_MAX_DELIVERIES = 10_000
_EVENTS = frozenset({"pull_request", "issue_comment", "check_run", "check_suite"})
_log = structlog.get_logger()


async def keep_redelivering(
    app: AppAuth, clock: Clock, on_failure: Callable[[ForetellError], None]
) -> None:
    """Look for failed deliveries now, and then regularly. Runs until it's canceled."""
    since = clock.now() - _MAX_AGE
    looks = Counter[str]()
    while True:
        started_at = clock.now()
        try:
            looks = await redeliver_failed_events(app, since, looks, on_failure)
        except ForetellError as error:
            on_failure(error)
            _log.warning("webhook.not_recovered", error=error.message)
        except Exception:
            _log.exception("webhook.not_recovered")
        else:
            since = started_at - _OVERLAP
        await asyncio.sleep(INTERVAL.total_seconds())


async def redeliver_failed_events(
    app: AppAuth,
    since: datetime,
    earlier_looks: Counter[str],
    on_failure: Callable[[ForetellError], None],
) -> Counter[str]:
    """Ask for each event whose attempts since then have all failed, the oldest first.

    Returns how often each of them has been found missing, for the next call.
    """
    looks = Counter[str]()
    for guid, attempts in reversed((await _list_attempts(app, since)).items()):
        statuses = [attempt["status_code"] or 0 for attempt in attempts]
        if any(200 <= status < 300 for status in statuses):
            continue
        looks[guid] = earlier_looks[guid] + 1
        if looks[guid] == _ASKING_LOOKS[-1] + 1:
            _log.warning("webhook.given_up", delivery=guid, status=statuses[0])
        is_refused = sum(400 <= status < 500 for status in statuses) >= _MAX_REFUSALS
        if is_refused or looks[guid] not in _ASKING_LOOKS:
            continue
        try:
            await app.redeliver(attempts[0]["id"])
        except RateLimited:
            raise
        except ForetellError as error:
            on_failure(error)
            _log.warning("webhook.not_recovered", delivery=guid, error=error.message)
        else:
            _log.info("webhook.redelivered", delivery=guid, status=statuses[0])
    return looks


async def _list_attempts(app: AppAuth, since: datetime) -> dict[str, list[Mapping[str, Any]]]:
    """Return the deliveries of each event that Foretell uses, the newest first."""
    attempts_by_event = defaultdict[str, list[Mapping[str, Any]]](list)
    count = 0
    async with aclosing(app.list_deliveries()) as deliveries:
        async for delivery in deliveries:
            if datetime.fromisoformat(delivery["delivered_at"]) < since:
                break
            count += 1
            if count > _MAX_DELIVERIES:
                _log.warning("webhook.not_searched", before=delivery["delivered_at"])
                break
            if delivery["event"] in _EVENTS:
                attempts_by_event[delivery["guid"]].append(delivery)
    return attempts_by_event
