"""Changes between inventories contain names of items and fields, never values."""

from foretell.inventory.changes import ItemAction, ItemChange, compare_inventories
from foretell.inventory.load import parse_inventory
from foretell.model.inputs.inventory import Inventory, InventoryKind

BEFORE = """
resources: [{identifier: a, config: {namespace: x, size: 1}}, {identifier: b}]
deployments: [{name: web, variables: [{key: token, default: old-secret}]}]
"""
AFTER = """
resources: [{identifier: a, config: {size: true, namespace: x}}, {identifier: c}]
deployments: [{name: web, plan: {timeout: 1m}, variables: [{key: token, default: new-secret}]}]
"""


def make_inventory(text: str) -> Inventory:
    return parse_inventory({"a.yaml": text}).inventory


def test_changes_name_items_and_fields() -> None:
    assert compare_inventories(make_inventory(BEFORE), make_inventory(AFTER)) == [
        ItemChange(InventoryKind.DEPLOYMENT, "web", ItemAction.MODIFY, ("plan", "variables.token")),
        ItemChange(InventoryKind.RESOURCE, "a", ItemAction.MODIFY, ("config.size",)),
        ItemChange(InventoryKind.RESOURCE, "b", ItemAction.DELETE),
        ItemChange(InventoryKind.RESOURCE, "c", ItemAction.ADD),
    ]


def test_fields_are_named_as_in_files() -> None:
    before, after = (
        make_inventory(f"policies: [{{name: guard, selector: {selector}, overrides: {overrides}}}]")
        for selector, overrides in (
            ("''", "{role: admin}"),
            ("'true'", "{role: planner, count: 2}"),
        )
    )
    (change,) = compare_inventories(before, after)
    assert change.fields == ("overrides.count", "overrides.role", "selector")


def test_equal_inventories_have_no_changes() -> None:
    assert compare_inventories(make_inventory(BEFORE), make_inventory(BEFORE)) == []


def test_changes_contain_no_values() -> None:
    assert "secret" not in repr(compare_inventories(make_inventory(BEFORE), make_inventory(AFTER)))


def test_a_list_of_strings_is_compared_as_one_field() -> None:
    before, after = (
        make_inventory(f"jobAgents: [{{name: helm, type: helm, requestKeys: {keys}}}]")
        for keys in ("[values]", "[values, revision]")
    )
    assert compare_inventories(before, before) == []
    (change,) = compare_inventories(before, after)
    assert change.fields == ("requestKeys",)
