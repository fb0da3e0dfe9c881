"""Convert exceptions to problem documents (RFC 9457), the API's format for errors.

Routes raise errors, and the handlers here choose the status. For example, `NotFound("…")` becomes:

    {"type": "urn:foretell:problem:not-found", "title": "Not Found", "status": 404, "detail": "…"}

Responses never contain details of a database failure or of an unexpected error. Those are logged
under the request's id. `middleware.py` responds to any exception that isn't handled here.
"""

from collections.abc import Mapping, Sequence
from http import HTTPStatus

import structlog
from fastapi import FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException
from starlette.routing import Match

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
from foretell.frozen import get_fields
from foretell.report.document.encoding import encode
from foretell.server.api.documents import ProblemDocument
from foretell.text.invalid_values import describe_invalid_value

RETRY_AFTER_SECONDS = 5
MAX_PROBLEMS = 100
_MAX_MESSAGE_LENGTH = 1_000
PROBLEM_JSON = "application/problem+json"
_log = structlog.get_logger()
_STATUS_BY_ERROR: Mapping[type[ForetellError], tuple[int, str]] = {
    InvalidRequest: (422, "invalid-request"),
    NotFound: (404, "not-found"),
    Forbidden: (403, "forbidden"),
    Conflict: (409, "conflict"),
    RateLimited: (429, "rate-limited"),
    IllegalTransition: (409, "illegal-transition"),
}
"""The HTTP status and the last part of the problem's `type`, by the class of the error."""
_DEFAULT_DETAILS = {
    HTTPStatus.NOT_FOUND: "this URL doesn't exist",
    HTTPStatus.METHOD_NOT_ALLOWED: "this URL doesn't support the method",
}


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
    if detail == status.phrase:  # Starlette's default for an exception without a detail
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
    allowed = []
    for method in ("DELETE", "GET", "POST", "PUT"):
        scope = {**request.scope, "method": method}
        matches = (route.matches(scope) for route in request.app.routes)
        if any(match is Match.FULL for match, _ in matches):
            allowed.append(method)
    return allowed


async def _handle_invalid_parameters(request: Request, error: Exception) -> Response:
    assert isinstance(error, RequestValidationError)
    problems = []
    for detail in error.errors():
        where, *field_path = map(str, detail["loc"])  # such as ("query", "limit")
        problems.append(Problem(where, ".".join(field_path), describe_invalid_value(detail)))

    names = ", ".join(problem.field for problem in problems)
    return make_problem_response(422, "invalid-request", f"invalid parameters: {names}", problems)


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
        errors=tuple(
            Problem(*map(_shorten, get_fields(error).values())) for error in errors[:MAX_PROBLEMS]
        ),
        id=id,
    )
    return Response(encode(document), status, headers, PROBLEM_JSON)


def _shorten(text: str) -> str:
    """Shorten a long message in the middle, because its end usually says what to do."""
    half = _MAX_MESSAGE_LENGTH // 2
    return text if len(text) <= _MAX_MESSAGE_LENGTH else f"{text[: half - 1]}…{text[-half:]}"
