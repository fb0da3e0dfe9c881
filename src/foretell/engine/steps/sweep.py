"""Clean up periodically: overdue plans, lost jobs, expired rows, and leftovers of agents.

An *invocation*, one agent planning one target, can create objects on other systems, such as a
temporary Argo CD Application. *Leftovers* are those that it failed to delete, as after a crash.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta

from foretell.engine.agent.interface import Agents
from foretell.engine.store.interface import Store, Tx
from foretell.errors import ForetellError
from foretell.inventory.secrets import SecretResolver
from foretell.model.inventory import AgentSpec
from foretell.model.invocation import Leftovers
from foretell.model.plan import InvocationId, PlanReason
from foretell.system.clock import Clock

DEFAULT_PLAN_TTL = timedelta(minutes=10)
"""The default age at which a plan's leftovers, such as temporary Applications, are deleted."""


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

    async with store.begin() as tx:
        running_ids = await tx.list_unsettled_invocation_ids()
        specs = await tx.list_agent_specs()
    return await sweep_agents(agents, secrets, specs, running_ids=running_ids, plan_ttl=plan_ttl)


async def _stop_overdue_plans(tx: Tx, now: datetime) -> None:
    """Fail overdue plans that have no targets yet.

    If an overdue plan has targets, requeue its unfinished invocations, which then time out.
    """
    for plan in await tx.list_overdue_plans(now):
        if plan.fanned_out_at is None:
            await tx.save_failed_plan(plan.fail(PlanReason.DEADLINE, now))
        else:
            await tx.enqueue_unsettled_invocations(plan.id)


async def sweep_agents(
    agents: Agents,
    secrets: SecretResolver,
    specs: Sequence[AgentSpec],
    *,
    running_ids: frozenset[InvocationId],
    plan_ttl: timedelta,
) -> Leftovers:
    """Let every agent delete leftovers of finished invocations on other systems.

    An agent that fails doesn't stop the others. Its error is listed in the result's `stuck`.
    """
    removed_count = 0
    failures = []
    for spec in specs:
        agent = agents.find(spec.type)
        if agent is None:
            continue
        try:
            leftovers = await agent.sweep(secrets.resolve(spec.config).value, plan_ttl, running_ids)
        except ForetellError as error:
            failures.append(f"{spec.name}: {error.message}")
        except Exception as error:  # a bug in a plug-in
            failures.append(f"{spec.name}: the agent failed with {type(error).__name__}")
        else:
            removed_count += leftovers.removed
            failures.extend(f"{spec.name}: {name}" for name in leftovers.stuck)
    return Leftovers(removed_count, tuple(failures))
