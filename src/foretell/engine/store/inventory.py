"""The storage interface for inventories.

Each *workspace*, a tenant of the server, has one *inventory*. Its *items* are deployments
(applications or Terraform modules), resources (clusters or Terraform workspaces), environments, job
agents and policies. A *target* is one deployment on one resource, such as `web` on `prod-eu`.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

from foretell.model.context import Deployed
from foretell.model.inventory import (
    AgentSpec,
    Deployment,
    Inventory,
    InventoryItem,
    InventoryKind,
    Policy,
)
from foretell.model.plan import DeploymentId, EnvironmentId, ResourceId, WorkspaceId

TargetIds = tuple[EnvironmentId, ResourceId]


@dataclass(frozen=True, slots=True)
class Workspace:
    """A tenant. Its data isn't visible from other workspaces."""

    id: WorkspaceId
    slug: str
    name: str


@dataclass(frozen=True, slots=True)
class RecordedVersion:
    """The version that a client has reported as deployed on a target."""

    environment_id: EnvironmentId
    resource_id: ResourceId
    tag: str
    recorded_at: datetime
    recorded_by: str | None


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


class InventoryTx(Protocol):
    """Database operations on workspaces, their inventories and deployed versions."""

    async def list_workspaces(self) -> Sequence[Workspace]:
        """Return all workspaces, sorted by slug."""

    async def find_workspace(self, ref: str) -> Workspace | None:
        """Return the workspace whose id or slug is `ref`."""

    async def put_workspace(self, workspace: Workspace) -> None:
        """Insert or update a workspace. Raises Conflict if another workspace has its slug."""

    async def lock_workspace(self, workspace_id: WorkspaceId) -> None:
        """Take the lock for changes of the inventory and of records, before any other lock.

        `count_plans` takes it too. So a new plan either reads a change, or gets marked as outdated.
        """

    async def get_inventory(self, workspace_id: WorkspaceId) -> Inventory:
        """Return the whole inventory, with each list sorted by slug, identifier or name."""

    async def find_deployment(self, workspace_id: WorkspaceId, ref: str) -> Deployment | None:
        """Return the deployment whose id or slug is `ref`."""

    async def list_agent_specs(self) -> Sequence[AgentSpec]:
        """Return the job agents of all workspaces."""

    async def list_policies(self, workspace_id: WorkspaceId) -> Sequence[Policy]: ...

    async def put_items(self, workspace_id: WorkspaceId, items: Iterable[InventoryItem]) -> None:
        """Insert the items, or replace those with the same id.

        Raises Conflict if an item's name is taken in this workspace, or its id in another one.
        """

    async def delete_items(
        self, workspace_id: WorkspaceId, kind: InventoryKind, ids: Sequence[str]
    ) -> None: ...

    async def list_recorded_versions(
        self, deployment_id: DeploymentId
    ) -> Sequence[RecordedVersion]:
        """Return the tag that `save_records` has saved for each target."""

    async def list_observed_targets(
        self, deployment_id: DeploymentId, *, lock: bool = False
    ) -> Sequence[ObservedTarget]:
        """Return the targets that earlier plans found. Set `lock` if you will save a new list."""

    async def save_observed_targets(
        self, deployment_id: DeploymentId, targets: Sequence[ObservedTarget]
    ) -> None:
        """Replace all observed targets of the deployment."""

    async def count_recorded_versions(self, ids: Sequence[str]) -> Mapping[str, int]:
        """Count the recorded versions by deployment, environment or resource id. Omits zeros."""

    async def get_records(
        self, deployment_id: DeploymentId, targets: Collection[TargetIds]
    ) -> Mapping[TargetIds, Deployed]:
        """Return the existing records of these targets."""

    async def save_records(
        self, deployment_id: DeploymentId, records: Mapping[TargetIds, Deployed], at: datetime
    ) -> None:
        """Save each target's record, unless the saved one is newer than `at`."""

    async def delete_record(self, deployment_id: DeploymentId, target: TargetIds) -> bool:
        """Delete a target's record, and return whether it had one."""
