"""Step 5: publish the plan, for example on GitHub. An error here doesn't change the plan."""

from collections.abc import Awaitable, Callable, Sequence

import structlog

from foretell.engine.store.interface import Store, Tx
from foretell.engine.store.queue import Job, Step
from foretell.engine.store.reports import Reporter
from foretell.errors import RateLimited
from foretell.model.plan import Plan, PlanId, PlanStatus

_log = structlog.get_logger()


async def report(store: Store, reporters: Sequence[Reporter], plan_id: PlanId) -> None:
    """Publish the plan's current state with each reporter, even if another one fails.

    After a rate limit, all reporters are called again later.

    Raises:
        ExceptionGroup: The reporters' other errors. The queue retries the job.
    """
    async with store.begin() as tx:
        plan = await tx.get_plan(plan_id)
        publish = await _prepare_report(tx, plan) if plan else None
    if plan is None or publish is None:
        return

    if plan.request.github and not reporters and plan.status is not PlanStatus.COMPUTING:
        # Log why the pull request gets no comment.
        _log.warning(
            "report.no_credentials", plan=plan_id, error="no credentials for GitHub are set"
        )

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
            await tx.enqueue([Job(Step.REPORT, plan_id, after=max(delays))])
    if errors:
        raise ExceptionGroup(f"reporting plan {plan_id} failed", errors)


async def _prepare_report(tx: Tx, plan: Plan) -> Callable[[Reporter], Awaitable[None]] | None:
    """Return the call to make for each reporter, or None if there is nothing to do."""
    if not plan.request.is_from_webhook:
        plan_report = await tx.get_report(plan.id)
        if plan_report is None:
            return None
        return lambda reporter: reporter.report(plan, plan_report)

    # The webhook starts a plan for each deployment, and those of one commit share a comment and a
    # check. Forward to the newest plan: the queue merges waiting jobs that have the same id.
    commit_plans = await tx.list_webhook_plans(plan)
    newest = commit_plans[0] if commit_plans else plan
    if newest.id != plan.id:
        await tx.enqueue([Job(Step.REPORT, newest.id)])
        return None
    return lambda reporter: reporter.report_head(plan)
