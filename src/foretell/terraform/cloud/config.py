"""The `config` of a job agent of type `terraform-cloud`, with templates rendered."""

from contextlib import suppress
from datetime import timedelta
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BaseModel, Field
from pydantic_core import PydanticCustomError

from foretell.engine.agent.config import ConfigReader
from foretell.engine.agent.field_types import OneLine, PlanKey, Token, make_pattern_validator
from foretell.errors import InvalidRequest
from foretell.inventory.validation import STRICT, Duration
from foretell.text.urls import parse_base_url

_LOOPBACK: Final = ("127.0.0.1", "localhost", "::1")


Name = Annotated[
    str,
    make_pattern_validator(
        r"[A-Za-z0-9][\w-]{0,89}", "a name of at most 90 letters, digits, - and _"
    ),
]


def _check_server_url(value: str) -> str:
    """Return the normalized URL. It receives the token, so http is only for this machine."""
    with suppress(InvalidRequest):
        url = parse_base_url(value)
        if not url.path and (url.scheme == "https" or url.host in _LOOPBACK):
            return str(url)
    raise PydanticCustomError("url", "expected https://HOST, without a path")


class Template(BaseModel):
    """The workspace of a target, and the variables of its runs. Both may contain templates."""

    model_config = STRICT

    workspace: Name
    """The workspace's name."""
    variables: dict[str, Any] = {}
    """The variables of the run."""


class CloudRepository(BaseModel):
    """The repository with the configuration. `path` is the directory of the root module.

    `token` gives access to a private repository over https.
    """

    model_config = STRICT

    url: OneLine
    """The URL of a git repository, or `.` for this repository."""
    path: Annotated[
        str, Field(max_length=1024), make_pattern_validator(r"[^\0\n]*", "one line")
    ] = ""
    """The directory of the root module."""
    token: Token | None = Field(default=None, repr=False)
    """A secret reference to a token for a private repository."""


class OrganizationConfig(BaseModel):
    """The part of the config that a sweep needs. A sweep has no target to render templates for."""

    model_config = {**STRICT, "extra": "ignore"}

    organization: Name
    """The organization's name."""
    token: Token = Field(repr=False)
    """A secret reference to a user or team token."""
    address: Annotated[str, AfterValidator(_check_server_url)] = "https://app.terraform.io"
    """The URL of HCP Terraform or Terraform Enterprise."""
    force_cancel: bool = False
    """Whether to force-cancel runs that ignore a cancellation."""


class TerraformCloudConfig(OrganizationConfig):
    """The whole config; see `docs/reference/agents.md`."""

    model_config = STRICT

    template: Template
    """The workspace to plan in, and the variables for the run."""
    repository: CloudRepository
    """The location of the Terraform configuration."""
    queue_timeout: Duration = timedelta(minutes=10)
    """How long a run may wait in the queue. Default: `10m`."""
    run_timeout: Duration = timedelta(minutes=15)
    """How long a run may take after it leaves the queue. Default: `15m`."""
    plan_key: PlanKey | None = Field(default=None, repr=False)
    """A secret reference to the key for plan hashes, with at least 32 bytes."""


CONFIG: Final = ConfigReader(
    "terraform-cloud",
    TerraformCloudConfig,
    secrets=(("token",), ("planKey",), ("repository", "token")),
    version_keys=("repository", "template"),
    protected_fields=("address", "organization", "repository", "template.workspace"),
    connection_keys=("address", "organization", "repository", "template"),
)
ORGANIZATION_CONFIG: Final = ConfigReader("terraform-cloud", OrganizationConfig)
