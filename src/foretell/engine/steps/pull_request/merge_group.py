"""Find the pull requests of a merge group.

GitHub's merge queue stacks one commit for each pull request on the target branch. Each of these
commits is a *merge group*, which needs its own check:

    main ── group of #7 ── group of #9 (contains #7 and #9)

The event names only the last pull request, so the others are found by following the parents.
"""

from dataclasses import replace

import structlog

from foretell.engine.steps.pull_request.services import PullRequestServices, fetch_pull_request
from foretell.engine.store.interface import Tx
from foretell.engine.store.pull_requests import Forge, PullRequestState
from foretell.errors import Forbidden, NotFound
from foretell.model.pull_request import MergeGroupEvent

_log = structlog.get_logger()


async def find_members(
    services: PullRequestServices, tx: Tx, event: MergeGroupEvent
) -> list[PullRequestState] | None:
    """Return the current state of each pull request in a group, or None if one is unknown."""
    if services.forge is None:
        return None
    try:
        numbers = await _list_numbers(services.forge, event)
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
        stored = await tx.get_pull_request_state(pull_request.key) or PullRequestState(pull_request)
        members.append(replace(stored, pull_request=pull_request))
    return members


async def _list_numbers(forge: Forge, event: MergeGroupEvent) -> list[int] | None:
    group = event.group
    # Read the queue first: an entry that is merged in between is then part of the target branch.
    queue = dict(await forge.list_merge_queue(group.owner, group.repo, group.base))
    branch = await forge.compare_with_branch(group.owner, group.repo, group.base, group.sha)
    if branch is None:
        return None

    numbers = [group.number]
    parent = event.parent_sha
    while branch.merge_base not in (parent, group.sha):
        entry = queue.pop(parent, None)
        if entry is None:
            return None
        numbers.append(entry.number)
        parent = entry.parent_sha
    return numbers
