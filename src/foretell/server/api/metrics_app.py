"""The HTTP application of a worker, which has only metrics."""

from prometheus_client import CONTENT_TYPE_LATEST
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from foretell.engine.store.interface import Store
from foretell.server.metrics import export_metrics


def create_metrics_app(store: Store) -> Starlette:
    """Return an application with `GET /metrics`, which needs no token."""

    async def get_metrics(request: Request) -> Response:
        return Response(await export_metrics(store), media_type=CONTENT_TYPE_LATEST)

    return Starlette(routes=[Route("/metrics", get_metrics)])
