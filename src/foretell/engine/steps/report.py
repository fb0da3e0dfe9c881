"""Step 5: publish the plan, for example on GitHub. An error here doesn't change the plan."""

from collections.abc import Awaitable, Callable, Sequence

import structlog

from foretell.engine.store.interface import Store, Tx
from foretell.engine.store.reports import Reporter
from foretell.engine.store.rows import Job, Step
from foretell.errors import RateLimited
from foretell.model.plan import Plan, PlanId, PlanStatus

_log = structlog.get_logger()


async def report(store: Store, reporters: Sequence[Reporter], plan_id: PlanId) -> None:
    """Call all reporters with the current state of the plan.

    Raises ExceptionGroup with the errors, so that the queue tries again. After a rate limit,
    all reporters are called again later.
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
    errors, delays = [], []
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
    if not plan.request.webhook.pull_request_key:
        plan_report = await tx.get_report(plan.id)
        return None if plan_report is None else lambda reporter: reporter.report(plan, plan_report)
    # The newest plan of a head reports for all of them, so that the queue merges their jobs.
    newest = next(iter(await tx.list_webhook_plans(plan)), plan)
    if newest.id != plan.id:
        await tx.enqueue([Job(Step.REPORT, newest.id)])
        return None
    return lambda reporter: reporter.report_head(plan)
