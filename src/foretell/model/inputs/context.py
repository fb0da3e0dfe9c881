"""The parts of a `DispatchContext`, such as its sides. They're just as hard to change."""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, NamedTuple

from foretell.frozen import asdict, replace
from foretell.model.inputs.inventory import NO_GUESSES, AgentSpec, Guesses
from foretell.model.plan import AgentId, JsonObject, PlanRequest, ResourceId


@dataclass(frozen=True, slots=True)
class Version:
    """A version of a deployment, which may not be released yet.

    Attributes:
        tag: A name such as `1.5.0` or `pr-456-abc123`. It doesn't have to be a git tag.
        name: A display name. If empty, the tag is used.
        metadata: Free-form data from the client, such as `{"commit": "abc123"}`.
    """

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
    """A repository at one commit. Relative paths in an agent's config refer to its files.

    Attributes:
        repository: The local path. On a server, it's "" until a worker has fetched `url`.
        url: The remote URL, or a secret reference to it such as `{"env": "REPO_URL"}`.
        merges_into: The commit ids `(merge base, tip)` of the target branch. If set, the result
            of merging `revision` into that tip is planned instead of `revision` itself.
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
    """The branch into which a pull request would be merged.

    Attributes:
        merge_base: The newest commit of the branch that the pull request contains.
        tip: The newest commit of the branch, or "" if it's unknown.
        plans_merge: Whether agents should plan the result of the merge, if they can. Otherwise, an
            outdated pull request appears to undo the branch's newer commits.
        change_digest: A hash of the paths and contents of the changed files, which survives a
            squash. None if GitHub didn't list all of the files.
        may_change_input: False if the pull request only changes files such as documentation.
        own_base: For a stacked pull request, the commit that its own commits follow. Otherwise "".
    """

    name: str
    merge_base: str
    tip: str = ""
    plans_merge: bool = False
    change_digest: str | None = None
    may_change_input: bool = True
    own_base: str = ""


@dataclass(frozen=True, slots=True)
class InventorySnapshot:
    """The inventory's input to one target's render, at the time of a deployment.

    Attributes:
        agents: The selected agents. Their configs include the deployment's overrides.
        variables, deployment, environment, resource, clusters: As in `Side`.
    """

    agents: tuple[AgentSpec, ...]
    variables: JsonObject
    deployment: JsonObject
    environment: JsonObject
    resource: JsonObject
    clusters: tuple[JsonObject, ...] = ()


@dataclass(frozen=True, slots=True)
class Deployed:
    """The *record* of a deployment: a version that a client has reported as running on a target.

    Attributes:
        variables: The values that the client has reported, which outrank the snapshot's.
        recorded_by: The name of the client's token.
        commit: What the version resolved to in git when it was recorded, or None if unknown.
    """

    version: Version
    snapshot: InventorySnapshot
    recorded_by: str = field(compare=False)
    variables: JsonObject | None = None
    commit: str | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class Side:
    """An agent's input for the current or the proposed state. `SideBuilder` creates it.

    Attributes:
        agent_config: The agent's config with the deployment's overrides. Its templates and secret
            references aren't resolved yet.
        deployment, environment, resource: The `to_dict()` of the target's inventory items.
        inventory_variables: The inventory's values if `variables` came from a client (see
            `Deployed`), otherwise None. Templates in URLs get only the inventory's values, so that
            a client can't change where the server connects.
        request_config: The client's overrides of `agent_config`. Templates and secret references
            in it are never resolved.
        clusters: The inventory's Argo CD clusters, such as `{"name": "eu-1", "labels": {...}}`.
        is_merge_base: Whether `version` is the pull request's merge base, which is the fallback
            if no deployed version is recorded.
        borrowed_keys: For a snapshot, the config keys that take today's credentials and
            restrictions from the proposed side. See `engine/targets/snapshots.py`.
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
    borrowed_keys: tuple[str, ...] = ()

    def with_reported_variables(self, reported: JsonObject) -> Side:
        """Return the side with a client's variables, which outrank the inventory's."""
        variables = {**self.variables, **reported}
        return replace(self, variables=variables, inventory_variables=self.variables)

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


TERRAFORM_AGENTS = ("terraform", "terraform-cloud", "tfe")


@dataclass(frozen=True, slots=True)
class AgentRef:
    """The identity of a job agent, as reports show it."""

    id: AgentId
    name: str
    type: str

    @property
    def is_terraform(self) -> bool:
        return self.type in TERRAFORM_AGENTS


@dataclass(frozen=True, slots=True)
class TargetIdentity:
    """The descriptions of a target and its agent that policies are matched against."""

    deployment: JsonObject
    environment: JsonObject
    resource: JsonObject
    agent: AgentRef

    def in_environment(self, environment: JsonObject) -> TargetIdentity:
        """Return the identity of an application that the target deploys to another environment."""
        metadata = dict(self.resource.get("metadata", {}))
        if metadata.get("environment") == self.environment["name"]:  # discovery repeats it there
            metadata["environment"] = environment["name"]
        resource = {**self.resource, "metadata": metadata}
        return replace(self, environment=environment, resource=resource)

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
    """An inventory resource that represents an Argo CD Application or a Flux Kustomization."""

    id: ResourceId
    identifier: str
    name: str
