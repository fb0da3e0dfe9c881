"""The models of JSON request bodies, and their conversion to the types in `foretell.model`.

Keys are camelCase, and unknown keys are errors. The docstrings of the models are published in
docs/reference/openapi.json. Add the model of a new body to `_REQUEST_MODELS` in `app.py`.

A plan request has two equivalent forms:

    {"tag": "v2", "resourceSelector": "…"}                 PlanBody
    {"version": {"tag": "v2"}, "resourceSelector": "…"}    NestedPlanBody
"""

import re
from typing import Annotated, Any

from pydantic import AfterValidator, Field, ValidationError
from pydantic_core import PydanticCustomError

from foretell.errors import Problem
from foretell.inventory.load.schema import JsonMap, Name, Slug, StrictModel
from foretell.inventory.validation import describe_field_errors
from foretell.model.inputs.context import Version
from foretell.model.inputs.revision import reject_contradictions
from foretell.model.plan import CommitRef, JsonObject, PlanRequest
from foretell.server.api.requests import make_validation_error, validate

MAX_REASON_LENGTH = 1_000

_GITHUB_NAME = re.compile(r"[A-Za-z0-9_.-]{1,100}\Z")
_SHA = re.compile(r"[0-9a-fA-F]{4,64}\Z")
_NUMBER = re.compile(r"[0-9]{1,9}\Z")
_MAX_PR_NUMBER = 2**31 - 1  # the database stores it as an INTEGER
_COMMIT_LABELS = {"owner": "github/owner", "repo": "github/repo", "sha": "git/sha"}
"""For each field of `GithubBody`, the `metadata` key that is used if `github` is omitted."""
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
    pr_number: int | None = Field(default=None, ge=1, le=_MAX_PR_NUMBER)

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
        return _make_plan_request(version=self, metadata=self.metadata, options=self)


class NestedPlanBody(_PlanOptions):
    """A plan request with a nested version. The outer `metadata` overrides the version's."""

    version: VersionBody
    metadata: JsonMap = Field(default_factory=dict)

    def to_model(self) -> PlanRequest:
        """Convert the body to its type in `foretell.model`."""
        metadata = {**self.version.metadata, **self.metadata}
        return _make_plan_request(version=self.version, metadata=metadata, options=self)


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
    """The version deployed on a target. `variables` outrank those of the inventory."""

    tag: Name
    name: str = ""
    config: JsonMap = Field(default_factory=dict)
    metadata: JsonMap = Field(default_factory=dict)
    variables: JsonMap | None = None
    new_snapshot: bool = Field(
        default=False, description="Take a new snapshot, even if this version is already recorded."
    )
    content_hash: str = Field(default="", max_length=200, description="Accepted, but ignored.")

    def to_version(self) -> Version:
        """Return the deployed version. Raises InvalidRequest if its metadata contradicts itself."""
        reject_contradictions(self.metadata, None)
        return Version(self.tag, self.name, self.config, self.metadata)


class DeployedVersionsBody(DeployedVersionBody):
    """The version deployed on all targets that match both selectors. An empty one matches all."""

    environment_selector: str = ""
    resource_selector: str = ""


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
