"""Call an agent, and let it clean up.

Each call of an agent is one *attempt*. An agent that waits for a remote run returns `Pending` with
its state, and is called again until it finishes or times out.

An invocation can create objects on other systems, such as a temporary Argo CD Application.
*Leftovers* are those that it failed to delete, as after a crash.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime, timedelta

from foretell.bugs import BUG_NOTICE, format_stack, name_type
from foretell.engine.agent.diffs import add_missing_diffs
from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import Agent, Agents, describe_missing_agent
from foretell.engine.outcomes.baseline import add_baseline
from foretell.engine.planned import FinalStatus
from foretell.errors import AgentRejected, AgentUnavailable, ForetellError, MachineFailure
from foretell.frozen import Frozen, replace
from foretell.inventory.secrets import SecretResolver
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import AgentSpec
from foretell.model.invocation import Invocation, Leftovers, Status
from foretell.model.plan import InvocationId, PlanReason, PlanStatus
from foretell.model.results.result import Done, Outcome, Pending, Unsupported, find_kind_problem
from foretell.model.rule_input import RESERVED_INPUT_KEYS
from foretell.model.status.state import TEMPORARY_REASONS
from foretell.system.cache_entries import check_entries_once
from foretell.system.clock import Clock
from foretell.system.quiet import get_log
from foretell.system.tool_log import explain_tools, report_activity
from foretell.text.wording import pluralize

_MAX_RETRY_DELAY = timedelta(seconds=60)
_MAX_BACKOFF_DOUBLINGS = 6
"""Enough to reach `_MAX_RETRY_DELAY`. An unbounded exponent would overflow `timedelta`."""
_PLAN_ENDINGS = {
    PlanReason.SUPERSEDED: "was superseded",
    PlanReason.CANCELED: "was canceled",
    PlanReason.DEADLINE: "missed its deadline",
    PlanReason.INTERNAL: "failed",
}
DEFAULT_PLAN_TTL = timedelta(minutes=10)
"""The default age at which a plan's leftovers, such as temporary Applications, are deleted."""


class Requeue(Frozen):
    """The agent has no result yet, and is called again after `delay`.

    `pending` is None if the agent was unavailable. The next call then gets the same `state` again.
    """

    delay: timedelta
    message: str
    pending: Pending | None = None


AgentResponse = Done | FinalStatus | Requeue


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

    context = _make_attempt_context(invocation)
    identifier = str(context.side.resource.get("identifier"))
    timeout = asyncio.timeout(_compute_time_left(invocation, clock).total_seconds())
    try:
        async with timeout:
            with (
                explain_tools(f"target {identifier}"),
                report_activity(identifier),
                check_entries_once(invocation.plan_id),
            ):
                outcome = await agent.plan_masked(context, invocation.state)
            return await _make_response(outcome, agent, clock, invocation)
    except AgentUnavailable as error:
        return _requeue_with_backoff(invocation, clock, error)
    except (AgentRejected, MachineFailure) as error:
        return FinalStatus(
            Status.ERRORED,
            error.reason,
            error.message,
            error.run_url,
            changed_files=error.changed_files,
        )
    except Exception as error:
        if timeout.expired():
            await abandon_invocation(agents, invocation)
            return _make_timeout_status(invocation, clock.now())
        return _report_bug(agent, error)


def describe_temporary_failure(response: AgentResponse) -> str | None:
    """Return the outage that has kept an agent from its full result, if there was one."""
    if isinstance(response, Requeue):
        return None if response.pending else response.message
    if isinstance(response, FinalStatus) and response.reason in TEMPORARY_REASONS:
        return response.message
    return response.outage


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
        with suppress(Exception), mask_errors():
            await agent.abandon(_make_attempt_context(invocation), invocation.state)


def _make_attempt_context(invocation: Invocation) -> DispatchContext:
    return replace(invocation.context, attempt=invocation.attempts)


def _make_status_if_stopped_or_overdue(invocation: Invocation, now: datetime) -> FinalStatus | None:
    if invocation.plan_status is not PlanStatus.COMPUTING:
        reason = invocation.plan_reason or PlanReason.CANCELED
        message = f"the plan {_PLAN_ENDINGS[reason]} before the agent finished"
        return FinalStatus(Status.ERRORED, reason, message)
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


async def _make_response(
    outcome: Outcome, agent: Agent, clock: Clock, invocation: Invocation
) -> AgentResponse:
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
            return add_baseline(await add_missing_diffs(outcome), invocation.context, agent)


def _requeue_with_backoff(invocation: Invocation, clock: Clock, error: AgentUnavailable) -> Requeue:
    """Back off for 1 s, 2 s, 4 s … 60 s, unless the error has a `retry_after`."""
    doublings = min(invocation.failures, _MAX_BACKOFF_DOUBLINGS)
    backoff = min(timedelta(seconds=2**doublings), _MAX_RETRY_DELAY)
    delay = min(error.retry_after or backoff, _compute_time_left(invocation, clock))
    return Requeue(delay, error.message)


def _compute_time_left(invocation: Invocation, clock: Clock) -> timedelta:
    now = clock.now()
    return max(invocation.compute_deadline(now) - now, timedelta(0))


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
