"""Values that the engine and the store exchange."""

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
from foretell.model.inventory import (
    Deployment,
    Inventory,
    RepositorySettings,
)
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
    """One entry of the queue: a step and the id that it works on, without a payload.

    `after` is the delay before the job runs. For each step and id, the queue holds at most one
    waiting job, though another may be running. If a waiting job is enqueued again, the earlier
    start time applies. Jobs that are enqueued together with the same `group` go to one worker.
    Until `slack` has passed after its start time, a job lets those with less slack go first.
    """

    step: Step
    id: str
    after: timedelta = timedelta(0)
    group: str = ""
    slack: timedelta = timedelta(0)


@dataclass(frozen=True, slots=True)
class QueueState:
    """The number of jobs that run or could run, and for how long the oldest one has waited."""

    length: int
    longest_wait: timedelta


@dataclass(frozen=True, slots=True)
class RecordedVersion:
    """The version that a client has reported as deployed on a target."""

    environment_id: EnvironmentId
    resource_id: ResourceId
    tag: str
    recorded_at: datetime


@dataclass(frozen=True, slots=True, kw_only=True)
class ObservedTarget:
    """A target as a plan saw it.

    Attributes:
        deployment: The slug of its deployment in a repository's own inventory.
        version: The revision that it runs, if its agent reads that.
    """

    environment_id: EnvironmentId
    environment_name: str
    resource_id: ResourceId
    resource_name: str
    resource_identifier: str
    observed_at: datetime
    deployment: str | None = None
    version: str | None = None


@dataclass(frozen=True, slots=True)
class Workspace:
    """A tenant. Its data isn't visible from other workspaces."""

    id: WorkspaceId
    slug: str
    name: str


@dataclass(frozen=True, slots=True)
class UserIdentity:
    """A person who signed in at the identity provider.

    `id` is a UUID that stays the same if the name changes. `groups` are those that have a role.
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

    token: "Token | None"
    workspace: Workspace | None
    deployment_slug: str | None
    plan: Plan | None
    identity: UserIdentity | None = None
    identity_expires_at: datetime | None = None


@dataclass(frozen=True, slots=True)
class PlanInputs:
    """The inventory that a plan is built from.

    If the plan compares two revisions, `base` is the older inventory. Otherwise the current side
    comes from `deployed`, by environment and resource id. On a server, the inventories may come
    from a repository, and then can't be trusted. `owner` is the workspace's deployment for it.

    `changes` are the files that differ between the sources. The other fields are for a pull request
    (ADR 30). `base_configs` describe the same deployment as the target branch configures it. Their
    targets are planned too, if they differ. With `authority`, a config can use only the secrets,
    URLs and tools that one of these inventories uses.

    `assumptions` and `amendments` go into the context of a target. The key of an assumption is the
    identifier of a resource, and that of amendments is a `Target.key`.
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


@dataclass(frozen=True, slots=True)
class PlannedInvocation:
    """An invocation to save. Without a `context`, it's settled and `status` is final.

    If it's skipped although its target may change, `skipped_as` has the target's identities, and
    `verdicts` are those of the rules that therefore can't evaluate it.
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
    """A target to save, with its invocations.

    `change` is "new" or "removed" if only one of two compared inventories has the target, else "".
    `deployment` and `is_base_config` are those of `TargetState`.
    """

    id: TargetId
    target: Target
    invocations: tuple[PlannedInvocation, ...]
    change: str = ""
    deployment: str = ""
    is_base_config: bool = False


@dataclass(frozen=True, slots=True)
class RepositoryRecord:
    """What the plan of a whole repository reports besides its targets.

    `revisions` are the base and the head, and `deployments` maps slugs to names. The other fields
    are those of `CommitReport`. The step `conclude` adds them.
    """

    settings: RepositorySettings
    revisions: Revisions
    deployments: Mapping[str, str]
    ambiguities: tuple[str, ...] = ()
    inventory_changes: tuple[str, ...] = ()
    files: tuple[ChangedFile, ...] = ()
    suggestions: InventorySuggestions | None = None


@dataclass(frozen=True, slots=True)
class PlannedApplication:
    """A finished application to save as a target. `cluster` is that of `TargetState`."""

    resource: ApplicationResource
    done: Done
    cluster: str = ""
    verdicts: tuple[Verdict, ...] = ()

    def make_target_id(self, parent_id: TargetId) -> TargetId:
        """Return the id of the application's target. All agents of the parent get the same one."""
        return TargetId(derive_id(parent_id, self.resource.identifier))


@dataclass(frozen=True, slots=True)
class OverrideRecord:
    """An override in the audit log, which is kept longer than the plan and never changed.

    `token_id` is the id of the token or person. `subject` describes the deployment, the version
    and the denials, so that the entry can still be understood after the plan has expired.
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
    """A denial that an override covers in one plan. See `plans/inherited_overrides.py`.

    Attributes:
        head: The commit of the pull request that the plan was for.
    """

    override_id: str
    target_id: TargetId
    pull_request_key: str
    head: str
    denial_digest: str
    content_digest: str


@dataclass(frozen=True, slots=True)
class FinalStatus:
    """The final status of an invocation."""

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
