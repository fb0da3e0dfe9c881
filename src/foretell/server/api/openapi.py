"""Describe requests and responses for the OpenAPI document. Nothing here validates them.

The routes parse their own bodies and return encoded bytes, so FastAPI can't infer their schemas.
Each route declares them with the `describe_*` functions, which refer to a schema by its class name.
`app.py` adds the schemas themselves to the document.
"""

from typing import Any

import msgspec
from pydantic import BaseModel

from foretell.report.document.schema import (
    PlanDocument,
    PlanEndDocument,
    PlanPageDocument,
    ResultContentDocument,
)
from foretell.server.api.documents import (
    DeploymentListDocument,
    HealthDocument,
    InventoryChangesDocument,
    ItemDocument,
    OverridePageDocument,
    OverrideResultDocument,
    PolicyInputDocument,
    ProblemDocument,
    RecordedTargetsDocument,
    TargetListDocument,
)
from foretell.server.api.problems import PROBLEM_JSON
from foretell.server.store.inventory import Workspace

_RESPONSE_MODELS = (
    DeploymentListDocument,
    RecordedTargetsDocument,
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
        status: _describe_response(ProblemDocument, _ERROR_DESCRIPTIONS[status], PROBLEM_JSON)
        for status in statuses
    }


def describe_success(model: type, description: str, *headers: str) -> dict[str, Any]:
    """Return the OpenAPI entry for a successful response that has the named `headers`."""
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
