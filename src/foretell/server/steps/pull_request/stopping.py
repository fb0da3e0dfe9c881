"""Stop the plans of a pull request that was closed or has a new head commit.

Plans are locked before their status is read, so that a worker can't complete one just before it's
marked as failed. The locks last until the transaction ends.
"""

from collections.abc import Sequence

from foretell.model.plan import WEBHOOK_KEY_PREFIX, Plan, PlanReason, PlanStatus
from foretell.model.pull_request import PullRequest
from foretell.server.steps.pull_request.services import PullRequestServices
from foretell.server.store.postgres import Tx


async def supersede_plans_of_earlier_commits(
    services: PullRequestServices, tx: Tx, pull_request: PullRequest
) -> None:
    """Supersede the plans that the webhook started for earlier commits of the pull request.

    Other plans stay: a CI pipeline may plan the merge commit, which always differs from the head.
    """
    for plan in await lock_webhook_plans(tx, pull_request):
        if plan.request.github and plan.request.github.sha != pull_request.sha:
            message = f"the head of the pull request is now {pull_request.sha}"
            await _stop_plan(services, tx, plan, reason=PlanReason.SUPERSEDED, message=message)


async def supersede_unlinked_plans(
    services: PullRequestServices, tx: Tx, plans: Sequence[Plan]
) -> None:
    """Supersede the plans of deployments that no longer use the repository."""
    message = "the deployment is no longer planned for this repository"
    for plan in plans:
        if locked := await tx.get_plan(plan.id, lock=True):
            await _stop_plan(services, tx, locked, reason=PlanReason.SUPERSEDED, message=message)


async def close_plans(services: PullRequestServices, tx: Tx, pull_request: PullRequest) -> None:
    """Stop all plans of a closed pull request, including those that a CI pipeline submitted."""
    if pull_request.is_merge_group:
        plans = await _lock_merge_group_plans(tx, pull_request)
    else:
        plans = await tx.list_plans_of_pull_request(
            pull_request.owner, pull_request.repo, pull_request.number
        )

    for plan in plans:
        if pull_request.is_merged and plan.status is PlanStatus.COMPLETED:
            # Keep the results of a merged change for their full retention period.
            await tx.mark_superseded(plan.id, plan.expires_at)
        else:
            message = "the pull request was closed"
            await _stop_plan(services, tx, plan, reason=PlanReason.CANCELED, message=message)


async def lock_webhook_plans(tx: Tx, pull_request: PullRequest) -> Sequence[Plan]:
    """Lock and return the pull request's current plans that the webhook started."""
    return await tx.list_plans_of_pull_request(
        pull_request.owner, pull_request.repo, pull_request.number, key_prefix=WEBHOOK_KEY_PREFIX
    )


async def _lock_merge_group_plans(tx: Tx, group: PullRequest) -> Sequence[Plan]:
    # The plans of a merge queue have no pull request number, so look them up by commit.
    plans = await tx.list_plans_of_commit(group.owner, group.repo, group.sha)
    plan_ids = [plan.id for plan in plans if plan.request.webhook.pull_request_key == group.key]
    locked = [await tx.get_plan(plan_id, lock=True) for plan_id in plan_ids]
    return [plan for plan in locked if plan]


async def _stop_plan(
    services: PullRequestServices, tx: Tx, plan: Plan, *, reason: PlanReason, message: str
) -> None:
    """Fail the plan if it's still computing, and schedule its expiry."""
    now = services.clock.now()
    if plan.status is PlanStatus.COMPUTING:
        await tx.save_failed_plan(plan.fail(reason, now, message))
    await tx.mark_superseded(plan.id, now + services.retention)
