"""Decide which Application Argo CD should render, and at which revision.

A plan compares the *live* Application on the server with the *desired* one from the agent's config.
`ApplicationTarget` holds both. Argo CD renders only Applications that exist, so a *query* for
manifests takes one of two forms:

- The live Application, optionally at another revision: `web` at `4a6bd27`. This is the default for
  the current manifests.
- A temporary copy with any spec: `web-plan-1a2b3c4d`. This is the default for the proposed
  manifests, and the fallback for the current ones.

`render.py` runs the queries.
"""

from collections.abc import Awaitable, Callable, Sequence

from foretell.frozen import Frozen, replace
from foretell.kubernetes.argocd.repository import is_pinned
from foretell.kubernetes.argocd.server.build_variables import (
    TARGET_REVISION_VARIABLE,
    embed_application_name,
)
from foretell.kubernetes.argocd.server.rest.models import Application, get_argocd_namespace
from foretell.kubernetes.argocd.server.sources import infer_source_type, join_target_revisions
from foretell.kubernetes.argocd.server.target import ApplicationTarget
from foretell.kubernetes.argocd.server.template import DesiredApplication
from foretell.kubernetes.argocd.server.temporary_application import (
    RenderPurpose,
    TemporaryApplication,
    make_temporary_application,
    make_temporary_name,
    select_render_inputs,
)
from foretell.kubernetes.argocd.spec import ApplicationSource, ApplicationSpec, SourceType
from foretell.model.digest import digest
from foretell.model.plan import JsonObject

OWN_REVISION = ""
"""Makes Argo CD render an Application at its own `targetRevision`."""
DetectType = Callable[[ApplicationTarget, int], Awaitable[str]]
"""Fetches the type of a desired source, such as `Helm`, from the server. Takes its index."""


class ApplicationRef(Frozen):
    """A live Application to render at `revision`.

    `no_cache` bypasses the server's cache. It needs Argo CD 3.2 or newer.
    """

    name: str
    project: str
    namespace: str
    revision: str = OWN_REVISION
    no_cache: bool = False


class ManifestQuery(Frozen):
    """An Application to render.

    Attributes:
        input_digest: A hash of all inputs of the render, except the Application's name.
        expected_revision: The revision to check the response against. None with several sources,
            because the response has only one field for a commit.
        depends_on_name: Whether the name can affect the manifests too. A plug-in can read it, and
            a live Application may have overrides in `.argocd-source-<name>.yaml`.
        namespace: The default namespace of the rendered objects.
    """

    input_digest: str
    application: ApplicationRef | TemporaryApplication
    expected_revision: str | None
    depends_on_name: bool
    namespace: str

    @property
    def key(self) -> str:
        """Return the cache key of the render."""
        suffix = f" {self.application.name}" if self.depends_on_name else ""
        return self.input_digest + suffix

    def bypass_cache(self) -> "ManifestQuery":
        """Return a query that renders the same input again, bypassing the server's cache."""
        application = self.application
        if isinstance(application, ApplicationRef):
            application = replace(application, no_cache=True)
        else:
            application = application.rename_to_bypass_cache()
        input_digest = digest("argocd-again", self.input_digest)
        return replace(self, input_digest=input_digest, application=application)


def make_current_query(target: ApplicationTarget) -> ManifestQuery | None:
    """Return the query for the deployed manifests, or None if there is no live Application."""
    live_app = target.live_app
    if live_app is None:
        return None

    sources = _pin_to_synced_revisions(live_app)
    live_ref = None
    if _can_render_directly(target, live_app):
        if sources == live_app.spec.sources:
            live_ref = _make_live_ref(live_app, OWN_REVISION)
        elif can_render_revision(live_app.spec):
            live_ref = _make_live_ref(live_app, join_target_revisions(sources))

    # A temporary copy is built from the name, namespace and spec, so it needs no `document`.
    namespace = live_app.metadata.namespace
    application = DesiredApplication(live_app.name, namespace, live_app.spec, document={})
    types = [infer_source_type(source, index, live_app) for index, source in enumerate(sources)]
    return _make_query(
        target, application, sources, types, live_ref=live_ref, purpose=RenderPurpose.CURRENT
    )


def _pin_to_synced_revisions(live_app: Application) -> list[ApplicationSource]:
    """Replace each source's branch with the synced commit, because the branch may have moved."""
    revisions = live_app.synced_revisions
    if not revisions:
        return live_app.spec.sources
    return [
        source if is_pinned(source.revision) else source.with_fields(targetRevision=revision)
        for source, revision in zip(live_app.spec.sources, revisions, strict=True)
    ]


async def make_proposed_query(
    target: ApplicationTarget,
    current: ManifestQuery | None,
    detect_type: DetectType,
    purpose: RenderPurpose = RenderPurpose.PROPOSED,
) -> ManifestQuery | None:
    """Return the query for the desired Application, or None if it is going to be deleted.

    Returns `current` itself if that yields the same manifests, which saves a render.
    """
    if target.is_removed:
        return None

    sources = target.desired.pinned_sources
    types = [
        infer_source_type(source, index, target.live_app) for index, source in enumerate(sources)
    ]
    live_ref = _reuse_live_app(target, types)
    if live_ref is None:
        # Only a copy needs every type, and detecting one takes more than read permission.
        types = [known or await detect_type(target, index) for index, known in enumerate(types)]
        live_ref = _reuse_live_app(target, types)  # a source may have turned out to be a plug-in

    query = _make_query(target, target.desired, sources, types, live_ref=live_ref, purpose=purpose)
    # After a rename, Argo CD reads another `.argocd-source-<name>.yaml`, so the render may differ.
    if current is not None and current.input_digest == query.input_digest and not target.is_renamed:
        return current
    return query


def _reuse_live_app(
    target: ApplicationTarget, types: Sequence[str | None]
) -> ApplicationRef | None:
    """Return the live Application at the proposed revision, or None to use a temporary copy.

    Without `useExistingApplication`, it's reused only if the render depends on its name: a plug-in
    can read the name, and Image Updater writes to `.argocd-source-<name>.yaml`.
    """
    live_app = target.live_app
    needs_real_name = SourceType.PLUGIN in types or target.has_image_updater_file
    prefers_live_app = target.side.config.use_existing_application or needs_real_name
    if (
        live_app is not None
        and prefers_live_app
        and _changes_only_revision(live_app, target.desired)
        and _can_render_directly(target, live_app)
        and can_render_revision(live_app.spec)
    ):
        return _make_live_ref(live_app, join_target_revisions(target.desired.pinned_sources))
    return None


def _changes_only_revision(live_app: Application, desired: DesiredApplication) -> bool:
    if live_app.name != desired.name:
        return False
    return _get_inputs_except_revision(live_app.spec) == _get_inputs_except_revision(desired.spec)


def _get_inputs_except_revision(spec: ApplicationSpec) -> JsonObject:
    """Return the normalized fields of `spec` that affect rendering, without `targetRevision`."""
    sources = [source.with_fields(targetRevision="") for source in spec.sources]
    return select_render_inputs(spec, sources).normalize()


def _can_render_directly(target: ApplicationTarget, live_app: Application) -> bool:
    """Return whether the live Application may be rendered without a copy.

    An Application that contains secrets is never rendered directly, because a chart could print
    them. Nor is one with a `sourceHydrator`: Argo CD would render its `drySource` instead of the
    branch that it syncs. See `GetManifests` in server/application/application.go (Argo CD 3.5.13).
    """
    return not target.has_placeholders and not live_app.spec.is_hydrated


def _make_live_ref(live_app: Application, revision: str) -> ApplicationRef:
    return ApplicationRef(
        live_app.name, live_app.spec.project, live_app.metadata.namespace, revision
    )


def can_render_revision(spec: ApplicationSpec) -> bool:
    """Return whether Argo CD can safely render a live Application at another revision.

    `GetManifests` (Argo CD 3.5.13) overwrites `targetRevision` with the requested revision, which
    changes the value of `$ARGOCD_APP_SOURCE_TARGET_REVISION`. With multiple sources, it does so in
    the Application that it has read. That is a copy in 3.5.13, but a version without
    `deepCopyApplicationLister` would modify the cache that other users see.
    """
    uses_variable = any(TARGET_REVISION_VARIABLE in str(source.fields) for source in spec.sources)
    return not spec.has_multiple_sources and not uses_variable


def _make_query(
    target: ApplicationTarget,
    application: DesiredApplication,
    sources: Sequence[ApplicationSource],
    types: Sequence[str | None],
    *,
    live_ref: ApplicationRef | None,
    purpose: RenderPurpose,
) -> ManifestQuery:
    """Return a query for `live_ref`, or else for a temporary copy of `application`.

    Args:
        sources: The Application's sources, pinned to the revisions to render.
        types: The type of each source, such as `Helm`, or None if it's unknown.
    """
    argocd_namespace = get_argocd_namespace(target.live_app)
    # A live Application is hashed with these sources too, so that it equals a copy of itself.
    copy_sources = embed_application_name(
        application, sources, types, argocd_namespace=argocd_namespace
    )
    input_digest = digest(
        "argocd-render",
        target.server.url,
        target.context.plan_id,  # a branch may move between plans, so they never share a render
        application.spec.project,  # not `planProject`, which doesn't change the manifests
        application.spec.destination,
        [source.fields for source in copy_sources],
    )

    invocation_id = target.context.invocation_id
    app_to_render = live_ref or make_temporary_application(
        make_temporary_name(target.desired.name, invocation_id, purpose),
        application,
        sources=copy_sources,
        project=target.side.config.get_temporary_project(application.spec.project),
        invocation_id=invocation_id,
        created_at=target.started_at,
    )

    has_unknown_type = not all(types)
    may_use_plugin = SourceType.PLUGIN in types or has_unknown_type
    return ManifestQuery(
        input_digest,
        app_to_render,
        expected_revision=copy_sources[0].target_revision if len(copy_sources) == 1 else None,
        depends_on_name=live_ref is not None or may_use_plugin,
        namespace=application.spec.destination.namespace,
    )
