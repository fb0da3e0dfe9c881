"""Process the stored webhook events of one pull request, merge group or commit.

The API stores each event as a *delivery* and enqueues this job. The job handles all pending
deliveries as one batch, so a burst of pushes results in plans for the last commit only.

One transaction holds the lock, saves the new state and marks the deliveries as handled. Plans and
reactions are outside that transaction and survive its rollback, so they must be idempotent.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta

import structlog

from foretell.errors import RateLimited, Unavailable
from foretell.model.pull_request import (
    CheckRerequested,
    InputsChanged,
    MergeGroupEvent,
    PullRequestEvent,
)
from foretell.server.steps.pull_request.head import update_pull_request
from foretell.server.steps.pull_request.merge_group import update_merge_group
from foretell.server.steps.pull_request.rerun import rerun_plans
from foretell.server.steps.pull_request.services import PullRequestServices
from foretell.server.store.postgres import Tx
from foretell.server.store.pull_requests import Delivery
from foretell.server.store.queue import Job, Step

DELIVERY_RETENTION = timedelta(days=30)
"""How long webhook deliveries are stored, to detect duplicates. The API ignores older events."""
RETRY_TIMEOUT = timedelta(hours=1)
"""How long to retry an event during an outage. After that, the next push starts new plans."""
_RETRY_DELAY = timedelta(seconds=1)
_NO_DELAY = timedelta(0)
_log = structlog.get_logger()


async def pull_request(services: PullRequestServices, pr_or_commit_key: str) -> None:
    """Handle the pending events of a key such as `github.com/acme/shop#7`.

    Raises:
        Unavailable: GitHub or the database is down. The queue retries the job.
    """
    now = services.clock.now()
    async with services.store.begin() as tx:

        async def run_again(delay: timedelta) -> None:
            await tx.enqueue([Job(Step.PULL_REQUEST, pr_or_commit_key, delay)])

        # Lock before reading, or two workers could handle the same deliveries. The worker that
        # holds the lock may have missed the newest delivery, so this job can't just end.
        if not await tx.lock_pr_or_commit(pr_or_commit_key):
            await run_again(_RETRY_DELAY)
            return

        deliveries = await tx.list_pending_deliveries(pr_or_commit_key)
        if not deliveries:
            return
        if delay := _compute_debounce_delay(services, deliveries, now):
            await run_again(delay)
            return

        try:
            is_handled = await _handle_deliveries(services, tx, pr_or_commit_key, deliveries)
            if not is_handled:
                await run_again(_RETRY_DELAY)
                return
        except RateLimited as error:
            # Don't raise: that would roll back the "waiting" state that `submit_for_head` saves.
            await run_again(max(error.retry_after, _RETRY_DELAY))
            return
        except Unavailable as error:
            # Never drop a refresh: a missing check blocks the merge, but a stale one can pass.
            deliveries = [
                delivery for delivery in deliveries if not isinstance(delivery.event, InputsChanged)
            ]
            if not deliveries or now - deliveries[0].received_at < RETRY_TIMEOUT:
                raise
            _log.error("webhook.given_up", pr_or_commit=pr_or_commit_key, error=error.message)
            # Drop only the oldest event. A later one, such as `closed`, may not need GitHub.
            deliveries = deliveries[:1]
            await run_again(_RETRY_DELAY)

        await tx.finish_deliveries(deliveries)
        await tx.prune_pull_requests(now - DELIVERY_RETENTION)


def _compute_debounce_delay(
    services: PullRequestServices, deliveries: Sequence[Delivery], now: datetime
) -> timedelta:
    """Return how long to wait for more pushes. Comments, reruns and merge groups don't wait."""
    if not all(isinstance(delivery.event, PullRequestEvent) for delivery in deliveries):
        return _NO_DELAY

    oldest_age = now - deliveries[0].received_at
    newest_age = now - deliveries[-1].received_at
    if newest_age < timedelta(0):  # another machine's clock is ahead
        return _NO_DELAY

    until_quiet = services.debounce_delay - newest_age
    until_limit = services.max_debounce_delay - oldest_age
    return max(min(until_quiet, until_limit), _NO_DELAY)


async def _handle_deliveries(
    services: PullRequestServices, tx: Tx, pr_or_commit_key: str, deliveries: Sequence[Delivery]
) -> bool:
    """Dispatch a batch by its event type. Return False if another worker holds a required lock.

    Merge groups, pull requests and reruns have different keys, so a batch never mixes them.
    """
    newest = deliveries[-1]
    if isinstance(newest.event, MergeGroupEvent):
        await update_merge_group(services, tx, newest.event, newest.id)
        return True

    events = [delivery.event for delivery in deliveries]
    reruns = [event for event in events if isinstance(event, CheckRerequested)]
    if not reruns:
        await update_pull_request(services, tx, pr_or_commit_key, deliveries)
        return True

    for event in reruns:
        # All events get the same delivery id, so that several clicks on "Re-run" make one plan.
        if not await rerun_plans(services, tx, event, deliveries[0].id):
            return False
    return True
