"""Give every head commit a GitHub check, because a missing required check blocks the merge.

The `report` step writes the check of a commit that has plans. Any other commit gets a *notice*: a
check with a fixed text, such as "No deployment is affected" (ADR 57).
"""

from collections.abc import Sequence
from dataclasses import replace

from foretell.engine.plans.repository_deployments import Deployments
from foretell.engine.steps.pull_request.services import PullRequestServices
from foretell.engine.store.interface import Tx
from foretell.engine.store.pull_requests import PullRequestState
from foretell.engine.store.queue import Job, Step
from foretell.engine.store.reports import CheckNotice, PostedNotice
from foretell.model.conclusion import Conclusion
from foretell.model.plan import Plan, WorkspaceId
from foretell.model.pull_request import PullRequest
from foretell.system.ids import new_id

COMMENT_HINT = "Somebody with write access can comment `foretell plan` to plan this commit."

UNAFFECTED = CheckNotice(
    "No deployment is affected",
    f"No changed file matches the paths of a deployment. {COMMENT_HINT}",
    Conclusion.SUCCESS,
)
WAITING = CheckNotice(
    "Waiting for other plans to finish",
    "The server has reached a limit on plans. It plans this commit as soon as there is capacity.",
    conclusion=None,  # keeps the check pending
)


async def start_check(
    services: PullRequestServices,
    tx: Tx,
    state: PullRequestState,
    deployments: Deployments,
    *,
    submitted: Sequence[Plan],
    refusal: CheckNotice | None,
) -> PullRequestState:
    """Give a new head its check, and return the state to save in `tx`.

    Args:
        deployments: All deployments (applications or Terraform modules) of the repository.
        refusal: The notice of a filter that prevented a plan, for example of a draft. The head then
            stays unplanned, so that a later event such as "ready for review" can plan it.
    """
    # A repository without deployments belongs to no workspace (tenant), so nothing may be written
    # there. Its head stays unplanned, in case an admin adds the first deployment later.
    if not deployments:
        return replace(state, notice=refusal, workspace_id=None)

    notice = refusal
    if refusal is None:
        # The check stays pending until `planned_sha` is committed, and fast plans can finish before
        # that. So report once more. The newest plan's report covers all plans of the head.
        await tx.enqueue([Job(Step.REPORT, plan.id) for plan in submitted[-1:]])
        state = replace(
            state,
            planned_sha=state.pull_request.sha,
            planned_deployments=tuple(plan.deployment_id for plan in submitted),
        )
        notice = None if submitted else UNAFFECTED

    workspace_id = deployments[0].workspace_id  # the same for all of them
    if notice:
        await post_notice(services, tx, workspace_id, state.pull_request, notice=notice)
    return replace(state, notice=notice, workspace_id=workspace_id)


async def post_notice(
    services: PullRequestServices,
    tx: Tx,
    workspace_id: WorkspaceId,
    pull_request: PullRequest,
    *,
    notice: CheckNotice,
) -> None:
    """Write the head's check. Raises Unavailable or RateLimited if the caller should retry."""
    # A check belongs to a commit, and anybody can open a second pull request for the same commit.
    # Its notice must not replace the result of a real plan.
    if await _is_planned_for_other_pull_request(tx, pull_request):
        return

    posted = PostedNotice(
        id=new_id(),
        created_at=services.clock.now(),
        workspace_id=workspace_id,
        pull_request=pull_request,
        notice=notice,
    )
    for reporter in services.reporters:
        await reporter.report_notice(posted)


async def _is_planned_for_other_pull_request(tx: Tx, pull_request: PullRequest) -> bool:
    plans = await tx.list_plans_of_commit(pull_request.owner, pull_request.repo, pull_request.sha)
    webhooks = (plan.request.webhook for plan in plans)
    return any(
        webhook.base_branch == pull_request.base and webhook.pull_request_key != pull_request.key
        for webhook in webhooks
    )
