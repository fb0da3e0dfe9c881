"""Decide which Application Argo CD should render, and at which revision.

A plan compares the *live* Application on the server with the *desired* one from the agent's config.
`ApplicationTarget` holds both. Argo CD renders only Applications that exist, so a *query* for
manifests takes one of two forms:

- The live Application, optionally at another revision: `web` at `4a6bd27`. This is the default for
  the current manifests.
- A temporary copy with any spec: `web-plan-1a2b3c4d`. This is the default for the proposed
  manifests, and the fallback for the current ones.

`copy_sources.py` makes a copy render like its original, and `render.py` runs the queries.
"""

from collections.abc import Awaitable, Callable, Sequence

from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.argocd.repository import is_pinned
from foretell.kubernetes.argocd.server.build_variables import (
    TARGET_REVISION_VARIABLE,
    embed_application_name,
)
from foretell.kubernetes.argocd.server.copy_sources import CopySources, make_copy_sources
from foretell.kubernetes.argocd.server.override_files import OverrideReader
from foretell.kubernetes.argocd.server.rest.client import ArgoCD
from foretell.kubernetes.argocd.server.rest.models import Application, get_argocd_namespace
from foretell.kubernetes.argocd.server.sources import infer_source_type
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

OWN_REVISIONS: tuple[str, ...] = ()
"""Makes Argo CD render each source at its own `targetRevision`."""
_MIN_VERSION_FOR_SEVERAL_REVISIONS = (3, 0)
"""The first version of Argo CD with `deepCopyApplicationLister`."""
_DetectType = Callable[[ApplicationTarget, ApplicationSource, int], Awaitable[str]]
"""Fetches the type of a source, such as `Helm`, from the server. Takes its index too."""


class ApplicationRef(Frozen):
    """A live Application to render at `revisions`, one for each source.

    `no_cache` bypasses the server's cache. It needs Argo CD 3.2 or newer.
    """

    name: str
    project: str
    namespace: str
    revisions: tuple[str, ...] = OWN_REVISIONS
    no_cache: bool = False


class ManifestQuery(Frozen):
    """An Application to render.

    Attributes:
        input_digest: A hash of all inputs of the render, equal for an original and its copy.
        expected_revision: The revision to check the response against. None with several sources,
            because the response has only one field for a commit.
        namespace: The default namespace of the rendered objects.
        key: The cache key of the render.
        unverified, problem, lacks_options: For a copy, see `CopySources`.
    """

    input_digest: str
    application: ApplicationRef | TemporaryApplication
    expected_revision: str | None
    namespace: str
    key: str
    unverified: NoRepr[Sequence[ApplicationSource]] = ()
    problem: str = ""
    lacks_options: bool = False

    def bypass_cache(self) -> ManifestQuery:
        """Return a query that renders the same input again, bypassing the server's cache."""
        application = self.application
        if isinstance(application, ApplicationRef):
            application = replace(application, no_cache=True)
        else:
            application = application.rename_to_bypass_cache()
        return replace(self, key=digest("argocd-again", self.key), application=application)


class QueryBuilder:
    """Makes the queries of one target."""

    def __init__(
        self, target: ApplicationTarget, reader: OverrideReader, detect_type: _DetectType
    ) -> None:
        self._target = target
        self._reader = reader
        self._detect_type = detect_type

    async def make_current(self) -> ManifestQuery | None:
        """Return the query for the deployed manifests, or None if there is no live Application."""
        live_app = self._target.live_app
        if live_app is None:
            return None

        sources = _pin_to_synced_revisions(live_app)
        if original := await self._make_original(sources):
            return original
        application = _read_live_app(live_app)
        copy = await self._make_copy_sources(application, sources)
        return self._make_copy(application, sources, copy, RenderPurpose.CURRENT)

    async def make_proposed(
        self, current: ManifestQuery | None, purpose: RenderPurpose = RenderPurpose.PROPOSED
    ) -> ManifestQuery | None:
        """Return the query for the desired Application, or None if it is going to be deleted.

        Returns `current` itself if that yields the same manifests, which saves a render.
        """
        target = self._target
        if target.is_removed:
            return None

        sources = target.desired.pinned_sources
        if current and current.input_digest == self._hash_inputs(target.desired, sources):
            return current

        original = None
        if target.live_app is not None and _changes_only_revision(target.live_app, target.desired):
            original = await self._make_original(sources)
        if original and target.side.config.use_existing_application:
            return original  # a copy would take more than read permission

        copy = await self._make_copy_sources(target.desired, sources)
        if original and (copy.problem or SourceType.PLUGIN in copy.types):
            return original
        return self._make_copy(target.desired, sources, copy, purpose)

    async def list_comparable_originals(self, query: ManifestQuery) -> list[ManifestQuery]:
        """Return queries of the live Application that can verify a copy, the best one first.

        There are none unless the live Application renders one of the unverified directories.
        """
        live_sources = self._target.live_sources
        unverified = set(map(_get_location, query.unverified))
        if unverified.isdisjoint(map(_get_location, live_sources)):
            return []

        assert isinstance(query.application, TemporaryApplication)
        copied = ApplicationSpec(query.application.document["spec"]).sources
        revisions = {_get_location(source): source.target_revision for source in copied}
        same_revisions = [
            source.with_fields(
                targetRevision=revisions.get(_get_location(source), source.target_revision)
            )
            for source in live_sources
        ]
        originals = [await self._make_original(each) for each in (same_revisions, live_sources)]
        return list(filter(None, originals))

    async def copy_original(self, original: ManifestQuery) -> ManifestQuery:
        """Return the query for a copy of the live Application, at the revisions of `original`."""
        live_app = self._target.live_app
        assert live_app is not None
        assert isinstance(original.application, ApplicationRef)
        sources = live_app.spec.sources
        for index, revision in enumerate(original.application.revisions):
            sources[index] = sources[index].with_fields(targetRevision=revision)

        application = _read_live_app(live_app)
        copy = await self._make_copy_sources(application, sources)
        return self._make_copy(application, sources, copy, RenderPurpose.NAME_CHECK)

    async def _make_original(self, sources: Sequence[ApplicationSource]) -> ManifestQuery | None:
        """Return the query for the live Application at the revisions of `sources`, if possible."""
        target = self._target
        live_app = target.live_app
        if live_app is None or not _can_render_directly(target, live_app):
            return None

        revisions = tuple(source.revision for source in sources)
        if revisions == tuple(source.revision for source in live_app.spec.sources):
            revisions = OWN_REVISIONS
        elif not await can_render_revision(target.server.client, live_app.spec):
            return None
        namespace = live_app.metadata.namespace
        reference = ApplicationRef(live_app.name, live_app.spec.project, namespace, revisions)
        return self._make_query(_read_live_app(live_app), sources, reference)

    async def _make_copy_sources(
        self, application: DesiredApplication, sources: Sequence[ApplicationSource]
    ) -> CopySources:
        target = self._target
        live_app = target.live_app
        live_sources = _pin_to_synced_revisions(live_app) if live_app else []

        async def detect_type(source: ApplicationSource, index: int) -> str:
            known = infer_source_type(source, index, live_app) if source in live_sources else None
            return known or await self._detect_type(target, source, index)

        argocd_namespace = ""
        if application.namespace:
            argocd_namespace = await target.server.client.find_own_namespace(live_app)
        return await make_copy_sources(
            application,
            sources,
            argocd_namespace=argocd_namespace,
            reader=self._reader,
            detect_type=detect_type,
        )

    def _make_copy(
        self,
        application: DesiredApplication,
        sources: Sequence[ApplicationSource],
        copy: CopySources,
        purpose: RenderPurpose,
    ) -> ManifestQuery:
        target = self._target
        invocation_id = target.request.invocation_id
        temporary = make_temporary_application(
            make_temporary_name(target.desired.name, invocation_id, purpose),
            application,
            sources=copy.sources,
            project=target.side.config.get_temporary_project(application.spec.project),
            invocation_id=invocation_id,
            created_at=target.started_at,
        )
        query = self._make_query(application, sources, temporary)
        # New Applications with equal sources share a render, unless a plug-in can read the name.
        # For a live one, the name in the tracking label has to be its own.
        is_shared = target.live_app is None and SourceType.PLUGIN not in copy.types
        name = "" if is_shared else query.input_digest
        key = self._hash(application, copy.sources, f"copy {name}")
        return replace(
            query,
            key=key,
            unverified=copy.unverified,
            problem=copy.problem,
            lacks_options=copy.lacks_options,
        )

    def _make_query(
        self,
        application: DesiredApplication,
        sources: Sequence[ApplicationSource],
        rendered: ApplicationRef | TemporaryApplication,
    ) -> ManifestQuery:
        input_digest = self._hash_inputs(application, sources)
        return ManifestQuery(
            input_digest,
            rendered,
            expected_revision=sources[0].target_revision if len(sources) == 1 else None,
            namespace=application.spec.destination.namespace,
            key=input_digest,
        )

    def _hash_inputs(
        self, application: DesiredApplication, sources: Sequence[ApplicationSource]
    ) -> str:
        argocd_namespace = get_argocd_namespace(self._target.live_app)
        types = [source.declared_type for source in sources]
        expanded = embed_application_name(
            application, sources, types, argocd_namespace=argocd_namespace
        )
        return self._hash(application, expanded, application.get_instance_name(argocd_namespace))

    def _hash(
        self, application: DesiredApplication, sources: Sequence[ApplicationSource], name: str
    ) -> str:
        target = self._target
        return digest(
            "argocd-render",
            target.server.url,
            target.request.plan_id,  # a branch may move between plans, so they never share a render
            name,
            application.spec.project,  # not `planProject`, which doesn't change the manifests
            application.spec.destination,
            ApplicationSpec({"sources": [source.fields for source in sources]}).normalize(),
        )


def _read_live_app(live_app: Application) -> DesiredApplication:
    # A query is built from the name, namespace and spec, so it needs no `document`.
    return DesiredApplication(
        live_app.name, live_app.metadata.namespace, live_app.spec, document={}
    )


def _get_location(source: ApplicationSource) -> tuple[str, ...]:
    return source.repo_url, source.normalized_path, source.chart, source.ref


def _pin_to_synced_revisions(live_app: Application) -> list[ApplicationSource]:
    """Replace each source's branch with the synced commit, because the branch may have moved."""
    revisions = live_app.synced_revisions
    if not revisions:
        return live_app.spec.sources
    return [
        source if is_pinned(source.revision) else source.with_fields(targetRevision=revision)
        for source, revision in zip(live_app.spec.sources, revisions, strict=True)
    ]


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


async def can_render_revision(client: ArgoCD, spec: ApplicationSpec) -> bool:
    """Return whether Argo CD can safely render a live Application at other revisions.

    `GetManifests` (Argo CD 3.5.13) overwrites `targetRevision` with the requested revision, which
    changes the value of `$ARGOCD_APP_SOURCE_TARGET_REVISION`. With multiple sources, it does so in
    the Application that it has read. Before 3.0, that modifies the cache that other users see.
    """
    if any(TARGET_REVISION_VARIABLE in str(source.fields) for source in spec.sources):
        return False
    if not spec.has_multiple_sources:
        return True
    return await client.get_version() >= _MIN_VERSION_FOR_SEVERAL_REVISIONS
