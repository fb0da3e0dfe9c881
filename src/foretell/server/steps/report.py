"""Step 5: publish the plan on GitHub, and store its *delivery*: what became of that.

An error here doesn't change the plan's status. What happens next depends on the error:

    an outage, or status 401 at first    the queue retries, with growing delays
    a rate limit                         retried when it ends
    status 401 for several minutes       retried now and then, until an admin has fixed it
    any other refusal                    not retried
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from datetime import timedelta
from itertools import filterfalse
from typing import Protocol

import structlog

from foretell.errors import ForetellError, RateLimited, Unavailable
from foretell.forges.errors import CredentialsRejected
from foretell.frozen import replace
from foretell.model.delivery import DeliveryStatus, ReportDelivery
from foretell.model.plan import Plan, PlanId, PlanReason, PlanStatus
from foretell.model.status.plan_report import PlanReport
from foretell.server.plans.delivery import (
    NEWER_COMMIT,
    NEWER_PLAN,
    NO_CREDENTIALS,
    PENDING,
    ReportPostponed,
    describe_failure,
)
from foretell.server.store.postgres import Store
from foretell.server.store.queue import Job, Step
from foretell.server.store.reports import Head

_CREDENTIALS_DELAY = timedelta(minutes=5)
_log = structlog.get_logger()


class Reporter(Protocol):
    """Shows plans on GitHub. Idempotent.

    The methods raise the forge's errors, unless the rest of the report can go on without the
    refused part. Then they return a failed delivery.
    """

    async def report(self, plan: Plan, report: PlanReport) -> ReportDelivery:
        """Show a plan that was requested for one deployment."""

    async def report_head(self, head: Head) -> Mapping[str, ReportDelivery]:
        """Show the webhook's plans of a commit. The result has the `PullRequest.key` as its key."""


async def report(store: Store, reporter: Reporter | None, job_id: str) -> None:
    """Publish the current state of a plan or a `Head`. Raises Unavailable for a retry."""
    if head := Head.from_job_id(job_id):
        await _report_head(store, reporter, head)
    else:
        await _report_plan(store, reporter, PlanId(job_id))


async def _report_plan(store: Store, reporter: Reporter | None, plan_id: PlanId) -> None:
    async with store.begin() as tx:
        plan = await tx.get_plan(plan_id)
        if plan is None or plan.request.github is None:
            return
        webhook = plan.request.webhook
        if webhook.refresh and plan.reason is PlanReason.SUPERSEDED:
            await tx.save_delivery(plan, NEWER_PLAN)  # it was never shown
            return
        if plan.request.is_from_webhook:
            # The webhook's plans of a commit share a report. The queue merges their waiting jobs.
            sha = plan.request.github.sha
            head = Head.from_pull_request(plan.workspace_id, webhook.pull_request_key, sha)
            await tx.enqueue([head.make_report_job()])
            return
        plan_report = await tx.get_report(plan.id)

    if reporter is None:
        await _save_delivery(store, [plan], NO_CREDENTIALS)
    elif plan_report:
        async with _handle_errors(store, plan.id, [plan]):
            await _save_delivery(store, [plan], await reporter.report(plan, plan_report))


async def _report_head(store: Store, reporter: Reporter | None, head: Head) -> None:
    async with store.begin() as tx:
        plans = await tx.list_plans_of_head(head)
    if reporter is None:
        await _save_delivery(store, plans, NO_CREDENTIALS)
        return

    plans_by_pull = defaultdict[str, list[Plan]](list)
    for plan in plans:
        plans_by_pull[plan.request.webhook.pull_request_key].append(plan)

    async with _handle_errors(store, head.make_report_job().id, plans):
        deliveries = await reporter.report_head(head)
        for key, delivery in deliveries.items():
            await _save_delivery(store, plans_by_pull.pop(key, []), delivery)

        # The other pull requests are closed, or have moved on.
        for other_plans in plans_by_pull.values():
            await _save_delivery(store, list(filterfalse(_is_posted, other_plans)), NEWER_COMMIT)


def _is_posted(plan: Plan) -> bool:
    return plan.delivery is not None and plan.delivery.status is DeliveryStatus.POSTED


@asynccontextmanager
async def _handle_errors(store: Store, job_id: str, plans: Sequence[Plan]) -> AsyncIterator[None]:
    """Store an error of the block as the plans' delivery, and retry if that may help."""
    try:
        yield
    except ForetellError as error:
        if not isinstance(error, ReportPostponed):
            await _save_delivery(store, plans, describe_failure(error))
        if isinstance(error, Unavailable):
            raise
        if isinstance(error, RateLimited | CredentialsRejected):
            delay = error.retry_after if isinstance(error, RateLimited) else _CREDENTIALS_DELAY
            async with store.begin() as tx:
                await tx.enqueue([Job(Step.REPORT, job_id, after=delay)])


async def _save_delivery(store: Store, plans: Sequence[Plan], outcome: ReportDelivery) -> None:
    """Store each plan's delivery, unless its status has changed since it was loaded.

    A failure is logged if it's new for a plan that has ended, or if the report is only a notice.
    """
    deliveries = [(plan, _apply_outcome(plan, outcome)) for plan in plans]
    changed = [(plan, delivery) for plan, delivery in deliveries if delivery != plan.delivery]
    is_final = any(plan.status is not PlanStatus.COMPUTING for plan, _ in changed)
    if outcome.status is DeliveryStatus.FAILED and (is_final or not plans):
        _log.warning("report.failed", plans=[plan.id for plan in plans], error=outcome.message)

    async with store.begin() as tx:
        for plan, delivery in changed:
            await tx.save_delivery(plan, delivery)


def _apply_outcome(plan: Plan, outcome: ReportDelivery) -> ReportDelivery:
    if plan.reason is PlanReason.SUPERSEDED:
        return outcome if outcome.status is DeliveryStatus.SKIPPED else NEWER_PLAN
    if plan.status is PlanStatus.COMPUTING and outcome.status is DeliveryStatus.POSTED:
        return replace(PENDING, url=outcome.url)  # GitHub shows only its progress
    return replace(outcome, url=outcome.url or (plan.delivery or PENDING).url)
