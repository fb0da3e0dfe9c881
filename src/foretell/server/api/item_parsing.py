"""Parse a request's body as a whole inventory, or as one item of it, such as an environment.

Requests go through the parser of inventory files, so that both get the same checks. A single item
is first wrapped in an inventory of its own:

    PUT …/environments/prod  {"metadata": {}}
    is parsed as             {"environments": [{"name": "prod", "metadata": {}}]}

An item's *ref* is its slug, identifier or name.
"""

import json
import re
from typing import Any

from foretell.errors import InvalidRequest, Problem
from foretell.inventory.changes import index_items
from foretell.inventory.identity import parse_uuid
from foretell.inventory.load import LoadedInventory, parse_untrusted_inventory
from foretell.model.inputs.inventory import InventoryItem, InventoryKind
from foretell.server.api.requests import make_validation_error
from foretell.server.api.services import Services

_INVENTORY_KEYS = {
    InventoryKind.DEPLOYMENT: "deployments",
    InventoryKind.ENVIRONMENT: "environments",
    InventoryKind.RESOURCE: "resources",
    InventoryKind.AGENT: "jobAgents",
    InventoryKind.POLICY: "policies",
}
_REF_KEYS = {InventoryKind.DEPLOYMENT: "slug", InventoryKind.RESOURCE: "identifier"}
"""The key of an item's ref, if that isn't `name`."""
# The inventory parser takes files, so it gets two made-up ones: the request's body, and a file that
# names the workspace from the URL.
_UNSAFE_IN_YAML = re.compile("[\x7f-\x9f\ud800-\udfff\ufffe\uffff]")
"""Characters that are valid in JSON, but must be escaped in YAML."""


async def parse_item_body(
    services: Services,
    workspace_slug: str,
    kind: InventoryKind,
    url_ref: str,
    *,
    body: dict[str, Any],
) -> InventoryItem:
    """Return the item in `body`, with the name from the URL, unless the URL has an id.

    Raises InvalidRequest. Its field paths are relative to the body.
    """
    if parse_uuid(url_ref):
        _, item = await _parse_item_fields(services, workspace_slug, kind, body)
        return item

    ref_key = _REF_KEYS.get(kind, "name")
    fields = {ref_key: url_ref, **body}
    ref, item = await _parse_item_fields(services, workspace_slug, kind, fields)
    if ref != url_ref:
        message = f"{ref!r} differs from {url_ref!r} in the URL; to rename, use the UUID"
        raise make_validation_error([Problem("body", ref_key, message)])
    return item


async def _parse_item_fields(
    services: Services, workspace_slug: str, kind: InventoryKind, fields: dict[str, Any]
) -> tuple[str, InventoryItem]:
    """Parse `fields` as the only item of an inventory file. Return the item's ref and the item."""
    key = _INVENTORY_KEYS[kind]
    json_text = json.dumps({key: [fields]}, ensure_ascii=False)
    yaml_text = _UNSAFE_IN_YAML.sub(lambda match: f"\\u{ord(match[0]):04x}", json_text)
    try:
        loaded = await parse_inventory_body(services, workspace_slug, yaml_text)
    except InvalidRequest as error:
        raise _convert_to_item_error(error, f"{key}[0]") from error

    [(ref, item)] = index_items(loaded.inventory, kind).items()
    return ref, item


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


async def parse_inventory_body(
    services: Services, workspace_slug: str, text: str
) -> LoadedInventory:
    """Parse the inventory in `text`. Raises InvalidRequest if it names another workspace."""
    # Add a file with the URL's workspace. If the body names another workspace, the parser rejects
    # the two files as inconsistent.
    files = {"the URL": f"workspace: {json.dumps(workspace_slug)}\n", "body": text}
    return await parse_untrusted_inventory(files, services.agents, services.isolation)
