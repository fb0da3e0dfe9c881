"""Routes to request, read, follow and cancel plans.

A *plan* previews a version of a deployment on each of its targets.

Workers compute the plan. `create_plan` only validates and saves the request, then waits briefly:

    POST …/plan              200 with the plan if it ends in time, otherwise 202 with `Location`
    GET  …/plan/ID           poll until the plan has ended
    GET  …/plan/ID/events    or receive each target as it finishes

The docstrings of routes are published in docs/reference/openapi.json.
"""

import asyncio
from typing import Annotated
from urllib.parse import quote

import structlog
from fastapi import APIRouter, Header, Path, Query, Request, Response
from fastapi.responses import StreamingResponse

from foretell.errors import Conflict, ForetellError, InvalidRequest, NotFound, Problem, Unavailable
from foretell.inventory.identity import parse_uuid
from foretell.model.inputs.inventory import Deployment
from foretell.model.plan import Plan, PlanId, PlanStatus, ResultId, make_page_path
from foretell.model.status.plan_report import make_report
from foretell.policy.input import make_policy_input
from foretell.report.document.encoding import (
    encode,
    encode_report,
    make_full_result_document,
    make_plan_entry_document,
)
from foretell.report.document.schema import (
    DiffMode,
    PlanDocument,
    PlanPageDocument,
    ResultContentDocument,
)
from foretell.server.api.approvals import link_terraform_plans
from foretell.server.api.bodies import NestedPlanBody, PlanBody, parse_plan_request
from foretell.server.api.documents import PolicyInputDocument
from foretell.server.api.events import END, EVENT_STREAM, STREAM_HEADERS, stream_plan_events
from foretell.server.api.openapi import (
    READ_ERRORS,
    WRITE_ERRORS,
    describe_body,
    describe_problems,
    describe_success,
)
from foretell.server.api.plan_checks import check_plan_request
from foretell.server.api.prefer import read_wait_seconds
from foretell.server.api.requests import read_json_object
from foretell.server.api.responses import (
    ETaggedDocument,
    add_etag,
    make_etag_response,
    make_json_response,
)
from foretell.server.api.services import (
    Services,
    add_delivery,
    get_services,
    read_plan_document,
    require_deployment,
    require_plan,
    require_uuid,
    wait_for_plan,
)
from foretell.server.auth.dependencies import Access, Planner, Viewer, authorize_viewer
from foretell.server.steps.submit import Submission, cancel
from foretell.server.store.postgres import Tx

router = APIRouter(prefix="/v1/workspaces/{workspaceId}/deployments/{deploymentId}", tags=["plans"])

POLL_INTERVAL_SECONDS = 2
READ_TIMEOUT_SECONDS = 10
"""If reading a new plan takes longer, the response omits its targets."""
DEFAULT_PAGE_SIZE = 20
MAX_PAGE_SIZE = 100

IdempotencyKey = Annotated[
    str | None,
    Header(
        alias="Idempotency-Key",
        max_length=255,
        description="Repeating a request with the same key returns the same plan.",
    ),
]
Diff = Annotated[DiffMode, Query(description="How much of the diffs to return.")]
Cursor = Annotated[str, Query(description="`next` of the previous page.")]
PageSize = Annotated[int, Query(ge=1, le=MAX_PAGE_SIZE)]
_NOT_MODIFIED = {"description": "The ETag is the one in `If-None-Match`."}
_log = structlog.get_logger()


@router.post(
    "/plan",
    operation_id="createPlan",
    summary="Request a plan for a version that doesn't exist yet",
    responses={
        200: describe_success(PlanDocument, "The plan has ended.", "ETag"),
        202: describe_success(PlanDocument, "The plan is computing.", "Location", "Retry-After"),
        **describe_problems(*WRITE_ERRORS, 429),
    },
    openapi_extra=describe_body(PlanBody, NestedPlanBody),
)
async def create_plan(request: Request, access: Planner, key: IdempotencyKey = None) -> Response:
    """Waits up to 5 seconds for the plan. Send `Prefer: wait=N` to wait N seconds, at most 30.

    The body is read as JSON, whatever its content type is.
    """
    services = get_services(request)
    plan_request = parse_plan_request(await read_json_object(request, ignore_content_type=True))
    deployment, plan_request = await check_plan_request(services, access, plan_request)

    submission = Submission(access.workspace.id, deployment.id, plan_request, key)
    new_plan = await services.submit(submission)

    wait_seconds = read_wait_seconds(request.headers.getlist("prefer"))
    try:
        plan, document = await _wait_for_document(services, new_plan, wait_seconds)
    except Unavailable as error:
        if new_plan.status is not PlanStatus.COMPUTING:
            raise  # without its targets, a plan that has ended would look empty
        # Don't fail: the plan is saved, and a client that retries would create a duplicate.
        _log.warning("request.without_targets", plan=new_plan.id, error=error.message)
        plan = new_plan
        document = _encode_without_targets(access, deployment, new_plan)

    if plan.status is PlanStatus.COMPUTING:
        response = _make_accepted_response(access, plan, document, wait_seconds)
    else:
        document = await link_terraform_plans(request, access, document)
        response = make_etag_response(request, document)
    return _add_page_link(services, access, plan, response)


async def _wait_for_document(
    services: Services, plan: Plan, seconds: int
) -> tuple[Plan, ETaggedDocument]:
    """Return the plan and its JSON when it has ended, or after `seconds`. Raises Unavailable."""
    try:
        async with asyncio.timeout(seconds + READ_TIMEOUT_SECONDS):
            plan = await wait_for_plan(services, plan, seconds)
            return plan, await read_plan_document(services, plan, DiffMode.FULL)
    except TimeoutError as error:
        raise Unavailable(f"reading the plan timed out after {READ_TIMEOUT_SECONDS} s") from error


def _make_accepted_response(
    access: Access, plan: Plan, document: ETaggedDocument, wait_seconds: int
) -> Response:
    """Return 202 for a plan that is still computing, with the URL to poll."""
    workspace_ref = quote(access.refs.workspace, safe="")
    deployment_ref = quote(access.refs.deployment, safe="")
    headers = {
        "Location": f"/v1/workspaces/{workspace_ref}/deployments/{deployment_ref}/plan/{plan.id}",
        "Retry-After": str(POLL_INTERVAL_SECONDS),
        "Preference-Applied": f"wait={wait_seconds}",
    }
    return make_json_response(document.body, 202, headers)


def _add_page_link(services: Services, access: Access, plan: Plan, response: Response) -> Response:
    """Add a `Link` header with the URL of the plan's web page.

    The URL isn't in the body, because the body is stored and the URL can change later.
    """
    if services.public_url and access.deployment_slug:
        path = make_page_path(access.workspace.slug, access.deployment_slug, plan.id)
        response.headers["Link"] = f'<{services.public_url}{path}>; rel="alternate"'
    return response


def _encode_without_targets(access: Access, deployment: Deployment, plan: Plan) -> ETaggedDocument:
    """Return the plan's JSON without targets, for use when the database is unavailable."""
    report = make_report(
        plan, access.workspace.slug, (deployment.slug, deployment.name), targets=()
    )
    return add_delivery(encode_report(report), plan)


@router.get(
    "/plan/{planId}",
    operation_id="getPlan",
    summary="Get a plan, even while it is computing",
    responses={
        200: describe_success(PlanDocument, "The plan.", "ETag"),
        304: _NOT_MODIFIED,
        **describe_problems(*READ_ERRORS),
    },
)
async def get_plan(
    request: Request,
    access: Viewer,
    diff: Diff = DiffMode.FULL,
) -> Response:
    """Returns 404 once the plan has expired: after an hour, or 14 days if it has `github`."""
    services = get_services(request)
    plan = require_plan(services, access)
    document = await read_plan_document(services, plan, diff)
    document = await link_terraform_plans(request, access, document)
    return _add_page_link(services, access, plan, make_etag_response(request, document))


@router.delete(
    "/plan/{planId}",
    operation_id="cancelPlan",
    summary="Cancel a plan",
    responses={
        200: describe_success(
            PlanDocument, "The canceled plan, or the unchanged plan if it had already ended."
        ),
        **describe_problems(*READ_ERRORS),
    },
)
async def cancel_plan(request: Request, access: Planner) -> Response:
    """Remote runs are stopped and temporary objects deleted after the response."""
    services = get_services(request)
    plan = require_plan(services, access)
    async with services.store.begin() as tx:
        deployment = await require_deployment(tx, access)
    plan = await cancel(services.store, services.clock, plan.id) or plan

    try:
        document = await read_plan_document(services, plan, DiffMode.NONE)
    except Unavailable:
        if plan.status is PlanStatus.COMPLETED:
            raise  # without its targets, a completed plan would look empty
        document = _encode_without_targets(access, deployment, plan)
    return make_json_response(document.body)


@router.get(
    "/plans",
    operation_id="listPlans",
    summary="List the plans of a deployment, newest first",
    responses={
        200: describe_success(PlanPageDocument, "One page."),
        **describe_problems(*READ_ERRORS),
    },
)
async def list_plans(
    request: Request,
    access: Viewer,
    cursor: Cursor = "",
    limit: PageSize = DEFAULT_PAGE_SIZE,
) -> Response:
    """Omits expired plans, and the targets of each plan."""
    services = get_services(request)
    async with services.store.begin() as tx:
        deployment = await require_deployment(tx, access)
        if cursor:
            await _check_cursor(tx, deployment, cursor)
        plans = await tx.list_plans(access.workspace.id, deployment.id, cursor, limit + 1)

    page = plans[:limit]
    has_next_page = len(plans) > limit
    now = services.clock.now()
    document = PlanPageDocument(
        plans=tuple(make_plan_entry_document(plan) for plan in page if not plan.is_expired(now)),
        next=page[-1].id if has_next_page else None,
    )
    return make_json_response(encode(document))


async def _check_cursor(tx: Tx, deployment: Deployment, cursor: str) -> None:
    """Raise InvalidRequest unless `cursor` is the id of an existing plan of the deployment.

    Without this check, the client would get an empty page and assume that it has all plans.
    """
    id = parse_uuid(cursor)
    plan = await tx.get_plan(PlanId(id)) if id else None
    if plan is None or plan.deployment_id != deployment.id:
        message = "the cursor refers to a plan that no longer exists; start at the first page"
        raise InvalidRequest(message, [Problem("query", "cursor", message)])


@router.get(
    "/plan/{planId}/events",
    operation_id="followPlan",
    summary="Follow a plan with server-sent events",
    responses={
        200: {
            "description": "`event: target` (a TargetDocument) for each settled target, then "
            "`event: summary` (a PlanEndDocument), and the stream ends.",
            "content": {EVENT_STREAM: {"schema": {"type": "string"}}},
        },
        204: {"description": "No events remain: `Last-Event-ID` is the final summary event."},
        **describe_problems(*READ_ERRORS),
    },
)
async def follow_plan(
    request: Request,
    access: Viewer,
    diff: Diff = DiffMode.FULL,
    last_event_id: Annotated[str | None, Header(alias="Last-Event-ID")] = None,
) -> Response:
    """Continues after `Last-Event-ID`. A comment every 15 seconds keeps the connection open."""
    services = get_services(request)
    plan = require_plan(services, access)
    if last_event_id == END:
        return Response(status_code=204)
    events = stream_plan_events(
        services, plan, diff, last_event_id, authorize=lambda: authorize_viewer(request)
    )
    return StreamingResponse(events, media_type=EVENT_STREAM, headers=STREAM_HEADERS)


@router.get(
    "/plan/{planId}/invocations/{invocationId}/policy-input",
    operation_id="getPolicyInput",
    summary="Get the input of policy rules for one agent on one target",
    responses={
        200: describe_success(PolicyInputDocument, "The redacted input.", "ETag"),
        304: _NOT_MODIFIED,
        **describe_problems(*READ_ERRORS, 409),
    },
)
async def get_policy_input(
    request: Request,
    invocation_ref: Annotated[
        str,
        Path(alias="invocationId", description="`agents[].id` of a target, or a result's id."),
    ],
    access: Viewer,
) -> Response:
    """See docs/reference/policy-input.md.

    Returns 409 if the results are malformed.
    """
    services = get_services(request)
    plan = require_plan(services, access)
    async with services.store.begin() as tx:
        invocation_id = require_uuid(invocation_ref, "invocation")
        invocation = await tx.get_invocation_with_results(plan.id, invocation_id)
    if invocation is None:
        raise NotFound(
            f"invocation {invocation_ref!r} of plan {plan.id!r} not found, or not finished"
        )

    try:
        document = await services.isolation.run(
            make_policy_input, invocation.context, invocation.results
        )
    except ForetellError as error:
        raise Conflict(error.message) from error
    return make_etag_response(request, add_etag(encode(document)))


@router.get(
    "/plan/{planId}/results/{resultId}",
    operation_id="getResult",
    summary="Get one result of a target with its current and proposed content",
    responses={
        200: describe_success(ResultContentDocument, "The result.", "ETag"),
        304: _NOT_MODIFIED,
        **describe_problems(*READ_ERRORS),
    },
)
async def get_result(
    request: Request,
    result_ref: Annotated[str, Path(alias="resultId")],
    access: Viewer,
) -> Response:
    """Secrets are masked."""
    services = get_services(request)
    plan = require_plan(services, access)
    async with services.store.begin() as tx:
        status_and_result = await tx.get_result(
            plan.id, ResultId(require_uuid(result_ref, "result"))
        )
    if status_and_result is None:
        raise NotFound(f"result {result_ref!r} of plan {plan.id!r} not found")
    document = make_full_result_document(ResultId(result_ref), *status_and_result)
    return make_etag_response(request, add_etag(encode(document)))
