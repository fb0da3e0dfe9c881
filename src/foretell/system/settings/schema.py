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
    """PostgreSQL 15 or newer. By default, an embedded one runs in the data directory."""
    data_dir: AbsolutePath = Field(default_factory=find_data_dir)
    """The data directory. Default: `$XDG_DATA_HOME/foretell`, or `/var/lib/foretell` for root."""
    cache_dir: AbsolutePath = Field(default_factory=find_cache_dir)
    """The cache directory, which is safe to delete. Default: `$XDG_CACHE_HOME/foretell`."""
    max_cache_size: ByteSize = Field(default=ByteSize(20 * 1024**3), gt=0)
    """The size at which a server deletes repositories and charts that it hasn't used for an
    hour."""
    secret_key: SecretStr | None = None
    """The key for hashes and placeholders: at least 32 bytes, and the same for all servers and
    workers. By default, one is created in the data directory."""
    log_format: Literal["console", "json"] = "console"
    """The format of the log."""
    log_level: Literal["debug", "info", "warning", "error"] = "info"
    """The lowest level that is logged. With `debug`, the log lists each tool that runs, with
    its duration and the reason."""


class ServerSettings(_SettingsGroup):
    """The host, port and URL of a server, and access with OpenID Connect."""

    host: str = "127.0.0.1"
    """The address that the server listens on."""
    port: int = Field(default=8080, ge=0, le=65535)
    """Its port. 0 uses a free one."""
    metrics_port: int | None = Field(default=None, ge=0, le=65535)
    """The port on which `foretell worker` serves `/metrics`, without a token. By default, none."""
    public_url: str = ""
    """The server's URL in a browser, for links in reports. Set it on workers too."""
    approval_namespaces: Annotated[
        dict[str, tuple[NonEmptyStr, ...]], BeforeValidator(_parse_map)
    ] = {}
    """The namespaces whose TerraformPlans each workspace may see: `{"acme": ["prod"]}`."""
    oidc_grants: tuple[OidcGrant, ...] = ()
    """The roles of CI jobs with an OpenID Connect token, as JSON."""
    sign_in_client_id: str = ""
    """Foretell's client id at the provider at which people sign in."""
    sign_in_client_secret: SecretStr | None = None
    """Foretell's client secret at that provider."""
    sign_in_grants: tuple[GroupGrant, ...] = ()
    """The roles of groups: a list of objects with `group`, `workspace` and `role`."""
    sign_in_scopes: tuple[NonEmptyStr, ...] = ("profile", "groups")
    """The scopes besides `openid`. Remove `groups` if your provider has no such scope."""
    sign_in_name_claim: NonEmptyStr = "preferred_username"
    """The claim with a person's name. Choose one that is unique, and that people can't edit."""
    sign_in_groups_claim: NonEmptyStr = "groups"
    """The claim with a person's groups."""
    sign_in_ttl: Duration = Field(default=timedelta(hours=12), gt=timedelta(0))
    """How long a person stays signed in."""
    # Declared last, so that its validator sees the other fields.
    sign_in_issuer: str = ""
    """The OpenID Connect provider at which people sign in, exactly as its `issuer` is written."""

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
    """Directories in which a server may read charts, manifests and repositories by path."""
    secret_roots: tuple[Path, ...] = ()
    """Directories in which a server may read `{file: PATH}` references."""
    private_hosts: tuple[PrivateHost, ...] = ()
    """The private hosts that a server or `--comment` may connect to, such as
    `argocd.internal,10.20.0.0/16`."""
    unlisted_sources: bool | None = None
    """Whether to fetch charts and pinned bases that `allowedSources` doesn't list. Default: `false`
    on a server, otherwise `true`."""
    use_proxy: bool = False
    """Whether a server or `--comment` fetches charts and repositories through `HTTPS_PROXY`. Other
    commands always do."""


class ToolSettings(_SettingsGroup):
    """Third-party executables. See `foretell.system.toolchain`."""

    helm: Path | None = None
    """The path of `helm`."""
    helmfile: Path | None = None
    """The path of `helmfile`."""
    unconfined_helmfile: bool = False
    """Whether a local plan runs helmfile where it can't be confined, as on macOS."""
    kustomize: Path | None = None
    """The path of `kustomize` or `kubectl`."""
    opa: Path | None = None
    """The path of `opa`."""
    download_tools: bool = True
    """Whether to download a missing tool."""
    tool_channel: NonEmptyStr = "conda-forge"
    """The channel to download from, or the URL of a mirror."""
    validate_objects: bool = True
    """Whether a private kube-apiserver validates changed objects."""
    crd_schemas: NonEmptyStr | None = None
    """A directory or URL with JSON schemas for the custom resources whose CRD is unknown, as
    `GROUP/KIND_VERSION.json`."""


_DEFAULT_LIMITS = PlanLimits()


class PlanLimitSettings(_SettingsGroup):
    """Limits, deadlines and retention of plans."""

    worker_concurrency: int = Field(default=16, ge=1, le=256)
    """The jobs that a worker runs at once. It opens at most this many database connections, plus 4.
    A server opens up to 11 more."""
    sweep_interval: Duration = timedelta(seconds=15)
    """How often workers enforce deadlines, requeue lost jobs and delete expired data."""
    plan_ttl: Duration = timedelta(minutes=10)
    """The age at which temporary objects that a plan left on other systems are deleted."""
    max_running_plans: int = Field(default=_DEFAULT_LIMITS.deployment_running, ge=1)
    """How many plans of one deployment can run at once. Further requests get status 429."""
    workspace_plans_per_minute: int = Field(default=_DEFAULT_LIMITS.workspace_per_minute, ge=1)
    """How many plans a workspace can request per minute."""
    plan_deadline: Duration = _DEFAULT_LIMITS.deadline
    """The time after which a plan's unfinished targets fail."""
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
    """The id of a GitHub App. Set either this or the token."""
    github_private_key: SecretStr | None = None
    """The App's private key, as PEM text."""
    github_private_key_file: Path | None = None
    """The App's key as a PEM file, which can be replaced while the server runs."""
    github_api_url: str = "https://api.github.com"
    """For GitHub Enterprise Server, `https://HOST/api/v3`."""
    github_check_prefix: str = Field(default="foretell", min_length=1, max_length=100)
    """The start of each check's name."""
    github_checks_limit: int = Field(default=20, ge=0, le=500)
    """With more targets or deployments than this, the targets of a plan share one check."""
    github_repositories: Annotated[dict[str, NonEmptyStr], BeforeValidator(_parse_map)] = {}
    """The workspace of each repository, such as `{"acme/*": "shop"}`. If it's set, other
    repositories are rejected."""
    github_webhook_secret: SecretStr | None = None
    """The secret of the webhook on GitHub. Without it, events are rejected."""
    github_drafts: bool = False
    """Whether the webhook plans drafts."""
    github_forks: Forks = Forks.OFF
    """Whether the webhook plans forks: `off`, `on`, or `on-request` for a commit that someone with
    write access asks for."""
    github_labels: tuple[str, ...] = ()
    """The webhook plans only pull requests with one of these labels."""
    github_paths: tuple[str, ...] = ()
    """The webhook plans only pull requests that change a file with one of these patterns."""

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
    """An access token with the scope `api`, for comments from a pipeline."""
    gitlab_status_check: str = ""
    """The name of an external status check that gets the result."""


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
