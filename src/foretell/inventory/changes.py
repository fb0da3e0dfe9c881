"""Compare two inventories: which items and fields differ. Values are never shown."""

import json
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta
from enum import StrEnum
from typing import Any

from pydantic.alias_generators import to_camel

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, asdict, get_fields, has_fields, replace
from foretell.model.inputs.inventory import Deployment, Inventory, InventoryItem, InventoryKind
from foretell.model.inputs.side_builder import list_argo_clusters
from foretell.model.inputs.target import (
    SelectorMatcher,
    Target,
    select_agents,
    select_inventory_targets,
)
from foretell.model.plan import DeploymentId, PlanRequest


class ItemAction(StrEnum):
    """The effect of applying an inventory on one item."""

    ADD = "add"
    MODIFY = "modify"
    DELETE = "delete"


class ItemChange(Frozen):
    """An item that differs. `fields` are the changed keys, sorted, such as `metadata.region`."""

    kind: InventoryKind
    ref: str
    action: ItemAction
    fields: tuple[str, ...] = ()


def compare_inventories(old: Inventory, new: Inventory) -> list[ItemChange]:
    """Return the items that differ, in the order of `InventoryKind`, then by ref.

    Items are matched by ref (slug, name or identifier). Their ids are ignored.
    """
    return [
        change
        for kind in InventoryKind
        for change in _find_changes(kind, index_items(old, kind), index_items(new, kind))
    ]


def index_items(inventory: Inventory, kind: InventoryKind) -> dict[str, InventoryItem]:
    """Return the items of one kind by their `ref`: a slug, name or identifier."""
    items_by_kind: Mapping[InventoryKind, Sequence[InventoryItem]] = {
        InventoryKind.DEPLOYMENT: inventory.deployments,
        InventoryKind.ENVIRONMENT: inventory.environments,
        InventoryKind.RESOURCE: inventory.resources,
        InventoryKind.AGENT: inventory.agents,
        InventoryKind.POLICY: inventory.policies,
    }
    return {item.ref: item for item in items_by_kind[kind]}


def list_items(inventory: Inventory) -> list[InventoryItem]:
    """Return the items of all kinds."""
    return [item for kind in InventoryKind for item in index_items(inventory, kind).values()]


def _find_changes(
    kind: InventoryKind, old: Mapping[str, InventoryItem], new: Mapping[str, InventoryItem]
) -> Iterator[ItemChange]:
    for ref in sorted({*old, *new}):
        if ref not in old:
            yield ItemChange(kind, ref, ItemAction.ADD)
        elif ref not in new:
            yield ItemChange(kind, ref, ItemAction.DELETE)
        else:
            changed_keys = _find_differing_keys(_flatten(old[ref]), _flatten(new[ref]))
            if changed_keys:
                yield ItemChange(kind, ref, ItemAction.MODIFY, tuple(sorted(changed_keys)))


def _find_differing_keys(old: Mapping[str, Any], new: Mapping[str, Any]) -> set[str]:
    """Return the keys whose values differ. Compare them as JSON, because `True == 1` in Python."""
    return {
        key
        for key in {*old, *new}
        if key not in old or key not in new or _dump_json(old[key]) != _dump_json(new[key])
    }


def _dump_json(value: Any) -> str:
    return json.dumps(value, sort_keys=True, default=_json_default)


def _json_default(value: Any) -> Any:
    return str(value) if isinstance(value, timedelta) else asdict(value)


_FILE_KEY_BY_FIELD: Mapping[str, str] = {
    "overrides_role": "overrides.role",
    "overrides_count": "overrides.count",
    "warns_if_incomplete": "onIncomplete",
}
"""The fields whose key in an inventory file isn't just their name in camelCase."""


def _flatten(item: InventoryItem) -> dict[str, Any]:
    """Return the item's fields, named as in inventory files.

    Each entry of a map or list gets its own key, such as `metadata.region` or `variables.replicas`.
    """
    flat: dict[str, Any] = {}
    for field_name, value in get_fields(item).items():
        if field_name == "id":
            continue

        key = _FILE_KEY_BY_FIELD.get(field_name) or to_camel(field_name)
        children = _index_by_name(value)
        if children is None:
            flat[key] = value
        else:
            flat |= {f"{key}.{name}": child for name, child in children.items()}
    return flat


def _index_by_name(value: Any) -> Mapping[str, Any] | None:
    """Index variables or rules by `key` or `name`. Return a map unchanged, and None otherwise."""
    if isinstance(value, Mapping):
        return value
    if isinstance(value, tuple) and all(map(has_fields, value)):
        return {getattr(item, "key", None) or item.name: item for item in value}
    return None


def find_changed_deployments(
    old: Inventory, new: Inventory, matches: SelectorMatcher
) -> set[DeploymentId]:
    """Return the deployments that use a changed item, before or after the change.

    `matches` must return True if a selector reads a missing key, as it does for policies.
    """
    changes = compare_inventories(old, new)
    if not changes:
        return set()

    # An ApplicationSet on any target can generate Applications for these.
    changes_clusters = list_argo_clusters(old.resources) != list_argo_clusters(new.resources)
    changed_ids = set[DeploymentId]()
    for inventory in (old, new):
        for deployment in inventory.deployments:
            if deployment.id in changed_ids:
                continue
            try:
                if changes_clusters or _uses_changed_item(deployment, inventory, changes, matches):
                    changed_ids.add(deployment.id)
            except InvalidRequest:  # the selector may match
                changed_ids.add(deployment.id)
    return changed_ids


def _uses_changed_item(
    deployment: Deployment,
    inventory: Inventory,
    changes: Sequence[ItemChange],
    matches: SelectorMatcher,
) -> bool:
    refs = {
        kind: {change.ref for change in changes if change.kind is kind} for kind in InventoryKind
    }
    policies = tuple(
        policy for policy in inventory.policies if policy.ref in refs[InventoryKind.POLICY]
    )
    agents = [agent for agent in inventory.agents if agent.ref in refs[InventoryKind.AGENT]]
    if deployment.ref in refs[InventoryKind.DEPLOYMENT]:
        return True
    if deployment.repository:  # its other items come from the repository
        return bool(policies)

    resource_refs = refs[InventoryKind.RESOURCE]
    environment_refs = refs[InventoryKind.ENVIRONMENT]
    if not (policies or agents or environment_refs):  # don't select among thousands of others
        resources = tuple(
            resource for resource in inventory.resources if resource.ref in resource_refs
        )
        inventory = replace(inventory, resources=resources)

    for target in select_inventory_targets(deployment, inventory, PlanRequest(tag=""), matches):
        if target.resource.ref in resource_refs or target.environment.ref in environment_refs:
            return True
        if select_agents(deployment, target, agents, matches):
            return True
        if policies and _has_policy(
            replace(inventory, policies=policies), deployment, target, matches
        ):
            return True
    return False


def _has_policy(
    inventory: Inventory, deployment: Deployment, target: Target, matches: SelectorMatcher
) -> bool:
    scope = {
        "deployment": deployment.to_dict(),
        "environment": target.environment.to_dict(),
        "resource": target.resource.to_dict(),
    }
    return any(
        matches(policy.selector, {**scope, "jobAgent": agent.to_dict()})
        for agent in select_agents(deployment, target, inventory.agents, matches)
        for policy in inventory.policies
    )
