"""Step 5: publish the plan, for example on GitHub. An error here doesn't change the plan."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

import structlog

from foretell.errors import RateLimited
from foretell.model.plan import Plan, PlanId, PlanReason, PlanStatus
from foretell.model.plan_report import PlanReport
from foretell.server.store.postgres import Store, Tx
from foretell.server.store.queue import Job, Step
from foretell.server.store.reports import Head

_log = structlog.get_logger()


class Reporter(Protocol):
    """Shows a plan on another system, such as GitHub. Idempotent."""

    async def report(self, plan: Plan, report: PlanReport) -> None:
        """Show a plan that was requested for one deployment."""

    async def report_head(self, head: Head) -> None:
        """Show the current state of the webhook's plans of a commit, or why it has none."""


async def report(store: Store, reporters: Sequence[Reporter], job_id: str) -> None:
    """Publish the current state of a plan or a `Head` with each reporter, even if another fails.

    After a rate limit, all reporters are called again later.

    Raises:
        ExceptionGroup: The reporters' other errors. The queue retries the job.
    """
    async with store.begin() as tx:
        publish = await _prepare_report(tx, job_id, has_reporters=bool(reporters))
    if publish is None:
        return

    errors = []
    delays = []
    for reporter in reporters:
        try:
            await publish(reporter)
        except RateLimited as error:
            delays.append(error.retry_after)
        except Exception as error:
            errors.append(error)

    if delays:
        async with store.begin() as tx:
            await tx.enqueue([Job(Step.REPORT, job_id, after=max(delays))])
    if errors:
        raise ExceptionGroup(f"reporting {job_id} failed", errors)


async def _prepare_report(
    tx: Tx, job_id: str, *, has_reporters: bool
) -> Callable[[Reporter], Awaitable[None]] | None:
    """Return the call to make for each reporter, or None if there is nothing to do."""
    if head := Head.from_job_id(job_id):
        return lambda reporter: reporter.report_head(head)

    plan = await tx.get_plan(PlanId(job_id))
    if plan is None:
        return None
    request = plan.request
    if request.webhook.refresh and plan.reason is PlanReason.SUPERSEDED:
        return None  # it was never shown
    if request.github and not has_reporters and plan.status is not PlanStatus.COMPUTING:
        # Log why the pull request gets no comment.
        _log.warning(
            "report.no_credentials", plan=plan.id, error="no credentials for GitHub are set"
        )

    if request.github and request.is_from_webhook:
        # The webhook's plans of one commit share a report. The queue merges their waiting jobs.
        pr_key = request.webhook.pull_request_key
        shared = Head.from_pull_request(plan.workspace_id, pr_key, request.github.sha)
        await tx.enqueue([shared.make_report_job()])
        return None

    plan_report = await tx.get_report(plan.id)
    if plan_report is None:
        return None
    return lambda reporter: reporter.report(plan, plan_report)
