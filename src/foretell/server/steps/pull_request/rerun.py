"""Submit the plans of a commit again when somebody clicks "Re-run" on its GitHub check."""

from collections.abc import Sequence

from foretell.frozen import replace
from foretell.model.inputs.revision import COMMIT_KEYS
from foretell.model.plan import Plan, PlanRequest
from foretell.model.pull_request import CheckRerequested, make_pr_key
from foretell.server.steps.pull_request.services import PullRequestServices, find_deployments
from foretell.server.steps.pull_request.submission import PlanToSubmit, submit_plans
from foretell.server.store.postgres import Tx
from foretell.server.store.reports import get_location_id


async def rerun_plans(
    services: PullRequestServices, tx: Tx, event: CheckRerequested, delivery_id: str
) -> bool:
    """Repeat the requests of the commit's newest plans, except for closed pull requests.

    Returns:
        False if another worker has locked one of the pull requests. Nothing is submitted then.
    """
    plans = await _list_plans_to_rerun(tx, event)
    pr_numbers = {plan.request.github.pr_number for plan in plans if plan.request.github}
    pr_keys_by_number = {
        number: make_pr_key(event.host, event.owner, event.repo, number)
        for number in pr_numbers
        if number is not None
    }

    # Lock the commit's pull requests. Otherwise another worker could plan a new push right now,
    # and the rerun of this older commit would supersede that plan.
    for pr_key in sorted(pr_keys_by_number.values()):
        if not await tx.lock_pr_or_commit(pr_key):
            return False

    closed_numbers = set()
    for number, pr_key in pr_keys_by_number.items():
        state = await tx.get_pull_request_state(pr_key)
        if state is not None and not state.pull_request.is_open:
            closed_numbers.add(number)

    # The repository may have moved to another workspace (tenant) since it was planned.
    deployments = await find_deployments(services, tx, event)
    allowed_workspaces = {linked.workspace_id for linked in deployments}

    # Read the plans again: a push may have superseded some before the locks were taken.
    reruns = []
    for plan in await _list_plans_to_rerun(tx, event):
        ref = plan.request.github
        if ref is None or ref.pr_number in closed_numbers:
            continue
        if plan.workspace_id in allowed_workspaces:
            request = _make_rerun_request(plan.request, event.sha)
            reruns.append(PlanToSubmit(plan.workspace_id, plan.deployment_id, request))

    await submit_plans(services, reruns, delivery_id)
    return True


async def _list_plans_to_rerun(tx: Tx, event: CheckRerequested) -> Sequence[Plan]:
    """Return the commit's plans, limited to those of one check run if the event names one."""
    plans = await tx.list_plans_of_commit(event.owner, event.repo, event.sha)
    # A location id identifies a plan's comment and checks. It's part of each check's external id.
    return [
        plan
        for plan in plans
        if not event.external_id or get_location_id(plan) in event.external_id
    ]


def _make_rerun_request(request: PlanRequest, sha: str) -> PlanRequest:
    # A retry reuses the successful results of an earlier plan, but a rerun computes all of them.
    request = request.repeat()

    ref = request.github
    if ref is None or sha.startswith(ref.sha.lower()):
        return request

    # A CI pipeline planned GitHub's temporary merge commit, which may be gone. Plan the head.
    commits = {key: sha for key in COMMIT_KEYS if key in request.metadata}
    return replace(request, github=replace(ref, sha=sha), metadata={**request.metadata, **commits})
