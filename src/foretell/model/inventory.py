"""The items of an inventory.

The `ref` of an item is unique in its workspace: the slug of a deployment, the identifier of a
resource, and the name of any other item.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from enum import StrEnum
from typing import Any

from foretell.model.finding import Severity
from foretell.model.override import OverrideRequirement
from foretell.model.plan import AgentId, DeploymentId, EnvironmentId, JsonObject, ResourceId

TYPES_WITHOUT_PLAN = frozenset({"github-actions", "github-app"})
"""Types of job agents that can deploy, but not plan. An inventory may contain them."""
CLUSTER_LABEL = "argocd.argoproj.io/secret-type"
"""With the value `cluster`, marks a Secret or a resource as a cluster of Argo CD."""


@dataclass(frozen=True, slots=True)
class VariableValue:
    """A value for the resources that match the selector. The highest priority wins."""

    value: Any
    resource_selector: str = ""
    priority: int = 0


@dataclass(frozen=True, slots=True)
class Variable:
    """A variable of a deployment. `default` may be None, so `has_default` says if there is one."""

    key: str
    values: tuple[VariableValue, ...] = ()
    default: Any = None
    has_default: bool = False


@dataclass(frozen=True, slots=True)
class IgnoreEntry:
    """Fields to ignore when comparing objects.

    The globs `group`, `kind`, `namespace` and `name` select the objects.
    `pointers` are JSON pointers, `names` are fields at any depth, and `jq` are path expressions.
    """

    pointers: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    jq: tuple[str, ...] = ()
    group: str = "*"
    kind: str = "*"
    namespace: str = "*"
    name: str = "*"


@dataclass(frozen=True, slots=True)
class CompareSettings:
    """How Kubernetes objects are compared.

    `mask_names` and `show_names` are case-insensitive globs for field names. The values of matching
    fields are masked or shown, whether or not they look like secrets. Changes that `ignore` hides
    are still counted in reports.

    `checks` gives the findings of a check another severity, or turns it off (None). The last entry
    of a check counts.
    """

    ignore: tuple[IgnoreEntry, ...] = ()
    mask_names: tuple[str, ...] = ()
    show_names: tuple[str, ...] = ()
    checks: tuple[tuple[str, Severity | None], ...] = ()


COMPARE_ALL = CompareSettings()


@dataclass(frozen=True, slots=True)
class PlanSettings:
    """Settings for plans. If `enabled` is None, the agent's default applies."""

    enabled: bool | None = None
    timeout: timedelta | None = None
    compare: CompareSettings = COMPARE_ALL


@dataclass(frozen=True, slots=True)
class RepositorySettings:
    """How a server reads a repository that defines its own deployments.

    `url` and each of `allowed_sources` is a text or a secret reference. `inventory` is the path of
    the repository's inventory, which doesn't have to exist.
    """

    url: str | JsonObject
    inventory: str
    allowed_sources: tuple[str | JsonObject, ...] = ()


@dataclass(frozen=True, slots=True)
class Deployment:
    """Something to deploy, the resources it can go to, and the config of its agents.

    With `repository`, it stands for all deployments of that repository, and has no targets itself.
    """

    id: DeploymentId
    slug: str
    name: str
    resource_selector: str = ""
    job_agent_selector: str = ""
    job_agent_config: JsonObject = field(default_factory=dict)
    variables: tuple[Variable, ...] = ()
    metadata: JsonObject = field(default_factory=dict)
    plan: PlanSettings = PlanSettings()
    repository: RepositorySettings | None = None

    @property
    def ref(self) -> str:
        return self.slug

    def to_dict(self) -> dict[str, Any]:
        """Return the fields that selectors, templates and policies can use."""
        return {
            "id": self.id,
            "slug": self.slug,
            "name": self.name,
            "metadata": dict(self.metadata),
        }


@dataclass(frozen=True, slots=True)
class Environment:
    """A stage such as production, with the resources that belong to it."""

    id: EnvironmentId
    name: str
    resource_selector: str = ""
    metadata: JsonObject = field(default_factory=dict)

    @property
    def ref(self) -> str:
        return self.name

    def to_dict(self) -> dict[str, Any]:
        """Return the fields that selectors, templates and policies can use."""
        return {"id": self.id, "name": self.name, "metadata": dict(self.metadata)}


@dataclass(frozen=True, slots=True)
class Guesses:
    """Discovery's uncertain guesses about a resource. An inventory file can't set them.

    Attributes:
        assumed_aliases: URLs that only seem to refer to the planned repository.
        ambiguity: Why a Terraform stack can't be planned, or "". Its result is then Unknown.
        ambiguity_if_no_state: The same for a guessed stack, in case it turns out to have no state.
    """

    assumed_aliases: tuple[str, ...] = ()
    ambiguity: str = ""
    ambiguity_if_no_state: str = ""


NO_GUESSES = Guesses()


@dataclass(frozen=True, slots=True)
class Resource:
    """A place to deploy to, such as a cluster, a namespace or a Terraform workspace."""

    id: ResourceId
    identifier: str
    name: str
    kind: str = ""
    version: str = ""
    config: JsonObject = field(default_factory=dict)
    metadata: JsonObject = field(default_factory=dict)
    variables: JsonObject = field(default_factory=dict)
    guesses: Guesses = NO_GUESSES

    @property
    def ref(self) -> str:
        return self.identifier

    def to_dict(self) -> dict[str, Any]:
        """Return the fields for selectors, templates and policies, without `variables`."""
        return {
            "id": self.id,
            "identifier": self.identifier,
            "name": self.name,
            "kind": self.kind,
            "version": self.version,
            "config": dict(self.config),
            "metadata": dict(self.metadata),
        }


@dataclass(frozen=True, slots=True)
class AgentSpec:
    """A job agent. `config` contains secret references, never secrets.

    `request_keys` are the config keys that a request may set. None means the agent's default.
    """

    id: AgentId
    name: str
    type: str
    config: JsonObject = field(default_factory=dict)
    request_keys: tuple[str, ...] | None = None

    @property
    def ref(self) -> str:
        return self.name

    def to_dict(self) -> dict[str, Any]:
        """Return the fields that selectors can use. The config isn't included."""
        return {"id": self.id, "name": self.name, "type": self.type}


@dataclass(frozen=True, slots=True)
class Policy:
    """Rules for the targets that match the selector.

    Overriding a denial takes `overrides_count` people with the role `overrides_role`. If that role
    is "", nobody can override.

    A mandatory rule blocks a change that it can't see completely, unless `warns_if_incomplete`.
    `undeployed_paths` are globs for files that don't block although no target reads them.
    """

    id: str
    name: str
    selector: str = ""
    rules: tuple["PolicyRule", ...] = ()
    overrides_role: str = ""
    overrides_count: int = 1
    warns_if_incomplete: bool = False
    undeployed_paths: tuple[str, ...] = ()

    @property
    def ref(self) -> str:
        return self.name

    @property
    def override_requirement(self) -> OverrideRequirement:
        """Return the requirements for overriding a denial."""
        return OverrideRequirement(self.overrides_role, self.overrides_count)


@dataclass(frozen=True, slots=True)
class PolicyRule:
    """A Rego module with a `deny` set. Only denials of a `mandatory` rule fail a plan's check.

    Attributes:
        conftest: In place of `rego`, the files of a directory of Conftest policies, by path.
    """

    name: str
    rego: str
    description: str = ""
    mandatory: bool = True
    conftest: Mapping[str, str] = field(default_factory=dict, hash=False)


@dataclass(frozen=True, slots=True)
class Inventory:
    """All items of a workspace at one point in time."""

    deployments: tuple[Deployment, ...] = ()
    environments: tuple[Environment, ...] = ()
    resources: tuple[Resource, ...] = ()
    agents: tuple[AgentSpec, ...] = ()
    policies: tuple[Policy, ...] = ()

    @property
    def is_empty(self) -> bool:
        """Return whether the inventory has no items."""
        return not (
            self.deployments or self.environments or self.resources or self.agents or self.policies
        )


class InventoryKind(StrEnum):
    """The parts of an inventory, with the names that the API uses."""

    DEPLOYMENT = "deployments"
    ENVIRONMENT = "environments"
    RESOURCE = "resources"
    AGENT = "job-agents"
    POLICY = "policies"


InventoryItem = Deployment | Environment | Resource | AgentSpec | Policy
