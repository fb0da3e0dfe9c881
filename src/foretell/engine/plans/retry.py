"""Retries: plan the errored targets again, and reuse the results of the other targets.

A retry's report covers all targets, so it replaces the earlier plan in the comment and the checks.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import datetime, timedelta
from itertools import starmap

from foretell.engine.outcomes.rule_selection import select_rules
from foretell.engine.store.interface import Tx
from foretell.engine.store.rows import FinalStatus, PlannedApplication, PlannedTarget
from foretell.inventory.selectors import Selectors
from foretell.model.context import AgentRef, ApplicationResource, DispatchContext
from foretell.model.digest import digest
from foretell.model.plan import WEBHOOK_KEY_PREFIX, InvocationId, Plan, TargetId
from foretell.model.result import Done, Status
from foretell.model.rollup import InvocationState, TargetState, aggregate_target
from foretell.model.verdict import Rule, Verdict, VerdictStatus

_DOUBLE_CLICK_TIME = timedelta(seconds=2)


async def make_retry_key(tx: Tx, plan: Plan, target_id: TargetId | None, now: datetime) -> str:
    """Return the idempotency key for a retry of `plan`.

    The key stays the same until shortly after the retry ends, so a double click makes one plan.
    If `plan`'s own key starts with `webhook:`, so does the new key.
    """
    previous_key = await tx.get_idempotency_key(plan.id)
    prefix = WEBHOOK_KEY_PREFIX if previous_key.startswith(WEBHOOK_KEY_PREFIX) else ""
    key = f"{prefix}retry:{plan.id}:{target_id or ''}"
    while existing := await tx.find_plan_by_key(plan.workspace_id, plan.deployment_id, key):
        retry, _ = existing
        if retry.completed_at is None or now - retry.completed_at < _DOUBLE_CLICK_TIME:
            break
        key = f"{prefix}retry-after:{retry.id}"
    return key


async def reuse_results(
    tx: Tx, selectors: Selectors, plan: Plan, targets: Sequence[PlannedTarget], now: datetime
) -> Collection[InvocationId]:
    """If `plan` is a retry, copy the previous results that it doesn't need to compute again.

    Returns the ids of the invocations that got a copy, and so don't have to run.
    """
    previous_plan_id = plan.request.retry_of
    if previous_plan_id is None:
        return ()
    planned_by_key = {
        (planned.deployment, *planned.target.key, invocation.agent): (
            planned.id,
            invocation.context,
        )
        for planned in targets
        for invocation in planned.invocations
    }
    previous_targets = await tx.get_first_round(previous_plan_id)
    candidates = []
    for previous in _find_reusable_invocations(previous_targets, plan.request.retry_target):
        target_id, context = planned_by_key.get(previous.key, (None, None))
        if target_id and context and not context.base_identities:
            candidates.append((previous, target_id, context))
    policies = await tx.list_policies(plan.workspace_id)
    identities = [context.identity for *_, context in candidates]
    rules_by_candidate = await select_rules(selectors, policies, identities)
    reused_ids = set()
    for (previous, target_id, context), rules in zip(candidates, rules_by_candidate, strict=True):
        if not all(_has_valid_verdicts(state, rules) for state in previous.states):
            continue  # rules need real values, which only the agent has
        if await _copy_outcome(tx, previous, target_id, context, now):
            reused_ids.add(context.invocation_id)
    return reused_ids


@dataclass(frozen=True, slots=True)
class _PreviousInvocation:
    """An invocation of the earlier plan, and the applications that it returned."""

    target: TargetState
    state: InvocationState
    applications: Sequence[tuple[TargetState, InvocationState]]

    @property
    def key(self) -> tuple[str, str, str, AgentRef]:
        target = self.target
        return (
            target.deployment,
            target.environment_name,
            target.resource_identifier,
            self.state.agent,
        )

    @property
    def states(self) -> list[InvocationState]:
        return [self.state, *(state for _, state in self.applications)]


def _has_valid_verdicts(previous: InvocationState, rules: Sequence[Rule]) -> bool:
    """Return whether the invocation needs no rules, or was checked against exactly these."""
    if previous.status is Status.ERRORED or not previous.evidence.is_affected:
        return True
    if previous.evidence.matches_target_branch:
        return True
    if previous.status is Status.UNSUPPORTED:
        return not rules
    if any(verdict.status is VerdictStatus.ERRORED for verdict in previous.verdicts):
        return False
    return [verdict.rule_digest for verdict in previous.verdicts if not verdict.is_finding] == [
        rule.digest() for rule in rules
    ]


def _find_reusable_invocations(
    targets: Sequence[TargetState], retry_target: TargetId | None
) -> Iterator[_PreviousInvocation]:
    """Yield the invocations whose outcome a retry can copy instead of running them again.

    A retry runs all errored invocations again, and those with an errored application. With
    `retry_target`, it does so only on targets that have the same error message as that target.
    """
    messages = {target.id: aggregate_target(target).message for target in targets}
    retried_errors = {message for id, message in messages.items() if retry_target in (None, id)}
    applications = defaultdict(list)
    for target in targets:
        for state in target.invocations:
            applications[target.parent_id, state.agent].append((target, state))

    def is_retried(target: TargetState, state: InvocationState) -> bool:
        has_retried_error = state.status is Status.ERRORED and messages[target.id] in retried_errors
        return has_retried_error or state.status is Status.COMPUTING

    for target in (target for target in targets if not target.parent_id):
        for state in target.invocations:
            own_applications = applications[target.id, state.agent]
            if not any(starmap(is_retried, [(target, state), *own_applications])):
                yield _PreviousInvocation(target, state, own_applications)


async def _copy_outcome(
    tx: Tx,
    previous: _PreviousInvocation,
    target_id: TargetId,
    context: DispatchContext,
    now: datetime,
) -> bool:
    """Copy the previous results and verdicts, or status. Returns False if the input has changed."""
    state, id = previous.state, context.invocation_id
    previous_context = await tx.get_context(state.id)
    if previous_context is None or _digest_input(previous_context) != _digest_input(context):
        return False
    if not state.results:
        final_status = FinalStatus(state.status, state.reason, state.message)
        return await tx.save_final_status(id, final_status, now)
    if not await tx.save_done(id, await _read_outcome(tx, state), _copy_verdicts(state), now):
        return False
    applications = [
        PlannedApplication(
            ApplicationResource(
                target.resource_id, target.resource_identifier, target.resource_name
            ),
            await _read_outcome(tx, application_state),
            target.cluster,
            _copy_verdicts(application_state),
        )
        for target, application_state in previous.applications
    ]
    await tx.insert_applications(target_id, id, applications, now)
    return True


async def _read_outcome(tx: Tx, state: InvocationState) -> Done:
    return Done.from_evidence(await tx.list_results(state.id), state.evidence)


def _copy_verdicts(state: InvocationState) -> tuple[Verdict, ...]:
    # Overrides are stored separately, and inherited when the plan completes.
    return tuple(replace(verdict, overrides=()) for verdict in state.verdicts)


def _digest_input(context: DispatchContext) -> str:
    """Return a digest of the agent's input, without the ids that differ in every plan."""
    return digest("input1", asdict(context) | {"invocation_id": "", "plan_id": ""})
