"""Store workspaces, their inventories, and the versions that are deployed.

A *workspace* is a tenant of the server. Its *inventory* consists of items of five kinds:
deployments, environments, resources, agents and policies. Each kind has a table, whose `body`
column holds the whole item as JSON. An item's `ref` is its unique name among those of its kind.

The statements are in `sql/inventory.sql`.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from foretell.engine.planned import PlanInputs
from foretell.errors import Conflict, NotFound
from foretell.frozen import Frozen, asdict, replace
from foretell.inventory.identity import parse_uuid
from foretell.model.inputs.context import Deployed, Version
from foretell.model.inputs.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    Inventory,
    InventoryItem,
    InventoryKind,
    Policy,
    Resource,
)
from foretell.model.inputs.revision import choose_revision
from foretell.model.inputs.target import TargetIds
from foretell.model.plan import DeploymentId, EnvironmentId, JsonObject, ResourceId, WorkspaceId
from foretell.server.store.adapters import Json
from foretell.server.store.codec import decode, decode_all, dump
from foretell.server.store.session import Row, Session


class Workspace(Frozen):
    """A tenant. Its data isn't visible from other workspaces."""

    id: WorkspaceId
    slug: str
    name: str


class RecordedVersion(Frozen):
    """The version that a client has reported as deployed on a target.

    Attributes:
        commit: The commit that was found in git or, failing that, named in the metadata.
    """

    environment_id: EnvironmentId
    resource_id: ResourceId
    tag: str
    recorded_at: datetime
    recorded_by: str
    commit: str | None = None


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


class _Table(Frozen):
    """One table of the inventory. Its statements are called `put_<name>` and `delete_<name>`."""

    kind: InventoryKind
    type: type[InventoryItem]
    name: str


_TABLES = (
    _Table(InventoryKind.DEPLOYMENT, Deployment, "deployments"),
    _Table(InventoryKind.ENVIRONMENT, Environment, "environments"),
    _Table(InventoryKind.RESOURCE, Resource, "resources"),
    _Table(InventoryKind.AGENT, AgentSpec, "job_agents"),
    _Table(InventoryKind.POLICY, Policy, "policies"),
)


class Inventories(Session):
    """Database operations on inventories."""

    async def list_workspaces(self) -> Sequence[Workspace]:
        """Return all workspaces, sorted by slug."""
        return [Workspace(**row) for row in await self.fetch_rows("workspaces", {})]

    async def find_workspace(self, ref: str) -> Workspace | None:
        """Return the workspace whose id or slug is `ref`."""
        row = await self.fetch_first("workspace", {"ref": ref, "id": parse_uuid(ref)})
        return Workspace(**row) if row else None

    async def find_workspace_that_had_slug(self, slug: str) -> Workspace | None:
        """Return a workspace that has or had the slug."""
        row = await self.fetch_first("workspace_that_had_slug", {"slug": slug})
        return Workspace(**row) if row else None

    async def put_workspace(self, workspace: Workspace) -> None:
        """Insert or update a workspace. Raises Conflict if another workspace has its slug."""
        await self.execute("put_workspace", asdict(workspace))

    async def lock_workspace_slugs(self) -> None:
        """Take the lock for creating and renaming workspaces."""
        await self.execute("lock_key", {"key": "workspace slugs"})

    async def lock_workspace(self, workspace_id: WorkspaceId) -> None:
        """Take the lock for changes of the inventory and of records, before any other lock.

        `count_plans` takes it too. So a new plan either reads a change, or gets marked as outdated.
        """
        await self.execute("lock_key", {"key": f"usage {workspace_id}"})

    async def get_inventory(self, workspace_id: WorkspaceId) -> Inventory:
        """Return the whole inventory, with each list sorted by slug, identifier or name."""
        return _decode_inventory(await self.fetch_rows("inventory", {"workspace_id": workspace_id}))

    async def find_deployment(self, workspace_id: WorkspaceId, ref: str) -> Deployment | None:
        """Return the deployment whose id or slug is `ref`."""
        body = await self.fetch_value(
            "deployment", {"workspace_id": workspace_id, "ref": ref, "id": parse_uuid(ref)}
        )
        return decode(Deployment, body) if body else None

    async def list_agent_specs(self) -> Sequence[AgentSpec]:
        """Return the job agents of all workspaces."""
        return [decode(AgentSpec, row["body"]) for row in await self.fetch_rows("agent_specs", {})]

    async def list_policies(self, workspace_id: WorkspaceId) -> Sequence[Policy]:
        rows = await self.fetch_rows("policies", {"workspace_id": workspace_id})
        return [decode(Policy, row["body"]) for row in rows]

    async def put_items(self, workspace_id: WorkspaceId, items: Iterable[InventoryItem]) -> None:
        """Insert the items, or replace those with the same id.

        Raises Conflict if an item's name is taken in this workspace, or its id in another one.
        """
        all_items = list(items)
        for table in _TABLES:
            table_items = [item for item in all_items if isinstance(item, table.type)]
            if table_items:
                await self._upsert_items(workspace_id, table, table_items)

    async def _upsert_items(
        self, workspace_id: WorkspaceId, table: _Table, items: Sequence[InventoryItem]
    ) -> None:
        rows = await self.fetch_rows(
            f"put_{table.name}",
            {
                "workspace_id": workspace_id,
                "ids": [item.id for item in items],
                "refs": [item.ref for item in items],
                "names": [item.name for item in items],
                "bodies": [Json(dump(item)) for item in items],
            },
        )
        # The statement skips an id that another workspace has, and returns the saved ids.
        conflicting_ids = {item.id for item in items} - {row["id"] for row in rows}
        if conflicting_ids:
            raise Conflict(f"{table.kind}: another workspace has the id {min(conflicting_ids)}")

    async def delete_items(
        self, workspace_id: WorkspaceId, kind: InventoryKind, ids: Sequence[str]
    ) -> None:
        table = next(table for table in _TABLES if table.kind is kind)
        await self.execute(f"delete_{table.name}", {"workspace_id": workspace_id, "ids": list(ids)})

    async def list_recorded_versions(
        self, deployment_id: DeploymentId
    ) -> Sequence[RecordedVersion]:
        """Return the version that `save_records` has saved for each target."""
        rows = await self.fetch_rows("recorded_versions", {"deployment_id": deployment_id})
        return list(map(_decode_recorded_version, rows))

    async def list_observed_targets(
        self, deployment_id: DeploymentId, *, lock: bool = False
    ) -> Sequence[ObservedTarget]:
        """Return the targets that earlier plans found. Set `lock` if you will save a new list."""
        if lock:
            await self.execute("lock_key", {"key": f"observed {deployment_id}"})
        body = await self.fetch_value("observed_targets", {"deployment_id": deployment_id})
        return decode_all(ObservedTarget, body)

    async def save_observed_targets(
        self, deployment_id: DeploymentId, targets: Sequence[ObservedTarget]
    ) -> None:
        """Replace all observed targets of the deployment."""
        params = {"deployment_id": deployment_id, "body": Json(dump(targets))}
        await self.execute("save_observed_targets", params)

    async def count_recorded_versions(self, ids: Sequence[str]) -> Mapping[str, int]:
        """Count the recorded versions by deployment, environment or resource id. Omits zeros."""
        rows = await self.fetch_rows("count_recorded_versions", {"ids": list(ids)})
        return {row["id"]: row["count"] for row in rows}

    async def get_records(
        self, deployment_id: DeploymentId, targets: Collection[TargetIds]
    ) -> Mapping[TargetIds, Deployed]:
        """Return the existing records of these targets."""
        rows = await self.fetch_rows("records", _make_target_params(deployment_id, targets))
        return _decode_records(rows)

    async def save_records(
        self, deployment_id: DeploymentId, records: Mapping[TargetIds, Deployed], at: datetime
    ) -> None:
        """Save each target's record, unless the saved one is newer than `at`."""
        bodies = [Json(dump(record)) for record in records.values()]
        params = {**_make_target_params(deployment_id, records), "bodies": bodies, "at": at}
        await self.execute("save_records", params)

    async def delete_record(self, deployment_id: DeploymentId, target: TargetIds) -> bool:
        """Delete a target's record, and return whether it had one."""
        return await self.returns_row(
            "delete_records", _make_target_params(deployment_id, [target])
        )


def _make_target_params(
    deployment_id: DeploymentId, targets: Collection[TargetIds]
) -> Mapping[str, Any]:
    return {
        "deployment_id": deployment_id,
        "environment_ids": [environment_id for environment_id, _ in targets],
        "resource_ids": [resource_id for _, resource_id in targets],
    }


def _decode_recorded_version(row: Row) -> RecordedVersion:
    version = decode(Version, row["version"])
    named_commit = choose_revision(version, None, is_deployed=True, is_tag_in_git=False)
    return RecordedVersion(
        environment_id=row["environment_id"],
        resource_id=row["resource_id"],
        tag=version.tag,
        recorded_at=row["recorded_at"],
        recorded_by=row["recorded_by"],
        commit=row["commit"] or named_commit or None,
    )


def _decode_records(rows: Iterable[Row]) -> Mapping[TargetIds, Deployed]:
    records = {}
    # Each snapshot lists all Argo CD clusters. Share equal lists, or memory grows quadratically.
    shared_clusters: dict[str, tuple[JsonObject, ...]] = {}
    for row in rows:
        record = decode(Deployed, row["body"])
        snapshot = record.snapshot
        clusters = shared_clusters.setdefault(repr(snapshot.clusters), snapshot.clusters)
        record = replace(record, snapshot=replace(snapshot, clusters=clusters))
        records[row["environment_id"], row["resource_id"]] = record
    return records


def _decode_inventory(rows: Iterable[Row]) -> Inventory:
    """Build an inventory from rows with a `kind` and a `body`. Ignores rows of other kinds."""
    bodies: dict[str, list[str]] = defaultdict(list)
    for row in rows:
        bodies[row["kind"]].append(row["body"])

    def decode_items(type_: type[Any], kind: InventoryKind) -> tuple[Any, ...]:
        return tuple(decode(type_, body) for body in bodies[kind])

    return Inventory(
        deployments=decode_items(Deployment, InventoryKind.DEPLOYMENT),
        environments=decode_items(Environment, InventoryKind.ENVIRONMENT),
        resources=decode_items(Resource, InventoryKind.RESOURCE),
        agents=decode_items(AgentSpec, InventoryKind.AGENT),
        policies=decode_items(Policy, InventoryKind.POLICY),
    )


def decode_plan_inputs(rows: Sequence[Row], deployment_id: DeploymentId) -> PlanInputs:
    """Decode the statement `plan_inputs`. Raises NotFound if the deployment was deleted.

    Its rows are the inventory's items, plus one of the kind "deployed" for each deployed version.
    """
    inventory = _decode_inventory(rows)
    deployments = {deployment.id: deployment for deployment in inventory.deployments}
    if deployment_id not in deployments:
        raise NotFound(f"the deployment {deployment_id} was deleted")

    return PlanInputs(
        deployment=deployments[deployment_id],
        inventory=inventory,
        deployed=_decode_records(row for row in rows if row["kind"] == "deployed"),
        authority="trusted",
    )
