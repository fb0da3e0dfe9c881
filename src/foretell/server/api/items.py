"""Read and save inventory items with the same checks as inventory files."""

import json
import re
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Any

from pydantic import BaseModel

from foretell.engine.store.interface import Tx
from foretell.engine.store.inventory import Workspace
from foretell.errors import Conflict, InvalidRequest, NotFound, Problem, ToolUnusable
from foretell.inventory.changes import ItemAction, ItemChange, compare_inventories, index_items
from foretell.inventory.identity import parse_uuid
from foretell.inventory.load import LoadedInventory, parse_untrusted_inventory
from foretell.inventory.load.schema import (
    AgentModel,
    DeploymentModel,
    EnvironmentModel,
    PolicyModel,
    ResourceModel,
)
from foretell.model.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    IgnoreEntry,
    Inventory,
    InventoryItem,
    InventoryKind,
    Policy,
    PolicyRule,
    RepositorySettings,
    Resource,
    Variable,
)
from foretell.model.verdict import list_rules
from foretell.server.api.inventory_losses import find_lost_versions, find_shared_repositories
from foretell.server.api.requests import make_validation_error
from foretell.server.api.services import Services
from foretell.text.durations import format_duration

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
_INVENTORY_KEYS = {
    InventoryKind.DEPLOYMENT: "deployments",
    InventoryKind.ENVIRONMENT: "environments",
    InventoryKind.RESOURCE: "resources",
    InventoryKind.AGENT: "jobAgents",
    InventoryKind.POLICY: "policies",
}
# The inventory parser takes files, so `_parse_inventory` passes it two made-up ones: the request's
# body, and a file that names the workspace from the URL.
_BODY_FILE = "body.yaml"
_URL_FILE = "url.yaml"
_UNSAFE_IN_YAML = re.compile("[\x7f-\x9f\ud800-\udfff\ufffe\uffff]")
"""Characters that are valid in JSON, but must be escaped in YAML."""


@dataclass(frozen=True, slots=True)
class ItemLookup:
    """A reference to an item: its kind, and its UUID, slug, identifier or name."""

    kind: InventoryKind
    ref: str

    def find(self, inventory: Inventory) -> InventoryItem | None:
        """Return the item, or None."""
        items_by_ref = index_items(inventory, self.kind)
        if (id := parse_uuid(self.ref)) is not None:
            return next((item for item in items_by_ref.values() if item.id == id), None)
        return items_by_ref.get(self.ref)

    def get(self, inventory: Inventory) -> InventoryItem:
        """Return the item. Raises NotFound."""
        item = self.find(inventory)
        if item is None:
            raise NotFound(f"{SINGULAR_NAMES[self.kind]} {self.ref!r} not found")
        return item

    @property
    def ref_field(self) -> str:
        """Return the key that identifies an item of this kind in an inventory file."""
        match self.kind:
            case InventoryKind.DEPLOYMENT:
                return "slug"
            case InventoryKind.RESOURCE:
                return "identifier"
            case _:
                return "name"


async def save_item(
    services: Services, workspace: Workspace, lookup: ItemLookup, body: dict[str, Any]
) -> tuple[InventoryItem, bool, list[Problem]]:
    """Save the item, and return it, whether it is new, and the warnings about its rules.

    Raises InvalidRequest and Conflict.
    """
    item = await _parse_item(services, workspace.slug, lookup, body)
    warnings = await _check_rules(services, [item]) if isinstance(item, Policy) else []
    async with _translate_conflict(), services.store.begin() as tx:
        old = lookup.find(await tx.get_inventory(workspace.id))
        if old is not None:
            item = _copy_with_id(item, old.id)
        await tx.put_items(workspace.id, [item])
    return item, old is None, warnings


async def save_inventory(
    services: Services, workspace: Workspace, text: str, *, dry_run: bool
) -> tuple[list[ItemChange], list[Problem]]:
    """Replace the inventory with the one in `text`, and return the changes and warnings.

    With `dry_run` nothing is saved. Items that aren't in `text` are deleted, the others keep their
    ids. Raises InvalidRequest and Conflict.
    """
    loaded = await _parse_inventory(services, workspace.slug, text)
    if loaded.inventory.is_empty:
        message = "The inventory is empty. To delete everything, send DELETE to this URL."
        raise InvalidRequest(message, [Problem("body", "", message)])
    rule_warnings = await _check_rules(services, loaded.inventory.policies)
    async with _translate_conflict(), services.store.begin() as tx:
        old = await tx.get_inventory(workspace.id)
        if old.deployments and not loaded.inventory.deployments:
            # Most likely, the file was truncated.
            message = (
                "The inventory has no deployments, so all existing ones would be deleted with their"
                " plans. To do this, delete them one by one, or send DELETE to this URL."
            )
            raise InvalidRequest(message, [Problem("body", "deployments", message)])
        changes = compare_inventories(old, loaded.inventory)
        losses = await find_lost_versions(tx, old, loaded.inventory)
        losses += await find_shared_repositories(tx, services, workspace, loaded.inventory)
        if not dry_run:
            await _replace_inventory(tx, workspace, old, loaded.inventory, changes)
    warnings = [
        replace(warning, where=warning.where.replace(_BODY_FILE, "body"))
        for warning in loaded.warnings
    ]
    return changes, [*warnings, *rule_warnings, *losses]


async def _replace_inventory(
    tx: Tx, workspace: Workspace, old: Inventory, new: Inventory, changes: list[ItemChange]
) -> None:
    items_to_save = []
    for kind in InventoryKind:
        old_items = index_items(old, kind)
        deleted_ids = [
            old_items[change.ref].id
            for change in changes
            if change.kind is kind and change.action is ItemAction.DELETE
        ]
        if deleted_ids:
            await tx.delete_items(workspace.id, kind, deleted_ids)
        for ref, item in index_items(new, kind).items():
            items_to_save.append(
                _copy_with_id(item, old_items[ref].id) if ref in old_items else item
            )
    await tx.put_items(workspace.id, items_to_save)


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


async def _parse_item(
    services: Services, workspace: str, lookup: ItemLookup, body: Mapping[str, Any]
) -> InventoryItem:
    """Return the item in `body`, with the id or name from the URL.

    Raises InvalidRequest. Its field paths are relative to the body.
    """
    key, id = _INVENTORY_KEYS[lookup.kind], parse_uuid(lookup.ref)
    value = {lookup.ref_field: lookup.ref, **body} if id is None else dict(body)
    # Wrap the item in an inventory file, to reuse its validation.
    text = json.dumps({key: [value]}, ensure_ascii=False)
    text = _UNSAFE_IN_YAML.sub(lambda match: f"\\u{ord(match[0]):04x}", text)
    try:
        loaded = await _parse_inventory(services, workspace, text)
    except InvalidRequest as error:
        raise _convert_to_item_error(error, f"{key}[0]") from error
    ((ref, item),) = index_items(loaded.inventory, lookup.kind).items()
    if id is None and ref != lookup.ref:
        message = f"{ref!r} differs from {lookup.ref!r} in the URL; to rename, use the UUID"
        raise make_validation_error([Problem("body", lookup.ref_field, message)])
    return item if id is None else _copy_with_id(item, id)


def _convert_to_item_error(error: InvalidRequest, prefix: str) -> InvalidRequest:
    """Make the error's field paths relative to the item instead of the inventory file."""
    if not error.problems:
        return error
    return make_validation_error(
        [
            Problem("body", problem.field.removeprefix(prefix).removeprefix("."), problem.message)
            for problem in error.problems
        ]
    )


async def _parse_inventory(services: Services, workspace: str, text: str) -> LoadedInventory:
    """Parse the inventory in `text`. Raises InvalidRequest if it names another workspace."""
    # Add a file with the URL's workspace. If the body names another workspace, the parser rejects
    # the two files as inconsistent.
    files = {_URL_FILE: f"workspace: {json.dumps(workspace)}\n", _BODY_FILE: text}
    try:
        return await parse_untrusted_inventory(files, services.agents, services.isolation)
    except InvalidRequest as error:
        problems = [
            replace(
                problem,
                where=problem.where.replace(_BODY_FILE, "body"),
                message=problem.message.replace(_URL_FILE, "the URL"),
            )
            for problem in error.problems
        ]
        raise InvalidRequest(error.message.replace(_BODY_FILE, "the body"), problems) from error


def _copy_with_id(item: InventoryItem, id: str) -> InventoryItem:
    return replace(item, id=id)  # type: ignore[arg-type]  # every id type is a str


def make_item_document(item: InventoryItem) -> dict[str, Any]:
    """Return the item in the format of inventory files, with its id and without empty fields."""
    match item:
        case Deployment():
            fields = _serialize_deployment(item)
        case Environment():
            fields = {"name": item.name, "resourceSelector": item.resource_selector}
            fields |= {"metadata": dict(item.metadata)}
        case Resource():
            fields = _serialize_resource(item)
        case AgentSpec():
            fields = {"name": item.name, "type": item.type, "config": dict(item.config)}
            if item.request_keys is not None:
                # Keep the tuple: the filter below drops `[]`, but not `()`.
                fields["requestKeys"] = item.request_keys
        case Policy():
            fields = _serialize_policy(item)
    return {
        "id": item.id,
        **{key: value for key, value in fields.items() if value not in ("", {}, [])},
    }


def _serialize_resource(item: Resource) -> dict[str, Any]:
    return {
        "identifier": item.identifier,
        "name": item.name,
        "kind": item.kind,
        "version": item.version,
        "config": dict(item.config),
        "metadata": dict(item.metadata),
        "variables": dict(item.variables),
    }


def _serialize_deployment(item: Deployment) -> dict[str, Any]:
    plan = {
        "enabled": item.plan.enabled,
        "timeout": item.plan.timeout and format_duration(item.plan.timeout),
        "ignore": [_serialize_ignore_entry(entry) for entry in item.plan.compare.ignore] or None,
        "maskNames": list(item.plan.compare.mask_names) or None,
        "showNames": list(item.plan.compare.show_names) or None,
        "checks": {name: level or "off" for name, level in item.plan.compare.checks} or None,
    }
    return {
        "slug": item.slug,
        "name": item.name,
        "resourceSelector": item.resource_selector,
        "jobAgentSelector": item.job_agent_selector,
        "jobAgentConfig": dict(item.job_agent_config),
        "variables": _serialize_variables(item.variables),
        "metadata": dict(item.metadata),
        "plan": {key: value for key, value in plan.items() if value is not None},
        **({"repository": _serialize_repository(item.repository)} if item.repository else {}),
    }


def _serialize_repository(settings: RepositorySettings) -> dict[str, Any]:
    return {
        "url": settings.url,
        "inventory": settings.inventory,
        "allowedSources": list(settings.allowed_sources),
    }


def _serialize_ignore_entry(entry: IgnoreEntry) -> dict[str, Any]:
    ignored_fields = {"pointers": entry.pointers, "names": entry.names, "jq": entry.jq}
    globs = {name: getattr(entry, name) for name in ("group", "kind", "namespace", "name")}
    return {
        **{name: list(items) for name, items in ignored_fields.items() if items},
        **{name: glob for name, glob in globs.items() if glob != "*"},
    }


def _serialize_variables(variables: Sequence[Variable]) -> list[dict[str, Any]]:
    return [
        {
            "key": variable.key,
            **({"default": variable.default} if variable.has_default else {}),
            "values": [
                {
                    "value": value.value,
                    "resourceSelector": value.resource_selector,
                    "priority": value.priority,
                }
                for value in variable.values
            ],
        }
        for variable in variables
    ]


def _serialize_policy(item: Policy) -> dict[str, Any]:
    overrides = {"role": item.overrides_role, "count": item.overrides_count}
    return {
        "name": item.name,
        "selector": item.selector,
        "overrides": overrides if item.overrides_role else {},
        **({"onIncomplete": "warn"} if item.warns_if_incomplete else {}),
        **({"undeployedPaths": list(item.undeployed_paths)} if item.undeployed_paths else {}),
        "rules": [{"planValidationOpa": _serialize_rule(rule)} for rule in item.rules],
    }


def _serialize_rule(rule: PolicyRule) -> dict[str, Any]:
    source = {"conftest": rule.conftest} if rule.conftest else {"rego": rule.rego}
    return {
        "name": rule.name,
        "description": rule.description,
        **source,
        "enforcement": "mandatory" if rule.mandatory else "advisory",
    }
