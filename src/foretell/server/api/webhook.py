"""Receive GitHub's webhook events, so that pull requests are planned without a pipeline.

This route needs no token, so anybody can call it. It must never parse or queue a body that isn't
signed with the webhook secret. The steps run in this order:

1. Check the form of the signature header, so that an unsigned body isn't even read.
2. Read the body, up to `MAX_BYTES`, and verify its signature.
3. Parse the event, and ignore it if it's older than `DELIVERY_RETENTION`.
4. Save the event as a *delivery* and queue a job, in one transaction. A worker does the planning.

Steps 3 and 4 prevent replays. GitHub signs only the body, so an attacker could resend a captured
one with a new delivery id. The store therefore also recognizes a body by its digest. It keeps
digests for `DELIVERY_RETENTION`, which is why older events are ignored. Only pull request events
and comments have a time for that check; other events are protected by the digest alone.

Source: GitHub's documentation, "Validating webhook deliveries" (an HMAC-SHA-256 of the body in hex)
and "Webhook events and payloads" (at most 25 MB).
"""

import hashlib
import hmac
import re
from datetime import datetime
from tempfile import SpooledTemporaryFile
from typing import Annotated

from fastapi import APIRouter, Header, HTTPException, Request, Response, Security
from fastapi.security import APIKeyHeader

from foretell.errors import InvalidRequest, Problem
from foretell.forges.github.events import parse_event
from foretell.model.pull_request import Event, PlanComment, PullRequestEvent, get_pr_or_commit_key
from foretell.server.api.openapi import describe_problems
from foretell.server.api.requests import parse_json_object, read_chunks, read_media_type
from foretell.server.api.services import get_services
from foretell.server.steps.pull_request import DELIVERY_RETENTION
from foretell.server.store.pull_requests import Delivery
from foretell.server.store.queue import Job, Step

MAX_BYTES = 25_000_000
_MAX_BYTES_IN_MEMORY = 1_000_000
SIGNATURE_HEADER = "X-Hub-Signature-256"
_SIGNATURE_VALUE = re.compile(r"sha256=[0-9a-f]{64}\Z")
_HEADER_VALUE = re.compile(r"[!-~]{1,200}\Z")
"""Printable ASCII without spaces."""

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

    body = await _read_signed_body(request, services.webhook_secret, signature)
    if read_media_type(request) != "application/json":
        raise HTTPException(415, "set the webhook's content type on GitHub to application/json")

    delivery = _parse_delivery(delivery_id, event_name, body, services.clock.now())
    if delivery is None:
        return Response(status_code=204)

    async with services.store.begin() as tx:
        is_new = await tx.insert_delivery(delivery)
        if is_new:
            await tx.enqueue([Job(Step.PULL_REQUEST, delivery.pr_or_commit)])
    return Response(status_code=202 if is_new else 204)


async def _read_signed_body(request: Request, secret: bytes, signature: str | None) -> bytes:
    """Return the body after checking its signature. Raises 401 if that is missing or invalid."""
    if signature is None or not _SIGNATURE_VALUE.match(signature):
        raise HTTPException(
            401, f"expected the header {SIGNATURE_HEADER}: sha256=…, as GitHub sends it"
        )

    # Anybody can send a large body, so keep it on disk, not in memory, until it is verified.
    digest = hmac.new(secret, digestmod=hashlib.sha256)
    with SpooledTemporaryFile(_MAX_BYTES_IN_MEMORY) as file:
        async for chunk in read_chunks(request, MAX_BYTES):
            digest.update(chunk)
            file.write(chunk)

        expected_signature = f"sha256={digest.hexdigest()}"
        if not hmac.compare_digest(expected_signature.encode(), signature.encode()):
            raise HTTPException(
                401, "invalid signature: set the same webhook secret on GitHub and in Foretell"
            )
        file.seek(0)
        return file.read()


def _parse_delivery(
    delivery_id: str, event_name: str, body: bytes, now: datetime
) -> Delivery | None:
    """Parse a verified body. Return None if the event needs no action, or is too old.

    Raises InvalidRequest for an invalid field or header.
    """
    _check_header("X-GitHub-Delivery", delivery_id)
    _check_header("X-GitHub-Event", event_name)

    # A body has fewer values than bytes, so this lifts the API's usual limit on their number.
    payload = parse_json_object(body, max_values=MAX_BYTES)
    event = parse_event(event_name, payload)
    if event is None:
        return None
    if _read_event_time(event, now) < now - DELIVERY_RETENTION:
        return None

    return Delivery(
        id=delivery_id,
        digest=hashlib.sha256(body).hexdigest(),
        pr_or_commit=get_pr_or_commit_key(event),
        event=event,
        received_at=now,
    )


def _check_header(name: str, value: str) -> None:
    if not _HEADER_VALUE.match(value):
        message = f"expected the header {name}, as GitHub sends it"
        raise InvalidRequest(message, [Problem("header", name, message)])


def _read_event_time(event: Event, now: datetime) -> datetime:
    """Return the time in the signed body, or `now` for a type of event that has none."""
    match event:
        case PullRequestEvent():
            return event.pull_request.updated_at
        case PlanComment():
            return event.created_at
        case _:
            return now
