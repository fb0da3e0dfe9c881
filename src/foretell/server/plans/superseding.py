"""Decide which plans of a pull request a new one *supersedes*: stops and replaces.

CI jobs arrive in any order, so the last request may be for an older commit. A request therefore
supersedes plans of its own commit at once, but those of other commits only when GitHub has
*confirmed* that its commit is the head, or the head's current merge commit. The step `report` asks.

The webhook's plans need no confirmation. Nor do those of a server that has no credentials to ask.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta

from foretell.model.inputs.revision import is_same_commit
from foretell.model.plan import Plan, PlanReason, PlanStatus, make_supersede_key
from foretell.server.plans.completion import save_planned_commit
from foretell.server.store.postgres import Tx


def can_replace(newer: Plan, older: Plan) -> bool:
    """Return whether a plan counts instead of an older one with the same supersede key."""
    return not newer.request.is_unconfirmed or _have_same_commit(newer, older)


def _have_same_commit(first: Plan, second: Plan) -> bool:
    one, other = first.request.github, second.request.github
    return one is not None and other is not None and is_same_commit(one.sha, other.sha)


async def supersede_older(
    tx: Tx, plan: Plan, older: Sequence[Plan], *, now: datetime, retention: timedelta
) -> None:
    """Supersede those of the locked, older plans that a stored plan replaces."""
    replaced = [other for other in older if _supersedes(plan, other)]
    await tx.supersede_plans(replaced, now, retention)

    # GitHub may have replaced a merge commit since. Its plan must not give way to one that fails.
    heads = (
        other.request.webhook.confirmed_head
        for other in reversed(replaced)
        if _have_same_commit(plan, other)
    )
    if not plan.request.webhook.confirmed_head and (head := next(filter(None, heads), None)):
        await tx.save_request(plan.with_context(confirmed_head=head))


async def supersede_among(
    tx: Tx, plan: Plan, rivals: Sequence[Plan], *, now: datetime, retention: timedelta
) -> None:
    """Like `supersede_older`, but some rivals may be newer, and supersede the plan itself."""
    position = plan.created_at, plan.id
    older = [rival for rival in rivals if (rival.created_at, rival.id) < position]
    newer = [rival for rival in rivals if (rival.created_at, rival.id) > position]
    await supersede_older(tx, plan, older, now=now, retention=retention)
    if any(_supersedes(rival, plan) for rival in newer):
        await tx.supersede_plans([plan], now, retention)


def _supersedes(newer: Plan, older: Plan) -> bool:
    # The original of a retry stays, so that it can be retried again if the retry fails.
    return not newer.request.retry_of and can_replace(newer, older)


async def lock_with_rivals(tx: Tx, plan: Plan) -> tuple[Plan | None, Sequence[Plan]]:
    """Lock and return a plan, and those that have its supersede key once it's attached."""
    key = make_supersede_key(plan.deployment_id, plan.with_context(is_detached=False).request)
    # This locks the key, so no other transaction takes these plans in another order.
    rivals = await tx.list_plans_to_supersede(key) if key else []
    return await tx.get_plan(plan.id, lock=True), rivals


async def confirm(tx: Tx, plan: Plan, head: str, *, retention: timedelta) -> None:
    """Record that the plan's commit stands for the pull request's head, and let it supersede."""
    locked, rivals = await lock_with_rivals(tx, plan)
    if locked is None or locked.reason is PlanReason.SUPERSEDED:
        return
    plan = locked.with_context(confirmed_head=head, is_confirmed=True)
    await tx.save_request(plan)
    if plan.request.webhook.is_detached:
        return

    await supersede_among(tx, plan, rivals, now=plan.created_at, retention=retention)
    is_current = any(rival.id == plan.id for rival in rivals)
    if (
        is_current
        and plan.status is PlanStatus.COMPLETED
        and (report := await tx.get_report(plan.id))
    ):
        await save_planned_commit(tx, plan, report)
