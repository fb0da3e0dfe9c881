"""Describe the records that an edit of the inventory has restored, and how to delete them."""

import re
from collections.abc import Iterable

from foretell.inventory.identity import parse_uuid
from foretell.server.api.documents import RestoredRecordDocument
from foretell.server.store.inventory import Workspace
from foretell.server.store.removed_records import RestoredRecord

_PLAIN_NAME = re.compile(r"\w[\w.-]*", re.ASCII)


def describe_restored(
    workspace: Workspace, records: Iterable[RestoredRecord]
) -> tuple[RestoredRecordDocument, ...]:
    """Return the records for a response."""
    return tuple(
        RestoredRecordDocument(
            deployment=record.deployment,
            environment=record.environment,
            resource=record.resource,
            tag=record.tag,
            recorded_at=record.recorded_at,
            delete_path=_make_path(workspace, record),
        )
        for record in records
    )


def _make_path(workspace: Workspace, record: RestoredRecord) -> str | None:
    if record.environment_id is None or record.resource_id is None:
        return None

    environment = _choose_segment(record.environment, record.environment_id)
    resource = _choose_segment(record.resource, record.resource_id)
    deployment = f"/v1/workspaces/{workspace.slug}/deployments/{record.deployment}"
    return f"{deployment}/targets/{environment}/{resource}/current"


def _choose_segment(name: str, id: str) -> str:
    """Return an item's name if it's safe in a URL's path, and otherwise its id.

    Escaping isn't enough: routes are matched after decoding, and clients resolve `..`.

    >>> [_choose_segment(name, "ID") for name in ("eu-1", "eu/1", "..")]
    ['eu-1', 'ID', 'ID']
    """
    return name if _PLAIN_NAME.fullmatch(name) and not parse_uuid(name) else id
