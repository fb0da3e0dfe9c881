"""Validate and save a workspace's inventory, as a whole or one item at a time.

An inventory's *items* are deployments, environments, resources, job agents and policies. An item's
*ref* is its slug, identifier or name. `item_parsing.py` turns a request's body into items.

An item that already exists keeps its stored id, because its plans refer to that id.

An item that comes back gets the records that it had: see `store/removed_records.py`.

Replacing an inventory warns about side effects that its list of changes doesn't show. The records
of a deleted item expire. Referring to a repository that another workspace uses stops both
workspaces from planning its pull requests.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from datetime import datetime
from typing import Any

import structlog
from pydantic import BaseModel

from foretell.errors import Conflict, InvalidRequest, NotFound, Problem, ToolUnusable
from foretell.frozen import Frozen, replace
from foretell.inventory.changes import (
    ItemAction,
    ItemChange,
    compare_inventories,
    find_changed_deployments,
    index_items,
    list_items,
)
from foretell.inventory.identity import parse_uuid
from foretell.inventory.load.schema import (
    AgentModel,
    DeploymentModel,
    EnvironmentModel,
    PolicyModel,
    ResourceModel,
)
from foretell.inventory.repository import OWNER_LABEL, REPO_LABEL, find_repositories
from foretell.model.inputs.inventory import Inventory, InventoryItem, InventoryKind, Policy
from foretell.model.verdict import list_rules
from foretell.server.api.item_parsing import parse_inventory_body, parse_item_body
from foretell.server.api.services import Services
from foretell.server.auth.dependencies import Access
from foretell.server.auth.tokens import Caller
from foretell.server.plans.outdated import mark_outdated
from foretell.server.store.inventory import Workspace
from foretell.server.store.item_ids import assign_ids, copy_with_id
from foretell.server.store.postgres import Tx
from foretell.server.store.removed_records import RETENTION, RestoredRecord
from foretell.system.ids import new_id
from foretell.text.wording import pluralize

MODELS: Mapping[InventoryKind, type[BaseModel]] = {
    InventoryKind.DEPLOYMENT: DeploymentModel,
    InventoryKind.ENVIRONMENT: EnvironmentModel,
    InventoryKind.RESOURCE: ResourceModel,
    InventoryKind.AGENT: AgentModel,
    InventoryKind.POLICY: PolicyModel,
}
SINGULAR_NAMES: Mapping[InventoryKind, str] = {
    InventoryKind.DEPLOYMENT: "deployment",
    InventoryKind.ENVIRONMENT: "environment",
    InventoryKind.RESOURCE: "resource",
    InventoryKind.AGENT: "job agent",
    InventoryKind.POLICY: "policy",
}
_LOG_KEYS = {ItemAction.ADD: "added", ItemAction.MODIFY: "changed", ItemAction.DELETE: "removed"}
_log = structlog.get_logger()


class ItemLookup(Frozen):
    """A reference to an item: its kind, and its UUID, slug, identifier or name."""

    kind: InventoryKind
    ref: str

    def find(self, inventory: Inventory) -> InventoryItem | None:
        """Return the item, or None."""
        items_by_ref = index_items(inventory, self.kind)
        id = parse_uuid(self.ref)
        if id is not None:
            return next((item for item in items_by_ref.values() if item.id == id), None)
        return items_by_ref.get(self.ref)

    def get(self, inventory: Inventory) -> InventoryItem:
        """Return the item. Raises NotFound."""
        item = self.find(inventory)
        if item is None:
            raise NotFound(f"{SINGULAR_NAMES[self.kind]} {self.ref!r} not found")
        return item


class SavedItem(Frozen):
    """The result of `save_item`. Only a policy can have warnings, which are about its rules."""

    item: InventoryItem
    is_new: bool
    warnings: list[Problem]
    restored: list[RestoredRecord]


class SavedInventory(Frozen):
    """The result of `save_inventory`."""

    changes: list[ItemChange]
    warnings: list[Problem]
    restored: list[RestoredRecord]


@asynccontextmanager
async def edit_inventory(services: Services, access: Access) -> AsyncIterator[tuple[Tx, Inventory]]:
    """Yield a transaction and the inventory. Then mark the outdated plans, and log the edits."""
    workspace = access.workspace
    async with _translate_conflict(), services.store.begin() as tx:
        await tx.lock_workspace(workspace.id)
        old = await tx.get_inventory(workspace.id)
        yield tx, old

        new = await tx.get_inventory(workspace.id)
        changed_ids = await services.selectors.run(
            find_changed_deployments, old, new, on_missing_key=True
        )
        if changed_ids:
            await mark_outdated(tx, workspace.id, changed_ids, now=services.clock.now())

    _log_changes(compare_inventories(old, new), access.caller)


def _log_changes(changes: Iterable[ItemChange], caller: Caller) -> None:
    names = defaultdict[str, list[str]](list)
    for change in changes:
        names[_LOG_KEYS[change.action]].append(f"{change.kind}/{change.ref}")
    if names:
        _log.info("inventory.changed", by=caller.name, **names)


async def save_item(
    services: Services, access: Access, lookup: ItemLookup, body: dict[str, Any]
) -> SavedItem:
    """Add or replace the item that `lookup` refers to. Raises InvalidRequest and Conflict."""
    workspace = access.workspace
    item = await parse_item_body(services, workspace.slug, lookup.kind, lookup.ref, body=body)
    warnings = await _check_rules(services, [item]) if isinstance(item, Policy) else []
    async with edit_inventory(services, access) as (tx, inventory):
        old = lookup.find(inventory)
        item = copy_with_id(item, old.id if old else parse_uuid(lookup.ref) or new_id())
        await tx.put_items(workspace.id, [item])

        now = services.clock.now()
        if old and old.ref != item.ref:
            await tx.rename_in_removed_records(
                workspace.id, lookup.kind, old=old.ref, new=item.ref, now=now
            )
        restored = await tx.restore_records(workspace.id, now)
    return SavedItem(item, is_new=old is None, warnings=warnings, restored=restored)


async def remove_items(
    tx: Tx,
    workspace: Workspace,
    kind: InventoryKind,
    items: Sequence[InventoryItem],
    *,
    now: datetime,
) -> None:
    """Delete items of one kind, and keep their records. Call this within `edit_inventory`."""
    if items:
        await tx.keep_records(workspace.id, kind, [item.ref for item in items], now)
        await tx.delete_items(workspace.id, kind, [item.id for item in items])


async def save_inventory(
    services: Services, access: Access, text: str, *, dry_run: bool
) -> SavedInventory:
    """Replace the inventory with the one in `text`.

    With `dry_run` nothing is saved. Items that aren't in `text` are deleted, the others keep their
    ids. Raises InvalidRequest and Conflict.
    """
    workspace = access.workspace
    loaded = await parse_inventory_body(services, workspace.slug, text)
    new = loaded.inventory
    if new.is_empty:
        message = "The inventory is empty. To delete everything, send DELETE to this URL."
        raise InvalidRequest(message, [Problem("body", "", message)])
    rule_warnings = await _check_rules(services, new.policies)

    async with edit_inventory(services, access) as (tx, old):
        _reject_deleting_all_deployments(old, new)
        changes = compare_inventories(old, new)
        # Count the recorded versions first, because they are removed with their items.
        loss_warnings = await _find_lost_versions(tx, old, new)
        loss_warnings += await _find_shared_repositories(tx, services, workspace, new)

        now = services.clock.now()
        if dry_run:
            restored = await tx.list_restorable_records(workspace.id, new, now)
        else:
            await _replace_inventory(tx, workspace, old=old, new=new, now=now)
            restored = await tx.restore_records(workspace.id, now)

    return SavedInventory(changes, [*loaded.warnings, *rule_warnings, *loss_warnings], restored)


def _reject_deleting_all_deployments(old: Inventory, new: Inventory) -> None:
    """Raise InvalidRequest if no deployment would remain. Most likely, the file was truncated."""
    if old.deployments and not new.deployments:
        message = (
            "The inventory has no deployments, so all existing ones would be deleted with their"
            " plans. To do this, delete them one by one, or send DELETE to this URL."
        )
        raise InvalidRequest(message, [Problem("body", "deployments", message)])


async def _find_lost_versions(tx: Tx, old: Inventory, new: Inventory) -> list[Problem]:
    """Return a warning for each deleted inventory item that has recorded versions."""
    warnings = []
    for kind in (InventoryKind.DEPLOYMENT, InventoryKind.ENVIRONMENT, InventoryKind.RESOURCE):
        new_items = index_items(new, kind)
        deleted_refs_by_id = {
            str(item.id): ref
            for ref, item in index_items(old, kind).items()
            if ref not in new_items
        }
        if not deleted_refs_by_id:
            continue

        version_counts = await tx.count_recorded_versions(list(deleted_refs_by_id))
        for id, count in version_counts.items():
            message = (
                f"deleting {deleted_refs_by_id[id]} also deletes "
                f"{pluralize(count, 'deployed version')} after {RETENTION.days} days, unless it "
                "comes back. If it only has a new name, record what is deployed again"
            )
            warnings.append(Problem("body", str(kind), message))
    return warnings


async def _find_shared_repositories(
    tx: Tx, services: Services, workspace: Workspace, new: Inventory
) -> list[Problem]:
    """Return a warning for each repository that another workspace refers to as well.

    It doesn't name that workspace, which the caller may not be allowed to see.
    """
    host = services.github_host
    if host is None:
        return []  # without GitHub credentials, no pull requests are planned
    if services.repositories.workspace_slugs:
        return []  # FORETELL_GITHUB_REPOSITORIES assigns each repository to one workspace

    repositories = _list_repositories(new, host)
    shared: set[str] = set()
    for other in await tx.list_workspaces():
        if repositories and other.id != workspace.id:
            shared |= repositories & _list_repositories(await tx.get_inventory(other.id), host)

    warnings = []
    for name in sorted(shared):
        message = (
            f"another workspace refers to the repository {name} too, so neither plans its pull "
            "requests. Remove it from one, or ask a server admin to assign it in "
            "FORETELL_GITHUB_REPOSITORIES"
        )
        warnings.append(Problem("body", "deployments", message))
    return warnings


def _list_repositories(inventory: Inventory, host: str) -> set[str]:
    """Return `OWNER/NAME` of the repositories on this host that are named without a template."""
    names = set()
    for repository in find_repositories(_collect_configs(inventory)):
        name = f"{repository.owner}/{repository.name}"
        is_on_host = repository.is_same(replace(repository, host=host))  # "" matches any host
        is_template = "{" in name
        if is_on_host and not is_template:
            names.add(name)
    return names


def _collect_configs(inventory: Inventory) -> list[object]:
    """Return the settings that can name a repository, in a form that `find_repositories` reads."""
    configs: list[object] = []
    for deployment in inventory.deployments:
        if deployment.plan.enabled is False:
            continue
        metadata = deployment.metadata
        configs.append({"owner": metadata.get(OWNER_LABEL), "repo": metadata.get(REPO_LABEL)})
        configs.append(deployment.job_agent_config)
        if deployment.repository:
            configs.append({"url": deployment.repository.url})

    if configs:  # job agents only matter if at least one deployment is planned
        configs += (agent.config for agent in inventory.agents)
    return configs


async def _replace_inventory(
    tx: Tx, workspace: Workspace, *, old: Inventory, new: Inventory, now: datetime
) -> None:
    for kind in InventoryKind:
        new_items = index_items(new, kind)
        removed = [item for ref, item in index_items(old, kind).items() if ref not in new_items]
        await remove_items(tx, workspace, kind, removed, now=now)

    await tx.put_items(workspace.id, list_items(assign_ids(new, stored=old)))


async def _check_rules(services: Services, policies: Iterable[Policy]) -> list[Problem]:
    """Check the Rego rules and return their warnings. Raises InvalidRequest for an invalid one."""
    warnings: list[Problem] = []
    for policy in policies:
        for rule in list_rules(policy):
            try:
                warnings += await services.validator.check([rule])
            except ToolUnusable as error:
                problems = [Problem("body", f"{policy.name}: {rule.name}: rego", error.message)]
                raise InvalidRequest(error.message, problems) from error
    return warnings


@asynccontextmanager
async def _translate_conflict() -> AsyncIterator[None]:
    """Replace the message of a database Conflict, which names tables, with one for users."""
    try:
        yield
    except Conflict as error:
        raise Conflict(
            "another item has the same name or id; read the inventory again, and retry"
        ) from error
