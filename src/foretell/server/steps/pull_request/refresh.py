"""Plan a pull request's head again, for the deployments whose inputs have changed.

Drafts and unlabeled pull requests only have their existing plans repeated. A fork needs the same
authorization as for its first plan. See `server/plans/outdated.py` for the other stages.
"""

from collections.abc import Collection

from foretell.frozen import replace
from foretell.model.plan import DeploymentId, Plan, PlanRequest, Refresh
from foretell.server.plans.repository_deployments import Deployments
from foretell.server.steps.pull_request.changed_files import (
    fetch_changed_files,
    select_changed_deployments,
)
from foretell.server.steps.pull_request.filters import explain_why_not_planned, passes_fork_filter
from foretell.server.steps.pull_request.notices import UNAFFECTED
from foretell.server.steps.pull_request.services import PullRequestServices, find_deployments
from foretell.server.steps.pull_request.stopping import supersede_unlinked_plans
from foretell.server.steps.pull_request.submission import (
    PlanToSubmit,
    build_plan_request,
    submit_plans,
)
from foretell.server.store.postgres import Tx
from foretell.server.store.pull_requests import NO_COMMIT, PullRequestState


async def refresh_head(
    services: PullRequestServices,
    tx: Tx,
    state: PullRequestState,
    changed_ids: Collection[DeploymentId],
    *,
    delivery_id: str,
) -> PullRequestState:
    """Submit the refreshes, and return the state to save."""
    head = state.head
    deployments = await find_deployments(services, tx, state.pull_request)
    if head is None or {linked.workspace_id for linked in deployments} != {head.workspace_id}:
        return state  # the workspace may no longer write to this repository

    stored_plans = await tx.list_webhook_plans(state)
    newest_plans = {plan.deployment_id: plan for plan in reversed(stored_plans)}
    linked_ids = {linked.deployment.id for linked in deployments}
    state = _forget_removed_deployments(state, linked_ids)

    outdated = [
        plan
        for id, plan in newest_plans.items()
        if id in changed_ids and id in linked_ids and (plan.is_outdated or plan.outage)
    ]
    if not passes_fork_filter(services.filters, state):
        for plan in outdated:
            await tx.keep_outdated(plan.id)
            await tx.enqueue([head.make_report_job()])
        outdated = []
    requests = {plan.deployment_id: _repeat_request(plan) for plan in outdated}

    unplanned = [linked for linked in deployments if linked.deployment.id not in newest_plans]
    missing = await _find_missing_plans(
        services, state, unplanned, changed_ids, is_refreshed=bool(outdated)
    )
    refusal = explain_why_not_planned(services.filters, state)
    if missing and refusal:
        state = replace(state, planned_sha=NO_COMMIT, notice=refusal)
    elif missing:
        request = await build_plan_request(services, state.pull_request, deployments)
        requests |= {id: request.as_refresh(kind) for id, kind in missing.items()}
        state = replace(state.with_planned(missing), notice=None)

    plans = [PlanToSubmit(head.workspace_id, id, request) for id, request in requests.items()]
    await submit_plans(services, plans, delivery_id)

    await supersede_unlinked_plans(
        services, tx, [plan for plan in stored_plans if plan.deployment_id not in linked_ids]
    )
    return state


def _repeat_request(plan: Plan) -> PlanRequest:
    if plan.is_pending_refresh:
        return plan.request  # it has no result yet, so its replacement has the same task
    webhook = plan.request.webhook
    if plan.outage:
        return plan.request.as_refresh(webhook.refresh or Refresh.REPEAT, webhook.outage_count + 1)
    return plan.request.as_refresh(Refresh.REPEAT)


def _forget_removed_deployments(
    state: PullRequestState, linked_ids: Collection[DeploymentId]
) -> PullRequestState:
    remaining = tuple(id for id in state.planned_deployments if id in linked_ids)
    notice = UNAFFECTED if state.is_head_planned and not remaining else state.notice
    return replace(state, planned_deployments=remaining, notice=notice)


async def _find_missing_plans(
    services: PullRequestServices,
    state: PullRequestState,
    unplanned: Deployments,
    changed_ids: Collection[DeploymentId],
    *,
    is_refreshed: bool,
) -> dict[DeploymentId, Refresh]:
    """Return the deployments that the head affects only now, and those whose plans have expired."""
    if not state.is_head_planned:
        return {}

    expired_ids = {linked.deployment.id for linked in unplanned} & set(state.planned_deployments)
    candidates = [linked for linked in unplanned if linked.deployment.id in changed_ids]
    files = await fetch_changed_files(services, state.pull_request, candidates)
    affected = select_changed_deployments(services.filters, candidates, files)
    missing = {linked.deployment.id: Refresh.ADD for linked in affected}

    # Updating the check for any deployment takes the plans of all.
    if is_refreshed or missing or expired_ids.intersection(changed_ids):
        missing |= dict.fromkeys(expired_ids, Refresh.REPEAT)
    return missing
