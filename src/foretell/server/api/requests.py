"""Read requests: size limits, JSON, and the models of all bodies.

Each validation error names the invalid field. Keys are camelCase, and unknown keys are errors.
"""

import json
import math
import re
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Annotated, Any, TypeVar

from fastapi import HTTPException, Request
from pydantic import AfterValidator, BaseModel, Field, ValidationError
from pydantic_core import PydanticCustomError

from foretell.errors import InvalidRequest, Problem
from foretell.inventory.load.schema import JsonMap, Name, Slug, StrictModel
from foretell.inventory.validation import describe_field_errors
from foretell.model.context import Deployed, Version
from foretell.model.plan import CommitRef, JsonObject, PlanRequest
from foretell.model.revision import reject_contradictions

MAX_BYTES = 5_000_000
"""Enough for an inventory of 10,000 resources."""
MAX_DEPTH = 60
"""The same as in inventory files."""
MAX_VALUES = 20_000
"""The limit for the entries of all objects and arrays in a JSON body, taken together."""
MAX_PATH_LENGTH = 2_000
"""The maximum total length of a key and its parent keys, which validation errors quote."""
DEFAULT_WAIT_SECONDS = 5
MAX_WAIT_SECONDS = 30
"""Load balancers usually close idle connections after 60 s."""
MAX_REASON_LENGTH = 1_000

M = TypeVar("M", bound=BaseModel)
_JSON_TYPES = {"", "application/json", "application/x-www-form-urlencoded"}
"""Includes the form content type, because `curl -d` sends it for JSON, too."""
_SURROGATE = re.compile(rb"\\u[dD][89a-fA-F]")
_PREFER_WAIT = re.compile(r'wait\s*=\s*"?(\d{1,9})"?\s*(?:;.*)?', re.IGNORECASE)
_PREFER_ASYNC = re.compile(r"respond-async\s*(?:;.*)?", re.IGNORECASE)


async def read_body(request: Request) -> bytes:
    """Return the body. Raises 413 if it is over 5 MB, and 415 if it is compressed."""
    return b"".join([chunk async for chunk in read_chunks(request, MAX_BYTES)])


async def read_chunks(request: Request, max_bytes: int) -> AsyncIterator[bytes]:
    """Yield the body. Raises 413 as soon as it is over `max_bytes`, 415 if it is compressed."""
    if request.headers.get("content-encoding", "identity") != "identity":
        raise HTTPException(415, "compressed bodies are not supported: remove Content-Encoding")
    content_length = request.headers.get("content-length", "")
    _check_size(int(content_length) if content_length.isdecimal() else 0, max_bytes)
    size = 0
    async for chunk in request.stream():
        size += len(chunk)
        _check_size(size, max_bytes)
        yield chunk


def _check_size(size: int, max_bytes: int) -> None:
    if size > max_bytes:
        raise HTTPException(413, f"the body is larger than {max_bytes:,} bytes")


def read_media_type(request: Request) -> str:
    """Return the content type without parameters, or "" if there is none."""
    return request.headers.get("content-type", "").partition(";")[0].strip().lower()


async def read_model(request: Request, model: type[M]) -> M:
    """Return the JSON body as `model`. Raises InvalidRequest with each invalid field."""
    return validate(await read_json_object(request), model)


async def read_json_object(
    request: Request, *, ignore_content_type: bool = False
) -> dict[str, Any]:
    """Return the JSON object in the body. Raises 415 for another content type."""
    media_type = read_media_type(request)
    if (
        not ignore_content_type
        and media_type not in _JSON_TYPES
        and not media_type.endswith("+json")
    ):
        raise HTTPException(415, f"expected the content type application/json, found {media_type}")
    return parse_json_object(await read_body(request))


def decode_text(body: bytes) -> str:
    """Return the body as text. Raises InvalidRequest if it isn't UTF-8."""
    try:
        return body.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise _make_body_error(f"is not UTF-8 text (byte {error.start})") from error


def parse_json_object(body: bytes, max_values: int = MAX_VALUES) -> dict[str, Any]:
    """Return the JSON object. Raises InvalidRequest, with line and column, for anything else."""
    text = decode_text(body)
    try:
        value = json.loads(
            text,
            object_pairs_hook=_reject_duplicate_keys,
            parse_float=_parse_finite_float,
            parse_constant=_reject_nan_and_infinity,
        )
    except json.JSONDecodeError as error:
        raise _make_body_error(
            f"is not JSON: {error.msg} at line {error.lineno}, column {error.colno}"
        ) from error
    except RecursionError as error:
        raise _make_body_error(f"is nested deeper than {MAX_DEPTH} levels") from error
    except ValueError as error:
        raise _make_body_error(f"is not JSON: {error}") from error
    if not isinstance(value, dict):
        raise _make_body_error("is not a JSON object")
    _check_structure(value, max_values)
    if _SURROGATE.search(body):
        _reject_lone_surrogates(value)
    return value


def _reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    value = dict(pairs)
    if len(value) < len(pairs):
        duplicate, _ = Counter(key for key, _ in pairs).most_common(1)[0]
        raise _make_body_error(f"has the key {duplicate!r} twice in one object")
    return value


def _parse_finite_float(text: str) -> float:
    if math.isinf(number := float(text)):
        raise _make_body_error("has a number that is too large for a 64-bit float")
    return number


def _reject_nan_and_infinity(name: str) -> None:
    raise ValueError(f"{name} is not a JSON number")


def _check_structure(body: dict[str, Any], max_values: int) -> None:
    """Raise InvalidRequest for a body whose validation would block the server for too long."""
    pending: list[tuple[Any, int, int]] = [(body, 0, 0)]
    value_count = 0
    while pending:
        value, depth, path_length = pending.pop()
        if path_length > MAX_PATH_LENGTH:
            raise _make_body_error(
                f"has a key that is longer than {MAX_PATH_LENGTH:,} characters, including its "
                "parent keys"
            )
        if not isinstance(value, dict | list):
            continue
        if depth > MAX_DEPTH:
            raise _make_body_error(f"is nested deeper than {MAX_DEPTH} levels")
        value_count += len(value)
        if value_count > max_values:
            raise _make_body_error(f"has more than {max_values:,} values")
        items = value.items() if isinstance(value, dict) else (("", item) for item in value)
        pending += [(item, depth + 1, path_length + len(key)) for key, item in items]


def _reject_lone_surrogates(value: dict[str, Any]) -> None:
    """Raise InvalidRequest for a lone surrogate, which UTF-8 can't encode."""
    try:
        json.dumps(value, ensure_ascii=False).encode()
    except UnicodeEncodeError as error:
        code = ord(error.object[error.start])
        raise _make_body_error(
            f"has an invalid character: \\u{code:04x} is a lone surrogate"
        ) from error


def _make_body_error(message: str) -> InvalidRequest:
    return InvalidRequest(f"the body {message}", [Problem("body", "", message)])


def validate(value: Mapping[str, Any], model: type[M]) -> M:
    """Return `value` as `model`. Raises InvalidRequest with each invalid field."""
    try:
        return model.model_validate(value)
    except ValidationError as error:
        raise make_validation_error(
            [
                Problem("body", field_error.field, field_error.message)
                for field_error in describe_field_errors(error, model)
            ]
        ) from error


def make_validation_error(problems: list[Problem]) -> InvalidRequest:
    """Return an InvalidRequest that lists the invalid fields of a request body."""
    fields = ", ".join(problem.field for problem in problems if problem.field)
    return InvalidRequest(f"the body has invalid fields: {fields or 'see errors'}", problems)


def read_wait_seconds(headers: Iterable[str]) -> int:
    """Return how long the client wants to wait, from its `Prefer` headers (RFC 7240).

    `wait=N` is capped at 30 s, and `respond-async` alone is 0. Anything unknown is ignored.
    """
    preferences = [part.strip() for header in headers for part in header.split(",")]
    for preference in preferences:
        if match := _PREFER_WAIT.fullmatch(preference):
            return min(int(match[1]), MAX_WAIT_SECONDS)
    return 0 if any(map(_PREFER_ASYNC.fullmatch, preferences)) else DEFAULT_WAIT_SECONDS


_GITHUB_NAME = re.compile(r"[A-Za-z0-9_.-]{1,100}\Z")
_SHA = re.compile(r"[0-9a-fA-F]{4,64}\Z")
_NUMBER = re.compile(r"[0-9]{1,9}\Z")
_COMMIT_LABELS = {"owner": "github/owner", "repo": "github/repo", "sha": "git/sha"}
_PULL_REQUEST_LABEL = "github/pull-request"


def _check_github_name(value: str) -> str:
    if not _GITHUB_NAME.match(value):
        raise PydanticCustomError("github", "expected a GitHub name: letters, digits and . _ -")
    return value


def _check_sha(value: str) -> str:
    if not _SHA.match(value):
        raise PydanticCustomError("sha", "expected a commit SHA: 4 to 64 hexadecimal digits")
    return value


def _check_reason(value: str) -> str:
    if not value.strip() or len(value) > MAX_REASON_LENGTH:
        raise PydanticCustomError("reason", "expected a reason of 1 to 1000 characters")
    return value.strip()


GithubName = Annotated[str, AfterValidator(_check_github_name)]
Sha = Annotated[str, AfterValidator(_check_sha)]
Reason = Annotated[str, AfterValidator(_check_reason)]


class GithubBody(StrictModel):
    """The commit and the pull request on which the plan is reported."""

    owner: GithubName
    repo: GithubName
    sha: Sha
    pr_number: int | None = Field(default=None, ge=1)

    def to_model(self) -> CommitRef:
        """Convert the body to its type in `foretell.model`."""
        return CommitRef(self.owner, self.repo, self.sha, self.pr_number)


class VersionBody(StrictModel):
    """A version that doesn't exist yet."""

    tag: Name
    name: str = ""
    config: JsonMap = Field(default_factory=dict)
    job_agent_config: JsonMap = Field(default_factory=dict)
    metadata: JsonMap = Field(default_factory=dict)


class _PlanOptions(StrictModel):
    github: GithubBody | None = None
    environment_selector: str = ""
    resource_selector: str = ""


class PlanBody(VersionBody, _PlanOptions):
    """A request for a plan. The fields describe the version to plan."""

    def to_model(self) -> PlanRequest:
        """Convert the body to its type in `foretell.model`."""
        return _make_plan_request(self, self.metadata, self)


class NestedPlanBody(_PlanOptions):
    """A request for a plan with the version in its own object. The outer `metadata` wins."""

    version: VersionBody
    metadata: JsonMap = Field(default_factory=dict)

    def to_model(self) -> PlanRequest:
        """Convert the body to its type in `foretell.model`."""
        return _make_plan_request(self.version, {**self.version.metadata, **self.metadata}, self)


def parse_plan_request(body: JsonObject) -> PlanRequest:
    """Parse a plan request. The version's fields are top-level, or nested under `version`."""
    if "version" in body:
        return validate(body, NestedPlanBody).to_model()
    return validate(body, PlanBody).to_model()


def _make_plan_request(
    version: VersionBody, metadata: JsonObject, options: _PlanOptions
) -> PlanRequest:
    github = options.github.to_model() if options.github else _read_github_ref(metadata)
    reject_contradictions(metadata, github)
    return PlanRequest(
        tag=version.tag,
        name=version.name,
        config=version.config,
        job_agent_config=version.job_agent_config,
        metadata=metadata,
        github=github,
        environment_selector=options.environment_selector,
        resource_selector=options.resource_selector,
    )


def _read_github_ref(metadata: JsonObject) -> CommitRef | None:
    """Return the commit if `metadata` has `github/owner`, `github/repo` and `git/sha`.

    The pull request comes from `github/pull-request`. Raises InvalidRequest for an invalid value.
    """
    values: dict[str, Any] = {name: metadata.get(label) for name, label in _COMMIT_LABELS.items()}
    if None in values.values():
        return None
    number = metadata.get(_PULL_REQUEST_LABEL)
    if isinstance(number, str) and _NUMBER.match(number):
        number = int(number)
    values["prNumber"] = number
    try:
        return GithubBody.model_validate(values).to_model()
    except ValidationError as error:
        problems = []
        for field_error in describe_field_errors(error, GithubBody):
            label = _COMMIT_LABELS.get(field_error.field, _PULL_REQUEST_LABEL)
            problems.append(Problem("body", f"metadata.{label}", field_error.message))
        raise make_validation_error(problems) from error


class DeployedVersionBody(StrictModel):
    """The version deployed on a target. If `variables` is null, the inventory's are used."""

    tag: Name
    name: str = ""
    config: JsonMap = Field(default_factory=dict)
    metadata: JsonMap = Field(default_factory=dict)
    variables: JsonMap | None = None
    content_hash: str = Field(default="", max_length=200, description="Accepted, but ignored.")

    def to_model(self) -> Deployed:
        """Convert the body to its type in `foretell.model`."""
        reject_contradictions(self.metadata, None)
        version = Version(self.tag, self.name, self.config, self.metadata)
        return Deployed(version, self.variables)


class OverrideBody(StrictModel):
    """An override of a denial. `policy` is required if two policies have a rule of this name."""

    rule: Name
    reason: Reason
    policy: str = ""
    target: str = ""


class WorkspaceBody(StrictModel):
    """A workspace. `slug` defaults to the one in the URL. A different one renames it."""

    name: Name | None = None
    slug: Slug | None = None
