"""The schema of inventory files, as docs/reference/inventory.md describes it.

The API takes the same models for single items.
"""

import re
from collections.abc import Iterator
from datetime import timedelta
from typing import Annotated, Any, Literal

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    Field,
    field_serializer,
    field_validator,
)
from pydantic_core import PydanticCustomError

from foretell.inventory.validation import STRICT, Duration, format_duration, suggest
from foretell.model.finding import Check
from foretell.model.inventory import IgnoreEntry
from foretell.model.verdict import FINDINGS_POLICY

SLUG = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\Z")
_MAX_NAME_LENGTH = 253  # a DNS name, the longest name that Kubernetes allows


def _check_slug(value: str) -> str:
    if not SLUG.match(value):
        raise PydanticCustomError(
            "slug",
            "expected at most 63 lowercase letters, digits and hyphens; no hyphen at the ends",
        )
    return value


def _check_name(value: str) -> str:
    if not value.strip() or len(value) > _MAX_NAME_LENGTH or not value.isprintable():
        raise PydanticCustomError("name", "expected 1 to 253 printable characters")
    return value


def _check_glob(value: str) -> str:
    if not value.strip("*? \t"):
        raise PydanticCustomError(
            "glob", "expected a pattern such as *password*, not only wildcards"
        )
    return value


Slug = Annotated[str, AfterValidator(_check_slug)]
Name = Annotated[str, AfterValidator(_check_name)]
Glob = Annotated[str, AfterValidator(_check_glob)]
JsonMap = dict[str, Any]


class StrictModel(BaseModel):
    """A model with camelCase keys, no unknown keys, no conversions."""

    model_config = STRICT


class IgnoreModel(StrictModel):
    """Fields to ignore (`pointers`, `names`, `jq`), and the objects it applies to, as globs."""

    pointers: list[str] = []
    names: list[str] = []
    jq: list[str] = []
    group: str = "*"
    kind: str = "*"
    namespace: str = "*"
    name: str = "*"

    def to_model(self) -> IgnoreEntry:
        """Return this model as an `IgnoreEntry`."""
        return IgnoreEntry(
            pointers=tuple(self.pointers),
            names=tuple(self.names),
            jq=tuple(self.jq),
            group=self.group,
            kind=self.kind,
            namespace=self.namespace,
            name=self.name,
        )

    def find_problems(self) -> Iterator[tuple[tuple[str | int, ...], str]]:
        """Yield the path and the message of each problem. jq expressions are checked elsewhere."""
        if not (self.pointers or self.names or self.jq):
            yield (), "ignores nothing; expected at least one of pointers, names, jq"
        for index, pointer in enumerate(self.pointers):
            if not pointer.startswith("/") or pointer == "/":
                yield (
                    ("pointers", index),
                    "expected a JSON pointer to a field, such as /spec/replicas or /data/*",
                )


class VariableValueModel(StrictModel):
    value: Any
    resource_selector: str = ""
    priority: int = 0


class VariableModel(StrictModel):
    key: Name
    default: Any = None
    values: list[VariableValueModel] = []


def _read_off(value: Any) -> Any:
    return "off" if value is False else value  # YAML 1.1 reads `off` as false


def _validate_check_name(name: str) -> str:
    if name not in list(Check):
        hint = suggest(name, [check.value for check in Check])
        raise PydanticCustomError("check", f"no check has this name; {hint}")
    return name


CheckSeverities = dict[
    Annotated[str, AfterValidator(_validate_check_name)],
    Annotated[Literal["fails", "breaks", "note", "off"], BeforeValidator(_read_off)],
]


class PlanSettingsModel(StrictModel):
    enabled: bool | None = None
    timeout: Duration | None = None
    ignore: list[IgnoreModel] = []
    mask_names: list[Glob] = []
    show_names: list[Glob] = []
    checks: CheckSeverities = {}

    @field_serializer("timeout")
    def _format_timeout(self, timeout: timedelta | None) -> str | None:
        return None if timeout is None else format_duration(timeout)


class RepositoryModel(StrictModel):
    url: str | dict[Literal["env", "file"], str]
    inventory: Name = "inventory.yaml"
    allowed_sources: list[str | dict[Literal["env", "file"], str]] = []


class DeploymentModel(StrictModel):
    name: Name
    slug: Slug | None = None
    resource_selector: str = ""
    job_agent_selector: str = ""
    job_agent_config: JsonMap = {}
    variables: list[VariableModel] = []
    metadata: JsonMap = {}
    plan: PlanSettingsModel = PlanSettingsModel()
    repository: RepositoryModel | None = None


class EnvironmentModel(StrictModel):
    name: Name
    resource_selector: str = ""
    metadata: JsonMap = {}


class ResourceModel(StrictModel):
    identifier: Name
    name: Name | None = None
    kind: str = ""
    version: str = ""
    config: JsonMap = {}
    metadata: JsonMap = {}
    variables: JsonMap = {}


class AgentModel(StrictModel):
    name: Name
    type: Name
    config: JsonMap = {}
    request_keys: list[str] | None = None


class OverridesModel(StrictModel):
    role: Literal["viewer", "planner", "admin"]
    count: int = Field(default=1, ge=1, le=20)


class OpaRuleModel(StrictModel):
    name: Name
    description: str = ""
    rego: str | None = None
    file: str | None = None
    enforcement: Literal["mandatory", "advisory"] = "mandatory"


class PolicyRuleModel(StrictModel):
    plan_validation_opa: OpaRuleModel


class PolicyModel(StrictModel):
    name: Name
    selector: str = ""
    overrides: OverridesModel | None = None
    on_incomplete: Literal["block", "warn"] = "block"
    undeployed_paths: list[Name] = []
    rules: list[PolicyRuleModel] = []

    @field_validator("name")
    @classmethod
    def _reject_reserved_name(cls, name: str) -> str:
        if name == FINDINGS_POLICY:
            raise ValueError("the built-in checks use this name: choose another one")
        return name


class DeploymentOverrideModel(StrictModel):
    """Settings for a discovered deployment."""

    job_agent_config: JsonMap = {}
    plan: PlanSettingsModel = PlanSettingsModel()


class DiscoveryModel(StrictModel):
    """What discovery can't know. The keys of `overrides` are globs for slugs of deployments."""

    branch: Name | None = None
    repo_aliases: list[Name] = []
    allowed_sources: list[Name] = []
    clusters: list[dict[str, Any]] = []
    plugins: dict[str, Any] = {}
    include: list[Name] = []
    exclude: list[Name] = []
    shared_values: dict[Name, bool] = {}
    overrides: dict[Name, DeploymentOverrideModel] = {}


class InventoryModel(StrictModel):
    """One file. Several files make one inventory."""

    workspace: Slug | None = None
    ignore: list[IgnoreModel] = []
    mask_names: list[Glob] = []
    show_names: list[Glob] = []
    checks: CheckSeverities = {}
    job_agents: list[AgentModel] = []
    environments: list[EnvironmentModel] = []
    resources: list[ResourceModel] = []
    deployments: list[DeploymentModel] = []
    policies: list[PolicyModel] = []
    discovery: DiscoveryModel | None = None
