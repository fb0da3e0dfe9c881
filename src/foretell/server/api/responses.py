"""Write responses: JSON with an ETag, problem documents (RFC 9457), and their OpenAPI entries.

Plans are described in `foretell.report.document`. Responses never contain details of unexpected
errors or of the database. Those are logged under the request's id.
"""

from collections.abc import Mapping, Sequence
from dataclasses import astuple, dataclass
from hashlib import blake2b
from http import HTTPStatus
from typing import Any, Literal

import msgspec
import structlog
from fastapi import FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from pydantic import BaseModel
from starlette.exceptions import HTTPException
from starlette.routing import Match

from foretell.engine.store.inventory import Workspace
from foretell.errors import (
    Conflict,
    Forbidden,
    ForetellError,
    IllegalTransition,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    Problem,
    RateLimited,
    Unavailable,
)
from foretell.inventory.changes import ItemChange
from foretell.report.document.encoding import encode
from foretell.report.document.schema import (
    DeploymentRefDocument,
    Document,
    Id,
    PlanDocument,
    PlanEndDocument,
    PlanPageDocument,
    ResultContentDocument,
    Time,
)
from foretell.text.invalid_values import describe_invalid_value

_CACHE_CONTROL = "private, no-cache"
"""Only the client may cache the response, and has to revalidate it by its ETag."""


@dataclass(frozen=True, slots=True)
class ETaggedDocument:
    """An encoded document with its ETag."""

    body: bytes
    etag: str


def add_etag(body: bytes) -> ETaggedDocument:
    """Return `body` together with its ETag, which is a hash of `body`."""
    return ETaggedDocument(body, f'"{blake2b(body, digest_size=16).hexdigest()}"')


def make_json_response(
    body: bytes, status: int = 200, headers: Mapping[str, str] | None = None
) -> Response:
    """Return a response with encoded JSON."""
    headers = {"Cache-Control": _CACHE_CONTROL, **(headers or {})}
    return Response(body, status, headers, media_type="application/json")


def make_etag_response(request: Request, document: ETaggedDocument) -> Response:
    """Return the document, or 304 if the request has its ETag in `If-None-Match`."""
    headers = {"ETag": document.etag, "Cache-Control": _CACHE_CONTROL}
    header = request.headers.get("if-none-match", "")
    tags = [tag.strip().removeprefix("W/") for tag in header.split(",")]
    if request.method == "GET" and (document.etag in tags or "*" in tags):
        return Response(status_code=304, headers=headers)
    return Response(document.body, headers=headers, media_type="application/json")


class ProblemDocument(Document, kw_only=True, omit_defaults=True):
    """An error (RFC 9457). `errors` lists invalid fields. `id` is the request's id in the log."""

    type: str
    title: str
    status: int
    detail: str
    errors: tuple[Problem, ...] = ()
    id: str = ""


class DeploymentListDocument(Document, kw_only=True):
    """The deployments of a workspace, sorted by slug."""

    deployments: tuple[DeploymentRefDocument, ...]


class RecordedVersionDocument(Document, kw_only=True):
    """The version that a client has reported as deployed, and when it did."""

    tag: str
    recorded_at: Time


class ObservedVersionDocument(Document, kw_only=True):
    """The revision that Argo CD had synced when a plan last read it."""

    tag: str
    observed_at: Time


class DeployedTargetDocument(Document, kw_only=True):
    """A target of a deployment. `current` is null if no version is recorded.

    `deployment` is a slug from the repository's own inventory, if the deployment has `repository`.
    """

    deployment: str | None = None
    environment_id: Id
    environment_name: str
    resource_id: Id
    resource_name: str
    resource_identifier: str
    current: RecordedVersionDocument | None
    observed: ObservedVersionDocument | None = None


class TargetListDocument(Document, kw_only=True):
    """The targets of a deployment, sorted by environment and by the resource's identifier."""

    targets: tuple[DeployedTargetDocument, ...]


class ItemDocument(Document, kw_only=True):
    """An item in the format of inventory files, with its id."""

    id: Id


class InventoryChangesDocument(Document, kw_only=True):
    """The changes that were made to the inventory, or that a dry run would make."""

    dry_run: bool
    changes: tuple[ItemChange, ...]
    warnings: tuple[Problem, ...]


class HealthDocument(Document, kw_only=True):
    status: Literal["ok"]


class PolicyInputDocument(msgspec.Struct, kw_only=True):
    """The input of policy rules.

    It also has a key for each kind, with `current`, `proposed`, `has_changes` and `changes`.
    """

    agent_type: str
    deployment: dict[str, Any]
    environment: dict[str, Any]
    resource: dict[str, Any]
    proposed_version: dict[str, Any] | None
    current_version: dict[str, Any] | None


class OverrideResultDocument(Document, kw_only=True):
    """An override as it was recorded: `given` of `needed` people have overridden the denial."""

    id: Id
    policy: str
    rule: str
    target_id: Id | None
    by: str
    reason: str
    at: Time
    given: int
    needed: int
    blocks: bool


class OverrideEntryDocument(Document, kw_only=True):
    """An entry of the audit log. It outlives the plan, so `subject` describes the denials."""

    id: Id
    deployment_id: Id
    plan_id: Id
    policy: str
    rule: str
    target_id: Id | None
    by: str
    reason: str
    at: Time
    token_id: Id
    subject: dict[str, Any]


class OverridePageDocument(Document, kw_only=True):
    """Overrides, newest first. `next` is the `cursor` of the next page, or null on the last."""

    overrides: tuple[OverrideEntryDocument, ...]
    next: str | None


RETRY_AFTER_SECONDS = 5
MAX_PROBLEMS = 100
_MAX_MESSAGE_LENGTH = 1_000
_PROBLEM_JSON = "application/problem+json"
_log = structlog.get_logger()
_STATUS_BY_ERROR: Mapping[type[ForetellError], tuple[int, str]] = {
    InvalidRequest: (422, "invalid-request"),
    NotFound: (404, "not-found"),
    Forbidden: (403, "forbidden"),
    Conflict: (409, "conflict"),
    RateLimited: (429, "rate-limited"),
    IllegalTransition: (409, "illegal-transition"),
}
_DEFAULT_DETAILS = {
    HTTPStatus.NOT_FOUND: "this URL doesn't exist",
    HTTPStatus.METHOD_NOT_ALLOWED: "this URL doesn't support the method",
}


def make_problem_response(
    status: int,
    kind: str,
    detail: str,
    errors: Sequence[Problem] = (),
    *,
    id: str = "",
    headers: Mapping[str, str] | None = None,
) -> Response:
    """Return an `application/problem+json` response. `id` is the request id in the log.

    Messages can quote a request, so their number and length are limited.
    """
    detail = _shorten(detail)
    if len(errors) > MAX_PROBLEMS:
        detail += f" (only the first {MAX_PROBLEMS} problems are listed)"
    document = ProblemDocument(
        type=f"urn:foretell:problem:{kind}",
        title=HTTPStatus(status).phrase,
        status=status,
        detail=detail,
        errors=tuple(Problem(*map(_shorten, astuple(error))) for error in errors[:MAX_PROBLEMS]),
        id=id,
    )
    return Response(encode(document), status, headers, _PROBLEM_JSON)


def _shorten(text: str) -> str:
    """Shorten a long message in the middle, because its end usually says what to do."""
    half = _MAX_MESSAGE_LENGTH // 2
    return text if len(text) <= _MAX_MESSAGE_LENGTH else f"{text[: half - 1]}…{text[-half:]}"


def add_error_handlers(app: FastAPI) -> None:
    """Respond to all errors with problem documents."""
    app.add_exception_handler(ForetellError, handle_foretell_error)
    app.add_exception_handler(HTTPException, _handle_http_error)
    app.add_exception_handler(RequestValidationError, _handle_invalid_parameters)


async def handle_foretell_error(request: Request, error: Exception) -> Response:
    """Return the error as a problem document. Re-raise it if its type has no HTTP status."""
    assert isinstance(error, ForetellError)
    if isinstance(error, OutcomeUnknown):
        _log.warning("request.outcome_unknown", error=error.message)
        detail = (
            "the connection to the database broke, so the change may have been saved. Read the"
            " current state before you repeat the request"
        )
        return make_problem_response(504, "outcome-unknown", detail)
    if isinstance(error, Unavailable):
        _log.warning("request.unavailable", error=error.message)
        detail = "the server is temporarily unavailable; try again"
        headers = {"Retry-After": str(RETRY_AFTER_SECONDS)}
        return make_problem_response(503, "unavailable", detail, headers=headers)
    for error_type, (status, kind) in _STATUS_BY_ERROR.items():
        if isinstance(error, error_type):
            problems = error.problems if isinstance(error, InvalidRequest) else ()
            headers = {}
            if isinstance(error, RateLimited):
                headers["Retry-After"] = str(max(1, round(error.retry_after.total_seconds())))
            return make_problem_response(status, kind, error.message, problems, headers=headers)
    raise error


async def _handle_http_error(request: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)
    status = HTTPStatus(error.status_code)
    detail = error.detail
    if detail == status.phrase:
        detail = _DEFAULT_DETAILS.get(status, detail)
    kind = status.name.lower().replace("_", "-")
    headers = dict(error.headers or {})
    if status is HTTPStatus.METHOD_NOT_ALLOWED:
        headers["Allow"] = ", ".join(_list_allowed_methods(request))
    return make_problem_response(int(status), kind, detail, headers=headers)


def _list_allowed_methods(request: Request) -> list[str]:
    """Return all methods that the request's path supports.

    Starlette's own `Allow` header only lists the methods of the first route that matches the path.
    """
    return [
        method
        for method in ("DELETE", "GET", "POST", "PUT")
        if any(
            route.matches({**request.scope, "method": method})[0] is Match.FULL
            for route in request.app.routes
        )
    ]


async def _handle_invalid_parameters(request: Request, error: Exception) -> Response:
    assert isinstance(error, RequestValidationError)
    problems = [
        Problem(
            str(detail["loc"][0]),
            ".".join(map(str, detail["loc"][1:])),
            describe_invalid_value(detail),
        )
        for detail in error.errors()
    ]
    names = ", ".join(problem.field for problem in problems)
    return make_problem_response(422, "invalid-request", f"invalid parameters: {names}", problems)


_RESPONSE_MODELS = (
    DeploymentListDocument,
    TargetListDocument,
    PlanDocument,
    PlanEndDocument,
    PlanPageDocument,
    ResultContentDocument,
    PolicyInputDocument,
    OverrideResultDocument,
    OverridePageDocument,
    Workspace,
    ItemDocument,
    InventoryChangesDocument,
    HealthDocument,
    ProblemDocument,
)
_SCHEMA_REF_TEMPLATE = "#/components/schemas/{name}"
_ERROR_DESCRIPTIONS = {
    401: "No token, or one that is unknown, revoked or expired.",
    403: "The token's role does not allow this.",
    404: "Not found, or not visible to this token.",
    409: "The request contradicts the current state.",
    413: "The body is over 5 MB.",
    415: "The body's content type isn't supported.",
    422: "The request is invalid; `errors` names each field.",
    429: "A limit is reached; `Retry-After` says when to try again.",
    503: "The database or another service is unavailable, and nothing was changed; `Retry-After` "
    "says when to try again.",
    504: "The connection to the database broke: the change may have been saved.",
}
READ_ERRORS = (401, 403, 404, 422, 503)
WRITE_ERRORS = (401, 403, 404, 409, 413, 415, 422, 503, 504)


def build_response_schemas() -> dict[str, Any]:
    """Return the JSON schemas of all responses by name."""
    _, schemas = msgspec.json.schema_components(_RESPONSE_MODELS, ref_template=_SCHEMA_REF_TEMPLATE)
    return schemas


def describe_problems(*statuses: int) -> dict[int | str, dict[str, Any]]:
    """Return the OpenAPI entries for these HTTP error statuses."""
    return {
        status: _describe_response(ProblemDocument, _ERROR_DESCRIPTIONS[status], _PROBLEM_JSON)
        for status in statuses
    }


def describe_success(model: type, description: str, *headers: str) -> dict[str, Any]:
    """Return the OpenAPI entry for a successful response."""
    entry = _describe_response(model, description, "application/json")
    if headers:
        entry["headers"] = {name: {"schema": {"type": "string"}} for name in headers}
    return entry


def _describe_response(model: type, description: str, media_type: str) -> dict[str, Any]:
    schema = {"$ref": _SCHEMA_REF_TEMPLATE.format(name=model.__name__)}
    return {"description": description, "content": {media_type: {"schema": schema}}}


def describe_body(*models: type[BaseModel], media: tuple[str, ...] = ("application/json",)) -> Any:
    """Return the `openapi_extra` for a request body that the route parses manually."""
    references = [{"$ref": _SCHEMA_REF_TEMPLATE.format(name=model.__name__)} for model in models]
    schema = references[0] if len(references) == 1 else {"oneOf": references}
    content = {media_type: {"schema": schema} for media_type in media}
    return {"requestBody": {"required": True, "content": content}}
