"""The arguments that several `foretell policy` commands have, and their setup."""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from foretell.cli.shared.repository import add_discovered_items, list_default_files
from foretell.engine.agent.registry import has_plugin_agents
from foretell.inventory.load import load_inventory
from foretell.inventory.load.schema import DEFAULT_FILE
from foretell.model.inputs.inventory import Inventory
from foretell.policy.local_files import find_standalone_rules
from foretell.policy.opa import Opa
from foretell.system.settings import read_settings
from foretell.system.toolchain import Toolchain

TargetOption = Annotated[
    str,
    typer.Option(
        "--target", metavar="TARGET", help="Only this target: its id, or ENVIRONMENT/RESOURCE."
    ),
]

Files = Annotated[
    list[Path],
    typer.Argument(
        default_factory=list_default_files,
        show_default=DEFAULT_FILE,
        help="Rules (.rego) or inventory files, or directories of either.",
    ),
]


def make_opa() -> Opa:
    return Opa(Toolchain(read_settings()), has_plugins=has_plugin_agents())


def read_inventory(paths: Sequence[Path], *, discovers: bool = False) -> Inventory:
    """Read the inventory from the paths that aren't rules or directories of rules.

    Args:
        discovers: If the inventory lists no deployments, add those found in its repository.
    """
    inventory_paths = [path for path in paths if not find_standalone_rules(path)]
    if not inventory_paths:
        return Inventory()

    loaded = load_inventory(inventory_paths)
    if discovers:
        loaded = add_discovered_items(loaded, inventory_paths[0])
    return loaded.inventory
