"""Values that the engine and the store exchange.

A *target* is a resource in an environment, such as the cluster `eu-1` in `prod`. An *invocation* is
one agent, such as Helm, planning one target. The *inventory* lists resources, environments, agents
and deployments.

Some classes are stored as JSON. Before you rename a field, see `server/store/stored_names.py`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum

from foretell.errors import AgentRejected
from foretell.model.changed_file import ChangedFile
from foretell.model.commit import InventorySuggestions
from foretell.model.context import (
    AgentRef,
    ApplicationResource,
    Checkout,
    Deployed,
    DispatchContext,
    Revisions,
    TargetBranch,
    TargetIdentity,
)
from foretell.model.diagnostic import Assumption
from foretell.model.finding import Amendment
from foretell.model.inventory import Deployment, Inventory, RepositorySettings
from foretell.model.invocation import Status
from foretell.model.override import PlanOverride
from foretell.model.plan import (
    DeploymentId,
    EnvironmentId,
    InvocationId,
    JsonObject,
    Plan,
    PlanId,
    ResourceId,
    TargetId,
    WorkspaceId,
)
from foretell.model.result import Done
from foretell.model.roles import Role
from foretell.model.target import Target
from foretell.model.verdict import Verdict
from foretell.system.ids import derive_id
from foretell.system.reads import Changes

# Plans


@dataclass(frozen=True, slots=True)
class PlanInputs:
    """Everything besides the request that is needed to build one deployment's targets.

    A plan compares either two revisions of a repository (`base` is set), or the requested version
    with the deployed one (`deployed`).

    Attributes:
        inventory: The proposed inventory, that of the head revision.
        checkout: The repository at the head revision.
        base: The inventory of the base revision, whose files are in `base_checkout`.
        owner: On a server, the workspace's deployment that stands for a whole repository. If set,
            the inventories come from that repository, and are untrusted.
        changes: The files that differ between the two revisions.
        base_configs: The same deployment as a pull request's target branch configures it. Targets
            that differ are planned both ways: see `targets/base_config.py`.
        authority: The trusted inventories whose secrets, URLs and tools a pull request may use: see
            `targets/authority.py`. None skips the check, whereas an empty tuple grants nothing.
        assumptions: The guess under which a resource is rendered, such as a chart's default values,
            by resource identifier.
        amendments: Corrections of findings from the target branch's history, by `Target.key`.
    """

    deployment: Deployment
    inventory: Inventory
    checkout: Checkout | None = None
    base: Inventory | None = None
    base_checkout: Checkout | None = None
    deployed: Mapping[tuple[EnvironmentId, ResourceId], Deployed] = field(default_factory=dict)
    owner: Deployment | None = None
    changes: Changes | None = None
    base_configs: tuple["PlanInputs", ...] = ()
    authority: tuple[Inventory, ...] | None = None
    target_branch: TargetBranch | None = None
    assumptions: Mapping[str, Assumption] = field(default_factory=dict)
    amendments: Mapping[tuple[str, str], tuple[Amendment, ...]] = field(default_factory=dict)

    def find_base_deployment(self) -> Deployment | None:
        """Return the base's definition of the deployment. None if it's new, or there is no base."""
        deployments = self.base.deployments if self.base else ()
        return next((old for old in deployments if old.slug == self.deployment.slug), None)


@dataclass(frozen=True, slots=True)
class PlannedInvocation:
    """An invocation before any agent has run.

    Attributes:
        context: The agent's input. None if the agent won't be called, in which case `status`,
            `reason` and `message` are final.
        skipped_as: Set if the invocation is skipped although the change may affect its target: the
            target's names and metadata in both revisions, which select the policies.
        verdicts: The verdicts of those policies' mandatory rules on the missing plan.
    """

    id: InvocationId
    agent: AgentRef
    timeout: timedelta
    context: DispatchContext | None
    status: Status = Status.COMPUTING
    reason: str = ""
    message: str = ""
    skipped_as: tuple[TargetIdentity, ...] = ()
    verdicts: tuple[Verdict, ...] = ()


@dataclass(frozen=True, slots=True)
class PlannedTarget:
    """A target with its invocations, before any agent has run.

    Attributes:
        change: "new" or "removed" if only one of two compared inventories has the target, else "".
        deployment: The deployment's slug in the plan of a whole repository, else "".
        is_base_config: Whether this is a target's second plan, with the target branch's config.
    """

    id: TargetId
    target: Target
    invocations: tuple[PlannedInvocation, ...]
    change: str = ""
    deployment: str = ""
    is_base_config: bool = False

    def list_contexts(self) -> list[DispatchContext]:
        """Return the input of each invocation that calls an agent."""
        return [invocation.context for invocation in self.invocations if invocation.context]


@dataclass(frozen=True, slots=True)
class PlannedApplication:
    """The results of an Argo CD Application or Flux Kustomization within a cluster.

    It becomes a target of its own, with the cluster's target as its parent.

    Attributes:
        cluster: The cluster's resource identifier, or "" if the inventory lists the application.
    """

    resource: ApplicationResource
    done: Done
    cluster: str = ""
    verdicts: tuple[Verdict, ...] = ()

    def make_target_id(self, parent_id: TargetId) -> TargetId:
        """Return the id of the application's target. All agents of the parent get the same one."""
        return TargetId(derive_id(parent_id, self.resource.identifier))


@dataclass(frozen=True, slots=True)
class FinalStatus:
    """How an invocation ended. `reason` is a code such as "rejected", and `message` is text."""

    status: Status
    reason: str = ""
    message: str = ""

    @classmethod
    def from_outcome(cls, done: Done) -> "FinalStatus":
        """Return the final status for an agent's outcome: errored if `done.failure` is set."""
        if done.failure:
            message = "; ".join((done.failure, *done.message.splitlines()))
            return cls(Status.ERRORED, AgentRejected.reason, message)
        return cls(Status.COMPLETED, "", done.message)


@dataclass(frozen=True, slots=True)
class RepositoryRecord:
    """The report data of a whole repository's plan, other than its targets.

    Attributes:
        deployments: The name of each deployment, by slug.
        ambiguities: Messages about uncertain guesses of auto-detection.
        inventory_changes: Descriptions of the pull request's edits to the inventory.
        files: The changed files, and whether a target covers them.
        suggestions: Inventory settings to propose to the user.
    """

    settings: RepositorySettings
    revisions: Revisions
    deployments: Mapping[str, str]
    ambiguities: tuple[str, ...] = ()
    inventory_changes: tuple[str, ...] = ()
    files: tuple[ChangedFile, ...] = ()
    suggestions: InventorySuggestions | None = None


# The job queue


class Step(StrEnum):
    """The engine's steps that run from the queue. Each value is the name of the step's module."""

    FAN_OUT = "fan_out"
    INVOKE = "invoke"
    SETTLE = "settle"
    CONCLUDE = "conclude"
    REPORT = "report"
    PULL_REQUEST = "pull_request"


@dataclass(frozen=True, slots=True)
class Job:
    """One entry of the queue: a step, and the id of its plan, invocation or pull request.

    For each step and id, the queue holds at most one waiting job, though another may be running.
    If a waiting job is enqueued again, the earlier start time applies.

    Attributes:
        after: The delay before the job may start.
        group: Jobs that are enqueued together with the same non-empty group go to one worker.
        slack: How long after its start time the job lets newer jobs go first, so that a large plan
            doesn't hold up small ones (ADR 52).
    """

    step: Step
    id: str
    after: timedelta = timedelta(0)
    group: str = ""
    slack: timedelta = timedelta(0)


@dataclass(frozen=True, slots=True)
class QueueState:
    """The number of running or ready jobs, counting a group once, and the longest current wait."""

    length: int
    longest_wait: timedelta


# Deployed versions


@dataclass(frozen=True, slots=True)
class RecordedVersion:
    """The version that a client has reported as deployed on a target."""

    environment_id: EnvironmentId
    resource_id: ResourceId
    tag: str
    recorded_at: datetime


@dataclass(frozen=True, slots=True, kw_only=True)
class ObservedTarget:
    """A target that an earlier plan found.

    Attributes:
        deployment: The deployment's slug, if it comes from a repository's own inventory.
        version: The deployed revision, if the agent reports one.
    """

    environment_id: EnvironmentId
    environment_name: str
    resource_id: ResourceId
    resource_name: str
    resource_identifier: str
    observed_at: datetime
    deployment: str | None = None
    version: str | None = None


# Overrides


@dataclass(frozen=True, slots=True)
class OverrideRecord:
    """The audit log's entry for a decision to accept a change that a policy rule denied.

    Attributes:
        token_id: The id of the API token or of the signed-in person.
        subject: A description of the deployment, the version and the denials, because the entry
            outlives the plan.
    """

    id: str
    workspace_id: WorkspaceId
    deployment_id: DeploymentId
    plan_id: PlanId
    token_id: str
    plan_override: PlanOverride
    subject: JsonObject


@dataclass(frozen=True, slots=True, kw_only=True)
class OverriddenDenial:
    """A denial that an override covers. A later plan inherits the override if the digests match.

    Attributes:
        head: The commit of the pull request that the plan was for.
        denial_digest: Covers the diffs, the rule and the messages that the person saw.
        content_digest: Covers the changed files and unmasked results, which a diff can hide.
    """

    override_id: str
    target_id: TargetId
    pull_request_key: str
    head: str
    denial_digest: str
    content_digest: str


# Authentication


@dataclass(frozen=True, slots=True)
class Workspace:
    """A tenant. Its data isn't visible from other workspaces."""

    id: WorkspaceId
    slug: str
    name: str


@dataclass(frozen=True, slots=True)
class Token:
    """A bearer token. Only its SHA-256 is stored.

    Without a `workspace_id`, it's valid for all workspaces. Without `expires_at`, it's valid until
    it's revoked.
    """

    id: str
    name: str
    role: Role
    digest: str
    workspace_id: WorkspaceId | None
    created_at: datetime
    expires_at: datetime | None = None
    revoked_at: datetime | None = None


@dataclass(frozen=True, slots=True)
class UserIdentity:
    """A person who signed in at the identity provider.

    Attributes:
        id: A UUID that stays the same if the name changes.
        groups: Only those of the person's groups that have a role in Foretell.
    """

    id: str
    name: str
    groups: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RequestContext:
    """An HTTP request's token, and the workspace, deployment and plan that its URL names.

    A field is None if there is no such item. A person's session has an `identity` in place of a
    token, which is valid until `identity_expires_at`.
    """

    token: Token | None
    workspace: Workspace | None
    deployment_slug: str | None
    plan: Plan | None
    identity: UserIdentity | None = None
    identity_expires_at: datetime | None = None
