"""Plan the commits of a merge queue.

GitHub's merge queue stacks one commit for each pull request on the target branch. Each of these
commits is a *merge group*, which needs its own check:

    main ── group of #7 ── group of #9 (contains #7 and #9)

A group is represented as a `PullRequest` with `is_merge_group` set. Its plan runs code from all
of its pull requests, so each must pass the fork filter. If one can't be identified, it may be from
a fork, and the group isn't planned.
"""

import structlog

from foretell.errors import Forbidden, NotFound
from foretell.forges.github.forge import Forge
from foretell.frozen import replace
from foretell.model.pull_request import MergeGroupEvent
from foretell.server.steps.pull_request.changed_files import (
    fetch_changed_files,
    select_changed_deployments,
)
from foretell.server.steps.pull_request.filters import explain_why_group_not_planned
from foretell.server.steps.pull_request.notices import save_state, start_check
from foretell.server.steps.pull_request.services import (
    PullRequestServices,
    fetch_pull_request,
    find_deployments,
)
from foretell.server.steps.pull_request.stopping import close_plans
from foretell.server.steps.pull_request.submission import (
    PlanToSubmit,
    build_plan_request,
    log_plans,
    submit_for_head,
)
from foretell.server.store.postgres import Tx
from foretell.server.store.pull_requests import PullRequestState

_log = structlog.get_logger()


async def update_merge_group(
    services: PullRequestServices, tx: Tx, event: MergeGroupEvent, delivery_id: str
) -> None:
    """Plan a new merge group, or stop the plans of a destroyed one."""
    group = event.group
    if group.is_open:
        state = await _plan_group(services, tx, event, delivery_id)
    else:
        state = PullRequestState(group)
        await close_plans(services, tx, group)
    await save_state(services, tx, state)


async def _plan_group(
    services: PullRequestServices, tx: Tx, event: MergeGroupEvent, delivery_id: str
) -> PullRequestState:
    """Plan the affected applications and Terraform modules, and return the state to save."""
    group = event.group
    deployments = await find_deployments(services, tx, group)
    files = await fetch_changed_files(services, group, deployments)
    affected = select_changed_deployments(services.filters, deployments, files)

    plans = []
    refusal = None
    if affected:
        members = await _find_members(services, tx, event)
        refusal = explain_why_group_not_planned(services.filters, members)
        if members and refusal is None:
            queued = [member.pull_request for member in members]
            request = await build_plan_request(services, group, deployments, queued)
            for workspace_id, deployment in affected:
                plans.append(PlanToSubmit(workspace_id, deployment.id, request))

    log_plans(group, deployments, plans)
    state = PullRequestState(group)
    submitted = await submit_for_head(services, tx, state, plans, delivery_id=delivery_id)
    return start_check(state, deployments, submitted=submitted, refusal=refusal)


async def _find_members(
    services: PullRequestServices, tx: Tx, event: MergeGroupEvent
) -> list[PullRequestState] | None:
    """Return the current state of each pull request in a group, or None if one is unknown."""
    if services.forge is None:
        return None
    try:
        numbers = await _list_member_numbers(services.forge, event)
    except (Forbidden, NotFound) as error:
        _log.warning("forge.forbidden", error=error.message)
        return None
    if numbers is None:
        return None

    group = event.group
    members = []
    for number in numbers:
        pull_request = await fetch_pull_request(services, group.owner, group.repo, number)
        if pull_request is None:
            return None
        # Only the stored state records which commit of a fork a maintainer has authorized.
        stored = await tx.get_pull_request_state(pull_request.key) or PullRequestState(pull_request)
        members.append(replace(stored, pull_request=pull_request))
    return members


async def _list_member_numbers(forge: Forge, event: MergeGroupEvent) -> list[int] | None:
    """Return the numbers of a group's pull requests, or None if one of its commits is unknown.

    The event names only the last pull request, so follow the parents back to the target branch.
    """
    group = event.group
    # Read the queue first: an entry that is merged in between is then part of the target branch.
    queue = dict(await forge.list_merge_queue(group.owner, group.repo, group.base))
    branch = await forge.compare_with_branch(group.owner, group.repo, group.base, group.sha)
    if branch is None:
        return None

    numbers = [group.number]
    parent = event.parent_sha
    # The merge base is the group's own commit if the group has been merged already.
    while branch.merge_base not in (parent, group.sha):
        entry = queue.pop(parent, None)
        if entry is None:
            return None
        numbers.append(entry.number)
        parent = entry.parent_sha
    return numbers
