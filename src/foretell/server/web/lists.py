"""Lists of approvals, of a deployment's targets and plans, and of a pull request's plans."""

import asyncio
import re
from collections.abc import Sequence
from datetime import datetime
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import urlencode

from fastapi import Request, Response

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.model.inputs.inventory import Environment, InventoryKind
from foretell.model.status.summary import Summary
from foretell.report.html.paging import select_page
from foretell.report.html.query import Query
from foretell.report.sections.headline.counts import summarize_plan
from foretell.report.sections.headline_model import DisplayStatus, Headline
from foretell.server.api.approvals import get_approval_reader
from foretell.server.api.items import ItemLookup
from foretell.server.api.services import get_services, require_deployment, require_uuid
from foretell.server.plans.succession import label_commit
from foretell.server.store.pages import DeploymentPlan
from foretell.server.store.postgres import Tx
from foretell.server.web.access import authorize
from foretell.server.web.base import render_response
from foretell.server.web.pull_requests import PullRequestRow, get_pull_request_rows
from foretell.server.web.targets import DeployedTarget, count_versions, load_targets
from foretell.text.ordering import make_name_sort_key
from foretell.text.stages import rank_rollout

PAGE_SIZE = 50
_TARGETS_PER_PAGE = 15
"""Small, because the list of plans is below the targets on the same page."""


class PlanRow(NamedTuple):
    """A row in a list of plans.

    Attributes:
        has_page: Whether the plan exists and hasn't expired.
        commit_label: On a pull request's page, marks a plan that isn't for the head commit.
    """

    deployment: DeploymentPlan
    headline: Headline
    summary: Summary | None = None
    has_page: bool = False
    commit_label: str | None = None

    @property
    def changed_text(self) -> str:
        """The number of changed targets, and of those that may have changed."""
        summary = self.summary
        if summary is None:
            return ""

        undetermined = (
            (summary.errored, "errored"),
            (summary.unknown, "unknown"),
            (summary.unsupported, "not planned"),
        )
        parts = [f"{count:,} {label}" for count, label in undetermined if count]
        if summary.changed or not parts:
            parts.insert(0, f"{summary.changed:,} of {summary.total:,}")
        return ", ".join(parts)


async def show_deployment(request: Request) -> Response:
    """Show the targets of a deployment with their versions, and its plans, newest first.

    The query parameter `q` filters both lists, and `environment` (a name or an id) the targets.
    `page` selects a page of targets, and `before` is the id of the last plan on the previous page
    of plans.
    """
    services = get_services(request)
    access = await authorize(request)
    query = Query.parse(request.query_params)
    words = query.q.lower().split()

    before = request.query_params.get("before", "")
    cursor = require_uuid(before, "plan") if before else ""
    async with services.store.begin() as tx:
        deployment = await require_deployment(tx, access)
        inventory = await tx.get_inventory(access.workspace.id)
        # Fetch one extra plan, to find out whether there is another page.
        plans = await tx.list_plan_history(deployment.id, cursor, PAGE_SIZE + 1, words)
        page = [
            DeploymentPlan(deployment.slug, deployment.name, plan) for plan in plans[:PAGE_SIZE]
        ]
        rows = await load_plan_rows(tx, page, services.clock.now())

    environment: Environment | None = None
    if query.environment and not deployment.repository:
        item = ItemLookup(InventoryKind.ENVIRONMENT, query.environment).get(inventory)
        assert isinstance(item, Environment)
        environment = item
        inventory = replace(inventory, environments=(environment,))
    (targets,) = await load_targets(services, replace(inventory, deployments=(deployment,)))
    matching = await asyncio.to_thread(_search_targets, targets.rows, query.q)
    has_older = len(plans) > PAGE_SIZE

    return render_response(
        request,
        "deployment.html",
        workspace=access.workspace,
        deployment=deployment,
        rows=rows,
        query=query,
        environment=environment,
        targets=select_page(matching, query.page, _TARGETS_PER_PAGE),
        counts=count_versions(matching),
        selector_error=targets.selector_error,
        newest_url=_link_to_plans(query, environment) if cursor else None,
        older_url=_link_to_plans(query, environment, plans[PAGE_SIZE - 1].id)
        if has_older
        else None,
        server=services.public_url or str(request.base_url).rstrip("/"),
    )


async def show_pull_request(request: Request) -> Response:
    """Show a pull request's state, and the newest plan of each deployment, the worst first."""
    owner = request.path_params["owner"]
    repo = request.path_params["repo"]
    number = request.path_params["number"]
    if not re.fullmatch(r"[0-9]{1,18}", number):  # 18 digits always fit in a 64-bit integer
        raise InvalidRequest("the URL must end with the number of a pull request")

    services = get_services(request)
    workspace = (await authorize(request)).workspace
    name = f"{owner}/{repo}#{number}"
    now = services.clock.now()
    async with services.store.begin() as tx:
        state = await get_pull_request_rows(request).find(tx, workspace.id, name, now)
        plans = await tx.list_newest_plans_of_pull_request(workspace.id, owner, repo, int(number))
        rows = await load_plan_rows(tx, plans, now, state)

    pull = state.pull.state.pull_request if state and state.pull.state else None
    host = pull.host if pull else services.github_host
    return render_response(
        request,
        "pull_request.html",
        workspace=workspace,
        rows=sorted(rows, key=lambda row: (bool(row.commit_label), row.headline.status.rank)),
        name=name,
        pull_request=state,
        unread_files=state.unread_files if state else (),
        title=pull and pull.title,
        github_url=host and f"https://{host}/{owner}/{repo}/pull/{number}",
    )


async def list_approvals(request: Request) -> Response:
    """List unfinished TerraformPlans, each with the CLI command that approves it."""
    access = await authorize(request)
    reader = get_approval_reader(request)
    listing = await reader.list_unfinished(access)
    unreadable = listing.unreadable_namespaces
    readable = [name for name in reader.get_namespaces(access) if name not in unreadable]
    status = HTTPStatus.BAD_GATEWAY if unreadable and not readable else HTTPStatus.OK
    return render_response(
        request,
        "approvals.html",
        status,
        workspace=access.workspace,
        plans=listing.plans,
        readable_namespaces=readable,
        unreadable_namespaces=unreadable,
    )


def _link_to_plans(query: Query, environment: Environment | None, before: str = "") -> str:
    """Return the link to a page of a deployment's plans, with the current filters."""
    params = {"before": before, "q": query.q, "environment": environment.id if environment else ""}
    return f"?{urlencode({name: value for name, value in params.items() if value})}#plans"


def _search_targets(rows: Sequence[DeployedTarget], search: str) -> list[DeployedTarget]:
    """Return the targets that contain all search words, in the order of a rollout."""
    matching = []
    for row in rows:
        names = row.environment_name, row.resource_name, row.resource_identifier, row.deployment
        version = "not recorded" if row.is_unrecorded else row.version
        if has_words(search, *names, version, row.label.full if row.label else None):
            matching.append(row)
    return sorted(matching, key=_rank_target)


def _rank_target(row: DeployedTarget) -> tuple[object, ...]:
    return (
        rank_rollout(row.environment_name),
        make_name_sort_key(row.environment_name),
        make_name_sort_key(row.resource_name),
    )


def has_words(search: str, *fields: str | None) -> bool:
    """Return whether each word of `search` occurs in one of the fields, ignoring case."""
    text = " ".join(filter(None, fields)).lower()
    return all(word in text for word in search.lower().split())


async def load_plan_rows(
    tx: Tx,
    deployments: Sequence[DeploymentPlan],
    now: datetime,
    pull_request: PullRequestRow | None = None,
) -> list[PlanRow]:
    """Return a row for each entry, with the headline of its plan."""
    ids = [entry.plan.id for entry in deployments if entry.plan]
    summaries = await tx.get_summaries(ids)
    headlines = await tx.get_headlines(ids)

    def make_row(entry: DeploymentPlan) -> PlanRow:
        plan = entry.plan
        if plan is None or plan.is_expired(now):
            text = "Expired" if plan else "No recent plan"
            return PlanRow(entry, Headline(text, DisplayStatus.UNSUPPORTED))
        summary = summaries.get(plan.id)
        headline = headlines.get(plan.id) or summarize_plan(plan.status, plan.reason, summary)
        label = label_commit(pull_request.pull, plan) if pull_request else None
        return PlanRow(entry, headline, summary, has_page=True, commit_label=label)

    return [make_row(entry) for entry in deployments]
