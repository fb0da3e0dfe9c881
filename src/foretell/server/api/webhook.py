"""Receive GitHub's webhook events, so that pull requests are planned without a pipeline.

Source: GitHub's documentation, "Validating webhook deliveries" (an HMAC-SHA-256 of the body in hex)
and "Webhook events and payloads" (at most 25 MB).
"""

import hashlib
import hmac
import re
from collections.abc import AsyncIterator
from datetime import datetime
from tempfile import SpooledTemporaryFile
from typing import Annotated

from fastapi import APIRouter, Header, HTTPException, Request, Response, Security
from fastapi.security import APIKeyHeader

from foretell.engine.steps.pull_request import DELIVERY_RETENTION
from foretell.engine.store.pull_requests import Delivery
from foretell.engine.store.queue import Job, Step
from foretell.errors import InvalidRequest, Problem
from foretell.forges.github.events import parse_event
from foretell.model.pull_request import Event, PlanComment, PullRequestEvent, get_pr_or_commit_key
from foretell.server.api.openapi import describe_problems
from foretell.server.api.requests import parse_json_object, read_chunks, read_media_type
from foretell.server.api.services import get_services

MAX_BYTES = 25_000_000
_MAX_BYTES_IN_MEMORY = 1_000_000
SIGNATURE_HEADER = "X-Hub-Signature-256"
_SIGNATURE_VALUE = re.compile(r"sha256=[0-9a-f]{64}\Z")
_HEADER_VALUE = re.compile(r"[!-~]{1,200}\Z")

router = APIRouter(prefix="/v1/github", tags=["github"])
_signature = APIKeyHeader(
    name=SIGNATURE_HEADER,
    scheme_name="GithubSignature",
    description="`sha256=` and the HMAC-SHA-256 of the body in hex.",
    auto_error=False,
)
_BODY = {
    "requestBody": {
        "required": True,
        "content": {"application/json": {"schema": {"type": "object"}}},
    }
}


@router.post(
    "/webhook",
    operation_id="receiveGithubEvent",
    summary="Receive an event from GitHub",
    status_code=202,
    responses={
        202: {"description": "The event is queued.", "content": None},
        204: {"description": "The event needs no action, or was received before."},
        **describe_problems(401, 404, 413, 415, 422, 503),
    },
    response_class=Response,
    openapi_extra=_BODY,
)
async def receive_event(
    request: Request,
    signature: Annotated[str | None, Security(_signature)],
    event_name: Annotated[str, Header(alias="X-GitHub-Event")] = "",
    delivery_id: Annotated[str, Header(alias="X-GitHub-Delivery")] = "",
) -> Response:
    """Handles `pull_request`, `merge_group`, `issue_comment`, `check_run` and `check_suite`.

    Returns 404 if no webhook secret is set.
    """
    services = get_services(request)
    if services.webhook_secret is None:
        raise HTTPException(404)
    if signature is None or not _SIGNATURE_VALUE.match(signature):
        raise HTTPException(
            401, f"expected the header {SIGNATURE_HEADER}: sha256=…, as GitHub sends it"
        )
    body = await _read_signed_body(
        read_chunks(request, MAX_BYTES), services.webhook_secret, signature
    )
    if read_media_type(request) != "application/json":
        raise HTTPException(415, "set the webhook's content type on GitHub to application/json")
    delivery = _read_delivery(delivery_id, event_name, body, services.clock.now())
    if delivery is None:
        return Response(status_code=204)
    async with services.store.begin() as tx:
        is_new = await tx.insert_delivery(delivery)
        if is_new:
            await tx.enqueue([Job(Step.PULL_REQUEST, delivery.pr_or_commit)])
    return Response(status_code=202 if is_new else 204)


async def _read_signed_body(chunks: AsyncIterator[bytes], secret: bytes, signature: str) -> bytes:
    """Return the body after checking its signature. Raises 401 if it's invalid.

    Anybody can send a large body, so until it is checked it is kept on disk, not in memory.
    """
    digest = hmac.new(secret, digestmod=hashlib.sha256)
    with SpooledTemporaryFile(_MAX_BYTES_IN_MEMORY) as file:
        async for chunk in chunks:
            digest.update(chunk)
            file.write(chunk)
        if not hmac.compare_digest(f"sha256={digest.hexdigest()}".encode(), signature.encode()):
            raise HTTPException(
                401, "invalid signature: set the same webhook secret on GitHub and in Foretell"
            )
        file.seek(0)
        return file.read()


def _read_delivery(id: str, event_name: str, body: bytes, now: datetime) -> Delivery | None:
    """Parse a webhook delivery. Return None if it needs no action.

    Events older than `DELIVERY_RETENTION` are ignored. Deliveries are only stored for that long, so
    an older event could be a replay. Raises InvalidRequest for an invalid field or header.
    """
    for header, value in (("X-GitHub-Delivery", id), ("X-GitHub-Event", event_name)):
        if not _HEADER_VALUE.match(value):
            message = f"expected the header {header}, as GitHub sends it"
            raise InvalidRequest(message, [Problem("header", header, message)])
    event = parse_event(event_name, parse_json_object(body, max_values=MAX_BYTES))
    if event is None or _read_event_time(event, now) < now - DELIVERY_RETENTION:
        return None
    return Delivery(id, hashlib.sha256(body).hexdigest(), get_pr_or_commit_key(event), event, now)


def _read_event_time(event: Event, now: datetime) -> datetime:
    match event:
        case PullRequestEvent():
            return event.pull_request.updated_at
        case PlanComment():
            return event.created_at
        case _:
            return now
