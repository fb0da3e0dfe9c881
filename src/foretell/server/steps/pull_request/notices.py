"""Give every head commit a GitHub check, because a missing required check blocks the merge.

A commit without plans gets a *notice*: a check with a fixed text, such as "No deployment is
affected". It's saved in the pull request's state, from which the `report` step writes it.
"""

from collections.abc import Sequence

from foretell.frozen import replace
from foretell.model.plan import Plan
from foretell.model.status.conclusion import Conclusion
from foretell.server.plans.repository_deployments import Deployments
from foretell.server.steps.pull_request.services import PullRequestServices
from foretell.server.store.postgres import Tx
from foretell.server.store.pull_requests import PullRequestState
from foretell.server.store.queue import Job, Step
from foretell.server.store.reports import CheckNotice, Head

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


def start_check(
    state: PullRequestState,
    deployments: Deployments,
    *,
    submitted: Sequence[Plan],
    refusal: CheckNotice | None,
) -> PullRequestState:
    """Return the state that gives a new head its check.

    Args:
        deployments: All deployments (applications or Terraform modules) of the repository.
        refusal: The notice of a filter that prevented a plan, for example of a draft. The head then
            stays unplanned, so that a later event such as "ready for review" can plan it.
    """
    # A repository without deployments belongs to no workspace (tenant), so nothing may be written
    # there. Its head stays unplanned, in case an admin adds the first deployment later.
    if not deployments:
        return replace(state, notice=refusal, workspace_id=None)

    state = replace(state, workspace_id=deployments[0].workspace_id)  # the same for all of them
    submitted_ids = tuple(plan.deployment_id for plan in submitted)
    if refusal:
        return replace(state.with_planned(submitted_ids), notice=refusal)
    return replace(
        state,
        planned_sha=state.pull_request.sha,
        planned_deployments=submitted_ids,
        notice=None if submitted else UNAFFECTED,
    )


async def save_state(services: PullRequestServices, tx: Tx, state: PullRequestState) -> None:
    """Save the state. If that affects a check, report on the old and the new head."""
    key = state.pull_request.key
    old = await tx.get_pull_request_state(key)
    if state == old:  # a refresh must not reorder the list of pull requests
        return
    await tx.save_pull_request_state(key, state, services.clock.now())

    old_head = old.head if old else None
    heads = [head for head in (old_head, state.head) if head]
    if old is None or _list_check_inputs(old) != _list_check_inputs(state):
        await tx.enqueue([head.make_report_job() for head in heads])
    if old_head != state.head:
        for head in heads:
            await _report_requested_plans(tx, head, except_number=state.pull_request.number)
        if state.head:
            # After a reopening, restore the denials that other pull requests have overwritten.
            plan_ids = await tx.list_reported_plans(state.head, state.pull_request.number)
            await tx.enqueue([Job(Step.REPORT, plan_id) for plan_id in plan_ids])


async def _report_requested_plans(tx: Tx, head: Head, *, except_number: int) -> None:
    """Update the checks that a pull request shares with the API's plans for other ones."""
    for plan in await tx.list_plans_of_commit(head.owner, head.repo, head.sha):
        ref = plan.request.github
        if ref and ref.pr_number not in (None, except_number) and not plan.request.is_from_webhook:
            await tx.enqueue([Job(Step.REPORT, plan.id)])


def _list_check_inputs(state: PullRequestState) -> list[object]:
    planned = set(state.planned_deployments)
    return [state.head, state.pull_request.base, state.notice, state.is_head_planned, planned]
