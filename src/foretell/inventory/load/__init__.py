"""Load inventory files. Every problem is reported with its file, line and field.

Start reading at `read.py`. It passes the files to `build.py`, which validates them against
`schema.py` and builds the model. `check.py` then looks for mistakes that span several items, such
as a reference to an agent that doesn't exist.
"""

from foretell.inventory.load.agent_checks import InstalledAgents, SupportsConfigCheck
from foretell.inventory.load.check import DeploymentTargets, make_policy_scope, matches_any_target
from foretell.inventory.load.read import (
    DiscoveredItems,
    LoadedInventory,
    add_items,
    find_inventory_files,
    has_inventory,
    load_inventory,
    parse_inventory,
    parse_untrusted_inventory,
)

__all__ = [
    "DeploymentTargets",
    "DiscoveredItems",
    "InstalledAgents",
    "LoadedInventory",
    "SupportsConfigCheck",
    "add_items",
    "find_inventory_files",
    "has_inventory",
    "load_inventory",
    "make_policy_scope",
    "matches_any_target",
    "parse_inventory",
    "parse_untrusted_inventory",
]
