"""Values that the engine and the store exchange."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum

from foretell.domain.context import AgentRef, Deployed, DispatchContext, Source
from foretell.domain.errors import AgentRejected
from foretell.domain.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    Inventory,
    Policy,
    Resource,
)
from foretell.domain.override import PlanOverride
from foretell.domain.plan import (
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
from foretell.domain.result import Done, Status
from foretell.domain.target import Target


class Step(StrEnum):
    """The engine's steps that run from the queue. Each value is the name of the step's module."""

    FAN_OUT = "fan_out"
    INVOKE = "invoke"
    VALIDATE = "validate"
    SETTLE = "settle"
    REPORT = "report"
    PULL_REQUEST = "pull_request"


@dataclass(frozen=True, slots=True)
class Job:
    """One entry of the queue: a step and the id that it works on, without a payload.

    `after` is the delay before the job runs. For each step and id, the queue holds at most one
    waiting job, though another may be running. If a waiting job is enqueued again, the earlier
    start time applies.
    """

    step: Step
    id: str
    after: timedelta = timedelta(0)


@dataclass(frozen=True, slots=True)
class Workspace:
    """A tenant. Its data isn't visible from other workspaces."""

    id: WorkspaceId
    slug: str
    name: str


@dataclass(frozen=True, slots=True)
class RequestContext:
    """An HTTP request's token, and the workspace, deployment and plan that its URL names.

    A field is None if there is no such item.
    """

    token: "Token | None"
    workspace: Workspace | None
    deployment_slug: str | None
    plan: Plan | None


@dataclass(frozen=True, slots=True)
class PlanInputs:
    """The inventory that a plan is built from.

    If the plan compares two revisions, `base` is the older inventory. Otherwise the current side
    comes from `deployed`, by environment and resource id.
    """

    deployment: Deployment
    inventory: Inventory
    source: Source | None = None
    base: Inventory | None = None
    base_source: Source | None = None
    deployed: Mapping[tuple[EnvironmentId, ResourceId], Deployed] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class PlannedInvocation:
    """An invocation to save. Without a `context`, it's settled and `status` is final."""

    id: InvocationId
    agent: AgentRef
    timeout: timedelta
    context: DispatchContext | None
    status: Status = Status.COMPUTING
    reason: str = ""
    message: str = ""


@dataclass(frozen=True, slots=True)
class PlannedTarget:
    """A target to save, with its invocations.

    `change` is "new" or "removed" if only one of two compared inventories has the target, else "".
    """

    id: TargetId
    target: Target
    invocations: tuple[PlannedInvocation, ...]
    change: str = ""


@dataclass(frozen=True, slots=True)
class PlanUsage:
    """The number of recent and computing plans, which `PlanLimits` restricts."""

    deployment_last_minute: int
    deployment_computing: int
    workspace_last_minute: int
    workspace_computing: int


@dataclass(frozen=True, slots=True)
class PlanLimits:
    """Limits on the number of plans, their duration and their retention.

    `…_per_minute` limits new plans, and `…_computing` limits plans that run at the same time.
    `github_retention` replaces `retention` for plans that are reported on GitHub.
    """

    deployment_per_minute: int = 30
    deployment_computing: int = 10
    workspace_per_minute: int = 120
    workspace_computing: int = 50
    deadline: timedelta = timedelta(minutes=30)
    retention: timedelta = timedelta(hours=1)
    github_retention: timedelta = timedelta(days=14)


@dataclass(frozen=True, slots=True)
class OverrideRecord:
    """An override in the audit log, which is kept longer than the plan and never changed.

    `token_id` is the token that was used. `subject` describes the deployment, the version and the
    denials, so that the entry can still be understood after the plan has expired.
    """

    id: str
    workspace_id: WorkspaceId
    deployment_id: DeploymentId
    plan_id: PlanId
    token_id: str
    plan_override: PlanOverride
    subject: JsonObject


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


class InventoryKind(StrEnum):
    """The parts of an inventory, with the names that the API uses."""

    DEPLOYMENT = "deployments"
    ENVIRONMENT = "environments"
    RESOURCE = "resources"
    AGENT = "job-agents"
    POLICY = "policies"


InventoryItem = Deployment | Environment | Resource | AgentSpec | Policy


class Role(StrEnum):
    """The permissions of a token in its workspace. Each role includes the previous one."""

    VIEWER = "viewer"
    PLANNER = "planner"
    ADMIN = "admin"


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
