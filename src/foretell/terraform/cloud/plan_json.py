"""Download the JSON plan of a finished run.

HCP Terraform has two endpoints for it. The full plan needs admin access to the workspace. The
redacted plan doesn't, but it has fewer details, and Foretell doesn't compute a plan hash from
it. Right after a run ends, either one may not be written yet.
"""

from enum import Enum, auto
from typing import Final

from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest
from foretell.frozen import Frozen, NoRepr, replace
from foretell.system.net.http import Response
from foretell.terraform.cloud.client import CloudClient, TooManyRequests
from foretell.terraform.cloud.invocation import CloudInvocation
from foretell.terraform.cloud.json_api import make_api_error
from foretell.terraform.cloud.signed_urls import REDIRECTS
from foretell.terraform.plan.parse import parse

_FULL_ENDPOINT: Final = "json-output"
_REDACTED_ENDPOINT: Final = "json-output-redacted"
_MAX_DOWNLOAD_ATTEMPTS: Final = 3


class DownloadFailure(Enum):
    """Why the plan's full or redacted JSON can't be read."""

    NOT_READY = auto()
    FORBIDDEN = auto()
    UNSUPPORTED = auto()
    EMPTY = auto()
    REFUSED = auto()


_FAILURE_MESSAGES = {
    DownloadFailure.FORBIDDEN: (
        "the token can't read the full plan, which needs admin access to the workspace"
    ),
    DownloadFailure.UNSUPPORTED: "this version of Terraform writes no JSON plan",
    DownloadFailure.EMPTY: "the full plan is empty",
    DownloadFailure.REFUSED: "the server refused to return the full plan",
    DownloadFailure.NOT_READY: "the full plan was not available in time",
}


class PlanJson(Frozen):
    """The result of downloading a plan.

    Attributes:
        document: The JSON, or None if neither form is readable. It can be large, so parse it only
            in a child process.
        is_full: Whether `document` is the full plan, and not the redacted form.
        note: For the report: why the full plan wasn't downloaded, or "" if it was.
    """

    document: NoRepr[bytes | None] = None
    is_full: bool = False
    note: str = ""


async def read_plan_json(
    invocation: CloudInvocation, plan_id: str, *, wait: bool
) -> PlanJson | None:
    """Read the full plan, or fall back to its redacted form.

    Returns None if the server is still writing it and `wait` is set.
    """
    full = await _download_from_endpoint(invocation, plan_id, _FULL_ENDPOINT)
    if isinstance(full, PlanJson):
        return full
    if full is DownloadFailure.NOT_READY and wait:
        return None

    redacted = await _download_from_endpoint(invocation, plan_id, _REDACTED_ENDPOINT)
    if isinstance(redacted, PlanJson):
        note = f"{_FAILURE_MESSAGES[full]}: showing the redacted form, without a plan hash"
        return replace(redacted, note=note)
    if redacted is DownloadFailure.NOT_READY and wait:
        return None

    return PlanJson(note=f"{_FAILURE_MESSAGES[full]}, and there is no redacted form")


async def _download_from_endpoint(
    invocation: CloudInvocation, plan_id: str, endpoint: str
) -> PlanJson | DownloadFailure:
    """Return the plan's JSON from `endpoint`, or the reason why it's unavailable."""
    operation = f"{endpoint} of {plan_id}"
    try:
        response = await _request_plan(invocation.client, plan_id, endpoint)
    except TooManyRequests:
        raise  # The engine retries the call after the delay that the server asked for.
    except AgentUnavailable:
        return DownloadFailure.NOT_READY

    if response.status == 401:
        raise make_api_error(response, operation)
    failure = _classify_failure(response)
    if failure is not None:
        return failure

    is_full = await invocation.isolation.run(_is_unredacted, response.body, operation)
    return PlanJson(response.body, is_full)


def _classify_failure(response: Response) -> DownloadFailure | None:
    """Return why the response has no plan, or None if it appears to have one."""
    if response.status in (403, 404):  # HCP Terraform also responds with 404 if access is denied.
        return DownloadFailure.FORBIDDEN
    if response.status == 422:
        return DownloadFailure.UNSUPPORTED
    if 300 <= response.status < 500:
        return DownloadFailure.REFUSED
    if response.status != 200:  # such as 204 No Content, or a server error
        return DownloadFailure.NOT_READY

    if response.body.lstrip()[:1] == b"<":  # HTML instead of JSON, probably from a proxy
        return DownloadFailure.NOT_READY
    if response.body.strip() in (b"", b"{}", b"null"):
        return DownloadFailure.EMPTY
    return None


async def _request_plan(client: CloudClient, plan_id: str, endpoint: str) -> Response:
    """Download the plan. Each retry gets a new signed URL, because they expire after a minute."""
    for _ in range(_MAX_DOWNLOAD_ATTEMPTS):
        response = await client.request("GET", f"plans/{plan_id}/{endpoint}")
        if response.status not in REDIRECTS:
            return response

        location = response.headers.get("location", "")
        download = await client.signed_urls.get(
            location, f"{endpoint} of {plan_id}", require_https=client.require_https
        )
        if download.status == 200:
            return download
    raise AgentUnavailable(f"{endpoint} of {plan_id}: every download from a signed URL failed")


def _is_unredacted(document: bytes, operation: str) -> bool:
    """Return whether the document is a full plan. Runs in a child process."""
    try:
        return not parse(document).is_hcp_redacted
    except InvalidRequest as error:
        raise AgentRejected(f"{operation}: {error.message}") from error
