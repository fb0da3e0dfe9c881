"""Retries: plan the errored targets again, and reuse the results of the other targets.

A retry has all targets, so it replaces the earlier plan in the comment and the checks.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from datetime import datetime

from foretell.domain.context import AgentRef, DispatchContext
from foretell.domain.digest import digest
from foretell.domain.plan import WEBHOOK_KEY_PREFIX, InvocationId, Plan, PlanId, TargetId
from foretell.domain.result import Done, Status
from foretell.domain.rollup import InvocationState, TargetState, aggregate_targets
from foretell.ports import Job, PlannedInvocation, PlannedTarget, Settled, Step, Tx


async def make_retry_key(tx: Tx, plan: Plan, target_id: TargetId | None) -> str:
    """Return the idempotency key of a retry. The webhook manages the retries of its own plans."""
    is_managed = (await tx.get_idempotency_key(plan.id)).startswith(WEBHOOK_KEY_PREFIX)
    return f"{WEBHOOK_KEY_PREFIX if is_managed else ''}retry:{plan.id}:{target_id or ''}"


async def reuse_results(
    tx: Tx, plan: Plan, targets: Sequence[PlannedTarget], now: datetime
) -> Mapping[InvocationId, Job]:
    """Copy results into a retry, and return the next job of each invocation that got one."""
    earlier_id = plan.request.retry_of
    if earlier_id is None:
        return {}
    reusable_ids = await tx.list_reusable_invocations(earlier_id)
    candidates = _select_candidates(await tx.get_targets(earlier_id), plan.request.retry_target)
    jobs = {}
    for planned in targets:
        for invocation in planned.invocations:
            earlier = candidates.get((*planned.target.key, invocation.agent))
            if earlier is None or earlier.id not in reusable_ids:
                continue
            if job := await _copy_result(tx, earlier_id, earlier, invocation, now):
                jobs[invocation.id] = job
    return jobs


def _select_candidates(
    targets: Sequence[TargetState], retry_target: TargetId | None
) -> dict[tuple[str, str, AgentRef], InvocationState]:
    """Return the completed invocations, and those whose error differs from `retry_target`'s."""
    rows = aggregate_targets(targets)
    retried_errors = {row.message for row in rows if retry_target in (None, row.target.id)}
    return {
        (row.target.environment_name, row.target.resource_identifier, invocation.agent): invocation
        for row in rows
        for invocation in row.target.invocations
        if invocation.status is Status.COMPLETED
        or (invocation.status is Status.ERRORED and row.message not in retried_errors)
    }


async def _copy_result(
    tx: Tx,
    earlier_plan_id: PlanId,
    earlier: InvocationState,
    invocation: PlannedInvocation,
    now: datetime,
) -> Job | None:
    """Save the earlier result or error. Returns None if the agent has to plan again."""
    context = invocation.context
    if context is None:
        return None
    if earlier.status is Status.ERRORED:
        if earlier.results:
            return None
        error = Settled(earlier.status, earlier.reason, earlier.message)
        await tx.save_settled(invocation.id, error, now)
        return Job(Step.SETTLE, context.plan_id)
    stored = await tx.get_answered_invocation(earlier_plan_id, earlier.id)
    if stored is None or _digest_input(stored.context) != _digest_input(context):
        return None
    done = Done(stored.results, earlier.message, earlier.phases)
    await tx.save_done(replace(stored, id=invocation.id), done, now, settled=False)
    # Verdicts aren't copied, because the policies may have changed.
    return Job(Step.VALIDATE, invocation.id)


def _digest_input(context: DispatchContext) -> str:
    return digest("input1", asdict(context) | {"invocation_id": "", "plan_id": ""})
