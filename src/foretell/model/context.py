"""The frozen input of an agent: merged config, resolved variables and a version.

A context is created once and never changes, so a retry, another worker or a later reader gets the
same input. It contains references to secrets, never their values.
"""

from dataclasses import asdict, dataclass, field
from enum import Enum, auto
from typing import Any, NamedTuple

from foretell.errors import InvalidRequest
from foretell.model.diagnostic import Assumption, AssumptionKind
from foretell.model.finding import Amendment
from foretell.model.inventory import (
    COMPARE_ALL,
    NO_GUESSES,
    CompareSettings,
    Guesses,
)
from foretell.model.plan import (
    AgentId,
    CommitRef,
    InvocationId,
    JsonObject,
    PlanId,
    PlanRequest,
    ResourceId,
    WorkspaceId,
)


@dataclass(frozen=True, slots=True)
class Version:
    """A version of a deployment. A planned version may not exist yet."""

    tag: str
    name: str = ""
    config: JsonObject = field(default_factory=dict)
    metadata: JsonObject = field(default_factory=dict)

    def to_dict(self) -> dict[str, Any]:
        """Return the version for templates and policies."""
        return {
            "tag": self.tag,
            "name": self.name or self.tag,
            "config": dict(self.config),
            "metadata": dict(self.metadata),
        }


def make_version(request: PlanRequest) -> Version:
    """Return the version that the request would create."""
    return Version(request.tag, request.name, request.config, request.metadata)


@dataclass(frozen=True, slots=True)
class Checkout:
    """A repository at one commit. Relative paths of an agent's config are read there.

    `repository` is a path. On a server, it's "" until a worker has fetched the commit from `url`,
    which is a text or a secret reference. If `merges_into` has a merge base and the tip of a
    branch, the worker then replaces the commit with the result of merging it into that tip.
    """

    repository: str
    revision: str
    url: str | JsonObject | None = None
    merges_into: tuple[str, str] | None = None


class Revisions(NamedTuple):
    """The two revisions of a repository that a plan compares."""

    base: Checkout
    head: Checkout


class ComparisonMode(Enum):
    """Where the two sides of a plan come from."""

    REVISIONS = auto()
    """Two revisions of the repository that also has the inventory, as in `plan --local`."""
    VERSIONS = auto()
    """The deployed version and a requested one. The current side may be unknown."""


@dataclass(frozen=True, slots=True)
class TargetBranch:
    """The branch into which a plan's pull request would be merged.

    `merge_base` is its newest commit that the pull request contains. `tip` is its newest commit, or
    "" if the forge didn't say. With `plans_merge`, agents that can do so plan the result of the
    merge in place of the pull request's head.

    `change_digest` identifies the paths and contents of the files that the pull request changes, so
    a squash or a new commit message keeps it. It's None if the forge didn't list all of them.
    """

    name: str
    merge_base: str
    tip: str = ""
    plans_merge: bool = False
    change_digest: str | None = None


@dataclass(frozen=True, slots=True)
class Deployed:
    """The version deployed to a target. If `variables` is None, the inventory's are used."""

    version: Version
    variables: JsonObject | None = None


@dataclass(frozen=True, slots=True)
class Side:
    """The input for one side of the comparison.

    If `variables` come from a recorded version, which a client reported as deployed, then
    `inventory_variables` has the values that the inventory defines. Otherwise it's None. URLs only
    use the inventory's values, so that a client can't change where the server connects.

    `request_config` is merged over `agent_config`. Templates and secret references in
    `request_config` aren't resolved. `clusters` are the resources that are clusters of Argo CD.
    `is_merge_base` means that no version is recorded, so the pull request's base stands for it.
    """

    version: Version
    agent_config: JsonObject
    variables: JsonObject
    deployment: JsonObject
    environment: JsonObject
    resource: JsonObject
    checkout: Checkout | None = None
    inventory_variables: JsonObject | None = None
    request_config: JsonObject = field(default_factory=dict)
    clusters: tuple[JsonObject, ...] = ()
    is_merge_base: bool = False
    guesses: Guesses = NO_GUESSES

    def build_template_variables(self) -> dict[str, Any]:
        """Return the variables for templates.

        `version` and `variables` also appear under `release`, for templates in Go's style such as
        `{{ .release.version.tag }}`.
        """
        version = self.version.to_dict()
        return {
            "deployment": dict(self.deployment),
            "environment": dict(self.environment),
            "resource": dict(self.resource),
            "variables": dict(self.variables),
            "version": version,
            "release": {"version": version, "variables": dict(self.variables)},
        }


@dataclass(frozen=True, slots=True)
class AgentRef:
    """The identity of a job agent, as reports show it."""

    id: AgentId
    name: str
    type: str


@dataclass(frozen=True, slots=True)
class TargetIdentity:
    """What the selectors and rules of policies know about a target and its agent."""

    deployment: JsonObject
    environment: JsonObject
    resource: JsonObject
    agent: AgentRef

    def to_dict(self) -> dict[str, Any]:
        """Return the values that a policy's selector can use."""
        return {
            "deployment": self.deployment,
            "environment": self.environment,
            "resource": self.resource,
            "jobAgent": asdict(self.agent),
        }


@dataclass(frozen=True, slots=True)
class ApplicationResource:
    """The resource that stands for an Argo CD Application or a Flux Kustomization of a cluster."""

    id: ResourceId
    identifier: str
    name: str


@dataclass(frozen=True, slots=True)
class DispatchContext:
    """The input of one agent for one target.

    `current` is None if it's unknown what is deployed. `proposed` is None if the target is being
    removed. One of them is always set. `head` is the commit of the request. `compare` has the
    settings for comparing Kubernetes objects.

    `attempt` counts the calls of the agent's `plan` method, including this one, or is 0 if unknown.
    It's saved before each call, so an agent can detect that the previous call was interrupted.

    `revisions` has the base and the head if the plan compares two revisions of a repository. An
    agent may then skip the sources that are the same in both, unless `plans_all` is set. With
    `needs_all_objects`, an affected target or application has to include their objects, for the
    rules. If it `has_mandatory_rules`, an agent reports each new value that they can't see as
    unknown. The engine adds the `assumption` and the `amendments` to the outcome before it's
    evaluated.

    `applications` are the Argo CD Applications and Flux Kustomizations of a cluster that the
    inventory lists as resources. The agent returns their outcomes in `Done.applications`. If the
    request selects applications but not their cluster, `application` names the one that this target
    stands for.

    `base_identities` describe the target as the base revision does, if that differs. Policies also
    apply under these, so that new names or metadata can't take a target out of a policy.

    `target_branch` is set if a server plans a pull request with the workspace's inventory.
    The engine copies `observed_version` from the agent's outcome, before it evaluates the rules.
    """

    invocation_id: InvocationId
    plan_id: PlanId
    workspace_id: WorkspaceId
    agent: AgentRef
    proposed: Side | None
    current: Side | None
    head: CommitRef | None = None
    attempt: int = 0
    compare: CompareSettings = COMPARE_ALL
    revisions: Revisions | None = None
    plans_all: bool = False
    assumption: Assumption | None = None
    amendments: tuple[Amendment, ...] = ()
    needs_all_objects: bool = False
    has_mandatory_rules: bool = False
    application: str = ""
    applications: tuple[ApplicationResource, ...] = ()
    base_identities: tuple[TargetIdentity, ...] = ()
    target_branch: TargetBranch | None = None
    observed_version: str | None = None

    @property
    def mode(self) -> ComparisonMode:
        """The kind of comparison. `revisions` is set exactly if it's `ComparisonMode.REVISIONS`."""
        return ComparisonMode.VERSIONS if self.revisions is None else ComparisonMode.REVISIONS

    @property
    def current_version(self) -> Version | None:
        """The recorded version, or else the observed one, or else that of the current side."""
        is_recorded = self.current is not None and not self.current.is_merge_base
        if self.observed_version and not is_recorded:
            return Version(self.observed_version)
        return self.current.version if self.current else None

    @property
    def assumes_sources(self) -> bool:
        """Whether the planned revision stands in for other revisions, and for undefined sources."""
        return bool(self.assumption and self.assumption.kind is AssumptionKind.THIS_REVISION)

    @property
    def lacks_values(self) -> bool:
        """Whether the target is a chart of which only the default values are known."""
        return bool(self.assumption and self.assumption.kind is AssumptionKind.DEFAULT_VALUES)

    @property
    def base(self) -> Checkout | None:
        """Return the base, if the plan compares two revisions."""
        return self.revisions.base if self.revisions else None

    @property
    def side(self) -> Side:
        """Return the proposed side, or the current side if the target is being removed."""
        side = self.proposed or self.current
        if side is None:
            raise InvalidRequest(f"invocation {self.invocation_id} has no side to compare")
        return side

    @property
    def identity(self) -> TargetIdentity:
        """Return the identity of `side`."""
        side = self.side
        return TargetIdentity(side.deployment, side.environment, side.resource, self.agent)
