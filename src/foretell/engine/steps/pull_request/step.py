"""Handle the webhook events of a pull request: plan its head, and end plans of older heads."""

from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from datetime import datetime, timedelta
from pathlib import PurePosixPath

import structlog

from foretell.engine.plans.repository_deployments import Deployments
from foretell.engine.steps.pull_request.merge_group import find_members
from foretell.engine.steps.pull_request.notices import (
    UNAFFECTED,
    WAITING,
    explain_why_group_not_planned,
    explain_why_not_planned,
    post_notice,
)
from foretell.engine.steps.pull_request.services import (
    PullRequestServices,
    add_reaction,
    fetch_changed_files,
    fetch_target_branch,
    matches_any_file,
    passes_fork_filter,
)
from foretell.engine.steps.pull_request.state import PullRequestUpdate, apply_event
from foretell.engine.store.interface import Tx
from foretell.engine.store.pull_requests import Delivery, PullRequestState, Reaction
from foretell.engine.store.reports import CheckNotice, get_location_id
from foretell.engine.store.rows import Job, Step
from foretell.errors import NotFound, RateLimited, Unavailable
from foretell.inventory.repository import PATHS_LABEL, READS_LABEL, make_repository
from foretell.model.digest import digest
from foretell.model.inventory import Deployment
from foretell.model.plan import (
    WEBHOOK_KEY_PREFIX,
    DeploymentId,
    Plan,
    PlanReason,
    PlanRequest,
    PlanStatus,
    WebhookContext,
    WorkspaceId,
)
from foretell.model.pull_request import (
    CheckRerequested,
    MergeGroupEvent,
    PlanComment,
    PullRequest,
    PullRequestEvent,
    PullRequestFilters,
    make_pr_key,
)
from foretell.model.revision import COMMIT_KEYS

DELIVERY_RETENTION = timedelta(days=30)
"""How long webhook deliveries are stored, to detect duplicates. The API ignores older events."""
RETRY_TIMEOUT = timedelta(hours=1)
"""How long to retry an event during an outage. After that, the next push starts new plans."""
_RETRY_DELAY = timedelta(seconds=1)
_NO_DELAY = timedelta(0)
_log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class _PlanToSubmit:
    workspace_id: WorkspaceId
    deployment_id: DeploymentId
    request: PlanRequest


@dataclass(frozen=True, slots=True)
class _Selection:
    """The deployments to plan for a head.

    Attributes:
        commented: The selected deployments that a comment requested.
        untouched: The deployments that list their files, none of which changed.
        notice: Why an affected deployment isn't selected, or None if all are.
    """

    selected: Deployments
    commented: Deployments = ()
    untouched: Deployments = ()
    notice: CheckNotice | None = None


async def pull_request(services: PullRequestServices, pr_or_commit_key: str) -> None:
    """Handle the pending webhook events of a pull request or commit, one worker at a time.

    Idempotent: a retry submits the same plans. Unavailable propagates, so that the queue retries.
    """
    now = services.clock.now()
    async with services.store.begin() as tx:
        if not await tx.lock_pr_or_commit(pr_or_commit_key):
            await tx.enqueue([Job(Step.PULL_REQUEST, pr_or_commit_key, _RETRY_DELAY)])
            return
        deliveries = await tx.list_pending_deliveries(pr_or_commit_key)
        if not deliveries:
            return
        if delay := _compute_debounce_delay(services, deliveries, now):
            await tx.enqueue([Job(Step.PULL_REQUEST, pr_or_commit_key, delay)])
            return
        try:
            if not await _handle_deliveries(services, tx, pr_or_commit_key, deliveries):
                await tx.enqueue([Job(Step.PULL_REQUEST, pr_or_commit_key, _RETRY_DELAY)])
                return
        except RateLimited as error:
            delay = max(error.retry_after, _RETRY_DELAY)
            await tx.enqueue([Job(Step.PULL_REQUEST, pr_or_commit_key, delay)])
            return
        except Unavailable as error:
            if now - deliveries[0].received_at < RETRY_TIMEOUT:
                raise
            _log.error("webhook.given_up", pr_or_commit=pr_or_commit_key, error=error.message)
            # Drop only the oldest event. A later one, such as `closed`, may not need GitHub.
            deliveries = deliveries[:1]
            await tx.enqueue([Job(Step.PULL_REQUEST, pr_or_commit_key, _RETRY_DELAY)])
        await tx.finish_deliveries(deliveries)
        await tx.prune_pull_requests(now - DELIVERY_RETENTION)


def _compute_debounce_delay(
    services: PullRequestServices, deliveries: Sequence[Delivery], now: datetime
) -> timedelta:
    """Return how long to wait for more pushes. Comments and check reruns aren't delayed."""
    if not all(isinstance(delivery.event, PullRequestEvent) for delivery in deliveries):
        return _NO_DELAY
    oldest_age, newest_age = now - deliveries[0].received_at, now - deliveries[-1].received_at
    # A negative age means that another machine's clock is ahead.
    if (
        newest_age < _NO_DELAY
        or newest_age >= services.debounce_delay
        or oldest_age >= services.max_debounce_delay
    ):
        return _NO_DELAY
    return min(services.debounce_delay - newest_age, services.max_debounce_delay - oldest_age)


async def _handle_deliveries(
    services: PullRequestServices, tx: Tx, pr_or_commit_key: str, deliveries: Sequence[Delivery]
) -> bool:
    """Handle the events of one pull request or commit. Returns False if a retry is needed."""
    newest = deliveries[-1]
    if isinstance(newest.event, MergeGroupEvent):
        await _update_merge_group(services, tx, newest.event, newest.id)
        return True

    reruns = [item.event for item in deliveries if isinstance(item.event, CheckRerequested)]
    if len(reruns) < len(deliveries):
        await _update_pull_request(services, tx, pr_or_commit_key, deliveries)
    for event in reruns:
        # All events get the same delivery id, so that several clicks on "Re-run" make one plan.
        if not await _rerun_plans(services, tx, event, deliveries[0].id):
            return False
    return True


async def _update_pull_request(
    services: PullRequestServices, tx: Tx, pr_key: str, deliveries: Sequence[Delivery]
) -> None:
    """Update the stored state, plan a new head commit, and supersede plans of older commits.

    If the pull request is closed, stop its plans.
    """
    update = PullRequestUpdate(await tx.get_pull_request_state(pr_key))
    for delivery in deliveries:
        if isinstance(delivery.event, PullRequestEvent | PlanComment):
            update = await apply_event(services, update, delivery.event)
    if update.state is None:
        return
    if update.state.pull_request.is_open:
        delivery_id = deliveries[0].id
        state = await _plan_head(services, tx, update.state, update.comments, delivery_id)
        await _supersede_outdated_plans(services, tx, state.pull_request)
    else:
        state = replace(update.state, planned_sha="", requested_sha="")
        plans = await _list_current_plans(tx, state.pull_request)
        await _close_plans(services, tx, state.pull_request, plans)
    await tx.save_pull_request_state(pr_key, state, services.clock.now())


async def _plan_head(
    services: PullRequestServices,
    tx: Tx,
    state: PullRequestState,
    comments: Sequence[PlanComment],
    delivery_id: str,
) -> PullRequestState:
    """Plan the head commit if it is new or a comment requests it. Return the updated state.

    A new head that gets no plan gets a notice. Adds a reaction to each comment, unless the `forks`
    setting forbids a plan.
    """
    pull_request = state.pull_request
    if not passes_fork_filter(services.filters, state):
        comments = ()
    if state.is_head_planned and not comments:
        return state

    deployments = await _find_deployments(services, tx, pull_request)
    named = [find_named_deployments(comment, deployments) for comment in comments]
    commented = [pair for requested in named for pair in requested]
    selection = await _select_deployments(services, state, deployments, commented)

    plans: Sequence[_PlanToSubmit] = []
    if selection.selected:
        request = await _make_webhook_request(services, pull_request, deployments)
        plans = _make_plans_to_submit(request, selection)
    _log_plans(pull_request, deployments, plans)
    submitted = await _submit_or_wait(services, tx, state, plans, delivery_id)
    for comment, requested in zip(comments, named, strict=True):
        await add_reaction(services, comment, Reaction.SEEN if requested else Reaction.CONFUSED)

    if state.is_head_planned:
        return replace(state, notice=None) if submitted else state
    state = replace(state, notice=selection.notice)
    return await _start_check(services, tx, state, deployments, submitted)


async def _select_deployments(
    services: PullRequestServices,
    state: PullRequestState,
    deployments: Deployments,
    commented: Deployments,
) -> _Selection:
    """Select the `commented` deployments, and for a new head the affected ones if filters allow."""
    files = await fetch_changed_files_if_needed(services, state.pull_request, deployments)
    wanted = list(commented)
    notice = None
    if not state.is_head_planned:
        affected = await _find_deployments_to_plan(services, state.pull_request, deployments, files)
        if any(pair not in commented for pair in affected):
            notice = explain_why_not_planned(services.filters, state)
        if notice is None:
            wanted += affected

    return _Selection(
        selected=[pair for pair in deployments if pair in wanted],
        commented=commented,
        untouched=find_untouched_deployments(deployments, files),
        notice=notice,
    )


async def _update_merge_group(
    services: PullRequestServices, tx: Tx, event: MergeGroupEvent, delivery_id: str
) -> None:
    """Plan a new merge group, or stop the plans of a destroyed one."""
    group = event.group
    if group.is_open:
        state = await _plan_merge_group(services, tx, event, delivery_id)
    else:
        state = PullRequestState(group)
        await _close_plans(services, tx, group, await _lock_plans_of_group(tx, group))
    await tx.save_pull_request_state(group.key, state, services.clock.now())


async def _plan_merge_group(
    services: PullRequestServices, tx: Tx, event: MergeGroupEvent, delivery_id: str
) -> PullRequestState:
    """Plan the deployments that a merge group affects, and return the group's state."""
    group = event.group
    deployments = await _find_deployments(services, tx, group)
    files = await fetch_changed_files_if_needed(services, group, deployments)
    affected = select_changed_deployments(services.filters, deployments, files)

    members = await find_members(services, tx, event) if affected else []
    notice = explain_why_group_not_planned(services.filters, members)

    plans: Sequence[_PlanToSubmit] = []
    if members and notice is None:
        pull_requests = [member.pull_request for member in members]
        request = await _make_webhook_request(services, group, deployments, pull_requests)
        plans = _make_plans_to_submit(request, _Selection(affected))

    _log_plans(group, deployments, plans)
    state = PullRequestState(group, notice=notice)
    submitted = await _submit_or_wait(services, tx, state, plans, delivery_id)
    return await _start_check(services, tx, state, deployments, submitted)


async def _lock_plans_of_group(tx: Tx, group: PullRequest) -> list[Plan]:
    plans = await tx.list_plans_of_commit(group.owner, group.repo, group.sha)
    ids = [plan.id for plan in plans if plan.request.webhook.pull_request_key == group.key]
    locked = [await tx.get_plan(id, lock=True) for id in ids]
    return [plan for plan in locked if plan]


async def _start_check(
    services: PullRequestServices,
    tx: Tx,
    state: PullRequestState,
    deployments: Deployments,
    submitted: Sequence[Plan],
) -> PullRequestState:
    """Give a new head its check: `state.notice` if it lacks a plan, or else the plans' result."""
    # A repository without deployments belongs to no workspace, so nothing may be written there.
    # Its head stays unplanned, in case an admin adds the first deployment later.
    if not deployments:
        return replace(state, workspace_id=None)

    if state.notice is None:
        # The check waits for this state, so report again once it's saved.
        await tx.enqueue([Job(Step.REPORT, plan.id) for plan in submitted[-1:]])
        state = replace(
            state,
            planned_sha=state.pull_request.sha,
            planned_deployments=tuple(plan.deployment_id for plan in submitted),
            notice=None if submitted else UNAFFECTED,
        )

    workspace_id, _ = deployments[0]
    if state.notice:
        await post_notice(services, tx, workspace_id, state.pull_request, state.notice)
    return replace(state, workspace_id=workspace_id)


async def _find_deployments(
    services: PullRequestServices, tx: Tx, pull_request: PullRequest
) -> Deployments:
    repository = make_repository(pull_request.host, pull_request.owner, pull_request.repo)
    return await services.repositories.find(tx, repository)


async def _make_webhook_request(
    services: PullRequestServices,
    pull_request: PullRequest,
    deployments: Deployments,
    queued: Sequence[PullRequest] = (),
) -> PlanRequest:
    branch = await fetch_target_branch(services, pull_request)
    webhook = WebhookContext(
        other_deployment_count=len(deployments) - 1,
        pull_request_key=pull_request.key,
        merge_base=branch.merge_base if branch else "",
        change_digest=branch.change_digest if branch else None,
        base_branch=pull_request.base,
        default_branch=pull_request.default_branch,
        queued_heads={member.key: member.sha for member in queued},
    )
    return replace(make_plan_request(pull_request), webhook=webhook)


def _log_plans(
    pull_request: PullRequest, deployments: Deployments, plans: Sequence[_PlanToSubmit]
) -> None:
    _log.info(
        "webhook.planned",
        pull_request=f"{pull_request.owner}/{pull_request.repo}#{pull_request.number}",
        sha=pull_request.sha,
        deployments=len(deployments),
        planned=len(plans),
    )


async def _submit_or_wait(
    services: PullRequestServices,
    tx: Tx,
    state: PullRequestState,
    plans: Sequence[_PlanToSubmit],
    delivery_id: str,
) -> list[Plan]:
    """Submit the plans. If a limit delays them, give a new head a pending check, and reraise."""
    try:
        return await _submit_plans(services, plans, delivery_id)
    except RateLimited:
        if not state.is_head_planned:
            workspace_id = plans[0].workspace_id
            await post_notice(services, tx, workspace_id, state.pull_request, WAITING)
            # Otherwise, the home page would keep showing the result of the previous head.
            waiting = replace(state, notice=WAITING, workspace_id=workspace_id)
            await tx.save_pull_request_state(state.pull_request.key, waiting, services.clock.now())
        raise


async def _find_deployments_to_plan(
    services: PullRequestServices,
    pull_request: PullRequest,
    deployments: Deployments,
    changed_files: frozenset[str] | None,
) -> Deployments:
    """Return the deployments that the changed files affect, and those with an earlier plan.

    A deployment with an earlier plan is included because a push may have reverted its changes. Its
    comment would then be outdated.
    """
    changed_deployments = select_changed_deployments(services.filters, deployments, changed_files)
    # Use a separate transaction: reading locks the plans, which would block submitting new ones.
    async with services.store.begin() as tx:
        planned_ids = {
            plan.deployment_id
            for plan in await _list_current_plans(tx, pull_request, WEBHOOK_KEY_PREFIX)
        }
    return [
        (workspace, deployment)
        for workspace, deployment in deployments
        if (workspace, deployment) in changed_deployments or deployment.id in planned_ids
    ]


def _make_plans_to_submit(request: PlanRequest, selection: _Selection) -> Sequence[_PlanToSubmit]:
    """Return a plan request for each deployment. Those without changed files come last."""
    plans = []
    for pair in sorted(selection.selected, key=lambda pair: pair in selection.untouched):
        workspace, deployment = pair
        webhook = replace(
            request.webhook,
            is_requested=pair in selection.commented,
            is_untouched=pair in selection.untouched,
        )
        plans.append(_PlanToSubmit(workspace, deployment.id, replace(request, webhook=webhook)))
    return plans


async def _submit_plans(
    services: PullRequestServices, plans: Sequence[_PlanToSubmit], delivery_id: str
) -> list[Plan]:
    """Submit and return all plans, even if some fail. `delivery_id` identifies the event.

    Raises the last Unavailable or RateLimited. The caller can then submit all plans again: the
    idempotency keys prevent duplicates.
    """
    last_error: RateLimited | Unavailable | None = None
    submitted = []
    for plan in plans:
        request_digest = digest("webhook1", [delivery_id, asdict(plan.request)])
        idempotency_key = WEBHOOK_KEY_PREFIX + request_digest
        try:
            submitted.append(
                await services.submit_plan(
                    plan.workspace_id, plan.deployment_id, plan.request, idempotency_key
                )
            )
        except (RateLimited, Unavailable) as error:
            last_error = error
        except NotFound as error:  # the deployment was just deleted
            _log.warning("webhook.not_planned", deployment=plan.deployment_id, error=error.message)
    if last_error:
        raise last_error
    return submitted


async def _supersede_outdated_plans(
    services: PullRequestServices, tx: Tx, pull_request: PullRequest
) -> None:
    """Supersede the plans that the webhook started for earlier commits of the pull request.

    Other plans stay: a CI pipeline may plan the merge commit, which always differs from the head.
    """
    for plan in await _list_current_plans(tx, pull_request, WEBHOOK_KEY_PREFIX):
        if plan.request.github and plan.request.github.sha != pull_request.sha:
            message = f"the head of the pull request is now {pull_request.sha}"
            await _stop_plan(services, tx, plan, PlanReason.SUPERSEDED, message)


async def _list_current_plans(
    tx: Tx, pull_request: PullRequest, idempotency_key_prefix: str = ""
) -> Sequence[Plan]:
    """Return and lock the pull request's plans that aren't failed or superseded."""
    owner, repo, number = pull_request.owner, pull_request.repo, pull_request.number
    return await tx.list_plans_of_pull_request(
        owner, repo, number, key_prefix=idempotency_key_prefix
    )


async def _close_plans(
    services: PullRequestServices, tx: Tx, pull_request: PullRequest, plans: Sequence[Plan]
) -> None:
    """Stop the plans of a closed pull request. A merged one keeps its results until they expire."""
    for plan in plans:
        if pull_request.is_merged and plan.status is PlanStatus.COMPLETED:
            await tx.mark_superseded(plan.id, plan.expires_at)
        else:
            await _stop_plan(services, tx, plan, PlanReason.CANCELED, "the pull request was closed")


async def _stop_plan(
    services: PullRequestServices, tx: Tx, plan: Plan, reason: PlanReason, message: str
) -> None:
    """Fail the plan if it's still computing, and schedule its expiry."""
    now = services.clock.now()
    if plan.status is PlanStatus.COMPUTING:
        await tx.save_failed_plan(plan.fail(reason, now, message))
    await tx.mark_superseded(plan.id, now + services.retention)


async def _rerun_plans(
    services: PullRequestServices, tx: Tx, event: CheckRerequested, delivery_id: str
) -> bool:
    """Submit the newest plans of a commit again. Each keeps its tag, config and selectors.

    Plans of closed pull requests are skipped. If another worker has locked one of the pull
    requests, its head may be changing, so this submits nothing and returns False.
    """
    plans = await _list_plans_to_rerun(tx, event)
    pr_numbers = {plan.request.github.pr_number for plan in plans if plan.request.github}
    pr_keys = {
        number: make_pr_key(event.host, event.owner, event.repo, number)
        for number in pr_numbers
        if number is not None
    }
    for pr_key in sorted(pr_keys.values()):
        if not await tx.lock_pr_or_commit(pr_key):
            return False
    closed_prs = {number for number, pr_key in pr_keys.items() if await _is_closed(tx, pr_key)}
    repository = make_repository(event.host, event.owner, event.repo)
    allowed_workspaces = {
        workspace for workspace, _ in await services.repositories.find(tx, repository)
    }
    reruns = [
        _PlanToSubmit(
            plan.workspace_id,
            plan.deployment_id,
            _replace_commit(replace(plan.request, retry_of=None, retry_target=None), event.sha),
        )
        # Read again, because plans can be superseded until the pull requests are locked.
        for plan in await _list_plans_to_rerun(tx, event)
        if plan.request.github
        and plan.request.github.pr_number not in closed_prs
        and plan.workspace_id in allowed_workspaces
    ]
    await _submit_plans(services, reruns, delivery_id)
    return True


def _replace_commit(request: PlanRequest, sha: str) -> PlanRequest:
    """Use `sha` as the commit, because the request may name a merge commit that's gone by now."""
    ref = request.github
    if ref is None or sha.startswith(ref.sha.lower()):
        return request
    commits = {key: sha for key in COMMIT_KEYS if key in request.metadata}
    return replace(request, github=replace(ref, sha=sha), metadata={**request.metadata, **commits})


async def _list_plans_to_rerun(tx: Tx, event: CheckRerequested) -> Sequence[Plan]:
    """Return the commit's plans, limited to those of one check run if the event names one."""
    plans = await tx.list_plans_of_commit(event.owner, event.repo, event.sha)
    # The external id of a check run contains the id of its location.
    return [
        plan
        for plan in plans
        if not event.external_id or get_location_id(plan) in event.external_id
    ]


async def _is_closed(tx: Tx, pr_key: str) -> bool:
    state = await tx.get_pull_request_state(pr_key)
    return state is not None and not state.pull_request.is_open


def make_plan_request(pull_request: PullRequest) -> PlanRequest:
    """Return the request that plans the head commit."""
    metadata = {
        "github/owner": pull_request.owner,
        "github/repo": pull_request.repo,
        "github/base": pull_request.base,
        "git/sha": pull_request.sha,
        "git/branch": pull_request.branch,
    }
    # A revision such as `refs/pull/NUMBER/head` would leave out the rest of a merge group.
    if not pull_request.is_merge_group:
        metadata["github/pull-request"] = str(pull_request.number)
    return PlanRequest(tag=pull_request.sha, metadata=metadata, github=pull_request.ref)


def find_named_deployments(comment: PlanComment, deployments: Deployments) -> Deployments:
    """Return the deployments that a comment names, or [] if one of the names is unknown.

    A comment without names selects all deployments.
    """
    if not comment.deployments:
        return deployments
    names = {name.lower() for name in comment.deployments}
    selected = [
        (workspace, deployment)
        for workspace, deployment in deployments
        if names & _list_deployment_aliases(deployment)
    ]
    known_names = {
        name for _, deployment in selected for name in _list_deployment_aliases(deployment)
    }
    return selected if names <= known_names else []


def _list_deployment_aliases(deployment: Deployment) -> set[str]:
    """Return the lowercase id, slug and name, by which a comment can refer to a deployment."""
    return {deployment.id.lower(), deployment.slug.lower(), deployment.name.lower()}


async def fetch_changed_files_if_needed(
    services: PullRequestServices, pull_request: PullRequest, deployments: Deployments
) -> frozenset[str] | None:
    """Return the changed files; None if they are unknown or no deployment filters by files."""
    uses_files = any(
        _get_path_patterns(services.filters, deployment)
        or _read_metadata_list(deployment, READS_LABEL)
        for _, deployment in deployments
    )
    return await fetch_changed_files(services, pull_request) if uses_files else None


def select_changed_deployments(
    filters: PullRequestFilters, deployments: Deployments, files: frozenset[str] | None
) -> Deployments:
    """Return the deployments whose path patterns match a changed file, and those without patterns.

    Returns all deployments if the changed `files` are unknown (None).
    """
    if files is None:
        return deployments
    return [
        (workspace, deployment)
        for workspace, deployment in deployments
        if not (patterns := _get_path_patterns(filters, deployment))
        or matches_any_file(patterns, files)
    ]


def find_untouched_deployments(
    deployments: Deployments, files: frozenset[str] | None
) -> Deployments:
    """Return the deployments that list their source paths and have no changed file in them."""
    if files is None:
        return []
    paths = map(PurePosixPath, files)
    changed_paths = frozenset(prefix for path in paths for prefix in (path, *path.parents))
    return [
        (workspace, deployment)
        for workspace, deployment in deployments
        if (sources := _read_metadata_list(deployment, READS_LABEL))
        and not any(PurePosixPath(source.lstrip("/")) in changed_paths for source in sources)
    ]


def _get_path_patterns(filters: PullRequestFilters, deployment: Deployment) -> Sequence[str]:
    """Return the deployment's own file patterns, or else the server's."""
    return _read_metadata_list(deployment, PATHS_LABEL) or filters.paths


def _read_metadata_list(deployment: Deployment, key: str) -> Sequence[str]:
    """Return a metadata value that is a list or a comma-separated string."""
    value = deployment.metadata.get(key)
    items = value.split(",") if isinstance(value, str) else value
    if not isinstance(items, list | tuple):
        return []
    return [item.strip() for item in items if isinstance(item, str) and item.strip()]
