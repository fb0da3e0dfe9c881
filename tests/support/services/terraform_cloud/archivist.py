"""The host for signed addresses: uploads, logs and plan output."""

import json
import re
from typing import Any

from tests.support.services.terraform_cloud.http import Request, Response
from tests.support.services.terraform_cloud.state import Run, State

OBJECTS = "/_object/"
_OBJECT = re.compile(rf"{OBJECTS}(upload|plan|redacted|log)/([\w-]+)")
_DENIED = Response(403, b"<Error><Code>AccessDenied</Code></Error>")


def serve_object(state: State, request: Request) -> Response:
    """Return the object at a signed address. As in S3, an additional token is refused."""
    match = _OBJECT.fullmatch(request.path)
    if request.authorization or match is None or request.query.get("signature") != "SIGNED":
        return _DENIED
    kind, id = match.groups()
    if kind == "upload":
        return _upload(state, request, id)
    run = state.find_run_by_plan(id)
    if run is None:
        return Response(404)
    return _get_log(run, request) if kind == "log" else _get_plan(run, unredacted=kind == "plan")


def _upload(state: State, request: Request, id: str) -> Response:
    version = state.configuration_versions.get(id)
    if version is None or request.method != "PUT":
        return Response(404)
    state.upload(version, request.body)
    return Response(200)


def _get_log(run: Run, request: Request) -> Response:
    start, size = (
        int(request.query.get(*parameter)) for parameter in (("offset", "0"), ("limit", "65536"))
    )
    return Response(200, run.workspace.script.log[start : start + size])


def _get_plan(run: Run, *, unredacted: bool) -> Response:
    if run.expired_redirects > 0:
        run.expired_redirects -= 1
        return _DENIED
    script = run.workspace.script
    return Response(200, as_bytes(script.plan if unredacted else script.redacted))


def as_bytes(content: Any) -> bytes:
    """Return the content. Scripts can contain bytes for content that isn't JSON."""
    return content if isinstance(content, bytes) else json.dumps(content).encode()
