"""The temporary Application: its name, its content, and how it is deleted.

It copies only the fields of the original Application that affect rendering. Other fields are
dangerous: a finalizer would delete the original's objects along with the copy, an owner reference
would let an ApplicationSet prune the copy, and automated sync would deploy it.
"""

import asyncio
import hashlib
import json
import re
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any, Self

from prometheus_client import Gauge

from foretell.errors import ForetellError, InvalidRequest
from foretell.kubernetes.argocd.application import PLAN_LABEL
from foretell.kubernetes.argocd.server.client import ArgoCD
from foretell.kubernetes.argocd.server.models import Application
from foretell.kubernetes.argocd.server.template import API_VERSION, DesiredApplication, JsonMap
from foretell.kubernetes.argocd.spec import ApplicationSource, ApplicationSpec
from foretell.model.invocation import Leftovers
from foretell.model.plan import InvocationId
from foretell.system.quiet import get_log

CREATED_AT_ANNOTATION = "ctrlplane.dev/plan-created-at"
ORIGINAL_ANNOTATION = "ctrlplane.dev/plan-original"
INVOCATION_ANNOTATION = "ctrlplane.dev/plan-invocation"
SKIP_RECONCILE_ANNOTATION = "argocd.argoproj.io/skip-reconcile"
"""Makes the controller of Argo CD 2.7 and newer skip the temporary Application, which the server
still renders. Otherwise, the controller would warn that two Applications share the same objects."""
CURRENT = "current"
PROPOSED = "proposed"
SECOND_RENDER = "again"
MERGE_BASE = "base"
RENDER_NAMES = (CURRENT, PROPOSED, SECOND_RENDER, MERGE_BASE)
"""The renders of a target. Each may need its own temporary Application."""
_RENDER_INPUT_FIELDS = ("destination", "ignoreDifferences", "project", "source", "sources")

MAX_NAME_LENGTH = 53
"""Helm's limit for a release name. If a source isn't known to be a chart, it gets no `releaseName`,
so Argo CD may use the temporary Application's name as the release name."""
_HASH_DIGITS = 8

TRACKING_ID = "argocd.argoproj.io/tracking-id"
MAX_LABEL_LENGTH = 63
_TRAILING_SEPARATORS = re.compile(r"[^A-Za-z0-9]+\Z")
_MAX_TRUNCATED_DIGITS = 6
"""A temporary name is still recognized if a chart's `trunc` removes this many of its digits."""

LEFTOVERS = Gauge(
    "foretell_argocd_leftovers", "Temporary Applications that could not be deleted", ["server"]
)
_SELECTOR = f"{PLAN_LABEL}=true"
_DELETE_TIMEOUT = timedelta(seconds=20)


@dataclass(frozen=True, slots=True)
class TemporaryApplication:
    """An Application that exists only while it is rendered, in place of `original_name`."""

    name: str
    original_name: str
    project: str
    namespace: str
    invocation_id: InvocationId
    document: JsonMap = field(repr=False)

    def rename_to_bypass_cache(self) -> Self:
        """Return the same Application under another name, which the server hasn't cached."""
        name = make_temporary_name(self.original_name, self.invocation_id, SECOND_RENDER)
        metadata = {**self.document["metadata"], "name": name}
        return replace(self, name=name, document={**self.document, "metadata": metadata})


def make_temporary_name(original_name: str, invocation_id: InvocationId, render_name: str) -> str:
    """Return `<original>-plan-<8 hex digits>`, within MAX_NAME_LENGTH. Stable across retries."""
    parts = f"{invocation_id}\0{original_name}\0{render_name}".encode()
    suffix = f"-plan-{hashlib.sha256(parts).hexdigest()[:_HASH_DIGITS]}"
    return original_name[: MAX_NAME_LENGTH - len(suffix)].rstrip("-.") + suffix


def make_temporary_application(
    name: str,
    application: DesiredApplication,
    *,
    sources: Sequence[ApplicationSource],
    project: str,
    invocation_id: InvocationId,
    created_at: datetime,
) -> TemporaryApplication:
    """Return an Application that never syncs. Deleting it doesn't delete any other object."""
    metadata: JsonMap = {
        "name": name,
        "labels": {PLAN_LABEL: "true"},
        "annotations": {
            CREATED_AT_ANNOTATION: created_at.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            ORIGINAL_ANNOTATION: application.name,
            INVOCATION_ANNOTATION: invocation_id,
            SKIP_RECONCILE_ANNOTATION: "true",
        },
    }
    if application.namespace:
        metadata["namespace"] = application.namespace
    document = {
        "apiVersion": API_VERSION,
        "kind": "Application",
        "metadata": metadata,
        "spec": {**select_render_inputs(application.spec, sources).fields, "project": project},
    }
    return TemporaryApplication(
        name, application.name, project, application.namespace, invocation_id, document
    )


def select_render_inputs(
    spec: ApplicationSpec, sources: Sequence[ApplicationSource]
) -> ApplicationSpec:
    """Return the fields of `spec` that affect rendering, with `sources` as its sources."""
    updated = spec.with_sources(sources).fields
    return ApplicationSpec({key: updated[key] for key in _RENDER_INPUT_FIELDS if key in updated})


async def delete_temporary_app(client: ArgoCD, name: str, project: str, namespace: str) -> None:
    """Delete a temporary Application. If that fails, log it: the sweep tries again."""
    try:
        async with asyncio.timeout(_DELETE_TIMEOUT.total_seconds()):
            await client.delete_application(name, project=project, namespace=namespace)
    except (ForetellError, TimeoutError) as error:
        get_log().warning("argocd.not_deleted", application=name, error=str(error) or "timeout")


async def sweep_server(
    client: ArgoCD,
    url: str,
    *,
    older_than: timedelta,
    running_ids: frozenset[InvocationId],
    now: datetime,
) -> Leftovers:
    """Delete the temporary Applications that are older than `older_than`.

    Keeps Applications that belong to a running invocation. If a finalizer blocks a deletion, the
    next sweep tries again.
    """
    orphans = [
        application
        for application in await client.list_applications(selector=_SELECTOR)
        if _is_orphaned(application, older_than, running_ids, now)
    ]
    for application in orphans:
        namespace = application.metadata.namespace
        await delete_temporary_app(client, application.name, application.spec.project, namespace)
    still_listed = await client.list_applications(selector=_SELECTOR) if orphans else []
    stuck = _get_names(still_listed) & _get_names(orphans)
    LEFTOVERS.labels(server=url).set(len(stuck))
    if orphans:
        get_log().info("argocd.swept", server=url, removed=len(orphans) - len(stuck))
    for name in sorted(stuck):
        get_log().warning("argocd.leftover", server=url, application=name)
    return Leftovers(len(orphans) - len(stuck), tuple(sorted(stuck)))


def _is_orphaned(
    application: Application,
    older_than: timedelta,
    running_ids: Set[InvocationId],
    now: datetime,
) -> bool:
    """Return whether a finished invocation left this Application behind.

    The caller lists Applications by `PLAN_LABEL`. The label is checked here too, in case the server
    ignores the label selector.
    """
    metadata = application.metadata
    age = _compute_age(application, now)
    return (
        metadata.labels.get(PLAN_LABEL) == "true"
        and metadata.annotations.get(INVOCATION_ANNOTATION, "") not in running_ids
        and age is not None
        and age > older_than
    )


def _compute_age(application: Application, now: datetime) -> timedelta | None:
    """Return the age from our annotation or the server's timestamp, or None if both are missing."""
    metadata = application.metadata
    try:
        created_at = datetime.fromisoformat(metadata.annotations.get(CREATED_AT_ANNOTATION, ""))
    except ValueError:
        timestamp = metadata.creation_timestamp
        return None if timestamp is None else now - timestamp
    return now - (created_at if created_at.tzinfo else created_at.replace(tzinfo=UTC))


def _get_names(applications: Iterable[Application]) -> set[str]:
    return {application.name for application in applications}


@dataclass(frozen=True, slots=True)
class _Renames:
    """Maps a temporary Application's name to the original name, for Argo CD's tracking metadata.

    `annotations` has the full names. `labels` has the names truncated to the length limit of
    labels.
    """

    annotations: Mapping[str, str]
    labels: Mapping[str, str]

    @classmethod
    def make(cls, temporary_name: str, original_name: str, namespace: str) -> Self:
        """Map the temporary name to the original, with and without the `<namespace>_` prefix."""
        names = {
            temporary_name: original_name,
            f"{namespace}_{temporary_name}": f"{namespace}_{original_name}",
        }
        return cls(
            names, {_make_label_value(old): _make_label_value(new) for old, new in names.items()}
        )


def _make_label_value(name: str) -> str:
    """Truncate an Application's name as Argo CD does for its tracking label."""
    return _TRAILING_SEPARATORS.sub("", name[:MAX_LABEL_LENGTH])


def restore_tracking(
    manifests: Sequence[str], temporary_name: str, original_name: str, namespace: str
) -> tuple[list[str], list[str]]:
    """Replace the temporary Application's name with the original in Argo CD's tracking metadata.

    Return the manifests, and `KIND/NAME` of objects that contain the temporary name elsewhere.
    Those occurrences don't come from Argo CD, so they can't be replaced safely.
    """
    restored, objects_with_temporary_name = [], []
    renames = _Renames.make(temporary_name, original_name, namespace)
    # Search for a prefix, because charts may truncate the name.
    name_prefix = temporary_name[:-_MAX_TRUNCATED_DIGITS]
    for manifest in manifests:
        if not any(name in manifest for name in (name_prefix, *renames.labels)):
            restored.append(manifest)
            continue
        value = _rename_tracking(_parse_manifest(manifest), renames)
        restored.append(json.dumps(value))
        if name_prefix in restored[-1]:
            objects_with_temporary_name.append(_format_kind_and_name(value))
    return restored, objects_with_temporary_name


def _parse_manifest(manifest: str) -> JsonMap:
    try:
        value = json.loads(manifest)
    except ValueError as error:
        raise InvalidRequest(f"Argo CD rendered invalid JSON: {error}") from None
    if not isinstance(value, dict):
        raise InvalidRequest("Argo CD rendered a manifest that is not a JSON object")
    return value


def _rename_tracking(manifest: JsonMap, renames: _Renames) -> JsonMap:
    """Update the tracking labels and annotations of an object and its pod template."""
    updated = {**manifest, "metadata": _rename_in_metadata(manifest.get("metadata"), renames)}
    match manifest:
        case {"spec": {"template": {"metadata": dict(metadata)} as template} as spec}:
            pod = {**template, "metadata": _rename_in_metadata(metadata, renames)}
            updated["spec"] = {**spec, "template": pod}
        case _:
            pass
    return updated


def _rename_in_metadata(metadata: Any, renames: _Renames) -> Any:
    if not isinstance(metadata, dict):
        return metadata
    updated = dict(metadata)
    if isinstance(labels := metadata.get("labels"), dict):
        updated["labels"] = {
            key: renames.labels.get(value, value) if isinstance(value, str) else value
            for key, value in labels.items()
        }
    match metadata:
        case {"annotations": {"argocd.argoproj.io/tracking-id": str(tracking_id)} as annotations}:
            owner, colon, object_id = tracking_id.partition(":")
            renamed = renames.annotations.get(owner, owner) + colon + object_id
            updated["annotations"] = {**annotations, TRACKING_ID: renamed}
        case _:
            pass
    return updated


def _format_kind_and_name(manifest: JsonMap) -> str:
    metadata = manifest.get("metadata")
    name = metadata.get("name", "") if isinstance(metadata, dict) else ""
    return f"{manifest.get('kind', 'object')}/{name}"
