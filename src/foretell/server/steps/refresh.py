"""Wait for a burst of changes to end, and then send each open pull request an event about it.

The event takes the same path as GitHub's, so it can't race with a push or a closing. See
`server/plans/outdated.py` for the whole life of a refresh.
"""

from datetime import timedelta

from foretell.model.plan import WorkspaceId
from foretell.model.pull_request import InputsChanged
from foretell.server.plans.outdated import QUIET_PERIOD, notify_pull_request
from foretell.server.store.postgres import Store
from foretell.server.store.queue import Job, Step
from foretell.system.clock import Clock

_MAX_WAIT = timedelta(minutes=10)
"""A deployment that never stops changing is still refreshed this often."""


async def refresh(store: Store, clock: Clock, workspace_id: WorkspaceId) -> None:
    """Announce the deployments that have stopped changing, and run again for the others."""
    now = clock.now()
    async with store.begin() as tx:
        await tx.lock_workspace(workspace_id)
        deployment_ids = await tx.take_changed_deployments(
            workspace_id, quiet_since=now - QUIET_PERIOD, waiting_since=now - _MAX_WAIT
        )
        if await tx.has_changed_deployments(workspace_id):
            await tx.enqueue([Job(Step.REFRESH, workspace_id, after=QUIET_PERIOD / 4)])
        if not deployment_ids:
            return

        event = InputsChanged(tuple(deployment_ids))
        for pr_key in await tx.list_pull_requests_to_refresh(workspace_id):
            await notify_pull_request(tx, pr_key, event, now=now)
