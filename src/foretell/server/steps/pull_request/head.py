"""Plan the head commit of a pull request, and stop the plans of its earlier commits.

A repository can have several deployments, each with a plan. A deployment is planned in two cases:

- Automatically, once per head, if the changed files affect it and the pull request passes the
  server's filters for drafts, labels and forks. Reopening or retargeting counts as a new head.
- On request, whenever somebody with write access comments `foretell plan`. Only the fork filter
  applies then.

A head that lacks its automatic plans gets a *notice*: a GitHub check that gives the reason.
"""

from collections.abc import Sequence
from itertools import chain

from foretell.forges.github.forge import Reaction
from foretell.frozen import replace
from foretell.model.plan import DeploymentId, PlanRequest
from foretell.model.pull_request import InputsChanged, PlanComment, PullRequest
from foretell.server.plans.repository_deployments import Deployments
from foretell.server.steps.pull_request.changed_files import (
    fetch_changed_files,
    find_untouched_deployments,
    select_changed_deployments,
)
from foretell.server.steps.pull_request.filters import explain_why_not_planned, passes_fork_filter
from foretell.server.steps.pull_request.notices import save_state, start_check
from foretell.server.steps.pull_request.refresh import refresh_head
from foretell.server.steps.pull_request.services import (
    PullRequestServices,
    add_reaction,
    find_deployments,
)
from foretell.server.steps.pull_request.state import PullRequestUpdate, apply_events
from foretell.server.steps.pull_request.stopping import (
    close_plans,
    lock_webhook_plans,
    supersede_plans_of_earlier_commits,
)
from foretell.server.steps.pull_request.submission import (
    PlanToSubmit,
    build_plan_request,
    log_plans,
    submit_for_head,
)
from foretell.server.store.postgres import Tx
from foretell.server.store.pull_requests import NO_COMMIT, Delivery, PullRequestState
from foretell.server.store.reports import CheckNotice


async def update_pull_request(
    services: PullRequestServices, tx: Tx, pr_key: str, deliveries: Sequence[Delivery]
) -> None:
    """Apply webhook events to a locked pull request, and start or stop plans to match."""
    stored = await tx.get_pull_request_state(pr_key)
    update = await apply_events(services, stored, deliveries)
    if update is None:
        return

    pull_request = update.state.pull_request
    if pull_request.is_open:
        state = update.state
        is_only_refresh = all(isinstance(delivery.event, InputsChanged) for delivery in deliveries)
        if state != stored or not is_only_refresh:
            # The id makes submitting idempotent. Use the oldest: more events may precede a retry.
            state = await _plan_head(services, tx, update, delivery_id=deliveries[0].id)

        changed_ids = update.changed_ids
        if stored and stored.is_head_planned and not passes_fork_filter(services.filters, stored):
            # A new authorization makes up for the refreshes that the fork has missed.
            changed_ids |= set(state.planned_deployments)
        if changed_ids:
            # Use the newest id here: a later change can have outdated an earlier attempt's plans.
            state = await refresh_head(
                services, tx, state, changed_ids, delivery_id=deliveries[-1].id
            )
        # This comes last because it locks the old plans until `tx` ends. Submitting updates them
        # in another transaction, which would wait for `tx` while `tx` waits for it.
        await supersede_plans_of_earlier_commits(services, tx, pull_request)
    else:
        # If it's reopened, the head needs a new plan, and a fork a new authorization.
        state = replace(update.state, planned_sha=NO_COMMIT, requested_sha=NO_COMMIT)
        await close_plans(services, tx, pull_request)

    await save_state(services, tx, state)


async def _plan_head(
    services: PullRequestServices, tx: Tx, update: PullRequestUpdate, delivery_id: str
) -> PullRequestState:
    """Submit the automatic and the requested plans, and return the state to save."""
    state = update.state
    pull_request = state.pull_request
    comments = update.comments if passes_fork_filter(services.filters, state) else ()
    if state.is_head_planned and not comments:
        return state

    deployments = await find_deployments(services, tx, pull_request)
    named_per_comment = [_find_named_deployments(comment, deployments) for comment in comments]
    requested = list(chain.from_iterable(named_per_comment))
    files = await fetch_changed_files(services, pull_request, deployments)
    automatic, refusal = await _select_automatic(
        services, state, deployments, files, requested=requested
    )
    selected = [linked for linked in deployments if linked in requested or linked in automatic]

    plans = []
    if selected:
        untouched = find_untouched_deployments(deployments, files)
        request = await build_plan_request(services, pull_request, deployments)
        plans = _make_plans(request, selected, requested=requested, untouched=untouched)
    log_plans(pull_request, deployments, plans)
    submitted = await submit_for_head(services, tx, state, plans, delivery_id=delivery_id)

    for comment, named in zip(comments, named_per_comment, strict=True):
        await add_reaction(services, comment, Reaction.SEEN if named else Reaction.CONFUSED)

    if state.is_head_planned:
        # The check exists. A requested plan replaces its notice "No deployment is affected".
        state = state.with_planned(plan.deployment_id for plan in submitted)
        return replace(state, notice=None) if submitted else state
    return start_check(state, deployments, submitted=submitted, refusal=refusal)


async def _select_automatic(
    services: PullRequestServices,
    state: PullRequestState,
    deployments: Deployments,
    changed_files: frozenset[str] | None,
    *,
    requested: Deployments,
) -> tuple[Deployments, CheckNotice | None]:
    """Return the deployments to plan besides `requested`, or none and the filters' refusal."""
    if state.is_head_planned:
        return [], None

    changed = select_changed_deployments(services.filters, deployments, changed_files)
    # If a push reverts a deployment's changes, only a new plan removes them from the comment.
    planned_ids = await _read_planned_ids_in_own_transaction(services, state.pull_request)
    planned_ids.update(state.planned_deployments)  # their plans may have been stopped
    affected = [
        linked for linked in deployments if linked in changed or linked.deployment.id in planned_ids
    ]
    remaining = [linked for linked in affected if linked not in requested]
    if not remaining:
        return [], None  # nothing is left out, so even a draft needs no notice

    refusal = explain_why_not_planned(services.filters, state)
    return (remaining, None) if refusal is None else ([], refusal)


async def _read_planned_ids_in_own_transaction(
    services: PullRequestServices, pull_request: PullRequest
) -> set[DeploymentId]:
    # The query locks the plans. In the caller's transaction, that would block the submission.
    async with services.store.begin() as tx:
        return {plan.deployment_id for plan in await lock_webhook_plans(tx, pull_request)}


def _find_named_deployments(comment: PlanComment, deployments: Deployments) -> Deployments:
    """Return the deployments that a comment names, or [] if one of the names is unknown.

    A comment without names selects all deployments.
    """
    if not comment.deployments:
        return deployments

    names = {name.lower() for name in comment.deployments}
    unknown_names = set(names)
    selected = []
    for linked in deployments:
        deployment = linked.deployment
        aliases = {deployment.id.lower(), deployment.slug.lower(), deployment.name.lower()}
        if names & aliases:
            selected.append(linked)
            unknown_names -= aliases
    return [] if unknown_names else selected


def _make_plans(
    request: PlanRequest, selected: Deployments, *, requested: Deployments, untouched: Deployments
) -> list[PlanToSubmit]:
    """Copy the request for each deployment. Those whose files are `untouched` come last."""
    plans = []
    for linked in sorted(selected, key=lambda linked: linked in untouched):
        webhook = replace(
            request.webhook,
            is_requested=linked in requested,
            is_untouched=linked in untouched,
        )
        deployment_request = replace(request, webhook=webhook)
        plans.append(PlanToSubmit(linked.workspace_id, linked.deployment.id, deployment_request))
    return plans
