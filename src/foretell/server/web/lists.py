"""Lists of deployments, approvals, and the plans of a deployment or a pull request."""

import re
from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from http import HTTPStatus
from typing import NamedTuple

from fastapi import Request, Response

from foretell.errors import InvalidRequest
from foretell.model.summary import Summary
from foretell.report.html.paging import select_page
from foretell.report.html.query import Query
from foretell.report.sections.headline.counts import summarize_plan
from foretell.report.sections.headline.model import DisplayStatus, Headline
from foretell.server.api.approvals import get_approval_reader
from foretell.server.api.documents import DeployedTargetDocument
from foretell.server.api.routes.deployments import load_deployed_targets
from foretell.server.api.services import Services, get_services, require_deployment, require_uuid
from foretell.server.auth.dependencies import Access
from foretell.server.store.pages import DeploymentPlan
from foretell.server.store.postgres import Tx
from foretell.server.web.access import authorize
from foretell.server.web.base import render_response
from foretell.text.stages import rank_rollout

PAGE_SIZE = 50
_TARGETS_PER_PAGE = 15
"""Small, because the list of plans is below the targets on the same page."""


class _PlanRow(NamedTuple):
    """A row in a list of plans. `has_page` is True if the plan exists and hasn't expired."""

    deployment: DeploymentPlan
    headline: Headline
    summary: Summary | None = None
    has_page: bool = False


class _TargetRow(NamedTuple):
    """A target with its deployed version, and the time at which that was recorded or observed."""

    target: DeployedTargetDocument
    version: str | None = None
    known_at: datetime | None = None
    is_observed: bool = False


class _TargetList(NamedTuple):
    """The targets of a deployment. If its selectors fail, there is an error in place of rows."""

    rows: list[_TargetRow]
    selector_error: str | None = None


async def list_deployments(request: Request) -> Response:
    """Show each deployment with its newest plan."""
    services = get_services(request)
    access = await authorize(request)
    workspace = access.workspace
    async with services.store.begin() as tx:
        plans = await tx.list_newest_plans(workspace.id)
        rows = await _load_plan_rows(tx, plans, services.clock.now())
    shows_approvals = get_approval_reader(request).has_namespaces(access)
    return render_response(
        request, "deployments.html", workspace=workspace, rows=rows, shows_approvals=shows_approvals
    )


async def show_deployment(request: Request) -> Response:
    """Show the targets of a deployment with their versions, and its plans, newest first.

    The query parameter `q` filters both lists. `page` selects a page of targets, and `before` is
    the id of the last plan on the previous page of plans.
    """
    services = get_services(request)
    access = await authorize(request)
    query = Query.parse(request.query_params)
    words = query.q.lower().split()

    targets = await _load_targets(services, access, words)
    version_counts = Counter(row.version for row in targets.rows if row.version)

    before = request.query_params.get("before", "")
    cursor = require_uuid(before, "plan") if before else ""
    async with services.store.begin() as tx:
        deployment = await require_deployment(tx, access)
        # Fetch one extra plan, to find out whether there is another page.
        plans = await tx.list_plan_history(deployment.id, cursor, PAGE_SIZE + 1, words)
        page = [
            DeploymentPlan(deployment.slug, deployment.name, plan) for plan in plans[:PAGE_SIZE]
        ]
        rows = await _load_plan_rows(tx, page, services.clock.now())

    return render_response(
        request,
        "deployment.html",
        workspace=access.workspace,
        deployment=deployment,
        rows=rows,
        query=query,
        target_count=len(targets.rows),
        targets=select_page(targets.rows, query.page, _TARGETS_PER_PAGE),
        versions=version_counts.most_common(),
        selector_error=targets.selector_error,
        has_older=len(plans) > PAGE_SIZE,
        server=services.public_url or str(request.base_url).rstrip("/"),
    )


async def show_pull_request(request: Request) -> Response:
    """Show the newest plan of each deployment in a pull request, the worst first."""
    owner = request.path_params["owner"]
    repo = request.path_params["repo"]
    number = request.path_params["number"]
    if not re.fullmatch(r"[0-9]{1,18}", number):  # 18 digits always fit in a 64-bit integer
        raise InvalidRequest("the URL must end with the number of a pull request")

    services = get_services(request)
    workspace = (await authorize(request)).workspace
    async with services.store.begin() as tx:
        plans = await tx.list_newest_plans_of_pull_request(workspace.id, owner, repo, int(number))
        rows = await _load_plan_rows(tx, plans, services.clock.now())

    host = services.github_host
    return render_response(
        request,
        "pull_request.html",
        workspace=workspace,
        rows=sorted(rows, key=lambda row: row.headline.status.rank),
        name=f"{owner}/{repo}#{number}",
        github_url=host and f"https://{host}/{owner}/{repo}/pull/{number}",
    )


async def list_approvals(request: Request) -> Response:
    """List unfinished TerraformPlans, each with the CLI command that approves it."""
    access = await authorize(request)
    plans = await get_approval_reader(request).list_unfinished(access)
    has_failed = plans is None  # the cluster couldn't be read
    status = HTTPStatus.BAD_GATEWAY if has_failed else HTTPStatus.OK
    return render_response(
        request, "approvals.html", status, workspace=access.workspace, plans=plans
    )


async def _load_targets(services: Services, access: Access, words: Sequence[str]) -> _TargetList:
    """Return the deployment's targets that contain all search words, in the order of a rollout."""
    try:
        targets = await load_deployed_targets(services, access)
    except InvalidRequest as error:
        return _TargetList([], selector_error=error.message)

    targets.sort(key=lambda target: rank_rollout(target.environment_name))
    rows = [_make_target_row(target) for target in targets]
    return _TargetList([row for row in rows if _has_words(row, words)])


def _make_target_row(target: DeployedTargetDocument) -> _TargetRow:
    """Show the recorded or the observed version, whichever is newer."""
    recorded = target.current
    observed = target.observed
    if observed and (recorded is None or observed.observed_at > recorded.recorded_at):
        return _TargetRow(target, observed.tag, observed.observed_at, is_observed=True)
    if recorded:
        return _TargetRow(target, recorded.tag, recorded.recorded_at)
    return _TargetRow(target)


def _has_words(row: _TargetRow, words: Sequence[str]) -> bool:
    target = row.target
    names = target.environment_name, target.resource_name, target.resource_identifier
    text = " ".join(filter(None, (*names, target.deployment, row.version)))
    return all(word in text.lower() for word in words)


async def _load_plan_rows(
    tx: Tx, deployments: Sequence[DeploymentPlan], now: datetime
) -> list[_PlanRow]:
    ids = [entry.plan.id for entry in deployments if entry.plan]
    summaries = await tx.get_summaries(ids)
    headlines = await tx.get_headlines(ids)

    def make_row(entry: DeploymentPlan) -> _PlanRow:
        plan = entry.plan
        if plan is None or plan.is_expired(now):
            text = "Expired" if plan else "No recent plan"
            return _PlanRow(entry, Headline(text, DisplayStatus.UNSUPPORTED))
        summary = summaries.get(plan.id)
        headline = headlines.get(plan.id) or summarize_plan(plan.status, plan.reason, summary)
        return _PlanRow(entry, headline, summary, has_page=True)

    return [make_row(entry) for entry in deployments]
