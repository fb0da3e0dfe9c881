"""Mark plans as outdated after a record, the inventory or a policy has changed (ADR 63).

The webhook's plans of open pull requests are then repeated. Such a plan is a *refresh*:

    this module                       marks the plans, in the transaction of the change
    steps/refresh.py                  waits for further changes, and notifies the pull requests
    steps/pull_request/refresh.py     submits the refreshes
    retry.py                          copies Terraform's results instead of running it
    completion.py                     replaces the previous plan, which has counted until then
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from foretell.engine.store.interface import Tx
from foretell.engine.store.inventory import TargetIds
from foretell.engine.store.queue import Job, Step
from foretell.errors import InvalidRequest
from foretell.inventory.changes import ItemChange, compare_inventories
from foretell.model.inventory import Deployment, Inventory, InventoryKind
from foretell.model.plan import DeploymentId, Plan, PlanRequest, WorkspaceId, make_supersede_key
from foretell.model.side_builder import list_argo_clusters
from foretell.model.target import SelectorMatcher, Target, select_agents, select_inventory_targets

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


def find_changed_deployments(
    old: Inventory, new: Inventory, matches: SelectorMatcher
) -> set[DeploymentId]:
    """Return the deployments that use a changed item, before or after the change.

    `matches` must return True if a selector reads a missing key, as it does for policies.
    """
    changes = compare_inventories(old, new)
    if not changes:
        return set()

    # An ApplicationSet on any target can generate Applications for these.
    changes_clusters = list_argo_clusters(old.resources) != list_argo_clusters(new.resources)
    changed_ids = set[DeploymentId]()
    for inventory in (old, new):
        for deployment in inventory.deployments:
            if deployment.id in changed_ids:
                continue
            try:
                if changes_clusters or _uses_changed_item(deployment, inventory, changes, matches):
                    changed_ids.add(deployment.id)
            except InvalidRequest:  # the selector may match
                changed_ids.add(deployment.id)
    return changed_ids


def _uses_changed_item(
    deployment: Deployment,
    inventory: Inventory,
    changes: Sequence[ItemChange],
    matches: SelectorMatcher,
) -> bool:
    refs = {
        kind: {change.ref for change in changes if change.kind is kind} for kind in InventoryKind
    }
    policies = tuple(
        policy for policy in inventory.policies if policy.ref in refs[InventoryKind.POLICY]
    )
    agents = [agent for agent in inventory.agents if agent.ref in refs[InventoryKind.AGENT]]
    if deployment.ref in refs[InventoryKind.DEPLOYMENT]:
        return True
    if deployment.repository:  # its other items come from the repository
        return bool(policies)

    resource_refs = refs[InventoryKind.RESOURCE]
    environment_refs = refs[InventoryKind.ENVIRONMENT]
    if not (policies or agents or environment_refs):  # don't select among thousands of others
        resources = tuple(
            resource for resource in inventory.resources if resource.ref in resource_refs
        )
        inventory = replace(inventory, resources=resources)

    for target in select_inventory_targets(deployment, inventory, PlanRequest(tag=""), matches):
        if target.resource.ref in resource_refs or target.environment.ref in environment_refs:
            return True
        if select_agents(deployment, target, agents, matches):
            return True
        if policies and _has_policy(
            replace(inventory, policies=policies), deployment, target, matches
        ):
            return True
    return False


def _has_policy(
    inventory: Inventory, deployment: Deployment, target: Target, matches: SelectorMatcher
) -> bool:
    scope = {
        "deployment": deployment.to_dict(),
        "environment": target.environment.to_dict(),
        "resource": target.resource.to_dict(),
    }
    return any(
        matches(policy.selector, {**scope, "jobAgent": agent.to_dict()})
        for agent in select_agents(deployment, target, inventory.agents, matches)
        for policy in inventory.policies
    )
