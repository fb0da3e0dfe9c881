"""Routes for a workspace's inventory and its single items.

The inventory's items are deployments, environments, resources, job agents and policies.
`api/items.py` validates and saves them.

The routes for single items are the same for each kind, so `_add_item_routes` generates them.
"""

import json
from typing import Annotated, Any

import msgspec
from fastapi import APIRouter, HTTPException, Path, Query, Request, Response

from foretell.inventory.changes import index_items
from foretell.inventory.load.schema import InventoryModel
from foretell.model.inputs.inventory import InventoryKind
from foretell.report.document.encoding import encode
from foretell.server.api.documents import InventoryChangesDocument, ItemDocument
from foretell.server.api.item_documents import make_item_document
from foretell.server.api.items import (
    MODELS,
    SINGULAR_NAMES,
    ItemLookup,
    edit_inventory,
    remove_items,
    save_inventory,
    save_item,
)
from foretell.server.api.openapi import (
    READ_ERRORS,
    WRITE_ERRORS,
    describe_body,
    describe_problems,
    describe_success,
)
from foretell.server.api.requests import decode_text, read_body, read_json_object, read_media_type
from foretell.server.api.responses import make_json_response
from foretell.server.api.restored_records import describe_restored
from foretell.server.api.services import get_services
from foretell.server.auth.dependencies import Admin, Viewer

router = APIRouter(prefix="/v1/workspaces")

_YAML_TYPES = ("application/yaml", "application/x-yaml", "text/yaml", "text/x-yaml")
_INVENTORY_MEDIA_TYPES = {
    "",  # no Content-Type header
    "application/json",
    "application/x-www-form-urlencoded",  # sent by `curl --data-binary @file`
    "text/plain",
    *_YAML_TYPES,
}

ItemRef = Annotated[
    str, Path(alias="itemId", description="A UUID, or the slug, identifier or name.")
]


@router.put(
    "/{workspaceId}/inventory",
    operation_id="putInventory",
    summary="Replace the whole inventory",
    responses={
        200: describe_success(InventoryChangesDocument, "The changes, or those of a dry run."),
        **describe_problems(*WRITE_ERRORS),
    },
    openapi_extra=describe_body(InventoryModel, media=("application/yaml", "application/json")),
    tags=["inventory"],
)
async def put_inventory(
    request: Request,
    access: Admin,
    dry_run: Annotated[bool, Query(alias="dryRun", description="Change nothing.")] = False,
) -> Response:
    """Items that aren't in the body are deleted with their plans. All others keep their ids.

    The records of a deleted item are kept for 30 days, and restored if its name comes back.

    Rules must be in the body as text (`rego`). An empty inventory returns 422: use DELETE instead.
    """
    media_type = read_media_type(request)
    if media_type not in _INVENTORY_MEDIA_TYPES:
        raise HTTPException(415, f"expected the content type application/yaml, found {media_type}")
    text = decode_text(await read_body(request))
    saved = await save_inventory(get_services(request), access, text, dry_run=dry_run)
    document = InventoryChangesDocument(
        dry_run=dry_run,
        changes=tuple(saved.changes),
        warnings=tuple(saved.warnings),
        restored_records=describe_restored(access.workspace, saved.restored) or msgspec.UNSET,
    )
    return make_json_response(encode(document))


@router.delete(
    "/{workspaceId}/inventory",
    operation_id="deleteInventory",
    summary="Delete the whole inventory",
    status_code=204,
    response_class=Response,
    responses=describe_problems(*READ_ERRORS),
    tags=["inventory"],
)
async def delete_inventory(request: Request, access: Admin) -> Response:
    """Deletes all items of the workspace and all plans. The workspace remains."""
    services = get_services(request)
    async with edit_inventory(services, access) as (tx, inventory):
        for kind in InventoryKind:
            items = list(index_items(inventory, kind).values())
            await remove_items(tx, access.workspace, kind, items, now=services.clock.now())
    return Response(status_code=204)


def _add_item_routes(kind: InventoryKind) -> None:
    """Add the routes that get, put and delete an item of this kind."""
    # Names and identifiers can contain slashes, unlike slugs.
    parameter = "{itemId}" if kind is InventoryKind.DEPLOYMENT else "{itemId:path}"
    path = f"/{{workspaceId}}/{kind}/{parameter}"

    name = SINGULAR_NAMES[kind]
    pascal_name = name.title().replace(" ", "")
    article = "an" if name[0] in "aeiou" else "a"
    ok = describe_success(ItemDocument, "The item.")
    created = describe_success(ItemDocument, "The new item.")

    # Only admins can read job agents, because their config says where secrets are stored.
    Reader: Any = Admin if kind is InventoryKind.AGENT else Viewer

    @router.get(
        path,
        operation_id=f"get{pascal_name}",
        summary=f"Get {article} {name}",
        responses={200: ok, **describe_problems(*READ_ERRORS)},
        tags=["inventory"],
    )
    async def get_item(request: Request, ref: ItemRef, access: Reader) -> Response:
        async with get_services(request).store.begin() as tx:
            item = ItemLookup(kind, ref).get(await tx.get_inventory(access.workspace.id))
        return make_json_response(encode(make_item_document(item)))

    @router.put(
        path,
        operation_id=f"put{pascal_name}",
        summary=f"Add or replace {article} {name}",
        responses={200: ok, 201: created, **describe_problems(*WRITE_ERRORS)},
        openapi_extra=describe_body(MODELS[kind]),
        tags=["inventory"],
    )
    async def put_item(request: Request, ref: ItemRef, access: Admin) -> Response:
        body = await read_json_object(request)
        # A client can send a response back, but inventory files have neither of these keys.
        body.pop("id", None)
        body.pop("restoredRecords", None)
        lookup = ItemLookup(kind, ref)
        saved = await save_item(get_services(request), access, lookup, body)

        document = make_item_document(saved.item)
        if saved.restored:
            document["restoredRecords"] = describe_restored(access.workspace, saved.restored)
        response = make_json_response(encode(document), 201 if saved.is_new else 200)
        if saved.warnings:  # in the form that Kubernetes uses
            response.headers["Warning"] = f"299 - {json.dumps(str(saved.warnings[0]))}"
        return response

    @router.delete(
        path,
        operation_id=f"delete{pascal_name}",
        summary=f"Delete {article} {name}",
        status_code=204,
        response_class=Response,
        responses=describe_problems(*READ_ERRORS),
        tags=["inventory"],
    )
    async def delete_item(request: Request, ref: ItemRef, access: Admin) -> Response:
        services = get_services(request)
        async with edit_inventory(services, access) as (tx, inventory):
            item = ItemLookup(kind, ref).get(inventory)
            await remove_items(tx, access.workspace, kind, [item], now=services.clock.now())
        return Response(status_code=204)


for _kind in InventoryKind:
    _add_item_routes(_kind)
