"""The inputs of a plan, and the targets and invocations that the engine builds from them."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.model.diagnostic import Assumption
from foretell.model.inputs.context import (
    AgentRef,
    ApplicationResource,
    Checkout,
    Deployed,
    TargetBranch,
    TargetIdentity,
)
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.hints import NO_HINTS, ClusterMember, RoundHints
from foretell.model.inputs.inventory import Deployment, Environment, Inventory
from foretell.model.inputs.target import Target
from foretell.model.invocation import Status
from foretell.model.limits import PlanLimits
from foretell.model.plan import (
    DeploymentId,
    EnvironmentId,
    InvocationId,
    Plan,
    PlanId,
    PlanRequest,
    ResourceId,
    TargetId,
    WorkspaceId,
)
from foretell.model.results.evidence import Evidence
from foretell.model.results.result import Done
from foretell.model.status.state import InvocationState
from foretell.model.verdict import Verdict
from foretell.system.ids import derive_id, new_id
from foretell.system.reads import Changes

InventoryAuthority = tuple[Inventory, ...] | Literal["trusted"]
_REFRESH_DEADLINE = timedelta(hours=24)
"""One change can refresh hundreds of pull requests. Waiting for a turn must not fail a check."""


@dataclass(frozen=True, slots=True)
class PlanInputs:
    """Everything besides the request that is needed to build one deployment's targets.

    The kind of plan determines which optional fields are used:

        a version against the deployed one    `deployed`, `target_branch`
        two revisions of a repository         `base`, both checkouts, `changes`, `assumptions`
          of a pull request                   also `authority`, `base_configs`
          on a server                         also `owner`

    Attributes:
        inventory: The proposed inventory, that of the head revision.
        checkout: The repository at the head revision.
        base: The inventory of the base revision, whose files are in `base_checkout`.
        owner: On a server, the tenant's inventory entry that stands for a whole repository. If set,
            the inventories come from that repository, and are untrusted.
        changes: The files that differ between the two revisions.
        base_configs: The same deployment as a pull request's target branch configures it. Targets
            that differ are planned both ways: see `targets/base_config.py`.
        authority: The trusted inventories whose secrets, URLs and tools a pull request may use: see
            `targets/authority.py`. "trusted" skips the check, and an empty tuple grants nothing.
        assumptions: The guess under which a resource is rendered, such as a chart's default values,
            by resource identifier.
        cluster_peers: The other listed paths in the cluster of each resource, by its identifier.
        hints: What a later round tells all targets: see `planning/commit.py`.
        hints_by_target: Replaces `hints` for some targets, by `Target.key`.
        to_destroy: The `Target.key` of each removed stack to destroy: see `planning/destroy.py`.
    """

    deployment: Deployment
    inventory: Inventory
    checkout: Checkout | None = None
    base: Inventory | None = None
    base_checkout: Checkout | None = None
    deployed: Mapping[tuple[EnvironmentId, ResourceId], Deployed] = field(default_factory=dict)
    owner: Deployment | None = None
    changes: Changes | None = None
    base_configs: tuple[PlanInputs, ...] = ()
    authority: InventoryAuthority = field(kw_only=True)
    target_branch: TargetBranch | None = None
    assumptions: Mapping[str, Assumption] = field(default_factory=dict)
    cluster_peers: Mapping[str, ClusterMember] = field(default_factory=dict)
    hints: RoundHints = NO_HINTS
    hints_by_target: Mapping[tuple[str, str], RoundHints] = field(default_factory=dict)
    to_destroy: frozenset[tuple[str, str]] = frozenset()

    @property
    def is_trusted(self) -> bool:
        """False if the inventory comes from a pull request or, on a server, from a repository."""
        return self.authority == "trusted" and self.owner is None

    def find_base_deployment(self) -> Deployment | None:
        """Return the base's definition of the deployment. None if it's new, or there is no base."""
        deployments = self.base.deployments if self.base else ()
        return next((old for old in deployments if old.slug == self.deployment.slug), None)


def list_inventories(all_inputs: Iterable[PlanInputs]) -> list[Inventory]:
    """Return the inventories of both revisions. One that deployments share is returned once."""
    by_id: dict[int, Inventory] = {}
    for inputs in all_inputs:
        inventories = (inputs.inventory, inputs.base, *list_inventories(inputs.base_configs))
        by_id.update((id(inventory), inventory) for inventory in inventories if inventory)
    return list(by_id.values())


class PlannedInvocation(Frozen):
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


class PlannedTarget(Frozen):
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


class PlannedApplication(Frozen):
    """The results of an Argo CD Application or Flux Kustomization within a cluster.

    It becomes a target of its own, with the cluster's target as its parent.

    Attributes:
        cluster: The cluster's resource identifier, or "" if the inventory lists the application.
        environment: Set if an Argo CD hub deploys it to another environment than its own.
    """

    resource: ApplicationResource
    done: Done
    cluster: str = ""
    verdicts: tuple[Verdict, ...] = ()
    environment: Environment | None = None

    def make_target_id(self, parent_id: TargetId) -> TargetId:
        """Return the id of the application's target. All agents of the parent get the same one."""
        return TargetId(derive_id(parent_id, self.resource.identifier))


class FinalStatus(Frozen):
    """How an invocation ended. `reason` is a code such as "rejected", and `message` is text."""

    status: Status
    reason: str = ""
    message: str = ""
    run_url: str = ""
    outage: str | None = None
    changed_files: tuple[str, ...] | None = None

    @property
    def evidence(self) -> Evidence:
        """The evidence of an invocation that has no results."""
        return Evidence(run_url=self.run_url, outage=self.outage, changed_files=self.changed_files)

    @classmethod
    def from_state(cls, state: InvocationState) -> FinalStatus:
        return cls(state.status, state.reason, state.message, state.evidence.run_url)

    @classmethod
    def from_outcome(cls, done: Done) -> FinalStatus:
        """Return the final status for an agent's outcome: errored if `done.failure` is set."""
        if done.failure:
            message = "; ".join((done.failure, *done.message.splitlines()))
            return cls(Status.ERRORED, AgentRejected.reason, message)
        return cls(Status.COMPLETED, "", done.message)


def make_plan(
    workspace_id: WorkspaceId,
    deployment_id: DeploymentId,
    request: PlanRequest,
    *,
    now: datetime,
    limits: PlanLimits,
) -> Plan:
    """Return a new plan for the request, with its deadline and expiry."""
    retention = limits.retention if request.github is None else limits.github_retention
    deadline = (
        max(limits.deadline, _REFRESH_DEADLINE) if request.webhook.refresh else limits.deadline
    )
    return Plan(
        id=PlanId(new_id()),
        workspace_id=workspace_id,
        deployment_id=deployment_id,
        request=request,
        created_at=now,
        deadline_at=now + deadline,
        expires_at=now + retention,
    )
