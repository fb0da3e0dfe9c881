"""Poll a run until it ends, and cancel it when it takes too long.

Each call to `follow_run` polls once. Three timeouts apply: `queueTimeout` until the run starts to
plan, `runTimeout` from then on, and `DECISION_TIMEOUT` while it's paused for a person's decision.
"""

from datetime import timedelta
from typing import Final, assert_never

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.model.results.result import Done, Outcome, Pending
from foretell.terraform.cloud.client import CloudClient
from foretell.terraform.cloud.invocation import CloudInvocation
from foretell.terraform.cloud.progress import (
    POLLS_AT_MAX_DELAY,
    Progress,
    choose_poll_delay,
    compute_time_since,
)
from foretell.terraform.cloud.read_plan import make_run_url, read_errored_run, read_plan
from foretell.terraform.cloud.run import Run, Stage
from foretell.text.durations import format_duration

_CANCEL_COMMENT: Final = "Foretell no longer needs this plan"
_MAX_CANCEL_ATTEMPTS: Final = 3
DECISION_TIMEOUT: Final = timedelta(minutes=2)
"""How long to wait for a person to resume a paused run, before it's canceled."""


async def follow_run(invocation: CloudInvocation, progress: Progress) -> Outcome:
    """Poll the run once, and return its plan, Pending or an error."""
    run = await _read_run(invocation, progress.run)
    try:
        return await _handle_stage(invocation, progress, run)
    except AgentRejected as error:
        error.run_url = make_run_url(invocation, run)
        raise


async def _handle_stage(invocation: CloudInvocation, progress: Progress, run: Run) -> Outcome:
    match run.stage:
        case Stage.QUEUED | Stage.PLANNING:
            return await _schedule_poll(invocation, progress, run)
        case Stage.AWAITING_DECISION:
            return await _wait_for_decision(invocation, progress, await _load_plan(invocation, run))
        case Stage.FINISHED | Stage.SOFT_FAILED:
            return await read_plan(invocation, progress, run)
        case Stage.ERRORED:
            return await read_errored_run(invocation, progress, await _load_plan(invocation, run))
        case Stage.CANCELED:
            message = f"run {run.id} was canceled in HCP Terraform ({run.status})"
            raise AgentRejected(message, reason="cancelled")
        case Stage.NOT_PLAN_ONLY:
            note = describe_cancellation(canceled=await cancel_run(invocation.client, run.id))
            raise AgentRejected(f"run {run.id} should only plan, but is {run.status}. {note}")
        case _:
            assert_never(run.stage)


async def _read_run(invocation: CloudInvocation, run_id: str) -> Run:
    """Fetch the run, and release its queue slot if it has left the queue."""
    run = await invocation.client.get_run(run_id)
    if run is None:
        raise AgentRejected(
            f"run {run_id} was deleted, or the token lost its permission to read it"
        )
    if run.stage is not Stage.QUEUED:
        invocation.run_queue.release_slot(invocation.id)
    return run


async def _load_plan(invocation: CloudInvocation, run: Run) -> Run:
    """Return the run with its plan. Fetch the plan if the run's response didn't include it."""
    if run.plan is None or run.plan.is_loaded:
        return run
    return replace(run, plan=await invocation.client.get_plan(run.plan.id))


async def _schedule_poll(invocation: CloudInvocation, progress: Progress, run: Run) -> Pending:
    """Return Pending until the next poll. On timeout, cancel the run and raise AgentRejected."""
    now = invocation.clock.now()
    if run.stage is Stage.PLANNING and not progress.left_queue_at:
        progress = replace(progress, left_queue_at=now.isoformat(), polls=0)

    # Once a run has planned, `runTimeout` applies even if it's queued again.
    queued = not progress.left_queue_at
    if queued:
        timeout = invocation.config.queue_timeout
        remaining = timeout - compute_time_since(progress.queued_at, now)
    else:
        timeout = invocation.config.run_timeout
        remaining = timeout - compute_time_since(progress.left_queue_at, now)

    if remaining <= timedelta(0):
        canceled = await cancel_run(invocation.client, run.id)
        message = _format_timeout_message(run, timeout, queued=queued, canceled=canceled)
        raise AgentRejected(message, reason="timeout")

    delay = min(choose_poll_delay(progress.polls, queued=queued), remaining)
    progress = replace(progress, polls=progress.polls + 1, status=run.status)
    position = f", number {run.queue_position} in the queue" if run.queue_position else ""
    return invocation.make_pending(progress, delay, f"run {run.id} is {run.status}{position}")


def _format_timeout_message(run: Run, timeout: timedelta, *, queued: bool, canceled: bool) -> str:
    waited = format_duration(timeout)
    note = describe_cancellation(canceled=canceled)
    if queued:
        return (
            f"run {run.id} was queued for longer than queueTimeout ({waited}) and is still "
            f"{run.status}. {note}"
        )
    return f"run {run.id} took longer than runTimeout ({waited}) and is still {run.status}. {note}"


async def _wait_for_decision(invocation: CloudInvocation, progress: Progress, run: Run) -> Outcome:
    """Wait for a person to resume a paused run, for example by overriding a policy check.

    On timeout, cancel the run. If it had already finished planning, still return the plan.
    """
    now = invocation.clock.now()
    progress = replace(progress, undecided_at=progress.undecided_at or now.isoformat())
    if compute_time_since(progress.undecided_at, now) < DECISION_TIMEOUT:
        delay = choose_poll_delay(POLLS_AT_MAX_DELAY, queued=True)
        return invocation.make_pending(progress, delay, f"run {run.id} is {run.status}")

    if run.plan is None or run.plan.status != "finished":
        note = describe_cancellation(canceled=await cancel_run(invocation.client, run.id))
        raise AgentRejected(
            f"run {run.id} can't plan until a person resumes it ({run.status}). {note}"
        )

    outcome = await read_plan(invocation, progress, run, note="a policy check waits for a decision")
    if isinstance(outcome, Done):  # Otherwise, the next call still needs the run.
        await cancel_run(invocation.client, run.id)
    return outcome


async def cancel_run(client: CloudClient, run_id: str, *, force: bool = False) -> bool:
    """Cancel or discard a run. Return whether it has ended or will end.

    A deleted run counts as ended. With `force`, a run that ignored the cancellation is
    force-canceled once HCP Terraform allows that.
    """
    for _ in range(_MAX_CANCEL_ATTEMPTS):
        run = await client.get_run(run_id)
        if run is None or run.has_ended:
            return True
        if run.is_canceling and not run.force_cancelable:
            return True

        # The server refuses an action if the run's status has just changed. Then read it again.
        for action in _choose_cancel_actions(run, force=force):
            if await client.post_run_action(run_id, action, _CANCEL_COMMENT):
                return True
    return False


def _choose_cancel_actions(run: Run, *, force: bool) -> tuple[str, ...]:
    """Return the API actions that can stop the run, in the order to try them."""
    if run.force_cancelable:
        return ("force-cancel",) if force else ()
    if run.discardable and not run.cancelable:
        return ("discard",)
    return ("cancel", "discard")


def describe_cancellation(*, canceled: bool) -> str:
    """Return a sentence for error messages that says whether the run was canceled."""
    return "It was canceled" if canceled else "It could not be canceled"
