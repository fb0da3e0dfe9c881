"""Retries: plan the errored targets again, and reuse the results of the other targets.

A retry has all targets, so it replaces the earlier plan in the comment and the checks.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from datetime import datetime

from foretell.domain.context import DispatchContext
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
    earlier_targets = await tx.get_targets(earlier_id)
    successors = _find_successors(earlier_targets, targets)
    repeated = {id: new for id, new in successors.items() if id not in reusable_ids}
    for id, successor in repeated.items():
        if not await _has_same_secrets(tx, earlier_id, id, successor):
            return {}  # only planning all targets recovers the secrets of the reusable results
    # If one of them fails this time, the next retry must still repeat it.
    await tx.forbid_reuse([successor.id for successor in repeated.values() if successor])
    jobs = {}
    for earlier in _select_reuse_candidates(earlier_targets, plan.request.retry_target):
        invocation = successors[earlier.id] if earlier.id in reusable_ids else None
        if invocation and (job := await _copy_result(tx, earlier_id, earlier, invocation, now)):
            jobs[invocation.id] = job
    return jobs


def _find_successors(
    earlier_targets: Sequence[TargetState], targets: Sequence[PlannedTarget]
) -> dict[InvocationId, PlannedInvocation | None]:
    """Return the retry's invocation for each earlier one, or None if it's no longer planned."""
    invocations = {
        (*planned.target.key, invocation.agent): invocation
        for planned in targets
        for invocation in planned.invocations
    }
    return {
        earlier.id: invocations.get(
            (target.environment_name, target.resource_identifier, earlier.agent)
        )
        for target in earlier_targets
        for earlier in target.invocations
    }


async def _has_same_secrets(
    tx: Tx, earlier_plan_id: PlanId, earlier_id: InvocationId, successor: PlannedInvocation | None
) -> bool:
    """Return whether the earlier invocation is repeated with the input that gave its secrets."""
    if successor is None or successor.context is None:
        return False
    stored = await tx.get_answered_invocation(earlier_plan_id, earlier_id)
    return stored is None or _digest_input(stored.context) == _digest_input(successor.context)


def _select_reuse_candidates(
    targets: Sequence[TargetState], retry_target: TargetId | None
) -> list[InvocationState]:
    """Return the completed invocations, and those whose error differs from `retry_target`'s."""
    rows = aggregate_targets(targets)
    retried_errors = {row.message for row in rows if retry_target in (None, row.target.id)}
    return [
        invocation
        for row in rows
        for invocation in row.target.invocations
        if invocation.status is Status.COMPLETED
        or (invocation.status is Status.ERRORED and row.message not in retried_errors)
    ]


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
    """Return a digest of the agent's input, without the ids that differ in every plan."""
    return digest("input1", asdict(context) | {"invocation_id": "", "plan_id": ""})
