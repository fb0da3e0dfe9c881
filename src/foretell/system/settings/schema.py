"""All settings except those of agents. Their docstrings become docs/reference/settings.md."""

import json
import os
import re
from datetime import timedelta
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ByteSize,
    ConfigDict,
    Field,
    SecretStr,
    ValidationError,
    ValidationInfo,
    ValidatorFunctionWrapHandler,
    WrapValidator,
    field_validator,
)

from foretell.model.limits import PlanLimits
from foretell.model.pull_request import Forks, PullRequestFilters
from foretell.model.roles import Role
from foretell.text.durations import EXPECTED_DURATION, parse_duration
from foretell.text.urls import is_secure_url


def find_data_dir() -> Path:
    """Return `$XDG_DATA_HOME/foretell`, by default in ~/.local/share.

    For root it is /var/lib/foretell: the embedded database's user can't read root's home.
    """
    if os.geteuid() == 0 and "XDG_DATA_HOME" not in os.environ:
        return Path("/var/lib/foretell")
    base = os.environ.get("XDG_DATA_HOME") or "~/.local/share"
    return Path(base).expanduser() / "foretell"


def find_cache_dir() -> Path:
    """Return `$XDG_CACHE_HOME/foretell`, by default in ~/.cache."""
    base = os.environ.get("XDG_CACHE_HOME") or "~/.cache"
    return Path(base).expanduser() / "foretell"


def _validate_duration(value: Any, validate_timedelta: ValidatorFunctionWrapHandler) -> Any:
    """Accept `30m`, and also a number of seconds or ISO 8601, which pydantic parses."""
    if isinstance(value, str) and value.strip().isdecimal():
        value = float(value)

    duration = parse_duration(value)
    try:
        return validate_timedelta(value if duration is None else duration)
    except ValidationError:
        raise ValueError(EXPECTED_DURATION) from None


def _parse_map(value: Any) -> Any:
    """Parse a JSON string, such as an environment variable. Other values are unchanged."""
    try:
        return json.loads(value) if isinstance(value, str) else value
    except json.JSONDecodeError as error:
        raise ValueError(f"not JSON: {error.msg}") from None


def _check_host(value: str) -> str:
    """Validate a host name or a network such as 10.0.0.0/8, and return it in lowercase."""
    if re.fullmatch(r"[\w.-]+|[\da-fA-F:.]+(?:/\d+)?", value, re.ASCII) is None:
        raise ValueError("expected names such as git.internal, or networks such as 10.0.0.0/8")
    return value.lower()


NonEmptyStr = Annotated[str, Field(min_length=1)]
AbsolutePath = Annotated[Path, AfterValidator(Path.absolute)]
PrivateHost = Annotated[str, AfterValidator(_check_host)]
Duration = Annotated[timedelta, WrapValidator(_validate_duration)]
GITHUB_ISSUER = "https://token.actions.githubusercontent.com"
_REPOSITORY = re.compile(r"[A-Za-z0-9_.-]+/([A-Za-z0-9_.-]+|\*)\Z")


class OidcGrant(BaseModel):
    """A role in a workspace for tokens of an identity provider (docs/guides/request-a-plan.md).

    `*` in `ref` and `claims` stands for any characters. The owner in `repository` can't be `*`,
    because anybody can get a valid token for a repository of their own.
    """

    model_config = ConfigDict(frozen=True, extra="forbid", defer_build=True)

    workspace: NonEmptyStr
    role: Role = Role.PLANNER
    issuer: str = GITHUB_ISSUER
    audience: NonEmptyStr
    repository: str
    ref: NonEmptyStr
    claims: dict[str, str] = Field(default_factory=dict)

    @field_validator("issuer")
    @classmethod
    def _check_issuer(cls, value: str) -> str:
        if not value.startswith("https://"):
            raise ValueError("expected an https:// URL, such as " + GITHUB_ISSUER)
        return value

    @field_validator("repository")
    @classmethod
    def _check_repository(cls, value: str) -> str:
        if not _REPOSITORY.match(value):
            raise ValueError("expected OWNER/NAME, or OWNER/* for all repositories of an owner")
        return value


class GroupGrant(BaseModel):
    """A role for the members of a group at the identity provider. `workspace` can be `*`."""

    model_config = ConfigDict(frozen=True, extra="forbid", defer_build=True)

    group: NonEmptyStr
    workspace: NonEmptyStr
    role: Role


class _SettingsGroup(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", defer_build=True)


class InstallationSettings(_SettingsGroup):
    """Settings that all processes of an installation share."""

    database_url: SecretStr | None = None
    """The URL of a PostgreSQL database, version 15 or newer. By default, the server runs an
    embedded database in the data directory."""
    data_dir: AbsolutePath = Field(default_factory=find_data_dir)
    """The directory for the embedded database and the generated secret key. Default:
    `$XDG_DATA_HOME/foretell`, or `/var/lib/foretell` for root."""
    cache_dir: AbsolutePath = Field(default_factory=find_cache_dir)
    """The cache directory, which is safe to delete. Default: `$XDG_CACHE_HOME/foretell`."""
    max_cache_size: ByteSize = Field(default=ByteSize(20 * 1024**3), gt=0)
    """When the cache exceeds this size, a server deletes the repositories and charts that it hasn't
    used for an hour."""
    secret_key: SecretStr | None = None
    """The key for hashes and secret placeholders. It must have at least 32 bytes, and be the same
    on all servers and workers. By default, Foretell creates one in the data directory."""
    log_format: Literal["console", "json"] = "console"
    """The format of the log."""
    log_level: Literal["debug", "info", "warning", "error"] = "info"
    """The lowest level to log. With `debug`, the log lists each run of a tool, with its duration
    and purpose."""

    @field_validator("cache_dir")
    @classmethod
    def _check_cache_dir(cls, value: Path) -> Path:
        if os.path.lexists(value / ".git"):
            raise ValueError("it's the top of a git repository: choose a directory of its own")
        return value


class ServerSettings(_SettingsGroup):
    """The host, port and URL of a server, and access with OpenID Connect."""

    host: str = "127.0.0.1"
    """The address that the server listens on."""
    port: int = Field(default=8080, ge=0, le=65535)
    """The port that the server listens on. 0 selects a free port."""
    metrics_port: int | None = Field(default=None, ge=0, le=65535)
    """The port on which `foretell worker` serves `/metrics`, without authentication. By default, a
    worker serves no metrics."""
    public_url: str = ""
    """The URL at which users open the server. Links in reports use it, so set it on workers too."""
    approval_namespaces: Annotated[
        dict[str, tuple[NonEmptyStr, ...]], BeforeValidator(_parse_map)
    ] = {}
    """The Kubernetes namespaces whose TerraformPlans each workspace can see, such as `{"acme":
    ["prod"]}`."""
    oidc_grants: tuple[OidcGrant, ...] = ()
    """The roles of CI jobs that authenticate with
    [OIDC](../guides/request-a-plan.md#plan-from-github-actions-with-oidc), as a JSON list."""
    sign_in_client_id: str = ""
    """Foretell's client ID at the identity provider for single sign-on."""
    sign_in_client_secret: SecretStr | None = None
    """Foretell's client secret at the identity provider."""
    sign_in_grants: tuple[GroupGrant, ...] = ()
    """The roles of the identity provider's groups: a list of objects with `group`, `workspace` and
    `role`."""
    sign_in_scopes: tuple[NonEmptyStr, ...] = ("profile", "groups")
    """The scopes to request in addition to `openid`. Unless you set this, `groups` is left out if
    the provider lists its scopes without it."""
    sign_in_name_claim: NonEmptyStr = "preferred_username"
    """The claim that contains the user's name. Choose one that is unique, and that users can't
    edit."""
    sign_in_groups_claim: NonEmptyStr = "groups"
    """The claim that contains the user's groups."""
    sign_in_ttl: Duration = Field(default=timedelta(hours=12), gt=timedelta(0))
    """How long a user stays signed in."""
    # Declared last, so that its validator sees the other fields.
    sign_in_issuer: str = ""
    """The URL of the OpenID Connect provider for single sign-on. It must match the provider's
    `issuer` exactly."""

    @field_validator("sign_in_issuer")
    @classmethod
    def _check_sign_in(cls, value: str, info: ValidationInfo) -> str:
        if value and not is_secure_url(value):
            raise ValueError("expected an https:// URL, such as https://login.example.com")
        required = ("public_url", "sign_in_client_id", "sign_in_grants")
        # A field that failed its own validation isn't in `info.data`, and is reported already.
        missing = [f"FORETELL_{name.upper()}" for name in required if not info.data.get(name, True)]
        if value and missing:
            raise ValueError(f"to let people sign in, also set {', '.join(missing)}")
        return value

    @field_validator("public_url")
    @classmethod
    def _check_public_url(cls, value: str) -> str:
        if value and not re.fullmatch(r"https?://[\w.:\[\]-]+/?", value, re.ASCII):
            raise ValueError("expected a URL without a path, such as https://ft.example.com")
        return value.rstrip("/").lower()


class AccessSettings(_SettingsGroup):
    """The directories and hosts that a server may access.

    Agents declare their own settings: see `foretell.system.settings.agents`.
    """

    chart_roots: tuple[Path, ...] = ()
    """The local directories from which a server may read charts, manifests and repositories."""
    secret_roots: tuple[Path, ...] = ()
    """The directories from which a server may read secret references of the form `{file: PATH}`."""
    private_hosts: tuple[PrivateHost, ...] = ()
    """The hosts and networks with private IP addresses that a server or `foretell plan --comment`
    may connect to, such as `argocd.internal,10.20.0.0/16`."""
    unlisted_sources: bool | None = None
    """Whether to download charts and pinned Kustomize bases that aren't listed in `allowedSources`.
    Default: `false` on a server, otherwise `true`."""
    use_proxy: bool = False
    """Whether a server or `foretell plan --comment` reaches charts, repositories, HCP Terraform,
    Argo CD and a sign-in provider's other hosts through `HTTPS_PROXY`. Other commands always do."""


class ToolSettings(_SettingsGroup):
    """Third-party executables. See `foretell.system.toolchain`."""

    helm: Path | None = None
    """The path of `helm`."""
    helmfile: Path | None = None
    """The path of `helmfile`."""
    unconfined_helmfile: bool = False
    """Whether a local plan may run helmfile without a sandbox on a system that has none, such as
    macOS."""
    kustomize: Path | None = None
    """The path of `kustomize` or `kubectl`."""
    opa: Path | None = None
    """The path of `opa`."""
    download_tools: bool = True
    """Whether to [download a tool](../guides/install.md#downloads) that isn't installed."""
    tool_channel: NonEmptyStr = "conda-forge"
    """The conda channel to download tools from, or the URL of a mirror."""
    validate_objects: bool = True
    """Whether to validate changed objects with a [temporary
    kube-apiserver](findings.md#the-api-server)."""
    crd_schemas: NonEmptyStr | None = None
    """A directory or URL with JSON schemas, named `GROUP/KIND_VERSION.json`. They validate [custom
    resources](findings.md#custom-resources) whose CRD Foretell can't find."""


_DEFAULT_LIMITS = PlanLimits()


class PlanLimitSettings(_SettingsGroup):
    """Limits, deadlines and retention of plans."""

    worker_concurrency: int = Field(default=16, ge=1, le=256)
    """The number of slow jobs, such as renders, that a worker runs at once. Webhook events and
    reports have as many slots again. A worker opens at most this many database connections, plus 4.
    A server opens up to 11 more."""
    sweep_interval: Duration = timedelta(seconds=15)
    """How often workers enforce deadlines, requeue lost jobs and delete expired data."""
    plan_ttl: Duration = timedelta(minutes=10)
    """How long to wait before deleting temporary objects that a plan left behind on other
    systems."""
    max_running_plans: int = Field(default=_DEFAULT_LIMITS.deployment_running, ge=1)
    """How many plans of one deployment can run at once. Further requests get HTTP status 429."""
    workspace_plans_per_minute: int = Field(default=_DEFAULT_LIMITS.workspace_per_minute, ge=1)
    """How many plans a workspace can request per minute."""
    plan_deadline: Duration = _DEFAULT_LIMITS.deadline
    """The time limit for a plan. Targets that aren't finished by then fail."""
    plan_retention: Duration = _DEFAULT_LIMITS.retention
    """How long a plan is kept."""
    github_plan_retention: Duration = _DEFAULT_LIMITS.github_retention
    """How long a pull request's plan is kept, unless it's superseded or the pull request is
    closed without a merge."""

    def make_plan_limits(self) -> PlanLimits:
        """Return the limits for new plans."""
        return PlanLimits(
            deployment_running=self.max_running_plans,
            workspace_per_minute=self.workspace_plans_per_minute,
            deadline=self.plan_deadline,
            retention=self.plan_retention,
            github_retention=self.github_plan_retention,
        )


class GithubSettings(_SettingsGroup):
    """Access to GitHub, and the pull requests that are planned."""

    github_token: SecretStr | None = None
    """A token for comments and commit statuses. For check runs, configure a GitHub App instead."""
    github_app_id: str = ""
    """The ID of a GitHub App. Set either this or `FORETELL_GITHUB_TOKEN`."""
    github_private_key: SecretStr | None = None
    """The GitHub App's private key, as PEM text."""
    github_private_key_file: Path | None = None
    """A PEM file with the GitHub App's private key. You can replace the file while the server
    runs."""
    github_api_url: str = "https://api.github.com"
    """The URL of GitHub's API. For GitHub Enterprise Server, use `https://HOST/api/v3`."""
    github_check_prefix: str = Field(default="foretell", min_length=1, max_length=100)
    """The prefix for the names of checks."""
    github_checks_limit: int = Field(default=20, ge=0, le=500)
    """If a plan has more targets or deployments than this, its targets share one check."""
    github_repositories: Annotated[dict[str, NonEmptyStr], BeforeValidator(_parse_map)] = {}
    """Maps repositories to workspaces, such as `{"acme/*": "shop"}`. If you set this, the server
    rejects all other repositories."""
    github_webhook_secret: SecretStr | None = None
    """The secret of your GitHub webhook. Without it, the server rejects all webhook events."""
    github_drafts: bool = False
    """Whether the webhook plans draft pull requests."""
    github_forks: Forks = Forks.OFF
    """Whether the webhook plans pull requests from forks: `off`, `on` or `on-request`. With
    `on-request`, someone with write access must request the plan for each commit."""
    github_labels: tuple[str, ...] = ()
    """If set, the webhook plans only pull requests that have one of these labels."""
    github_paths: tuple[str, ...] = ()
    """If set, the webhook plans only pull requests that change a file matching one of these
    patterns."""

    @field_validator("github_webhook_secret")
    @classmethod
    def _check_not_empty(cls, value: SecretStr | None) -> SecretStr | None:
        if value is not None and not value.get_secret_value().strip():
            raise ValueError("empty; set the secret, or remove the setting")
        return value

    @field_validator("github_repositories")
    @classmethod
    def _check_repositories(cls, value: dict[str, str]) -> dict[str, str]:
        if invalid_names := [name for name in value if not _REPOSITORY.match(name)]:
            raise ValueError(f"expected OWNER/NAME or OWNER/*, found {', '.join(invalid_names)}")
        return {name.lower(): workspace for name, workspace in value.items()}

    def make_pull_request_filters(self) -> PullRequestFilters:
        """Return the filters that decide which pull requests the webhook plans."""
        return PullRequestFilters(
            self.github_drafts, self.github_forks, self.github_labels, self.github_paths
        )


class GitlabSettings(_SettingsGroup):
    """Access to GitLab from a pipeline."""

    gitlab_token: SecretStr | None = None
    """An access token with the `api` scope, which a pipeline uses to post comments."""
    gitlab_status_check: str = ""
    """The name of an external status check to report the result to."""


class Settings(
    InstallationSettings,
    ServerSettings,
    AccessSettings,
    ToolSettings,
    PlanLimitSettings,
    GithubSettings,
    GitlabSettings,
):
    """All settings except those of agents."""

    def list_secrets(self) -> list[str]:
        """Return the values of the secret settings, so that they can be masked."""
        return [value.get_secret_value() for _, value in self if isinstance(value, SecretStr)]
