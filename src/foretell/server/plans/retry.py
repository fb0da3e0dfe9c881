"""Retry a plan: run its errored invocations again, and copy the results of the others.

If one of 50 targets timed out, the retry is a new plan with all 50, of which 49 are copied. It can
therefore replace the earlier plan in the comment and the checks.

A result is copied only if the agent's input, and any policy rules that checked it, are unchanged.
An invocation can also return *applications*, which are stored as child targets. They are copied or
rerun with it.

A refresh (see `outdated.py`) copies results too: those of Terraform, whatever has changed.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

from foretell.engine.agent.interface import Agents
from foretell.engine.outcomes.rule_selection import select_rules
from foretell.engine.planned import FinalStatus, PlannedApplication, PlannedTarget
from foretell.errors import AgentRejected
from foretell.frozen import Frozen, asdict, replace
from foretell.inventory.selectors import Selectors
from foretell.model.digest import digest
from foretell.model.inputs.context import AgentRef, ApplicationResource
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Status
from foretell.model.plan import WEBHOOK_KEY_PREFIX, InvocationId, Plan, Refresh, TargetId
from foretell.model.results.result import Done, make_done
from foretell.model.status.rollup import aggregate_target, aggregate_targets
from foretell.model.status.state import InvocationState, TargetState
from foretell.model.verdict import Rule, Verdict, VerdictStatus
from foretell.report.changes.error_causes import select_same_error
from foretell.server.store.postgres import Tx

_NOT_RUN_MESSAGE = (
    "this target has no current plan, and its agent doesn't run on its own: comment `foretell plan`"
)
_DOUBLE_CLICK_TIME = timedelta(seconds=2)


class _InvocationKey(NamedTuple):
    """Identifies an invocation across plans, whose ids all differ."""

    deployment: str
    environment_name: str
    resource_identifier: str
    agent: AgentRef


class _PreviousInvocation(Frozen):
    """An invocation of the earlier plan, and the applications that it returned."""

    key: _InvocationKey
    state: InvocationState
    applications: Sequence[tuple[TargetState, InvocationState]]

    @property
    def states(self) -> list[InvocationState]:
        return [self.state, *(state for _, state in self.applications)]

    @property
    def ids(self) -> list[InvocationId]:
        return [state.id for state in self.states]


class _Candidate(Frozen):
    """A previous invocation, with the target and agent input of its counterpart in the retry."""

    previous: _PreviousInvocation
    target_id: TargetId
    context: DispatchContext


async def make_retry_key(tx: Tx, plan: Plan, target_id: TargetId | None, now: datetime) -> str:
    """Return the idempotency key for a retry of `plan`.

    The key stays the same until shortly after the retry ends, so a double click makes one plan.
    """
    # Keep the webhook's prefix, so that the next push stops the retry too.
    previous_key = await tx.get_idempotency_key(plan.id)
    prefix = WEBHOOK_KEY_PREFIX if previous_key.startswith(WEBHOOK_KEY_PREFIX) else ""
    key = f"{prefix}retry:{plan.id}:{target_id or ''}"

    # Follow the chain of finished retries to a key that is unused, or whose retry is recent.
    while existing := await tx.find_plan_by_key(plan.workspace_id, plan.deployment_id, key):
        retry, _ = existing
        if retry.completed_at is None or now - retry.completed_at < _DOUBLE_CLICK_TIME:
            break
        key = f"{prefix}retry-after:{retry.id}"
    return key


async def reuse_results(
    tx: Tx, selectors: Selectors, plan: Plan, targets: Sequence[PlannedTarget], *, now: datetime
) -> Collection[InvocationId]:
    """If `plan` is a retry, copy the previous results that it doesn't need to compute again.

    Returns the ids of the invocations that got a copy, and so don't have to run.
    """
    previous_plan_id = plan.request.retry_of
    if previous_plan_id is None:
        return ()

    previous_plan = await tx.get_plan(previous_plan_id)
    if previous_plan is None or previous_plan.stays_outdated:
        return ()  # its results can be older than the inputs that are stored with them

    previous_targets = await tx.get_first_round(previous_plan_id)
    rerun_ids = _select_reruns(previous_targets, plan.request.retry_target)
    reusable = (
        previous
        for previous in _list_invocations(previous_targets)
        if rerun_ids.isdisjoint(previous.ids)
    )
    candidates = _match_invocations(reusable, targets)

    policies = await tx.list_policies(plan.workspace_id)
    identities = [candidate.context.identity for candidate in candidates]
    rules_per_candidate = await select_rules(selectors, policies, identities)

    reused_ids = set()
    for candidate, rules in zip(candidates, rules_per_candidate, strict=True):
        # Stored results are masked, so evaluating a changed rule requires a new call of the agent.
        if not all(_has_valid_verdicts(state, rules) for state in candidate.previous.states):
            continue
        old_context = await tx.get_context(candidate.previous.state.id)
        if old_context is None or _digest_input(old_context) != _digest_input(candidate.context):
            continue
        if await _copy_outcome(tx, candidate, now):
            reused_ids.add(candidate.context.invocation_id)
    return reused_ids


async def keep_costly_results(  # noqa: PLR0913 - the arguments of `reuse_results`, and two more
    tx: Tx,
    selectors: Selectors,
    plan: Plan,
    targets: Sequence[PlannedTarget],
    *,
    agents: Agents,
    previous: Plan | None,
    now: datetime,
) -> Collection[InvocationId]:
    """Settle the invocations of a refresh that may only run on request, and return their ids.

    Terraform executes the pull request's code, and a run can cost money. Its targets keep the
    results and verdicts of `previous`.
    """
    costly = {
        context.invocation_id: context
        for planned in targets
        for context in planned.list_contexts()
        if (agent := agents.find(context.agent.type)) and agent.is_costly
    }
    if not costly:
        return ()
    await tx.keep_outdated(plan.id)

    missing = dict(costly)
    previous_targets = await tx.get_first_round(previous.id) if previous else ()
    for candidate in _match_invocations(_list_invocations(previous_targets), targets):
        id = candidate.context.invocation_id
        has_run = candidate.previous.state.status is not Status.UNSUPPORTED
        if id in costly and has_run and await _copy_outcome(tx, candidate, now):
            del missing[id]

    # Skipping passes the check. That would be wrong if a rule applies, if the pull request may
    # change the target, or if the previous plan has expired or failed under another target's name.
    webhook = plan.request.webhook
    has_expired = not previous_targets and webhook.refresh is Refresh.REPEAT
    needs_result = (
        webhook.may_change_input or has_expired or any(map(_fails_check, previous_targets))
    )
    policies = await tx.list_policies(plan.workspace_id)
    identities = [context.identity for context in missing.values()]
    for id, rules in zip(missing, await select_rules(selectors, policies, identities), strict=True):
        status = FinalStatus(Status.UNSUPPORTED, message=_NOT_RUN_MESSAGE)
        if needs_result or any(rule.mandatory for rule in rules):
            status = FinalStatus(Status.ERRORED, AgentRejected.reason, _NOT_RUN_MESSAGE)
        await tx.save_final_status(id, status, now)
    return costly.keys()


def _fails_check(target: TargetState) -> bool:
    rollup = aggregate_target(target)
    return rollup.status is Status.ERRORED or any(verdict.blocks for verdict in rollup.verdicts)


def _select_reruns(
    targets: Sequence[TargetState], retry_target: TargetId | None
) -> set[InvocationId]:
    """Return the ids of the unfinished and the errored invocations.

    With `retry_target`, an error counts only on targets with the same cause as that target.
    """
    rollups = aggregate_targets(targets)
    selected_ids = select_same_error(rollups, retry_target) if retry_target else None
    rerun_ids = set()
    for target in targets:
        is_selected = selected_ids is None or target.id in selected_ids
        for state in target.invocations:
            if state.status is Status.COMPUTING or (is_selected and state.status is Status.ERRORED):
                rerun_ids.add(state.id)
    return rerun_ids


def _list_invocations(targets: Sequence[TargetState]) -> Iterator[_PreviousInvocation]:
    """Yield the invocations of the top-level targets, each with its applications."""
    applications_by_parent = defaultdict(list)
    for target in targets:
        for state in target.invocations:
            applications_by_parent[target.parent_id, state.agent].append((target, state))

    for target in targets:
        if target.parent_id:
            continue
        for state in target.invocations:
            key = _InvocationKey(
                target.deployment, target.environment_name, target.resource_identifier, state.agent
            )
            yield _PreviousInvocation(key, state, applications_by_parent[target.id, state.agent])


def _match_invocations(
    reusable: Iterable[_PreviousInvocation], targets: Sequence[PlannedTarget]
) -> list[_Candidate]:
    planned_by_key = {}
    for planned in targets:
        environment, resource = planned.target.key
        for invocation in planned.invocations:
            key = _InvocationKey(planned.deployment, environment, resource, invocation.agent)
            planned_by_key[key] = (planned.id, invocation.context)

    candidates = []
    for previous in reusable:
        if previous.key not in planned_by_key:
            continue
        target_id, context = planned_by_key[previous.key]
        if context is None:  # it can't run, and already has its final status
            continue
        # Always rerun a target that the pull request renames or relabels. The rules for its old
        # identity apply too, and `reuse_results` checks only those for the new one.
        if not context.base_identities:
            candidates.append(_Candidate(previous, target_id, context))
    return candidates


def _has_valid_verdicts(previous: InvocationState, rules: Sequence[Rule]) -> bool:
    """Return whether the invocation needs no rules, or was checked against exactly these."""
    # An error already fails the check, and rules skip targets that the pull request doesn't change.
    if previous.status is Status.ERRORED or not previous.evidence.is_affected:
        return True
    if previous.evidence.matches_target_branch:
        return True
    if previous.status is Status.UNSUPPORTED:
        return not rules
    if any(verdict.status is VerdictStatus.ERRORED for verdict in previous.verdicts):
        return False

    # Findings come from Foretell's built-in checks, and not from a policy rule.
    evaluated = [verdict.rule_digest for verdict in previous.verdicts if not verdict.is_finding]
    return evaluated == [rule.digest() for rule in rules]


async def _copy_outcome(tx: Tx, candidate: _Candidate, now: datetime) -> bool:
    """Copy the previous results and verdicts, or status. Returns False if the store refuses."""
    state = candidate.previous.state
    invocation_id = candidate.context.invocation_id
    if not state.results:
        final_status = FinalStatus.from_state(state)
        return await tx.save_final_status(invocation_id, final_status, now)
    outcome = await _read_outcome(tx, state)
    if not await tx.save_done(invocation_id, outcome, _copy_verdicts(state), now):
        return False

    applications = [
        PlannedApplication(
            resource=ApplicationResource(
                target.resource_id, target.resource_identifier, target.resource_name
            ),
            done=await _read_outcome(tx, application_state),
            cluster=target.cluster,
            verdicts=_copy_verdicts(application_state),
        )
        for target, application_state in candidate.previous.applications
    ]
    await tx.insert_applications(candidate.target_id, invocation_id, applications, now)
    return True


async def _read_outcome(tx: Tx, state: InvocationState) -> Done:
    return make_done(await tx.list_results(state.id), state.evidence, state.facts)


def _copy_verdicts(state: InvocationState) -> tuple[Verdict, ...]:
    # Overrides are stored separately, and inherited when the plan completes.
    return tuple(replace(verdict, overrides=()) for verdict in state.verdicts)


def _digest_input(context: DispatchContext) -> str:
    """Return a digest of the agent's input, without the ids that differ in every plan."""
    return digest("input1", asdict(context) | {"invocation_id": "", "plan_id": ""})
