"""Load inventory files. Every problem is reported with its file, line and field.

Start reading at `read.py`, which runs these steps:

1. `files.py` finds the YAML files, and `source_file.py` parses each one.
2. `schema_errors.py` validates them against `schema.py`, and collects their items in a
   `ParsedInventory` (`parsed.py`).
3. `errors.py` rejects what a schema can't, such as duplicate names and invalid selectors.
4. `build.py` converts the items to an `Inventory`, with the Rego that `rule_files.py` reads.
5. If the caller passes the installed agents, `check.py` selects the targets and warns about
   probable mistakes, and `agent_checks.py` lets each agent check its config.
"""

from foretell.inventory.load.agent_checks import InstalledAgents, SupportsConfigCheck
from foretell.inventory.load.check import DeploymentTargets
from foretell.inventory.load.files import find_inventory_files, has_inventory
from foretell.inventory.load.read import (
    DiscoveredItems,
    LoadedInventory,
    load_inventory,
    parse_inventory,
    parse_untrusted_inventory,
    with_discovered_items,
)

__all__ = [
    "DeploymentTargets",
    "DiscoveredItems",
    "InstalledAgents",
    "LoadedInventory",
    "SupportsConfigCheck",
    "find_inventory_files",
    "has_inventory",
    "load_inventory",
    "parse_inventory",
    "parse_untrusted_inventory",
    "with_discovered_items",
]
