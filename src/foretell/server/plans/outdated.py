"""Mark plans as outdated after a record, the inventory or a policy has changed.

The webhook's plans of open pull requests are then repeated. Such a plan is a *refresh*:

    this module                       marks the plans, in the transaction of the change
    steps/refresh.py                  waits for further changes, and notifies the pull requests
    steps/pull_request/refresh.py     submits the refreshes
    retry.py                          copies Terraform's results instead of running it
    completion.py                     replaces the previous plan, which has counted until then
    outages.py                        schedules another refresh instead, after a temporary failure
"""

from collections.abc import Collection, Sequence
from datetime import datetime, timedelta

from foretell.model.inputs.target import TargetIds
from foretell.model.plan import DeploymentId, Plan, WorkspaceId, make_supersede_key
from foretell.model.pull_request import InputsChanged
from foretell.server.store.postgres import Tx
from foretell.server.store.pull_requests import Delivery
from foretell.server.store.queue import Job, Step
from foretell.system.ids import new_id

QUIET_PERIOD = timedelta(seconds=10)
"""How long a deployment must stay unchanged before its pull requests are refreshed."""


async def mark_outdated(
    tx: Tx,
    workspace_id: WorkspaceId,
    deployment_ids: Collection[DeploymentId],
    *,
    now: datetime,
    targets: Collection[TargetIds] | None = None,
) -> None:
    """Mark the plans of the deployments, or only those that have one of `targets`.

    The transaction must have called `lock_workspace` before it made the change.
    """
    plans = await tx.mark_outdated(workspace_id, deployment_ids, targets, now)
    # A requested plan isn't repeated, so its comment must show that it's outdated.
    reports = [
        Job(Step.REPORT, plan.id)
        for plan in plans
        if plan.request.github and not plan.request.is_from_webhook
    ]
    await tx.enqueue([Job(Step.REFRESH, workspace_id, after=QUIET_PERIOD), *reports])


async def notify_pull_request(
    tx: Tx, pr_key: str, event: InputsChanged, *, now: datetime, delay: timedelta = timedelta(0)
) -> None:
    """Queue the server's own event, behind those from GitHub."""
    id = new_id()
    await tx.insert_delivery(
        Delivery(id=id, digest=id, pr_or_commit=pr_key, event=event, received_at=now)
    )
    await tx.enqueue([Job(Step.PULL_REQUEST, pr_key, delay)])


async def lock_refreshed_plans(tx: Tx, plan: Plan) -> list[Plan]:
    """Lock and return the plans that a refresh replaces, oldest first. Any other plan gets []."""
    key = make_supersede_key(plan.deployment_id, plan.request)
    if key is None or plan.request.webhook.refresh is None:
        return []
    plans = await tx.list_plans_to_supersede(key)
    return [
        older
        for older in plans
        if (older.created_at, older.id) < (plan.created_at, plan.id)
        and older.request.tag == plan.request.tag
    ]


def find_previous(replaced: Sequence[Plan]) -> Plan | None:
    """Return the plan whose result has counted so far, among those of `lock_refreshed_plans`."""
    return next((plan for plan in reversed(replaced) if not plan.is_interrupted_refresh), None)
