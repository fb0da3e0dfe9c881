"""The JSON Schema of inventory files, which `init` writes and `inventory schema` prints."""

import json
from typing import Final

from foretell.system.settings import read_settings

SCHEMA_FILE: Final = ".foretell.schema.json"
"""The name of the copy next to an inventory. It works offline, and covers installed plug-ins."""


def format_schema() -> str:
    """Return the schema in one line, so that it doesn't fill the diff of a pull request."""
    from foretell.engine.local import find_installed_agents  # slow to import
    from foretell.inventory.json_schema import make_inventory_schema

    agents = find_installed_agents(read_settings())
    return json.dumps(make_inventory_schema(agents), separators=(",", ":"))
