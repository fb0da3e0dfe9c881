"""The temporary Application: its name, its content, and how it is deleted.

It has only those fields of the original that affect rendering. A finalizer would delete the
original's objects, an owner reference would let an ApplicationSet prune it, and automated sync
would deploy it.
"""

import asyncio
import hashlib
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any, Self

import structlog
from prometheus_client import Gauge

from foretell.agents.argocd.client import Application, ArgoCD
from foretell.agents.argocd.config import API_VERSION, DesiredApplication, JsonMap
from foretell.domain.errors import ForetellError, InvalidRequest
from foretell.domain.plan import InvocationId
from foretell.domain.result import Leftovers
from foretell.formats.argo_inventory.application import PLAN_LABEL, replace_sources

CREATED_AT = "ctrlplane.dev/plan-created-at"
ORIGINAL = "ctrlplane.dev/plan-original"
INVOCATION = "ctrlplane.dev/plan-invocation"
SKIP_RECONCILE = "argocd.argoproj.io/skip-reconcile"
"""Since Argo CD 2.7: the controller doesn't compare the Application with live objects, so it warns
nobody about resources that two Applications share. The server still renders it."""
CURRENT, PROPOSED, REPEATED = PURPOSES = "current", "proposed", "again"
"""The purposes for which a target may need a temporary Application."""
_RENDERED_FIELDS = ("destination", "ignoreDifferences", "project", "source", "sources")

MAX_NAME_LENGTH = 53
"""Helm's limit for a release name. A source without a known type gets the Application's name."""
_HASH_DIGITS = 8

TRACKING_ID = "argocd.argoproj.io/tracking-id"
MAX_LABEL_LENGTH = 63
_TRAILING_SEPARATORS = re.compile(r"[^A-Za-z0-9]+\Z")
_TRUNCATED_DIGITS = 6
"""A temporary name is still recognized if a chart's `trunc` removes this many of its digits."""

LEFTOVERS = Gauge(
    "foretell_argocd_leftovers", "Temporary Applications that could not be deleted", ["server"]
)
_SELECTOR = f"{PLAN_LABEL}=true"
_DELETE_TIMEOUT = timedelta(seconds=20)
_log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class TemporaryApplication:
    """An Application that exists only while it is rendered, in place of `original`."""

    name: str
    original: str
    project: str
    namespace: str
    invocation_id: InvocationId
    document: JsonMap = field(repr=False)

    def rename_for_repeat(self) -> Self:
        """Return the same Application under another name, which the server hasn't cached."""
        name = make_temporary_name(self.original, self.invocation_id, REPEATED)
        metadata = {**self.document["metadata"], "name": name}
        return replace(self, name=name, document={**self.document, "metadata": metadata})


def make_temporary_name(original: str, invocation_id: InvocationId, purpose: str) -> str:
    """Return `<original>-plan-<8 hex digits>`, shortened to the limit. Retries reuse it."""
    parts = f"{invocation_id}\0{original}\0{purpose}".encode()
    suffix = f"-plan-{hashlib.sha256(parts).hexdigest()[:_HASH_DIGITS]}"
    return original[: MAX_NAME_LENGTH - len(suffix)].rstrip("-.") + suffix


def make_temporary_application(
    name: str,
    original: DesiredApplication,
    *,
    sources: Sequence[JsonMap],
    project: str,
    invocation_id: InvocationId,
    created_at: datetime,
) -> TemporaryApplication:
    """Return an Application that never syncs, and whose deletion deletes nothing else."""
    metadata: JsonMap = {
        "name": name,
        "labels": {PLAN_LABEL: "true"},
        "annotations": {
            CREATED_AT: created_at.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            ORIGINAL: original.name,
            INVOCATION: invocation_id,
            SKIP_RECONCILE: "true",
        },
    }
    if original.namespace:
        metadata["namespace"] = original.namespace
    document = {
        "apiVersion": API_VERSION,
        "kind": "Application",
        "metadata": metadata,
        "spec": {**select_rendered_spec(original.spec, sources), "project": project},
    }
    return TemporaryApplication(
        name, original.name, project, original.namespace, invocation_id, document
    )


def select_rendered_spec(spec: JsonMap, sources: Sequence[JsonMap]) -> JsonMap:
    """Return the fields of `spec` that affect rendering, with `sources` as its sources."""
    changed = replace_sources(spec, sources)
    return {key: changed[key] for key in _RENDERED_FIELDS if key in changed}


async def delete(client: ArgoCD, name: str, project: str, namespace: str) -> None:
    """Delete a temporary Application. If that fails, log it: the sweep tries again."""
    try:
        async with asyncio.timeout(_DELETE_TIMEOUT.total_seconds()):
            await client.delete(name, project=project, namespace=namespace)
    except (ForetellError, TimeoutError) as error:
        _log.warning("argocd.not_deleted", application=name, error=str(error) or "timeout")


async def sweep_server(
    client: ArgoCD,
    address: str,
    *,
    older_than: timedelta,
    live: frozenset[InvocationId],
    now: datetime,
) -> Leftovers:
    """Delete the temporary Applications of dead invocations that are older than `older_than`.

    If a finalizer blocks a deletion, the next sweep tries again.
    """
    dead = [
        application
        for application in await client.list_applications(selector=_SELECTOR)
        if _is_orphaned(application, older_than, live, now)
    ]
    for application in dead:
        namespace = application.metadata.namespace
        await delete(client, application.name, application.project, namespace)
    remaining = await client.list_applications(selector=_SELECTOR) if dead else []
    stuck = _get_names(remaining) & _get_names(dead)
    LEFTOVERS.labels(server=address).set(len(stuck))
    if dead:
        _log.info("argocd.swept", server=address, removed=len(dead) - len(stuck))
    for name in sorted(stuck):
        _log.warning("argocd.leftover", server=address, application=name)
    return Leftovers(len(dead) - len(stuck), tuple(sorted(stuck)))


def _is_orphaned(
    application: Application, older_than: timedelta, live: frozenset[InvocationId], now: datetime
) -> bool:
    """Return whether a finished invocation left this Application behind.

    Checks the label again, in case the server ignores the selector.
    """
    metadata = application.metadata
    age = _compute_age(application, now)
    return (
        metadata.labels.get(PLAN_LABEL) == "true"
        and metadata.annotations.get(INVOCATION, "") not in live
        and age is not None
        and age > older_than
    )


def _compute_age(application: Application, now: datetime) -> timedelta | None:
    """Return the age from our annotation or the server's timestamp, or None if both are missing."""
    metadata = application.metadata
    try:
        created_at = datetime.fromisoformat(metadata.annotations.get(CREATED_AT, ""))
    except ValueError:
        timestamp = metadata.creation_timestamp
        return None if timestamp is None else now - timestamp
    return now - (created_at if created_at.tzinfo else created_at.replace(tzinfo=UTC))


def _get_names(applications: Iterable[Application]) -> set[str]:
    return {application.name for application in applications}


@dataclass(frozen=True, slots=True)
class _Renames:
    """New values for tracking annotations and labels. Label values are shortened to the limit."""

    annotations: Mapping[str, str]
    labels: Mapping[str, str]

    @classmethod
    def make(cls, temporary: str, original: str, namespace: str) -> Self:
        """Map the temporary name to the original, with and without the `<namespace>_` prefix."""
        names = {temporary: original, f"{namespace}_{temporary}": f"{namespace}_{original}"}
        return cls(
            names, {_make_label_value(old): _make_label_value(new) for old, new in names.items()}
        )


def _make_label_value(name: str) -> str:
    return _TRAILING_SEPARATORS.sub("", name[:MAX_LABEL_LENGTH])


def restore_tracking(
    manifests: Sequence[str], temporary: str, original: str, namespace: str
) -> tuple[list[str], list[str]]:
    """Put the original's name into Argo CD's tracking labels and annotations.

    Return the manifests, and the titles of objects that contain the temporary name elsewhere. Those
    occurrences don't come from Argo CD, so they can't be replaced safely.
    """
    texts, objects_with_temporary_name = [], []
    renames = _Renames.make(temporary, original, namespace)
    recognizable = temporary[:-_TRUNCATED_DIGITS]
    for manifest in manifests:
        if not any(name in manifest for name in (recognizable, *renames.labels)):
            texts.append(manifest)
            continue
        value = _rename_tracking(_parse_manifest(manifest), renames)
        texts.append(json.dumps(value))
        if recognizable in texts[-1]:
            objects_with_temporary_name.append(_make_title(value))
    return texts, objects_with_temporary_name


def _parse_manifest(manifest: str) -> JsonMap:
    try:
        value = json.loads(manifest)
    except ValueError as error:
        raise InvalidRequest(f"Argo CD rendered invalid JSON: {error}") from None
    if not isinstance(value, dict):
        raise InvalidRequest("Argo CD rendered something that is not an object")
    return value


def _rename_tracking(value: JsonMap, renames: _Renames) -> JsonMap:
    """Update the tracking labels and annotations of an object and its pod template."""
    changed = {**value, "metadata": _rename_in_metadata(value.get("metadata"), renames)}
    match value:
        case {"spec": {"template": {"metadata": dict(metadata)} as template} as spec}:
            pod = {**template, "metadata": _rename_in_metadata(metadata, renames)}
            changed["spec"] = {**spec, "template": pod}
        case _:
            pass
    return changed


def _rename_in_metadata(metadata: Any, renames: _Renames) -> Any:
    if not isinstance(metadata, dict):
        return metadata
    changed = dict(metadata)
    if isinstance(labels := metadata.get("labels"), dict):
        changed["labels"] = {
            key: renames.labels.get(value, value) if isinstance(value, str) else value
            for key, value in labels.items()
        }
    match metadata:
        case {"annotations": {"argocd.argoproj.io/tracking-id": str(tracking_id)} as annotations}:
            owner, colon, object_id = tracking_id.partition(":")
            renamed = renames.annotations.get(owner, owner) + colon + object_id
            changed["annotations"] = {**annotations, TRACKING_ID: renamed}
        case _:
            pass
    return changed


def _make_title(value: JsonMap) -> str:
    metadata = value.get("metadata")
    name = metadata.get("name", "") if isinstance(metadata, dict) else ""
    return f"{value.get('kind', 'object')}/{name}"
