"""Decide which Application to render for each side of a target, and at which revision."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial

from foretell.engine.agent.deployed_secrets import mask_deployed_secrets
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, Forbidden, NotFound
from foretell.kubernetes.argocd.repository import is_pinned, tracks_branch
from foretell.kubernetes.argocd.server.client import ArgoCD
from foretell.kubernetes.argocd.server.models import Application
from foretell.kubernetes.argocd.server.pool import ArgoCdServer
from foretell.kubernetes.argocd.server.side import ApplicationSide, read_unchecked_application
from foretell.kubernetes.argocd.server.sources import (
    TARGET_REVISION_VARIABLE,
    BuildVariables,
    infer_source_type,
    join_target_revisions,
    make_name_independent,
)
from foretell.kubernetes.argocd.server.template import DesiredApplication
from foretell.kubernetes.argocd.server.temporary_application import (
    RenderPurpose,
    TemporaryApplication,
    make_temporary_application,
    make_temporary_name,
    select_render_inputs,
)
from foretell.kubernetes.argocd.spec import ApplicationSource, ApplicationSpec, SourceType
from foretell.model.baseline import Baseline, ComparedRevisions
from foretell.model.context import DispatchContext
from foretell.model.digest import digest
from foretell.model.plan import JsonObject
from foretell.model.revision import is_commit_id, is_same_commit
from foretell.text.wording import abbreviate_hashes

_WRITE_BACK_ANNOTATION = "argocd-image-updater.argoproj.io/write-back-method"


@dataclass(frozen=True, slots=True)
class ApplicationTarget:
    """The Application that one invocation plans, and its server.

    `side` is the proposed side, or the current side if the target is being removed. `live_app` is
    the Application on the server, or None if it doesn't exist yet.

    If `live_app` contained secrets from the inventory, they were replaced with placeholders and
    `has_placeholders` is set. The current side is then rendered with a temporary Application.
    `purpose` distinguishes the temporary Application for `side` from the invocation's others.
    """

    context: DispatchContext
    started_at: datetime
    side: ApplicationSide
    server: ArgoCdServer
    live_app: Application | None
    has_placeholders: bool = False
    purpose: RenderPurpose = RenderPurpose.PROPOSED

    @property
    def desired(self) -> DesiredApplication:
        """Return the Application that the template defines."""
        return self.side.application

    @property
    def is_removed(self) -> bool:
        """Return whether the Application is going to be deleted."""
        return self.context.proposed is None

    @property
    def is_synced(self) -> bool:
        """Return whether the live Application exists, and has synced its current sources."""
        return self.live_app is not None and _list_synced_revisions(self.live_app) is not None

    @property
    def is_renamed(self) -> bool:
        """Return whether the live Application has a different name."""
        return self.live_app is not None and self.live_app.name != self.desired.name


async def find_target(
    context: DispatchContext, side: ApplicationSide, server: ArgoCdServer, tools: AgentTools
) -> ApplicationTarget:
    """Look up the live Application by its proposed name, or by its current name if it's renamed."""
    started_at = tools.clock.now()
    live_app = await _find_live_app(server.client, side.application)
    if live_app is None and context.current is not None and context.proposed is not None:
        previous = await read_unchecked_application(context.current, tools, context.workspace_id)
        if previous.name != side.application.name:
            live_app = await _find_live_app(server.client, previous)
        if live_app is not None and not tools.settings.is_local:
            _require_same_project(live_app, side.application)
    if live_app is not None and not live_app.spec.sources:
        raise AgentRejected(f"the Application {live_app.name} has no source")
    if live_app is None:
        return ApplicationTarget(context, started_at, side, server, None)
    masked = _replace_secrets_with_placeholders(live_app, side)
    return ApplicationTarget(
        context, started_at, side, server, masked, has_placeholders=masked != live_app
    )


def _require_same_project(live_app: Application, desired: DesiredApplication) -> None:
    """Raise AgentRejected if the previous Application is in another project.

    The previous name comes from the recorded version, which the `planner` role can set. Without
    this check, a planner could name an Application of another project and see its manifests.
    """
    if live_app.spec.project != desired.spec.project:
        raise AgentRejected(
            f"the deployed Application {live_app.name} is not in the project "
            f"{desired.spec.project}: with a Foretell server, rename an Application and change its "
            "project in separate steps"
        )


def _replace_secrets_with_placeholders(live_app: Application, side: ApplicationSide) -> Application:
    """Replace secrets in the live Application with the placeholders of the desired Application."""
    document, spec = side.application.document, side.application.spec.fields
    metadata, sync = live_app.metadata, live_app.status.sync
    mask = partial(mask_deployed_secrets, placeholders=side.placeholders)
    annotations = mask(metadata.annotations, document["metadata"].get("annotations"))
    sync = sync.model_copy(
        update={"compared_to": ApplicationSpec(mask(sync.compared_to.fields, spec))}
    )
    status = live_app.status.model_copy(update={"sync": sync})
    return live_app.model_copy(
        update={
            "metadata": metadata.model_copy(update={"annotations": annotations}),
            "spec": ApplicationSpec(mask(live_app.spec.fields, spec)),
            "status": status,
        }
    )


async def _find_live_app(client: ArgoCD, desired: DesiredApplication) -> Application | None:
    """Return the live Application, or None. Raises AgentRejected if it may be hidden by RBAC.

    The server returns "not found" only to tokens that may see the project. To all others it says
    "forbidden", whether the Application exists or not (argo-cd#13000).
    """
    try:
        return await client.get_application(
            desired.name, project=desired.spec.project, namespace=desired.namespace
        )
    except NotFound:
        return await _find_in_other_projects(client, desired)
    except Forbidden as error:
        # A token that sees other Applications of the project would see this one too.
        visible = await client.list_applications(projects=[desired.spec.project])
        if visible and all(application.name != desired.name for application in visible):
            return None
        raise AgentRejected(
            f"cannot tell whether the Application {desired.name} exists: {error.message}; allow "
            f"the apiKey's account to get the applications of project {desired.spec.project}",
            reason="forbidden",
        ) from error


def get_argocd_namespace(application: Application | None) -> str:
    """Return the namespace of Argo CD itself, which is `argocd` by default."""
    return (application.status.controller_namespace if application else "") or "argocd"


async def _find_in_other_projects(
    client: ArgoCD, desired: DesiredApplication
) -> Application | None:
    for application in await client.list_applications(name=desired.name):
        namespace = desired.namespace or get_argocd_namespace(application)
        if application.name == desired.name and application.metadata.namespace == namespace:
            return application
    return None


@dataclass(frozen=True, slots=True)
class ApplicationRef:
    """A live Application to render, at `revision` or else at its own target revision.

    `no_cache` bypasses the server's cache. It needs Argo CD 3.2 or newer.
    """

    name: str
    project: str
    namespace: str
    revision: str = ""
    no_cache: bool = False


def can_render_revision(spec: ApplicationSpec) -> bool:
    """Return whether Argo CD can safely render a live Application at another revision.

    At least up to Argo CD 3.6, it can't in two cases. If the Application has multiple sources, Argo
    CD writes the requested revisions into its cached Application, where other users see them. If a
    source uses `$ARGOCD_APP_SOURCE_TARGET_REVISION`, Argo CD expands it to the requested revision
    instead of `targetRevision`.
    """
    uses_variable = any(TARGET_REVISION_VARIABLE in str(source.fields) for source in spec.sources)
    return not spec.has_multiple_sources and not uses_variable


def _make_live_ref(target: ApplicationTarget, revision: str = "") -> ApplicationRef | None:
    """Return a reference to the live Application, or None if it can't be rendered at `revision`.

    An Application that contains secrets is never rendered directly, because a chart could print
    them. Nor is a hydrated one: Argo CD 3.5 would render its dry source, and not what it syncs.
    """
    live_app = target.live_app
    if live_app is None or target.has_placeholders or live_app.spec.is_hydrated:
        return None
    if revision and not can_render_revision(live_app.spec):
        return None
    return ApplicationRef(
        live_app.name, live_app.spec.project, live_app.metadata.namespace, revision
    )


@dataclass(frozen=True, slots=True)
class ManifestQuery:
    """An Application to render.

    Queries with the same `input_digest` have equal manifests. With `depends_on_name`, as for a
    plug-in, the Application's name must match too. `commit` is the commit that the server should
    render, or "" if unknown. `namespace` is the default namespace of the objects.
    """

    input_digest: str
    application: ApplicationRef | TemporaryApplication
    commit: str = ""
    depends_on_name: bool = False
    namespace: str = ""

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


def _make_query(
    target: ApplicationTarget,
    application: DesiredApplication,
    sources: Sequence[ApplicationSource],
    types: Sequence[str],
    *,
    live_ref: ApplicationRef | None,
    purpose: RenderPurpose,
) -> ManifestQuery:
    """Return the query that renders `application` with `sources` in place of its own.

    `types` has each source's type, such as Helm, or "" if unknown. Without `live_ref`, the query
    uses a temporary Application, whose name is derived from `purpose`. Queries of different
    plans never share a render, because a branch may get new commits between two plans.
    """
    sources = embed_application_name(target.live_app, application, sources, types)
    project = application.spec.project  # not `planProject`, which doesn't change the manifests
    destination = application.spec.destination
    inputs = (target.server.url, target.context.plan_id, project, destination)
    return ManifestQuery(
        digest("argocd-render", *inputs, [source.fields for source in sources]),
        live_ref or _make_temporary_application(target, application, sources, purpose),
        # With several sources, the commits can't be verified: the server reports at most one.
        commit=sources[0].target_revision if len(sources) == 1 else "",
        # A repository may have overrides for one name in `.argocd-source-<name>.yaml`.
        depends_on_name=live_ref is not None or SourceType.PLUGIN in types or "" in types,
        namespace=destination.namespace,
    )


def embed_application_name(
    live_app: Application | None,
    application: DesiredApplication,
    sources: Sequence[ApplicationSource],
    types: Sequence[str],
) -> list[ApplicationSource]:
    """Write the name of `application` into the sources, so a temporary copy renders the same.

    For an Application outside Argo CD's own namespace, `$ARGOCD_APP_NAME` is `<namespace>_<name>`.
    """
    name, namespace = application.name, application.namespace
    is_qualified = namespace not in ("", get_argocd_namespace(live_app))
    app_name = f"{namespace}_{name}" if is_qualified else name
    environment = BuildVariables(app_name, application.spec.project, application.spec.sources)
    return make_name_independent(sources, types, name, environment)


def _make_temporary_application(
    target: ApplicationTarget,
    application: DesiredApplication,
    sources: Sequence[ApplicationSource],
    purpose: RenderPurpose,
) -> TemporaryApplication:
    invocation_id = target.context.invocation_id
    return make_temporary_application(
        make_temporary_name(target.desired.name, invocation_id, purpose),
        application,
        sources=sources,
        project=target.side.config.get_temporary_project(application.spec.project),
        invocation_id=invocation_id,
        created_at=target.started_at,
    )


def make_current_query(target: ApplicationTarget) -> ManifestQuery | None:
    """Return the query for the live Application, or None if it doesn't exist.

    If the Application is synced, the query renders the synced revisions.
    """
    live_app = target.live_app
    if live_app is None:
        return None
    metadata, revisions = live_app.metadata, _list_synced_revisions(live_app)
    application = DesiredApplication(metadata.name, metadata.namespace, live_app.spec, {})
    spec_sources = application.sources
    sources = spec_sources if revisions is None else _pin_revisions(spec_sources, revisions)
    revision = "" if sources == spec_sources else sources[0].revision
    return _make_query(
        target,
        application,
        sources,
        [infer_source_type(source, index, live_app) for index, source in enumerate(sources)],
        live_ref=_make_live_ref(target, revision),
        purpose=RenderPurpose.CURRENT,
    )


def list_current_notes(target: ApplicationTarget) -> list[str]:
    """Return a note if the live Application is missing, not synced or renamed.

    Notes avoid the Application's name where possible, so that reports can merge equal ones.
    """
    live_app = target.live_app
    if live_app is None:
        return [f"there is no Application {target.desired.name} yet: all objects are new"]

    notes = []
    if not target.is_synced:
        revision = abbreviate_hashes(join_target_revisions(live_app.spec.sources))
        notes.append(
            f"the Application isn't synced, so it's compared at its target revision {revision}"
        )
    if target.is_renamed:
        notes.append(f"the Application is renamed from {live_app.name} to {target.desired.name}")
    return notes


def list_compared_revisions(
    target: ApplicationTarget, current_commit: str, proposed_commit: str
) -> ComparedRevisions:
    """Return the revisions of both sides. The commits are those that Argo CD reported, or ""."""
    head, live_app, sources = target.context.head, target.live_app, target.desired.sources
    # Of several sources, the one that the pull request changes matters.
    index = 0
    for number, source in enumerate(sources):
        if head and is_same_commit(source.revision, head.sha):
            index = number
    if len(sources) > 1:
        current_commit = proposed_commit = ""
    if is_commit_id(sources[index].revision):
        proposed_commit = proposed_commit or sources[index].revision
    if live_app is None:
        return ComparedRevisions(Baseline.LIVE, proposed_commit=proposed_commit)
    written = [source.revision for source in live_app.spec.sources]
    index = min(index, len(written) - 1)
    synced = (_list_synced_revisions(live_app) or written)[index]
    if is_commit_id(synced):
        current_commit = synced
    version = written[index] if is_pinned(written[index]) else current_commit or synced
    return ComparedRevisions(Baseline.DEPLOYED, version, current_commit, proposed_commit)


def _list_synced_revisions(application: Application) -> list[str] | None:
    """Return the last synced revision of each source.

    Return None if the Application isn't synced, or if its sources were edited since.
    """
    sync, spec = application.status.sync, application.spec
    sources = spec.sources
    revisions = list(sync.revisions) if spec.has_multiple_sources else [sync.revision]
    if sync.status != "Synced" or len(revisions) != len(sources) or not all(revisions):
        return None
    synced_sources = sync.compared_to.sources  # older Argo CD versions omit this
    return revisions if synced_sources in ([], sources) else None


def _pin_revisions(
    sources: Sequence[ApplicationSource], revisions: Sequence[str]
) -> list[ApplicationSource]:
    """Set each source's `targetRevision` from `revisions`, unless it's already pinned."""
    return [
        source if is_pinned(source.revision) else source.with_fields(targetRevision=revision)
        for source, revision in zip(sources, revisions, strict=True)
    ]


DetectType = Callable[[ApplicationTarget, int], Awaitable[str]]
"""Asks the server for the type of a source of the desired Application, by its index."""


async def make_proposed_query(
    target: ApplicationTarget, detect_type: DetectType
) -> ManifestQuery | None:
    """Return the query for the desired Application, or None if it is going to be deleted.

    Calls `detect_type`, which asks Argo CD, only for sources whose type (such as Helm) is unknown.
    """
    if target.is_removed:
        return None
    sources = target.desired.sources
    types = [
        infer_source_type(source, index, target.live_app) for index, source in enumerate(sources)
    ]
    if query := _make_live_query(target, types):
        return query
    for index, type in enumerate(types):
        types[index] = type or await detect_type(target, index)
    return _make_live_query(target, types) or _make_query_for_desired_app(target, types, None)


def _make_query_for_desired_app(
    target: ApplicationTarget, types: Sequence[str], live_ref: ApplicationRef | None
) -> ManifestQuery:
    """Return the query for the proposed side. Without `live_ref`, it uses a temporary copy."""
    application = target.desired
    return _make_query(
        target,
        application,
        application.sources,
        types,
        live_ref=live_ref,
        purpose=target.purpose,
    )


def _make_live_query(target: ApplicationTarget, types: Sequence[str]) -> ManifestQuery | None:
    """Return a query that renders the live Application at the proposed revision, or None.

    Usually the result is None, and the caller renders a temporary Application. The live
    Application is used only if both conditions hold:
    - `useExistingApplication` is set, or the render depends on the name (plug-ins, Image Updater).
    - Nothing that affects the render changes, other than the revision.
    """
    use_existing = target.side.config.use_existing_application
    depends_on_name = SourceType.PLUGIN in types or _has_image_updater_file(target.live_app)
    if not (use_existing or depends_on_name):
        return None
    desired, live_app = target.desired, target.live_app
    if live_app is None or target.is_renamed:
        return None
    if _get_inputs_except_revision(desired.spec) != _get_inputs_except_revision(live_app.spec):
        return None
    live_ref = _make_live_ref(target, join_target_revisions(desired.sources))
    return _make_query_for_desired_app(target, types, live_ref) if live_ref else None


def _get_inputs_except_revision(spec: ApplicationSpec) -> JsonObject:
    """Return the normalized fields of `spec` that affect rendering, without `targetRevision`."""
    sources = [source.with_fields(targetRevision="") for source in spec.sources]
    return select_render_inputs(spec, sources).normalize()


def _has_image_updater_file(live_app: Application | None) -> bool:
    """Return whether Argo CD Image Updater writes `.argocd-source-<name>.yaml`.

    Argo CD reads that file only for the Application of this name.
    """
    annotations = live_app.metadata.annotations if live_app else {}
    return annotations.get(_WRITE_BACK_ANNOTATION, "").startswith("git")


def list_proposed_notes(target: ApplicationTarget, query: ManifestQuery | None) -> list[str]:
    """Return notes about an implicit revision, and about changes that may not be real."""
    if query is None:
        return []

    notes = []
    if _follows_branch(target):
        branch = join_target_revisions(target.desired.sources)
        notes.append(f"the plan specifies no commit, so it uses the latest one of {branch}")

    live_app = target.live_app
    is_temporary = isinstance(query.application, TemporaryApplication)
    if live_app is not None and is_temporary and _has_image_updater_file(live_app):
        notes.append(
            f".argocd-source-{live_app.name}.yaml is not read for the proposed side: images that "
            "it sets may show as changes"
        )
    return notes


def _follows_branch(target: ApplicationTarget) -> bool:
    """Return whether the proposed side renders a branch's latest commit, not a specific one.

    That's the case if both sides have the same `targetRevision`s, and one of them is a branch.
    """
    if target.live_app is None:
        return False
    sources = target.desired.sources
    revisions = [source.revision for source in sources]
    current = [source.revision for source in target.live_app.spec.sources]
    return revisions == current and any(
        not source.chart and tracks_branch(source.revision, "") for source in sources
    )
