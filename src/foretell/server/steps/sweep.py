"""Clean up periodically: overdue plans, lost jobs, expired rows, and leftovers of agents."""

from datetime import datetime, timedelta

from foretell.engine.agent.interface import Agents
from foretell.engine.attempts import DEFAULT_PLAN_TTL, sweep_agents
from foretell.inventory.secrets import SecretResolver
from foretell.model.invocation import Leftovers
from foretell.model.plan import PlanReason
from foretell.model.status.wait import WaitKind
from foretell.server.store.postgres import Store, Tx
from foretell.system.clock import Clock


async def sweep(
    store: Store,
    agents: Agents,
    secrets: SecretResolver,
    clock: Clock,
    *,
    plan_ttl: timedelta = DEFAULT_PLAN_TTL,
) -> Leftovers:
    """Stop overdue plans, requeue lost jobs, and delete expired data and agents' leftovers."""
    now = clock.now()
    async with store.begin() as tx:
        await _stop_overdue_plans(tx, now)
        await tx.enqueue_missing_jobs()
        await tx.delete_expired(now)
        await tx.delete_expired_records(now)

    async with store.begin() as tx:
        running_ids = await tx.list_unsettled_invocation_ids()
        specs = await tx.list_agent_specs()
    return await sweep_agents(agents, secrets, specs, running_ids=running_ids, plan_ttl=plan_ttl)


async def _stop_overdue_plans(tx: Tx, now: datetime) -> None:
    """Fail overdue plans that have no targets yet, or whose step `conclude` waits for git.

    Otherwise, requeue the unfinished invocations, which then time out. The plan completes with the
    results that it has.
    """
    for plan in await tx.list_overdue_plans(now):
        waits = await tx.list_waits(plan.id)
        is_stuck = any(wait.target is None and wait.kind is WaitKind.GIT for wait in waits)
        if plan.fanned_out_at is None or is_stuck:
            await tx.save_failed_plan(plan.fail(PlanReason.DEADLINE, now))
        else:
            await tx.enqueue_unsettled_invocations(plan.id)
