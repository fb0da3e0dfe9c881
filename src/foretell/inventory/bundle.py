"""Merge an inventory's files into one self-contained YAML document, to send it to a server.

A server can't read the user's files, so the bundle contains the rules that the inventory refers to:

    planValidationOpa: {name: no latest, file: rules/tag.rego}      # in the user's file
    planValidationOpa: {name: no latest, rego: "package tag ..."}   # in the bundle
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from foretell.inventory.load import find_inventory_files
from foretell.inventory.load.source_file import LIMITS
from foretell.model.inputs.inventory import Inventory
from foretell.text.yaml import dump, load_documents


def merge_files(paths: Sequence[Path], inventory: Inventory) -> str:
    """Return one YAML document with the items of all files, with rule files inlined.

    `inventory` must have been loaded from the same `paths`. That has validated the files, and has
    read the rules.
    """
    bundle = _merge_documents(paths)
    _inline_rules(bundle, inventory)
    return dump(bundle)


def _merge_documents(paths: Sequence[Path]) -> dict[str, Any]:
    """Merge the documents as the loader does: join their top-level lists, and merge their maps."""
    merged: dict[str, Any] = {}
    for file in find_inventory_files(paths):
        for document in load_documents(file.read_bytes(), source=str(file), limits=LIMITS):
            for key, value in document.value.items():
                if isinstance(value, list):
                    merged[key] = [*merged.get(key, []), *value]
                elif isinstance(value, dict):
                    merged[key] = (merged.get(key) or {}) | value
                else:
                    merged[key] = value
    return merged


def _inline_rules(bundle: dict[str, Any], inventory: Inventory) -> None:
    """Replace each rule's `file` or `conftest` path with the contents that `inventory` has."""
    loaded_rules = {
        (policy.name, rule.name): rule for policy in inventory.policies for rule in policy.rules
    }
    for policy in bundle.get("policies", []):
        for entry in policy.get("rules", []):
            rule = entry["planValidationOpa"]
            loaded_rule = loaded_rules[policy["name"], rule["name"]]
            rule_file = rule.pop("file", None)
            if rule_file:
                rule["rego"] = loaded_rule.rego
            if loaded_rule.conftest:
                rule["conftest"] = dict(loaded_rule.conftest)
