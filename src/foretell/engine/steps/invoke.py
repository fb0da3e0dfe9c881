"""Step 3: call an agent, evaluate the policy rules on its results, and save both.

An *invocation* is one agent, such as Helm, planning one target, such as `web` on `prod-eu`. Each
run of this job is one *attempt*. An agent that waits for a remote run returns `Pending` with its
state, and the job is requeued until the agent finishes or times out.

No transaction is open during the call. If a worker dies, the agent is called again with its last
saved state. If two workers finish the same invocation, the store accepts only the first result.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from foretell.bugs import BUG_NOTICE, format_stack, name_type
from foretell.engine.agent.diffs import add_missing_diffs
from foretell.engine.agent.interface import Agent, Agents, describe_missing_agent
from foretell.engine.outcomes.baseline import add_baseline
from foretell.engine.outcomes.evaluation import EvaluatedResponse, evaluate_response
from foretell.engine.outcomes.rules import PolicyGate
from foretell.engine.outcomes.undeployed import exempt_undeployed_changes
from foretell.engine.store.interface import Store, Tx
from foretell.engine.store.planned import FinalStatus
from foretell.engine.store.queue import Job, Step
from foretell.errors import AgentRejected, AgentUnavailable, MachineFailure
from foretell.model.context import DispatchContext
from foretell.model.inventory import Policy
from foretell.model.invocation import Invocation, Status
from foretell.model.plan import InvocationId, PlanReason, PlanStatus
from foretell.model.result import Done, Pending, Unsupported, find_kind_problem
from foretell.model.rule_input import RESERVED_INPUT_KEYS
from foretell.system.clock import Clock
from foretell.system.quiet import get_log
from foretell.system.tool_log import explain_tools, report_activity
from foretell.text.wording import pluralize

_MAX_RETRY_DELAY = timedelta(seconds=60)
_MAX_BACKOFF_DOUBLINGS = 6
"""Enough to reach `_MAX_RETRY_DELAY`. An unbounded exponent would overflow `timedelta`."""


@dataclass(frozen=True, slots=True)
class Requeue:
    """The agent has no result yet, and is called again after `delay`.

    `pending` is None if the agent was unavailable. The next call then gets the same `state` again.
    """

    delay: timedelta
    message: str
    pending: Pending | None = None


AgentResponse = Done | FinalStatus | Requeue


async def invoke(
    store: Store, agents: Agents, gate: PolicyGate, clock: Clock, *, invocation_id: InvocationId
) -> None:
    """Call the agent, and save its response with the rules' verdicts and the next job."""
    async with store.begin() as tx:
        invocation = await tx.start_attempt(invocation_id, clock.now())
    if invocation is None:  # already finished, or deleted
        return

    response = await run_attempt(agents, clock, invocation)
    if isinstance(response, Requeue):
        async with store.begin() as tx:
            is_saved = await _save_requeue(tx, invocation, response)
    else:
        # Changes that are merged but not yet deployed must not count against this pull request.
        response = await exempt_undeployed_changes(agents, invocation, response)
        policies: Sequence[Policy] = ()
        if invocation.has_policies:
            async with store.begin() as tx:
                policies = await tx.list_policies(invocation.context.workspace_id)

        # Evaluate before saving: rules need the unmasked values, which are never stored (ADR 16).
        evaluation = await evaluate_response(gate, policies, invocation.context, response)
        async with store.begin() as tx:
            is_saved = await _save_evaluation(tx, invocation, evaluation, clock.now())

    if not is_saved:
        # Another job ended the invocation during the call, for example because the plan was
        # canceled. Its cleanup may have missed the objects that this call created.
        await abandon_invocation(agents, invocation)


async def _save_requeue(tx: Tx, invocation: Invocation, requeue: Requeue) -> bool:
    """Save the agent's state, and enqueue the next attempt. False if the invocation has ended."""
    if requeue.pending:
        is_saved = await tx.save_pending(invocation.id, requeue.pending)
    else:
        is_saved = await tx.save_message(invocation.id, requeue.message)
    if is_saved:
        await tx.enqueue([Job(Step.INVOKE, invocation.id, requeue.delay)])
    return is_saved


async def _save_evaluation(
    tx: Tx, invocation: Invocation, evaluation: EvaluatedResponse, now: datetime
) -> bool:
    """Save the response and verdicts, and enqueue `settle`. False if the invocation has ended."""
    if isinstance(evaluation.response, Done):
        if not await tx.save_done(invocation.id, evaluation.response, evaluation.verdicts, now):
            return False
        await tx.insert_applications(
            invocation.target_id, invocation.id, evaluation.applications, now
        )
    else:
        if not await tx.save_final_status(invocation.id, evaluation.response, now):
            return False
        await tx.insert_verdicts(invocation.id, evaluation.verdicts, now)

    await tx.enqueue([Job(Step.SETTLE, invocation.plan_id)])
    return True


async def run_attempt(agents: Agents, clock: Clock, invocation: Invocation) -> AgentResponse:
    """Call the invocation's agent once. If it raises, return an error status or a retry.

    If the plan was stopped or the deadline has passed, lets the agent clean up, and returns an
    error status.
    """
    agent = agents.find(invocation.context.agent.type)
    if agent is None:
        message = describe_missing_agent(invocation.context.agent.type, agents)
        return FinalStatus(Status.UNSUPPORTED, message=message)
    if failure := _make_status_if_stopped_or_overdue(invocation, clock.now()):
        await abandon_invocation(agents, invocation)
        return failure

    timeout = asyncio.timeout(_compute_time_left(invocation, clock).total_seconds())
    try:
        async with timeout:
            return await _call_agent(agent, clock, invocation)
    except AgentUnavailable as error:
        return _requeue_with_backoff(invocation, clock, error)
    except (AgentRejected, MachineFailure) as error:
        return FinalStatus(Status.ERRORED, error.reason, error.message)
    except Exception as error:
        if timeout.expired():
            await abandon_invocation(agents, invocation)
            return _make_timeout_status(invocation, clock.now())
        return _report_bug(agent, error)


def _report_bug(agent: Agent, error: Exception) -> FinalStatus:
    """Log the stack, and return an error status. Omit the error's text: it may contain secrets."""
    get_log().error("plan.crashed", stack_trace=format_stack(error))
    notice = BUG_NOTICE
    if not type(agent).__module__.startswith("foretell."):
        notice = f"This is a bug in the agent {agent.type}. The log has the stack trace"
    message = f"internal error ({name_type(error)}). {notice}"
    return FinalStatus(Status.ERRORED, PlanReason.INTERNAL, message)


async def abandon_invocation(agents: Agents, invocation: Invocation) -> None:
    """Let the agent delete the objects that the invocation left on other systems.

    Ignores errors, even those of a broken plug-in: the sweep removes the rest later.
    """
    if agent := agents.find(invocation.context.agent.type):
        with suppress(Exception):
            await agent.abandon(_make_attempt_context(invocation), invocation.state)


def _make_attempt_context(invocation: Invocation) -> DispatchContext:
    return replace(invocation.context, attempt=invocation.attempts)


def _make_status_if_stopped_or_overdue(invocation: Invocation, now: datetime) -> FinalStatus | None:
    if invocation.plan_status is not PlanStatus.COMPUTING:
        reason = invocation.plan_reason or PlanReason.CANCELED
        # The API spells this reason "cancelled", but messages use American spelling.
        verb = "canceled" if reason == PlanReason.CANCELED else reason
        return FinalStatus(Status.ERRORED, reason, f"the plan was {verb} before the agent finished")
    if now >= invocation.compute_deadline(now):
        # Don't count this attempt in the message, because it doesn't call the agent.
        return _make_timeout_status(replace(invocation, attempts=invocation.attempts - 1), now)
    return None


def _make_timeout_status(invocation: Invocation, now: datetime) -> FinalStatus:
    agent_deadline = (invocation.started_at or now) + invocation.timeout
    if invocation.compute_deadline(now) < agent_deadline:
        when = "at the plan's deadline"
    else:
        when = f"after {int(invocation.timeout.total_seconds())} s"

    attempts = pluralize(invocation.attempts, "attempt")
    last_error = f". Last error: {invocation.message}" if invocation.message else ""
    return FinalStatus(Status.ERRORED, "timeout", f"timed out {when} ({attempts}){last_error}")


async def _call_agent(agent: Agent, clock: Clock, invocation: Invocation) -> AgentResponse:
    context = _make_attempt_context(invocation)
    identifier = str(context.side.resource.get("identifier"))
    with explain_tools(f"target {identifier}"), report_activity(identifier):
        outcome: object = await agent.plan(context, invocation.state)

    match outcome:
        case Pending():
            delay = min(outcome.after, _compute_time_left(invocation, clock))
            return Requeue(delay, outcome.message, outcome)
        case Unsupported():
            return FinalStatus(Status.UNSUPPORTED, message=outcome.message)
        case Done():
            for done in (outcome, *outcome.applications.values()):
                if problem := find_kind_problem(done.results, RESERVED_INPUT_KEYS):
                    return FinalStatus(Status.ERRORED, AgentRejected.reason, problem)
            return add_baseline(await add_missing_diffs(outcome), context, agent)
        case _:  # a third-party agent can return anything
            raise TypeError


def _requeue_with_backoff(invocation: Invocation, clock: Clock, error: AgentUnavailable) -> Requeue:
    """Back off for 1 s, 2 s, 4 s … 60 s, unless the error has a `retry_after`."""
    doublings = min(invocation.failures, _MAX_BACKOFF_DOUBLINGS)
    backoff = min(timedelta(seconds=2**doublings), _MAX_RETRY_DELAY)
    delay = min(error.retry_after or backoff, _compute_time_left(invocation, clock))
    return Requeue(delay, error.message)


def _compute_time_left(invocation: Invocation, clock: Clock) -> timedelta:
    now = clock.now()
    return max(invocation.compute_deadline(now) - now, timedelta(0))
