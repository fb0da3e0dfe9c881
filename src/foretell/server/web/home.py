"""The home page: the pull requests and the workspaces that the user may see."""

from collections import Counter
from collections.abc import Sequence

from fastapi import Request, Response

from foretell.frozen import Frozen
from foretell.report.html.paging import select_page
from foretell.report.html.query import Query
from foretell.server.api.approvals import get_approval_reader
from foretell.server.api.services import get_services
from foretell.server.auth.oidc import OidcCaller
from foretell.server.auth.tokens import Caller
from foretell.server.store.inventory import Workspace
from foretell.server.web.access import authenticate
from foretell.server.web.base import render_response
from foretell.server.web.lists import PlanRow, load_plan_rows
from foretell.server.web.pull_requests import PullRequestRow, RowStatus, get_pull_request_rows

PAGE_SIZE = 25
MAX_PULL_REQUESTS = 500
"""The workspace cards count the rows of all pages, so each request loads this many at most."""


class WorkspaceCard(Frozen):
    """A workspace. `status_counts` counts its listed pull requests, the worst status first."""

    workspace: Workspace
    deployment_count: int
    newest_plan: PlanRow | None
    status_counts: Sequence[tuple[RowStatus, int]] = ()
    has_approvals: bool = False


async def show_home(request: Request) -> Response:
    """Show one page of the pull requests, most recently active first, and all workspaces."""
    caller = await authenticate(request)
    services = get_services(request)
    query = Query.parse(request.query_params)
    now = services.clock.now()

    async with services.store.begin() as tx:
        workspaces = {
            workspace.id: workspace
            for workspace in await tx.list_workspaces()
            if caller.can_see(workspace)
        }
        if not workspaces and (missing := _list_granted_workspaces(caller)):
            return _render_no_role(request, missing)

        deployment_counts = await tx.count_deployments(list(workspaces))
        plans = await tx.get_newest_workspace_plans(list(workspaces))
        plan_rows = await load_plan_rows(tx, list(plans.values()), now)
        newest_plans = dict(zip(plans, plan_rows, strict=True))

        # Fetch one extra pull request, to find out whether the list is complete.
        pulls = await tx.list_recent_pull_requests(list(workspaces), now, MAX_PULL_REQUESTS + 1)
        rows = await get_pull_request_rows(request).load(tx, pulls[:MAX_PULL_REQUESTS], now)

    rows.sort(key=lambda row: row.pull.active_at, reverse=True)
    namespaces = get_approval_reader(request).namespaces
    cards = [
        WorkspaceCard(
            workspace,
            deployment_counts.get(id, 0),
            newest_plans.get(id),
            _count_statuses(workspace, rows),
            has_approvals=workspace.slug in namespaces,
        )
        for id, workspace in workspaces.items()
    ]
    return render_response(
        request,
        "home.html",
        workspaces=workspaces,
        cards=cards,
        page=select_page(rows, query.page, PAGE_SIZE),
        query=query,
        exceeded_limit=MAX_PULL_REQUESTS if len(pulls) > MAX_PULL_REQUESTS else None,
    )


def _list_granted_workspaces(caller: Caller | OidcCaller) -> list[str]:
    """Return the workspaces that a person's grants name. Empty for a token or a grant for `*`."""
    if not isinstance(caller, OidcCaller):
        return []
    names = {grant.workspace for grant in caller.grants}
    return [] if "*" in names else sorted(names)


def _render_no_role(request: Request, missing_workspaces: Sequence[str]) -> Response:
    return render_response(
        request,
        "no_role.html",
        missing_workspaces=missing_workspaces,
        provider=request.app.state.authentication.provider,
        public_url=get_services(request).public_url,
    )


def _count_statuses(
    workspace: Workspace, rows: Sequence[PullRequestRow]
) -> list[tuple[RowStatus, int]]:
    counts = Counter(row.status for row in rows if row.pull.workspace_id == workspace.id)
    return [(status, counts[status]) for status in RowStatus if counts[status]]
