"""Describe what a plan means for its pull request's check, for the plan's page."""

from fastapi import Request

from foretell.frozen import Frozen
from foretell.model.delivery import DeliveryStatus
from foretell.model.inputs.revision import is_same_commit
from foretell.model.plan import Plan, PlanStatus
from foretell.report.html.plan_view import PlanView
from foretell.server.api.services import get_services
from foretell.server.plans.delivery import get_delivery
from foretell.server.plans.succession import name_pull_request
from foretell.server.web.pull_requests import PullRequestRow, get_pull_request_rows


class PlanState(Frozen):
    """The statements on a plan's page. The page omits those that are None.

    Attributes:
        pull_request: Only for an ended plan of the head commit, so that the result of another
            commit is never next to "The check passes".
        verdict: "passes" or "fails", for a completed plan that belongs to no pull request's check.
        posting_error: Why the plan isn't on GitHub, unless `pull_request` has that message.
    """

    pull_request: PullRequestRow | None = None
    verdict: str | None = None
    posting_error: str | None = None


async def load_plan_state(request: Request, plan: Plan, view: PlanView) -> PlanState:
    """Return the state of the plan's pull request, or else that of the plan alone."""
    delivery = get_delivery(plan)
    error = delivery.message if delivery and delivery.status is DeliveryStatus.FAILED else None

    row = await _find_pull_request(request, plan)
    if row is None:
        return PlanState(verdict=_describe_verdict(view), posting_error=error)
    # Live updates wouldn't keep the pull request's state current.
    if view.is_computing or not is_same_commit(row.pull.get_commit(plan), row.pull.head):
        return PlanState(posting_error=error)
    return PlanState(row, posting_error=None if error == row.posting_problem else error)


async def _find_pull_request(request: Request, plan: Plan) -> PullRequestRow | None:
    """Return the state of the pull request whose check the plan was made for, if any."""
    name = name_pull_request(plan)
    if name is None:
        return None

    services = get_services(request)
    rows = get_pull_request_rows(request)
    async with services.store.begin() as tx:
        return await rows.find(tx, plan.workspace_id, name, services.clock.now())


def _describe_verdict(view: PlanView) -> str | None:
    """Return "passes" or "fails" for a completed plan on its own."""
    conclusion = view.layout.report.conclusion
    if view.report.status is not PlanStatus.COMPLETED or conclusion is None:
        return None
    return "passes" if conclusion.is_passing else "fails"
