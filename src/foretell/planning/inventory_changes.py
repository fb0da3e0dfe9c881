"""Describe a pull request's edits to the inventory, `foretell.yaml`, without showing values."""

import filecmp
from collections.abc import Iterator, Sequence

from foretell.inventory.changes import ItemAction, compare_inventories
from foretell.inventory.load import LoadedInventory
from foretell.inventory.locator import InventoryLocator
from foretell.model.inventory import InventoryKind
from foretell.system.reads import Changes
from foretell.text.wording import join_names

_MAX_LISTED_FIELDS = 10
_NOUNS = {
    InventoryKind.POLICY: "policy",
    InventoryKind.DEPLOYMENT: "deployment",
    InventoryKind.AGENT: "job agent",
    InventoryKind.ENVIRONMENT: "environment",
    InventoryKind.RESOURCE: "resource",
}
"""In the order of the report, which may have room only for the first changes."""
_VERBS = {ItemAction.ADD: "added", ItemAction.MODIFY: "changed", ItemAction.DELETE: "deleted"}


def describe_inventory_changes(
    base: LoadedInventory, head: LoadedInventory, changes: Changes, locator: InventoryLocator
) -> list[str]:
    """Return a line for each edit, such as `policy limits deleted` or `ignore changed`."""
    lines = [*_describe_items(base, head), *_describe_settings(base, head)]
    paths = locator.list_paths(changes.head, changes.base)
    if changes.files.isdisjoint(paths):
        return lines

    name = paths[0]
    if not locator.find(changes.head):
        return [f"{name} deleted", *lines]
    if not locator.find(changes.base):
        return [f"{name} added", *lines]
    if not lines and not _is_pure_rename(changes, paths):
        return [f"{name} changed"]
    return lines


def _describe_items(base: LoadedInventory, head: LoadedInventory) -> Iterator[str]:
    changes = compare_inventories(base.inventory, head.inventory)
    for change in sorted(changes, key=lambda change: list(_NOUNS).index(change.kind)):
        fields = f": {join_names(change.fields, _MAX_LISTED_FIELDS)}" if change.fields else ""
        yield f"{_NOUNS[change.kind]} {change.ref} {_VERBS[change.action]}{fields}"


def _describe_settings(base: LoadedInventory, head: LoadedInventory) -> list[str]:
    old = _list_settings(base)
    new = _list_settings(head)
    return [f"{key} changed" for key in old if old[key] != new[key]]


def _list_settings(loaded: LoadedInventory) -> dict[str, object]:
    discovery = loaded.discovery.model_dump(by_alias=True)
    return {
        "workspace": loaded.workspace,
        "deployments": loaded.lists_deployments,
        "approvers": loaded.approvers,
        "ignore": loaded.compare.ignore,
        "checks": loaded.compare.checks,
        "maskNames": loaded.compare.mask_names,
        "showNames": loaded.compare.show_names,
        **{f"discovery.{key}": value for key, value in discovery.items()},
    }


def _is_pure_rename(changes: Changes, paths: Sequence[str]) -> bool:
    """Return whether the inventory file gets a new name, and keeps its content."""
    if len(paths) == 1:
        return False

    head_file = changes.head / paths[0]
    base_file = changes.base / paths[1]
    # A link would move the rules to a path that CODEOWNERS may not protect.
    return not head_file.is_symlink() and filecmp.cmp(base_file, head_file, shallow=False)
