"""Fetch the manifests of an Application from Argo CD.

A `ManifestQuery` names either a live Application, or a temporary copy that is created for the
render and deleted afterward. Each invocation makes its own queries, but equal queries share one
render through a cache.

The cache runs a render in a separate task, which can outlive a canceled caller. `ServerRenderer`
tracks these tasks, so that it can stop them without leaving temporary Applications behind.

Errors may quote an Application's secrets outside of a Helm command. The caller must mask those.
"""

import asyncio
import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from prometheus_client import Counter as Metric

from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest, NotFound
from foretell.kubernetes.agent.manifests import Manifests
from foretell.kubernetes.argocd.server.query import OWN_REVISIONS, ApplicationRef, ManifestQuery
from foretell.kubernetes.argocd.server.rest.client import ArgoCD
from foretell.kubernetes.argocd.server.rest.errors import CACHED_ERROR_MARKER, explain_forbidden
from foretell.kubernetes.argocd.server.rest.helm_command import mask_helm_parameters
from foretell.kubernetes.argocd.server.rest.models import Application, ManifestResponse
from foretell.kubernetes.argocd.server.rest.pool import ArgoCdServer
from foretell.kubernetes.argocd.server.sources import prefix_with_source
from foretell.kubernetes.argocd.server.target import ApplicationTarget
from foretell.kubernetes.argocd.server.temporary_application import (
    TEMPORARY_NAME_GLOB,
    RenderPurpose,
    TemporaryApplication,
    delete_temporary_app,
    make_temporary_name,
)
from foretell.kubernetes.argocd.server.tracking import restore_tracking
from foretell.kubernetes.argocd.spec import ApplicationSource
from foretell.model.digest import digest
from foretell.model.plan import InvocationId
from foretell.system.memory_cache import ContentCache

RENDERS = Metric("foretell_argocd_renders", "Render requests, by type of Application", ["of"])
_SEPARATOR = "\n---\n"

_COMMIT = re.compile(r"(?![0-9]{7,39}\Z)[0-9a-f]{7,64}")
"""A commit id. A number that is shorter than a full id may be a tag, such as `20240101`."""


@dataclass(frozen=True, slots=True)
class RenderedApplication(Manifests):
    """The manifests of an Application, as JSON documents separated by `---`.

    Attributes:
        error: Why Argo CD couldn't render the Application. If set, the text has at most the stubs
            from `make_deleted_object_stubs`.
        revision: The rendered commit, if Argo CD reported one.
        objects_with_temporary_name: `KIND/NAME` of each object that still contains the name of the
            temporary Application.
    """

    error: str = ""
    revision: str = ""
    objects_with_temporary_name: tuple[str, ...] = ()

    @property
    def manifests(self) -> list[str]:
        """Return each object as JSON text."""
        return list(filter(None, self.text.split(_SEPARATOR)))


@dataclass(slots=True)
class _TemporaryRenders:
    """An invocation's running renders of temporary Applications."""

    count: int = 0
    is_canceled: bool = False


class ServerRenderer:
    """Renders each query once, and deletes every temporary Application that it creates."""

    def __init__(self, cache: ContentCache) -> None:
        self._cache = cache
        self._running_tasks: set[asyncio.Task[Any]] = set()
        self._temporary_renders: dict[InvocationId, _TemporaryRenders] = {}

    async def render(self, server: ArgoCdServer, query: ManifestQuery) -> RenderedApplication:
        """Return the manifests.

        The render of a temporary Application continues if the caller is canceled. Otherwise, the
        server could create the Application after its deletion.
        """
        render = self._cache.get_or_create(query.key, partial(self._render, server.client, query))
        is_temporary = isinstance(query.application, TemporaryApplication)
        return await (asyncio.shield(render) if is_temporary else render)

    async def detect_type(
        self, target: ApplicationTarget, source: ApplicationSource, index: int
    ) -> str:
        """Return the type that the server detects for a source of the target, at its revision."""
        application = target.desired
        request = target.request
        project = target.side.config.get_temporary_project(application.spec.project)
        sources = application.pinned_sources
        key = digest("argocd-type", target.server.url, request.plan_id, project, source.fields)

        async def detect() -> str:
            # The name must not exist, not even as the leftover of an earlier attempt.
            unused_id = InvocationId(f"{request.invocation_id} type")
            name = make_temporary_name(application.name, unused_id, RenderPurpose.PROPOSED)
            permission = (
                f"get repositories, and create applications {project}/{TEMPORARY_NAME_GLOB}"
            )
            with self._track_task(), explain_forbidden(permission):
                return await target.server.client.detect_source_type(
                    source, name=name, project=project, index=index
                )

        try:
            return await self._cache.get_or_create(key, detect)
        except InvalidRequest as error:
            raise InvalidRequest(prefix_with_source(error.message, sources)) from error

    def cancel(self, invocation_id: InvocationId) -> None:
        """Cancel this invocation's renders that are still creating their temporary Application.

        A canceled render deletes its Application and doesn't request the manifests. Renders that
        have already requested them continue. Another invocation may restart a canceled render.
        """
        if invocation_id in self._temporary_renders:
            self._temporary_renders[invocation_id].is_canceled = True

    async def close(self) -> None:
        """Cancel all renders, and wait until their Applications are deleted."""
        while running := list(self._running_tasks):
            for task in running:
                task.cancel()
            await asyncio.gather(*running, return_exceptions=True)

    async def _render(self, client: ArgoCD, query: ManifestQuery) -> RenderedApplication:
        application = query.application
        with self._track_task():
            if isinstance(application, TemporaryApplication):
                with self._allow_cancel(application.invocation_id):
                    return await self._render_temporary(client, application, query)

            RENDERS.labels(of="original").inc()
            response = await _render_and_verify(client, query)
            text = _SEPARATOR.join(response.manifests)
            return RenderedApplication(text, namespace=query.namespace, revision=response.revision)

    async def _render_temporary(
        self, client: ArgoCD, application: TemporaryApplication, query: ManifestQuery
    ) -> RenderedApplication:
        name = application.name
        project = application.project
        namespace = application.namespace
        permission = f"create, update and delete applications {project}/{TEMPORARY_NAME_GLOB}"
        try:
            with explain_forbidden(permission):
                await client.create_application(application.document)
            if self._temporary_renders[application.invocation_id].is_canceled:
                raise AgentUnavailable(f"the render of {application.original_name} was canceled")
            RENDERS.labels(of="temporary").inc()
            response = await _render_and_verify(client, query)
        except NotFound as error:
            # `abandon` or a sweep deleted the Application before it was rendered.
            raise AgentUnavailable(f"the temporary Application {name} was deleted") from error
        finally:
            await delete_temporary_app(client, name, project, namespace)

        restored = restore_tracking(response.manifests, name, application.original_name, namespace)
        return RenderedApplication(
            _SEPARATOR.join(restored.manifests),
            namespace=query.namespace,
            revision=response.revision,
            objects_with_temporary_name=tuple(restored.objects_with_temporary_name),
        )

    @contextmanager
    def _track_task(self) -> Iterator[None]:
        """Let `close` cancel the current task and wait for it."""
        task = asyncio.current_task()
        assert task is not None, "called in a task"
        self._running_tasks.add(task)
        try:
            yield
        finally:
            self._running_tasks.discard(task)

    @contextmanager
    def _allow_cancel(self, invocation_id: InvocationId) -> Iterator[None]:
        """Let `cancel` mark the invocation as canceled, until its last running render ends."""
        renders = self._temporary_renders.setdefault(invocation_id, _TemporaryRenders())
        renders.count += 1
        try:
            yield
        finally:
            renders.count -= 1
            if renders.count == 0:
                del self._temporary_renders[invocation_id]


def make_deleted_object_stubs(live_app: Application, proposed: RenderedApplication | None) -> str:
    """Return a stub (kind and name) for each object in the live status that `proposed` lacks.

    If Argo CD can't render the live Application, the stubs take the place of its manifests, so
    that the diff still shows the deletions.
    """
    proposed_objects = set()
    if proposed is not None:
        for manifest in map(json.loads, proposed.manifests):
            metadata = manifest.get("metadata") or {}
            kind = manifest.get("kind")
            name = metadata.get("name")
            proposed_objects.add((kind, metadata.get("namespace") or proposed.namespace, name))
            proposed_objects.add((kind, "", name))  # in case the kind is cluster-scoped

    manifests = (
        {
            "apiVersion": f"{resource.group}/{resource.version}".lstrip("/"),
            "kind": resource.kind,
            "metadata": resource.model_dump(include={"name", "namespace"}, exclude_defaults=True),
        }
        for resource in live_app.status.resources
        if (resource.kind, resource.namespace, resource.name) not in proposed_objects
    )
    return _SEPARATOR.join(map(json.dumps, manifests))


async def _render_and_verify(client: ArgoCD, query: ManifestQuery) -> ManifestResponse:
    """Render the Application, and check that the server rendered the expected commit.

    Retries without the server's cache after a cached error or a wrong commit. Raises AgentRejected
    if the commit is still wrong, or if the result is empty because of an error.
    """
    application = query.application
    expected = query.expected_revision
    try:
        response = await _request_manifests(client, application)
    except InvalidRequest as error:
        if CACHED_ERROR_MARKER not in error.message:
            raise
        response = await _request_manifests(client, application, no_cache=True)

    if _is_wrong_commit(response.revision, expected):
        response = await _request_manifests(client, application, no_cache=True)
    if _is_wrong_commit(response.revision, expected):
        raise AgentRejected(
            f"Argo CD rendered the wrong commit of {application.name}: expected {expected}, got "
            f"{response.revision}. Its cache is stale: refresh the Application and plan again",
            reason="stale",
        )

    # An Application may really have no objects. Its conditions distinguish that from a failure.
    if not response.manifests:
        await _raise_on_error_conditions(client, application)
    return response


async def _request_manifests(
    client: ArgoCD,
    application: ApplicationRef | TemporaryApplication,
    *,
    no_cache: bool = False,
) -> ManifestResponse:
    revisions = OWN_REVISIONS
    if isinstance(application, ApplicationRef):
        revisions = application.revisions
        no_cache = no_cache or application.no_cache
    return await client.render_application(
        application.name,
        project=application.project,
        namespace=application.namespace,
        revisions=revisions,
        no_cache=no_cache,
    )


def _is_wrong_commit(rendered: str, expected: str | None) -> bool:
    """Return whether two commit ids differ. A branch, a tag or a missing id can't be checked.

    This is never true with Argo CD 3.5.13, whose `GetManifests` doesn't report the commit.
    """
    if not rendered or not expected or not _COMMIT.fullmatch(expected):
        return False
    return not (rendered.startswith(expected) or expected.startswith(rendered))


async def _raise_on_error_conditions(
    client: ArgoCD, application: ApplicationRef | TemporaryApplication
) -> None:
    """Raise AgentRejected if the Application's status has an error condition."""
    stored_app = await client.get_application(
        application.name, project=application.project, namespace=application.namespace
    )
    errors = [condition for condition in stored_app.status.conditions if condition.is_error]
    if errors:
        details = "; ".join(
            f"{error.type}: {mask_helm_parameters(error.message)}" for error in errors
        )
        raise AgentRejected(f"Argo CD could not render {application.name}: {details}")
