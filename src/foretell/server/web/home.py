"""The home page: the open pull requests and the workspaces that the user may see.

A pull request has one plan for each deployment that it affects. Its row shows the worst of them,
with the *conclusion* that the plan gives the pull request's check on GitHub.
"""

from datetime import datetime
from enum import StrEnum

from fastapi import Request, Response

from foretell.frozen import Frozen
from foretell.model.conclusion import Conclusion, choose_conclusion
from foretell.model.plan import Plan, PlanStatus
from foretell.model.pull_request import PullRequest
from foretell.model.summary import Summary
from foretell.report.html.paging import select_page
from foretell.report.html.query import Query
from foretell.report.sections.headline.counts import summarize_plan
from foretell.report.sections.headline.model import DisplayStatus, Headline
from foretell.server.api.services import get_services
from foretell.server.plans.commit_report import list_current_plans
from foretell.server.store.inventory import Workspace
from foretell.server.store.postgres import Tx
from foretell.server.store.pull_requests import PullRequestState
from foretell.server.web.access import authenticate
from foretell.server.web.base import render_response

_PAGE_SIZE = 25


class _Status(StrEnum):
    """The text in the status column, from worst to best."""

    EXPIRED = "Expired"
    BLOCKED = "Blocked"
    NOT_PLANNED = "Not planned"
    CANCELED = "Canceled"
    COMPUTING = "Computing"
    PASSED = "Passed"


_STATUS_BY_CONCLUSION = {
    Conclusion.FAILURE: _Status.BLOCKED,
    Conclusion.ACTION_REQUIRED: _Status.NOT_PLANNED,
    Conclusion.CANCELED: _Status.CANCELED,
    None: _Status.COMPUTING,  # the check is pending
    Conclusion.NEUTRAL: _Status.PASSED,
    Conclusion.SKIPPED: _Status.PASSED,
    Conclusion.SUCCESS: _Status.PASSED,
}


class _Result(Frozen):
    """The result of a plan or a pull request. `plan` is the one that the row links to, if any."""

    headline: Headline
    status: _Status
    plan: Plan | None = None


class _PullRequestRow(Frozen):
    workspace: Workspace
    pull_request: PullRequest
    result: _Result


async def show_home(request: Request) -> Response:
    """Show one page of the open pull requests, and all workspaces."""
    caller = await authenticate(request)
    services = get_services(request)
    query = Query.parse(request.query_params)

    async with services.store.begin() as tx:
        workspaces = {
            workspace.id: workspace
            for workspace in await tx.list_workspaces()
            if caller.can_see(workspace)
        }
        states = await tx.list_open_pull_requests(list(workspaces))
        page = select_page(states, query.page, _PAGE_SIZE)

        rows = []
        for state in page.rows:
            assert state.workspace_id is not None, "the query selects by workspace"
            result = await _load_result(tx, state, services.clock.now())
            rows.append(_PullRequestRow(workspaces[state.workspace_id], state.pull_request, result))

    return render_response(
        request,
        "home.html",
        workspaces=list(workspaces.values()),
        rows=rows,
        page=page,
        query=query,
        has_webhook=services.webhook_secret is not None,
    )


async def _load_result(tx: Tx, state: PullRequestState, now: datetime) -> _Result:
    if notice := state.notice:  # the head commit has no plan, only a message
        has_passed = notice.conclusion is Conclusion.SUCCESS
        icon = DisplayStatus.UNCHANGED if has_passed else DisplayStatus.UNKNOWN
        return _Result(Headline(notice.title, icon), _STATUS_BY_CONCLUSION[notice.conclusion])

    plans = await list_current_plans(tx, state)
    # If even one deployment's plan has expired, the others could make a blocked pull request look
    # fine, so show no result at all.
    unexpired_deployments = {plan.deployment_id for plan in plans if not plan.is_expired(now)}
    if not unexpired_deployments or not unexpired_deployments.issuperset(state.planned_deployments):
        text = "Comment `foretell plan` to plan it again"
        return _Result(Headline(text, DisplayStatus.UNSUPPORTED), _Status.EXPIRED)

    ids = [plan.id for plan in plans]
    summaries = await tx.get_summaries(ids)
    headlines = await tx.get_headlines(ids)
    results = [_make_result(plan, summaries.get(plan.id), headlines.get(plan.id)) for plan in plans]
    return min(results, key=_rank_result)


def _make_result(plan: Plan, summary: Summary | None, headline: Headline | None) -> _Result:
    headline = headline or summarize_plan(plan.status, plan.reason, summary)
    if plan.status is PlanStatus.COMPUTING:
        status = _Status.COMPUTING
    elif headline.status is DisplayStatus.BLOCKED:  # the summary doesn't count blocking files
        status = _Status.BLOCKED
    else:
        status = _STATUS_BY_CONCLUSION[choose_conclusion(plan.status, plan.reason, summary)]
    return _Result(headline, status, plan)


def _rank_result(result: _Result) -> tuple[int, int]:
    """Return a sort key that puts the worst result first."""
    return list(_Status).index(result.status), result.headline.status.rank
