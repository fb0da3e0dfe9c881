"""The schema of the `argo-cd` agent's `config`.

The docstrings of the fields are published in `docs/reference/agents.md`.
"""

from datetime import timedelta
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BaseModel, Field
from pydantic_core import PydanticCustomError

from foretell.engine.agent.config import ConfigReader
from foretell.engine.agent.field_types import make_pattern_validator
from foretell.errors import InvalidRequest
from foretell.inventory.validation import STRICT, Duration
from foretell.kubernetes.argocd.repository import is_same_repository, tracks_branch
from foretell.kubernetes.argocd.spec import ApplicationSource
from foretell.text.urls import parse_base_url

DEFAULT_TIMEOUT = timedelta(minutes=5)
DEFAULT_CONCURRENCY = 40
OBJECT_NAME = r"(?=.{1,253}\Z)[a-z0-9]([-a-z0-9.]*[a-z0-9])?"
"""An RFC 1123 subdomain, the format of Kubernetes object names."""
_GIT_NAME = r"[^\s\0]{0,255}"


def _check_server_url(value: str) -> str:
    try:
        return str(parse_base_url(value))
    except InvalidRequest as error:
        raise PydanticCustomError("url", "{problem}", {"problem": error.message}) from None


_ServerUrl = Annotated[str, AfterValidator(_check_server_url)]
_Repository = Annotated[str, make_pattern_validator(r"[^\0\n]{1,2048}", "OWNER/NAME, or a URL")]
_Revision = Annotated[str, make_pattern_validator(_GIT_NAME, "a commit, or a branch or tag")]
_Branch = Annotated[str, make_pattern_validator(_GIT_NAME, "the name of a branch")]
_AbsolutePath = Annotated[str, make_pattern_validator(r"/[^\0\n]{1,1000}", "an absolute path")]
_ProjectName = Annotated[str, make_pattern_validator(OBJECT_NAME, "the name of an AppProject")]


def _check_template(value: Any) -> Any:
    if not isinstance(value, dict | str) or not value:
        raise PydanticCustomError("template", "expected the Application, as a map or as YAML text")
    return value


class ProposedCommit(BaseModel):
    """A commit that may be merged into `branch`. `branch` is "" if it isn't known.

    A source is rendered at `commit` if it's in `repository` (OWNER/NAME, or a URL) and tracks
    `branch`. If `branch` is "", the source may track any branch.
    """

    model_config = STRICT

    repository: _Repository
    """The repository, as `OWNER/NAME` or a URL."""
    commit: _Revision
    """The commit to render."""
    branch: _Branch = ""
    """The branch that the commit will be merged into."""

    def affects(self, source: ApplicationSource) -> bool:
        """Return whether merging the commit changes what the source renders."""
        return (
            bool(self.commit)
            and not source.chart
            and is_same_repository(self.repository, source.repo_url)
            and tracks_branch(source.revision, self.branch)
        )


class ArgoCdConfig(BaseModel):
    """The keys in `docs/reference/agents.md`."""

    model_config = STRICT

    server_url: _ServerUrl
    """The URL of Argo CD's API server."""
    api_key: Annotated[str, Field(min_length=1, repr=False)]
    """A secret reference to the token of an Argo CD account."""
    template: Annotated[Any, AfterValidator(_check_template)]
    """The Application, as a map or as YAML text."""
    revision: ProposedCommit | None = None
    """The commit to render for Applications that track a branch. Default: the pull request's
    head."""
    use_existing_application: bool = False
    """If only a revision changes, render the existing Application instead of creating a temporary
    one."""
    plan_project: _ProjectName | None = None
    """The AppProject for temporary Applications. Default: the original Application's project."""
    timeout: Duration = DEFAULT_TIMEOUT
    """The time limit for one target. Default: `5m`."""
    ca_file: _AbsolutePath | None = None
    """A PEM file with the CA certificates to verify the server."""
    concurrency: Annotated[int, Field(ge=1, le=200)] = DEFAULT_CONCURRENCY
    """The number of parallel renders per worker process."""

    def get_temporary_project(self, project: str) -> str:
        """Return the AppProject for a temporary copy of an Application that is in `project`."""
        return self.plan_project or project


CONFIG: Final = ConfigReader(
    "argo-cd",
    ArgoCdConfig,
    secrets=(("apiKey",),),
    version_keys=("revision", "template"),
    protected_fields=("caFile", "planProject", "serverUrl"),
    connection_keys=("caFile", "serverUrl"),
)
