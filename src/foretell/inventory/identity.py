"""Ids of parsed inventory items. They are derived from names, so a file always gives the same ids.

A server stores its workspaces and items under random ids, because they can be renamed.
"""

from uuid import UUID, uuid5

from foretell.model.plan import WorkspaceId

_NAMESPACE = UUID("5b2f6d5e-0f5c-5c0e-9a55-3c1f0d1b7a41")


def make_item_id(workspace: str, kind: str, ref: str) -> str:
    """Return the id of an item. `kind` is a value of `InventoryKind`."""
    return str(uuid5(_NAMESPACE, f"{workspace}/{kind}/{ref}"))


def make_workspace_id(slug: str) -> WorkspaceId:
    """Return the id of the workspace with this slug."""
    return WorkspaceId(str(uuid5(_NAMESPACE, slug)))


def parse_uuid(ref: str) -> str | None:
    """Return `ref` in canonical form if it is a UUID, otherwise None."""
    try:
        return str(UUID(ref))
    except ValueError:
        return None
