"""Health checks, metrics and the OpenAPI description."""

import asyncio

from fastapi import APIRouter, Request, Response
from prometheus_client import CONTENT_TYPE_LATEST

from foretell.errors import Unavailable
from foretell.report.document.encoding import encode
from foretell.server.api.documents import HealthDocument
from foretell.server.api.metrics_app import export_metrics
from foretell.server.api.openapi import describe_problems, describe_success
from foretell.server.api.problems import make_problem_response
from foretell.server.api.responses import make_json_response
from foretell.server.api.services import get_services
from foretell.server.auth.dependencies import AnyViewer

router = APIRouter(tags=["service"])

READINESS_TIMEOUT_SECONDS = 2
_OK = encode(HealthDocument(status="ok"))


@router.get(
    "/healthz",
    operation_id="health",
    summary="Check that the process responds",
    responses={200: describe_success(HealthDocument, "The process responds.")},
)
async def check_health() -> Response:
    """Needs no token."""
    return make_json_response(_OK)


@router.get(
    "/readyz",
    operation_id="ready",
    summary="Check that the database is usable",
    responses={
        200: describe_success(HealthDocument, "The database is usable."),
        **describe_problems(503),
    },
)
async def check_readiness(request: Request) -> Response:
    """Needs no token. Returns 503 if the database doesn't respond within 2 seconds.

    Also returns 503, with the reason, if its schema isn't the one that this version needs.
    """
    try:
        async with (
            asyncio.timeout(READINESS_TIMEOUT_SECONDS),
            get_services(request).store.begin() as tx,
        ):
            problem = await tx.find_schema_problem()
    except TimeoutError as error:
        raise Unavailable(
            f"the database did not respond within {READINESS_TIMEOUT_SECONDS} s"
        ) from error
    if problem:
        return make_problem_response(503, "unavailable", problem)
    return make_json_response(_OK)


@router.get(
    "/metrics",
    operation_id="metrics",
    summary="Get metrics for Prometheus",
    responses={
        200: {"description": "The metrics.", "content": {"text/plain": {}}},
        **describe_problems(401),
    },
)
async def get_metrics(request: Request, caller: AnyViewer) -> Response:
    """The metrics of this process. They contain no names of workspaces or deployments."""
    metrics = await export_metrics(get_services(request).store)
    return Response(metrics, media_type=CONTENT_TYPE_LATEST)


@router.get(
    "/openapi.json",
    operation_id="openapi",
    summary="Get this description",
    responses={200: {"description": "OpenAPI 3.1."}, **describe_problems(401)},
)
async def get_openapi(request: Request, caller: AnyViewer) -> Response:
    """The same as docs/reference/openapi.json."""
    return make_json_response(encode(request.app.openapi()))
