"""The inventory: Foretell's configuration of what is deployed where, and under which rules.

Selectors, which are CEL expressions, link its items. An empty selector matches everything:

    resources:     [{identifier: eu-1, metadata: {stage: prod}}]
    environments:  [{name: prod, resourceSelector: resource.metadata.stage == "prod"}]
    jobAgents:     [{name: helm, type: helm, config: {chart: charts/web}}]
    deployments:   [{name: Web, slug: web, jobAgentSelector: jobAgent.type == "helm"}]

Here, the only target is `web` on `eu-1`.

`inventory/load/build.py` creates these classes from YAML. A server stores them as JSON: see
`server/store/codec.py` before renaming a field. Each item's `ref` is its unique name among
the items of its kind. The keys of `to_dict()` are public, and a selector can only use those that
`inventory/selectors.py` lists.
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
    """A template variable of a deployment. None is a valid default, hence `has_default`."""

    key: str
    values: tuple[VariableValue, ...] = ()
    default: Any = None
    has_default: bool = False


@dataclass(frozen=True, slots=True)
class IgnoreEntry:
    """Fields to ignore when comparing Kubernetes objects.

    Attributes:
        pointers: JSON pointers, such as `/spec/replicas`.
        names: Names of fields at any depth, such as `caBundle`.
        jq: jq path expressions, such as `.webhooks[].clientConfig`.
        group, kind, namespace, name: Globs that select the objects.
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

    Attributes:
        ignore: Changes to leave out of the diff. Reports still count them.
        mask_names: Case-insensitive globs for the names of further fields to mask as secrets.
        show_names: The same for fields to show, even if they look like secrets.
        checks: Severity overrides, such as `("downtime", Severity.FAILS)`. None turns a check off.
            If a check is listed twice, the last entry wins.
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

    Attributes:
        url: The git URL, or a secret reference to it such as `{"env": "REPO_URL"}`.
        inventory: The path of the inventory in the repository. It doesn't have to exist.
        allowed_sources: The URLs that plans may download from, or secret references to them.
    """

    url: str | JsonObject
    inventory: str
    allowed_sources: tuple[str | JsonObject, ...] = ()


@dataclass(frozen=True, slots=True)
class Deployment:
    """An application or Terraform module that Foretell plans (not a Kubernetes Deployment).

    Attributes:
        job_agent_config: Overrides that are merged into the config of each selected agent.
        repository: If set, this item represents all deployments that the repository defines, and
            has no targets of its own.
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
        return {"id": self.id, "name": self.name, "metadata": dict(self.metadata)}


@dataclass(frozen=True, slots=True)
class Guesses:
    """The uncertainties about a resource that `discovery/` has auto-detected. YAML can't set them.

    Attributes:
        assumed_aliases: URLs that probably refer to the planned repository, but aren't confirmed.
        ambiguity: A message on why a Terraform stack can't be planned, or "". If set, the stack's
            result is Unknown.
        ambiguity_if_no_state: The message to use if the stack has no Terraform state. Only set if
            the stack's existence is a guess.
        has_guessed_values: It's a chart that the inventory doesn't list.
        borrowed_placeholders: For the target branch's entry, the keys that a pull request adds to
            its `placeholders`. A chart or helmfile gets one only if it fails without it.
    """

    assumed_aliases: tuple[str, ...] = ()
    ambiguity: str = ""
    ambiguity_if_no_state: str = ""
    has_guessed_values: bool = False
    borrowed_placeholders: tuple[str, ...] = ()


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
    """A job agent: a configured instance of a plug-in that plans one type of deployment.

    Attributes:
        type: The name of the plug-in, such as `helm` or `terraform`.
        config: Its settings. They contain secret references, never secrets.
        request_keys: The config keys that an API request may override, or None for the plug-in's
            default.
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
    """Rego rules that can deny changes to the targets that match `selector`.

    Attributes:
        overrides_role: The role that may override a denial, such as `admin`, or "" for nobody.
        overrides_count: The number of different people that an override requires.
        warns_if_incomplete: Only warn if a mandatory rule gets incomplete input, for example
            because a chart can't be rendered. By default, that blocks the change.
        undeployed_paths: Globs for files that aren't deployed. Without them, editing a manifest
            that no target reads can block, because the rules can't evaluate it.
    """

    id: str
    name: str
    selector: str = ""
    rules: tuple[PolicyRule, ...] = ()
    overrides_role: str = ""
    overrides_count: int = 1
    warns_if_incomplete: bool = False
    undeployed_paths: tuple[str, ...] = ()

    @property
    def ref(self) -> str:
        return self.name

    @property
    def override_requirement(self) -> OverrideRequirement:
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
    """A snapshot of the configuration of one repository, or of one tenant of a server."""

    deployments: tuple[Deployment, ...] = ()
    environments: tuple[Environment, ...] = ()
    resources: tuple[Resource, ...] = ()
    agents: tuple[AgentSpec, ...] = ()
    policies: tuple[Policy, ...] = ()

    @property
    def is_empty(self) -> bool:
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
