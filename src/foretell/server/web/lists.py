"""Lists of deployments, approvals, and the plans of a deployment or a pull request."""

import re
from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from http import HTTPStatus
from operator import itemgetter
from typing import NamedTuple

from fastapi import Request, Response

from foretell.engine.store.interface import Tx
from foretell.engine.store.pages import DeploymentPlan
from foretell.errors import InvalidRequest
from foretell.model.summary import Summary
from foretell.report.html.paging import select_page
from foretell.report.html.query import Query
from foretell.report.sections.headline.counts import summarize_plan
from foretell.report.sections.headline.model import DisplayStatus, Headline
from foretell.server.api.approvals import get_approval_reader
from foretell.server.api.documents import DeployedTargetDocument
from foretell.server.api.routes.deployments import load_deployed_targets
from foretell.server.api.services import get_services, require_deployment, require_uuid
from foretell.server.web.access import authorize
from foretell.server.web.base import render_response
from foretell.text.stages import rank_rollout

PAGE_SIZE = 50
_TARGETS_PER_PAGE = 15
"""Few enough that the plans below them stay in reach."""


class _Row(NamedTuple):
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


async def list_deployments(request: Request) -> Response:
    """Show each deployment with its newest plan."""
    services = get_services(request)
    workspace = (await authorize(request)).workspace
    async with services.store.begin() as tx:
        rows = await _make_rows(tx, await tx.list_newest_plans(workspace.id), services.clock.now())
    shows_approvals = workspace.slug in get_approval_reader(request).namespaces
    return render_response(
        request, "deployments.html", workspace=workspace, rows=rows, shows_approvals=shows_approvals
    )


async def show_deployment(request: Request) -> Response:
    """Show the targets of a deployment with their versions, and its plans, newest first.

    `q` filters both. `page` is that of the targets, and `before` the cursor of the plans.
    """
    services, access = get_services(request), await authorize(request)
    query = Query.parse(request.query_params)
    words = query.q.lower().split()
    try:
        targets, selector_error = await load_deployed_targets(services, access), ""
    except InvalidRequest as error:
        targets, selector_error = [], error.message
    targets.sort(key=lambda target: rank_rollout(target.environment_name))
    matching = [row for row in map(_make_target_row, targets) if _has_words(row, words)]
    before = request.query_params.get("before", "")
    cursor = before and require_uuid(before, "plan")
    async with services.store.begin() as tx:
        deployment = await require_deployment(tx, access)
        plans = await tx.list_plan_history(deployment.id, cursor, PAGE_SIZE + 1, words)
        page = [
            DeploymentPlan(deployment.slug, deployment.name, plan) for plan in plans[:PAGE_SIZE]
        ]
        rows = await _make_rows(tx, page, services.clock.now())
    return render_response(
        request,
        "deployment.html",
        workspace=access.workspace,
        deployment=deployment,
        rows=rows,
        query=query,
        target_count=len(matching),
        targets=select_page(matching, query.page, _TARGETS_PER_PAGE),
        versions=Counter(filter(None, (row.version for row in matching))).most_common(),
        selector_error=selector_error,
        has_older=len(plans) > PAGE_SIZE,
        server=services.public_url or str(request.base_url).rstrip("/"),
    )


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


async def show_pull_request(request: Request) -> Response:
    """Show the newest plan of each deployment in a pull request, the worst first."""
    owner, repo, number = itemgetter("owner", "repo", "number")(request.path_params)
    if not re.fullmatch(r"[0-9]{1,18}", number):
        raise InvalidRequest("the URL must end with the number of a pull request")
    services = get_services(request)
    workspace = (await authorize(request)).workspace
    async with services.store.begin() as tx:
        plans = await tx.list_newest_plans_of_pull_request(workspace.id, owner, repo, int(number))
        rows = await _make_rows(tx, plans, services.clock.now())
    host = services.github_host
    return render_response(
        request,
        "pull_request.html",
        workspace=workspace,
        rows=sorted(rows, key=lambda row: row.headline.status.rank),
        name=f"{owner}/{repo}#{number}",
        github_url=host and f"https://{host}/{owner}/{repo}/pull/{number}",
    )


async def _make_rows(tx: Tx, deployments: Sequence[DeploymentPlan], now: datetime) -> list[_Row]:
    ids = [entry.plan.id for entry in deployments if entry.plan]
    summaries, headlines = await tx.get_summaries(ids), await tx.get_headlines(ids)

    def make_row(entry: DeploymentPlan) -> _Row:
        plan = entry.plan
        if plan is None or plan.is_expired(now):
            text = "Expired" if plan else "No recent plan"
            return _Row(entry, Headline(text, DisplayStatus.UNSUPPORTED))
        summary = summaries.get(plan.id)
        headline = headlines.get(plan.id) or summarize_plan(plan.status, plan.reason, summary)
        return _Row(entry, headline, summary, has_page=True)

    return [make_row(entry) for entry in deployments]


async def list_approvals(request: Request) -> Response:
    """List unfinished TerraformPlans, each with the CLI command that approves it."""
    workspace = (await authorize(request)).workspace
    plans = await get_approval_reader(request).list_unfinished(workspace.slug)
    status = HTTPStatus.BAD_GATEWAY if plans is None else HTTPStatus.OK
    return render_response(request, "approvals.html", status, workspace=workspace, plans=plans)
