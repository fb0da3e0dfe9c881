"""Lists of runs with pages, newest first. Speculative runs are listed only on request."""

from datetime import datetime
from typing import Any

from tests.support.services.terraform_cloud import documents
from tests.support.services.terraform_cloud.http import Request, Response
from tests.support.services.terraform_cloud.state import Run

_DEFAULT_PAGE_SIZE = 20
_MAX_PAGE_SIZE = 100


def paginate_runs(
    request: Request, runs: list[Run], now: datetime, *, totals: bool = True
) -> Response:
    """Return the requested page. The list of an organization has no `totals`."""
    matching_runs = [
        documents.run(run, now) for run in reversed(runs) if _matches_filters(run, request, now)
    ]
    number = int(request.query.get("page[number]", "1"))
    size = min(int(request.query.get("page[size]", str(_DEFAULT_PAGE_SIZE))), _MAX_PAGE_SIZE)
    has_next_page = number * size < len(matching_runs)
    pagination: dict[str, Any] = {
        "current-page": number,
        "page-size": size,
        "prev-page": number - 1 or None,
        "next-page": number + 1 if has_next_page else None,
    }
    if totals:
        pagination |= {
            "total-pages": -(-len(matching_runs) // size),
            "total-count": len(matching_runs),
        }
    page = matching_runs[(number - 1) * size : number * size]
    return Response.document(200, {"data": page, "meta": {"pagination": pagination}})


def _matches_filters(run: Run, request: Request, now: datetime) -> bool:
    query = request.query
    plan_only = bool(run.attributes.get("plan-only", run.configuration_version.speculative))
    operation = "plan_only" if plan_only else "plan_and_apply"
    operations = query.get("filter[operation]", "plan_and_apply").split(",")
    statuses = query.get("filter[status]", "")
    return (
        operation in operations
        and (not statuses or run.status(now) in statuses.split(","))
        and query.get("search[basic]", "") in f"{run.id} {run.message}"
    )
