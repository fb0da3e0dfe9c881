"""Step 3: call one job agent for one target, repeatedly until it answers or times out."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from foretell.domain.context import DispatchContext
from foretell.domain.errors import AgentRejected, AgentUnavailable
from foretell.domain.plan import InvocationId, PlanReason, PlanStatus
from foretell.domain.result import Done, Invocation, Pending, Status, Unsupported, find_kind_problem
from foretell.domain.verdict import RESERVED_INPUT_KEYS
from foretell.engine.plan_secrets import derive_plan_key, replace_secrets
from foretell.ports import Agent, Agents, Clock, Job, Settled, Step, Store

_MAX_RETRY_DELAY = timedelta(seconds=60)


@dataclass(frozen=True, slots=True)
class AskAgain:
    """The agent has no result yet: ask again after `after`.

    `pending` is the agent's answer. If it's None, the agent was unavailable, and the state of the
    invocation stays as it is.
    """

    after: timedelta
    message: str
    pending: Pending | None = None


Answer = Done | Settled | AskAgain


async def invoke(
    store: Store, agents: Agents, clock: Clock, key: bytes, invocation_id: InvocationId
) -> None:
    """Ask the agent and save its answer together with the job that follows.

    `key` is the installation's key.
    """
    async with store.begin() as tx:
        invocation = await tx.start_attempt(invocation_id, clock.now())
    if invocation is None:
        return
    answer = await ask_agent(agents, clock, invocation)
    fingerprints = b""
    if isinstance(answer, Done):
        plan_key = derive_plan_key(key, invocation.plan_id)
        answer, fingerprints = await replace_secrets(answer, plan_key)
    if not await _save_answer(store, clock, invocation, answer, fingerprints):
        # The plan was stopped during the call, so this call has to clean up.
        await abandon_invocation(agents, invocation)


async def _save_answer(
    store: Store, clock: Clock, invocation: Invocation, answer: Answer, fingerprints: bytes
) -> bool:
    """Save the answer and enqueue the next job. Returns False if the invocation is settled."""
    next_job = Job(Step.SETTLE, invocation.plan_id)
    async with store.begin() as tx:
        match answer:
            case AskAgain(pending=Pending() as pending):
                saved = await tx.save_pending(invocation.id, pending)
                next_job = Job(Step.INVOKE, invocation.id, answer.after)
            case AskAgain():
                saved = await tx.save_message(invocation.id, answer.message)
                next_job = Job(Step.INVOKE, invocation.id, answer.after)
            case Done():
                needs_validation = needs_rules(invocation, answer)
                saved = await tx.save_done(
                    invocation, answer, clock.now(), settled=not needs_validation
                )
                if saved and fingerprints:
                    await tx.save_fingerprints(invocation, fingerprints)
                if needs_validation:
                    next_job = Job(Step.VALIDATE, invocation.id)
            case Settled():
                saved = await tx.save_settled(invocation.id, answer, clock.now())
        if saved:
            await tx.enqueue([next_job])
    return saved


def needs_rules(invocation: Invocation, done: Done) -> bool:
    """Return whether policy rules must be evaluated before the invocation is settled."""
    return invocation.has_policies and not done.failure


async def ask_agent(agents: Agents, clock: Clock, invocation: Invocation) -> Answer:
    """Call the invocation's agent once. Its exceptions are converted to answers.

    Abandons the invocation if its plan was stopped or its deadline has passed.
    """
    agent = agents.find(invocation.context.agent.type)
    if agent is None:
        installed = ", ".join(agents.list_types()) or "none"
        message = (
            f"no agent of type {invocation.context.agent.type!r} is installed. Change the job "
            f"agent's `type`, or install its plug-in. Installed: {installed}"
        )
        return Settled(Status.UNSUPPORTED, "", message)
    if ended := _fail_if_stopped_or_overdue(invocation, clock.now()):
        await abandon_invocation(agents, invocation)
        return ended
    deadline = asyncio.timeout(_compute_time_left(invocation, clock).total_seconds())
    try:
        async with deadline:
            return await _call_agent(agent, clock, invocation)
    except AgentUnavailable as error:
        return _schedule_retry(invocation, clock, error)
    except AgentRejected as error:
        return Settled(Status.ERRORED, error.reason, error.message)
    except Exception as error:
        if deadline.expired():
            await abandon_invocation(agents, invocation)
            return _make_timeout_status(invocation)
        # Report only the type, because the error's text may contain secrets.
        message = f"the agent failed with {type(error).__name__}, which is a bug in the agent"
        return Settled(Status.ERRORED, "internal", message)


async def abandon_invocation(agents: Agents, invocation: Invocation) -> None:
    """Let the agent delete the objects that the invocation left on other systems.

    Ignores errors, even those of a broken plug-in: the sweep removes the rest later.
    """
    if agent := agents.find(invocation.context.agent.type):
        with suppress(Exception):
            await agent.abandon(_make_attempt_context(invocation), invocation.state)


def _make_attempt_context(invocation: Invocation) -> DispatchContext:
    return replace(invocation.context, attempt=invocation.attempts)


def _fail_if_stopped_or_overdue(invocation: Invocation, now: datetime) -> Settled | None:
    """Return an errored status if the plan was stopped or the deadline has passed, else None."""
    if invocation.plan_status is not PlanStatus.COMPUTING:
        reason = invocation.plan_reason or PlanReason.CANCELED
        verb = "canceled" if reason == PlanReason.CANCELED else reason
        return Settled(Status.ERRORED, reason, f"the plan was {verb} before the agent answered")
    if now >= invocation.compute_deadline(now):
        # This attempt is counted already, but the agent isn't asked.
        return _make_timeout_status(replace(invocation, attempts=invocation.attempts - 1))
    return None


def _make_timeout_status(invocation: Invocation) -> Settled:
    seconds = int(invocation.timeout.total_seconds())
    attempts = f"{invocation.attempts} attempt{'' if invocation.attempts == 1 else 's'}"
    last_error = f". Last error: {invocation.message}" if invocation.message else ""
    return Settled(
        Status.ERRORED, "timeout", f"timed out after {seconds} s ({attempts}){last_error}"
    )


async def _call_agent(agent: Agent, clock: Clock, invocation: Invocation) -> Answer:
    """Call `agent.plan`, and return its results, a final status, or when to poll again."""
    outcome: object = await agent.plan(_make_attempt_context(invocation), invocation.state)
    match outcome:
        case Pending():
            after = min(outcome.after, _compute_time_left(invocation, clock))
            return AskAgain(after, outcome.message, outcome)
        case Unsupported():
            return Settled(Status.UNSUPPORTED, "", outcome.message)
        case Done():
            if problem := find_kind_problem(outcome.results, RESERVED_INPUT_KEYS):
                return Settled(Status.ERRORED, "rejected", problem)
            return outcome
        case _:  # a plug-in's author may not use a type checker
            raise TypeError


def _schedule_retry(invocation: Invocation, clock: Clock, error: AgentUnavailable) -> AskAgain:
    """Back off for 1 s, 2 s, 4 s … 60 s, or for as long as the other system asks."""
    delay = min(timedelta(seconds=2 ** min(invocation.attempts - 1, 6)), _MAX_RETRY_DELAY)
    after = min(error.retry_after or delay, _compute_time_left(invocation, clock))
    return AskAgain(after, error.message)


def _compute_time_left(invocation: Invocation, clock: Clock) -> timedelta:
    now = clock.now()
    return max(invocation.compute_deadline(now) - now, timedelta(0))
