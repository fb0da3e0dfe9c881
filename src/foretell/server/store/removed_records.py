"""Keep the records of removed inventory items, and restore them if the items come back.

An inventory that misspells `production` removes that environment, and the correction adds it again
with a new id. So a removed record is kept under the names of its deployment, environment and
resource. It's restored once the workspace has items of all three names, in whichever order they
return. Until then, it follows a rename of those items that exist.

The caller must hold the lock of `lock_workspace`. The statements are in `sql/removed_record.sql`.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta

from foretell.frozen import Frozen
from foretell.model.inputs.inventory import Inventory, InventoryKind
from foretell.model.plan import EnvironmentId, ResourceId, WorkspaceId
from foretell.server.store.session import Session

RETENTION = timedelta(days=30)
"""How long a record is kept after the last removal of one of its items."""


class RestoredRecord(Frozen):
    """A record whose items have come back.

    Attributes:
        deployment, environment, resource: The slug, the name and the identifier.
        environment_id, resource_id: None if the record is only going to be restored.
    """

    deployment: str
    environment: str
    resource: str
    tag: str
    recorded_at: datetime
    environment_id: EnvironmentId | None = None
    resource_id: ResourceId | None = None


class RemovedRecords(Session):
    """Database operations on the records of removed items."""

    async def keep_records(
        self, workspace_id: WorkspaceId, kind: InventoryKind, refs: Sequence[str], now: datetime
    ) -> None:
        """Keep the records of the items that are about to be deleted."""
        params = {"workspace_id": workspace_id, "kind": kind.value, "refs": list(refs), "now": now}
        await self.execute("keep_records", {**params, "expires_at": now + RETENTION})

    async def rename_in_removed_records(
        self, workspace_id: WorkspaceId, kind: InventoryKind, *, old: str, new: str, now: datetime
    ) -> None:
        """Give an item its new ref in the records that wait for another item."""
        params = {"workspace_id": workspace_id, "kind": kind.value, "refs": [old], "now": now}
        await self.execute("rename_in_removed_records", {**params, "new_ref": new})

    async def restore_records(
        self, workspace_id: WorkspaceId, now: datetime
    ) -> list[RestoredRecord]:
        """Restore the records whose items exist again. Drops those that have a newer record."""
        rows = await self.fetch_rows("restore_records", {"workspace_id": workspace_id, "now": now})
        return [RestoredRecord(**row) for row in rows]

    async def list_restorable_records(
        self, workspace_id: WorkspaceId, inventory: Inventory, now: datetime
    ) -> list[RestoredRecord]:
        """Return the records that would be restored if `inventory` replaced the stored one."""
        params = {
            "workspace_id": workspace_id,
            "deployments": [deployment.ref for deployment in inventory.deployments],
            "environments": [environment.ref for environment in inventory.environments],
            "resources": [resource.ref for resource in inventory.resources],
            "now": now,
        }
        rows = await self.fetch_rows("restorable_records", params)
        return [RestoredRecord(**row) for row in rows]

    async def delete_expired_records(self, now: datetime) -> None:
        """Delete the removed records of all workspaces whose time is up. Needs no lock."""
        await self.execute("delete_expired_records", {"now": now})
