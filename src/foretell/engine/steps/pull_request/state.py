"""Update the stored state of a pull request with GitHub's events.

Events arrive in any order, so their times and heads are compared to find the newest state.
"""

from dataclasses import dataclass, replace

import structlog

from foretell.engine.steps.pull_request.services import (
    PullRequestServices,
    add_reaction,
    fetch_pull_request,
    has_write_access,
    is_trigger_label,
)
from foretell.engine.store.pull_requests import PullRequestState, Reaction
from foretell.model.pull_request import Forks, PlanComment, PullRequestEvent

_log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class PullRequestUpdate:
    """The state after some events, and the authorized comments that request plans."""

    state: PullRequestState | None
    comments: tuple[PlanComment, ...] = ()


async def apply_event(
    services: PullRequestServices, update: PullRequestUpdate, event: PullRequestEvent | PlanComment
) -> PullRequestUpdate:
    """Return `update` with a pull request event or a comment applied to it."""
    match event:
        case PullRequestEvent():
            state = await _apply_pull_request_event(services, update.state, event)
            return replace(update, state=state)
        case PlanComment():
            return await _apply_comment(services, update, event)


async def _apply_pull_request_event(
    services: PullRequestServices, state: PullRequestState | None, event: PullRequestEvent
) -> PullRequestState:
    """Return the state after the event. Ignore an old event; ask GitHub if its order is unclear."""
    is_event_newer = True if state is None else is_newer(state, event)
    if state is None or is_event_newer:
        return await _authorize_fork_by_label(services, update_state(state, event), event)
    if is_event_newer is False:
        return state
    pull = event.pull_request
    fetched = await fetch_pull_request(services, pull.owner, pull.repo, pull.number)
    if fetched:
        return update_state(state, PullRequestEvent(fetched))
    return update_state_if_open(state, event)


async def _authorize_fork_by_label(
    services: PullRequestServices, state: PullRequestState, event: PullRequestEvent
) -> PullRequestState:
    """Allow a plan of a fork's head if somebody with write access added a trigger label."""
    pull, filters = event.pull_request, services.filters
    is_trigger = (
        pull.is_fork
        and filters.forks is Forks.ON_REQUEST
        and is_trigger_label(filters, event.label)
    )
    if not is_trigger or not await has_write_access(services, pull.owner, pull.repo, event.sender):
        return state
    return replace(state, requested_sha=pull.sha)


async def _apply_comment(
    services: PullRequestServices, update: PullRequestUpdate, comment: PlanComment
) -> PullRequestUpdate:
    """Record the comment and authorize the plan it requests, if its author has write access.

    A comment with invalid options only gets a "confused" reaction.
    """
    if not await has_write_access(services, comment.owner, comment.repo, comment.author):
        _log.info("comment.ignored", comment=comment.comment_id)
        return update
    if not comment.has_valid_options:
        await add_reaction(services, comment, Reaction.CONFUSED)
        return update
    state = await _authorize_commented_commit(services, update.state, comment)
    return PullRequestUpdate(state, (*update.comments, comment)) if state else update


async def _authorize_commented_commit(
    services: PullRequestServices, state: PullRequestState | None, comment: PlanComment
) -> PullRequestState | None:
    """Refresh the state from GitHub, and authorize a plan of the commit that the commenter saw.

    That isn't always the head: a push can follow the comment.
    """
    fetched = await fetch_pull_request(services, comment.owner, comment.repo, comment.number)
    known_state = state or (PullRequestState(fetched) if fetched else None)
    seen_sha = _find_commit_seen_by_commenter(known_state, comment) if known_state else ""
    if fetched and (state is None or fetched.updated_at >= state.pull_request.updated_at):
        state = update_state(state, PullRequestEvent(fetched))
    return replace(state, requested_sha=seen_sha) if state else None


def _find_commit_seen_by_commenter(state: PullRequestState, comment: PlanComment) -> str:
    """Return the head commit if it's older than the comment, else the last authorized commit.

    The author of a fork can push right after a maintainer's comment, and the push event can arrive
    before the comment event. The comment must not authorize that commit.
    """
    updated_at = state.pull_request.updated_at
    # Timestamps are in whole seconds. If there was a push (`state.before` is set) and the times are
    # equal, assume that the push came after the comment.
    head_predates_comment = (
        updated_at < comment.created_at if state.before else updated_at <= comment.created_at
    )
    return state.pull_request.sha if head_predates_comment else state.requested_sha


def is_newer(state: PullRequestState, event: PullRequestEvent) -> bool | None:
    """Return whether an event is newer than the state; None if that is unknown.

    GitHub's timestamps have a resolution of one second. If they're equal, the order follows from
    `before`, the commit that each push replaced.
    """
    stored, received = state.pull_request, event.pull_request
    if received.updated_at != stored.updated_at:
        return received.updated_at > stored.updated_at
    if received == stored:
        return True
    event_follows_state = bool(event.before) and event.before == stored.sha
    event_precedes_state = bool(state.before) and state.before == received.sha
    # Both are true if the branch was pushed and reset within one second.
    return event_follows_state if event_follows_state != event_precedes_state else None


def update_state(state: PullRequestState | None, event: PullRequestEvent) -> PullRequestState:
    """Return the state after a newer event."""
    received = event.pull_request
    if state is None:
        return PullRequestState(received, event.before)
    stored = state.pull_request
    previous_sha = event.before if received.sha != stored.sha else state.before
    # Plan again after any change, even if a later event undoes it. The changed files may have been
    # listed in between, and then belong to another head or base branch.
    is_same_change = (received.sha, received.base) == (stored.sha, stored.base)
    planned_sha = state.planned_sha if is_same_change else ""
    return replace(state, pull_request=received, before=previous_sha, planned_sha=planned_sha)


def update_state_if_open(state: PullRequestState, event: PullRequestEvent) -> PullRequestState:
    """Apply an event that may be outdated. Ignore it if the pull request is closed."""
    return update_state(state, event) if state.pull_request.is_open else state
