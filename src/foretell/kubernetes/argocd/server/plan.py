"""Plan one Argo CD Application, by having the Argo CD server render it with and without a change.

A target's current side is the live Application on the server, and its proposed side is the desired
Application from the agent's config. A new Application has no current side, and a removed one has no
proposed side: their query and render are None.

A plan has two results. For example, a new Helm parameter `replicas=3` shows in the diff of the
rendered manifests (the Deployment), and in the diff of the Application object (`spec.source.helm`).

A secret parameter such as `db.password` can appear in an error from Argo CD, in the diff of the
manifests, and in the diff of the Application. Each is masked separately. Secrets that are found in
the texts of `DiffConfig.related` are masked in the diff too.
"""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from foretell.engine.agent.errors import mask_quoted_secrets
from foretell.engine.agent.interface import EQUAL_CONFIG, AgentTools
from foretell.errors import AgentRejected, InvalidRequest, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.agent.compare import compare_manifests
from foretell.kubernetes.agent.manifests import DiffConfig, ManifestDiff
from foretell.kubernetes.argocd.deployer import make_application_rules
from foretell.kubernetes.argocd.repository import is_pinned
from foretell.kubernetes.argocd.server.application_diff import (
    diff_applications,
    differ_only_in_revisions,
)
from foretell.kubernetes.argocd.server.live_parameters import (
    find_live_only_values,
    mask_live_only_values,
)
from foretell.kubernetes.argocd.server.name_check import verify_copy
from foretell.kubernetes.argocd.server.notes import (
    describe_side_effects,
    explain_inexact_copy,
    list_current_notes,
    list_proposed_notes,
)
from foretell.kubernetes.argocd.server.override_files import OverrideReader
from foretell.kubernetes.argocd.server.query import ManifestQuery, QueryBuilder
from foretell.kubernetes.argocd.server.randomness import has_random_change
from foretell.kubernetes.argocd.server.render import (
    RenderedApplication,
    ServerRenderer,
    make_deleted_object_stubs,
)
from foretell.kubernetes.argocd.server.rest.errors import RENDER_ERROR_MARKER, translate_errors
from foretell.kubernetes.argocd.server.rest.pool import ArgoCdServer
from foretell.kubernetes.argocd.server.side import ApplicationSide
from foretell.kubernetes.argocd.server.source_file import attach_source_file
from foretell.kubernetes.argocd.server.sources import list_tool_options, prefix_with_source
from foretell.kubernetes.argocd.server.target import (
    ApplicationRequest,
    ApplicationTarget,
    find_target,
)
from foretell.kubernetes.argocd.server.template import JsonMap
from foretell.kubernetes.argocd.server.temporary_application import (
    RenderPurpose,
    TemporaryApplication,
)
from foretell.kubernetes.argocd.spec import ApplicationSource
from foretell.kubernetes.deployers.releases import ReleaseObjects
from foretell.kubernetes.diff.deployer_inputs import remove_inputs
from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.context import Version
from foretell.model.inputs.revision import COMMIT_KEYS, is_commit_id, is_same_commit
from foretell.model.plan import CommitRef
from foretell.model.results.baseline import Baseline, ComparedRevisions
from foretell.model.results.change import Action
from foretell.model.results.change_summary import assess_change
from foretell.model.results.result import Done, Kind, KindResult, Unsupported
from foretell.model.sides import Sides
from foretell.prose import ObjectKey
from foretell.reasons import Reason
from foretell.secrets.hashed_inputs import find_changed_strings, remove_rendered
from foretell.secrets.inputs import find_shown_values, find_transformed_secrets
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.system.clock import PhaseTimer
from foretell.system.memory_cache import await_both_sides
from foretell.system.target_secrets import list_target_secrets
from foretell.text.diff.fields import FieldChange
from foretell.text.nested import find_strings, get_field

NOT_HYDRATED = (
    "an Application with a sourceHydrator can only be planned for commits to its hydrated branch: "
    "Argo CD can't preview the hydration of other commits"
)
_MIN_VERSION_FOR_CACHE_BYPASS = (3, 2)
"""The first version of Argo CD that can render without its cache."""
_RANDOM_VALUES_WARNING = (
    "values that look random (a checksum, a password) may differ in each render: Argo CD before "
    "3.2 needs a temporary Application to detect them"
)

_TARGET_REVISION = re.compile(r"spec\.(?:source|sources\[[^\]]*\])\.targetRevision")


class ApplicationPlanner:
    """Looks up, renders and compares the two sides of a target."""

    def __init__(self, tools: AgentTools, renderer: ServerRenderer) -> None:
        self._tools = tools
        self._renderer = renderer
        self._reader = OverrideReader(tools.derived, is_local=tools.settings.is_local)

    async def plan(
        self,
        request: ApplicationRequest,
        side: ApplicationSide,
        server: ArgoCdServer,
        phases: PhaseTimer,
    ) -> Done | Unsupported:
        """Plan one target.

        Raises AgentUnavailable or AgentRejected. If both sides fail, the proposed side's error is
        raised.
        """
        phases.begin("lookup")
        with translate_errors():
            target = await find_target(request, side, server, self._tools)
            if target.desired.needs_hydration and not target.is_removed:
                return Unsupported(NOT_HYDRATED)
            builder = self._make_builder(target)
            current_query = await builder.make_current()
            proposed_query = await builder.make_proposed(current_query)

        phases.begin("render")
        if proposed_query is not current_query:
            current_query = await self._verify(target, current_query)
            proposed_query = await self._verify(target, proposed_query)
        try:
            current, proposed = await await_both_sides(
                self._render_current(target, current_query),
                self._render_proposed(target, proposed_query),
            )
        except NotRenderable as error:
            unknown = KindResult(Kind("manifest"), current="", proposed="", has_changes=None)
            diagnostic = Diagnostic(error.diagnostic_reason, error.message)
            return Done((unknown,), diagnostics=(diagnostic,), phases=phases.list_phases())
        if current is not None and current.error and target.live_app is not None:
            current_query = None  # the stubs don't come from a copy
            current = replace(current, text=make_deleted_object_stubs(target.live_app, proposed))

        phases.begin("compare")
        problem = ""
        if current is not proposed:
            rendered = list(filter(None, (current, proposed)))
            problem = explain_inexact_copy((current_query, proposed_query), rendered)
        renders = _attach_sync_rules(target, current, proposed)
        diff_config = _configure_manifest_diff(target)
        manifest_diff = await compare_manifests(
            self._tools, renders.base, renders.head, diff_config
        )
        manifest_diff = await self._recheck_random_changes(
            target, renders, proposed_query, diff=manifest_diff, diff_config=diff_config
        )
        application_diff = await self._compare_application(target, renders, manifest_diff)
        if problem:
            manifest_diff = await self._withhold_diff(target, renders, manifest_diff, problem)
        outcome = _make_outcome(
            target,
            renders,
            proposed_query,
            manifest_diff=manifest_diff,
            application_diff=application_diff,
        )
        return replace(outcome, phases=phases.list_phases())

    async def compare_with_merge_base(
        self,
        request: ApplicationRequest,
        merge_base: ApplicationSide,
        proposed: ApplicationSide,
        server: ArgoCdServer,
    ) -> Done | None:
        """Compare the manifests of a pull request's head with those of its merge base.

        Neither commit has to be deployed, so both are rendered like a proposed side. Returns None
        if the Application itself differs between the two, or a copy can't render it exactly.
        """
        if not differ_only_in_revisions(merge_base.application, proposed.application):
            return None
        if merge_base.application.pinned_sources == proposed.application.pinned_sources:
            return EQUAL_CONFIG

        with translate_errors():
            proposed_target = await find_target(request, proposed, server, self._tools)
            merge_base_target = replace(proposed_target, side=merge_base)
            builder = self._make_builder(proposed_target)
            current_query = await builder.make_current()
            merge_base_query = await self._make_builder(merge_base_target).make_proposed(
                current_query, RenderPurpose.MERGE_BASE
            )
            proposed_query = await builder.make_proposed(current_query)

        merge_base_query = await self._verify(merge_base_target, merge_base_query)
        proposed_query = await self._verify(proposed_target, proposed_query)
        if any(query and query.lacks_options for query in (merge_base_query, proposed_query)):
            return None
        merge_base_render, proposed_render = await await_both_sides(
            self._render_proposed(merge_base_target, merge_base_query),
            self._render_proposed(proposed_target, proposed_query),
        )
        renders = list(filter(None, (merge_base_render, proposed_render)))
        if explain_inexact_copy((merge_base_query, proposed_query), renders):
            return None
        diff_config = replace(_make_diff_config(proposed_target), has_findings=False)
        diff = await compare_manifests(self._tools, merge_base_render, proposed_render, diff_config)
        return Done((diff.result,), diagnostics=diff.diagnostics)

    def _make_builder(self, target: ApplicationTarget) -> QueryBuilder:
        return QueryBuilder(target, self._reader, self._renderer.detect_type)

    async def _verify(
        self, target: ApplicationTarget, query: ManifestQuery | None
    ) -> ManifestQuery | None:
        if query is None:
            return None
        render = partial(self._render, target, sources=target.live_sources)
        with translate_errors():
            return await verify_copy(query, self._make_builder(target), render)

    async def _withhold_diff(
        self,
        target: ApplicationTarget,
        renders: Sides[RenderedApplication],
        diff: ManifestDiff,
        problem: str,
    ) -> ManifestDiff:
        """Make the result Unknown. Drop the differences of two renders, which may not be real."""
        if renders.base is not None and renders.head is not None:
            diff_config = replace(_configure_manifest_diff(target), has_findings=False)
            diff = await compare_manifests(self._tools, renders.base, renders.base, diff_config)
            diff = replace(diff, result=replace(diff.result, has_changes=None))
        diagnostic = Diagnostic(Reason.TEMPORARY_NAME, problem)
        return replace(diff, diagnostics=(*diff.diagnostics, diagnostic))

    async def _render_current(
        self, target: ApplicationTarget, query: ManifestQuery | None
    ) -> RenderedApplication | None:
        """Render the live Application, or return None if there is none.

        If Argo CD can't render an Application that is being removed or has an error condition,
        return an empty render with `error` set instead of raising.
        """
        if target.live_app is None or query is None:
            return None
        with _blame_missing_options(query), translate_errors(prefix="the current side: "):
            try:
                return await self._render(target, query, target.live_app.spec.sources)
            except InvalidRequest as error:
                # A change that removes or repairs a broken Application must not fail.
                conditions = target.live_app.status.conditions
                is_broken = any(condition.is_error for condition in conditions)
                if not (target.is_removed or is_broken):
                    raise
                message = Secrets(values=list_target_secrets()).mask_text(error.message)
                return RenderedApplication("", error=message)

    async def _render_proposed(
        self, target: ApplicationTarget, query: ManifestQuery | None
    ) -> RenderedApplication | None:
        if query is None:
            return None
        with _blame_missing_options(query), translate_errors():
            return await self._render(target, query, target.desired.pinned_sources)

    async def _render(
        self, target: ApplicationTarget, query: ManifestQuery, sources: Sequence[ApplicationSource]
    ) -> RenderedApplication:
        """Render the query. An error names the failing source and masks secret parameters."""
        try:
            return await self._renderer.render(target.server, query)
        except InvalidRequest as error:
            message = prefix_with_source(error.message, sources)
            raise InvalidRequest(await _mask_parameters(self._tools, target, message)) from None
        except AgentRejected as error:  # it may quote a condition in the Application's status
            message = await _mask_parameters(self._tools, target, error.message)
            raise AgentRejected(message, reason=error.reason) from None

    async def _recheck_random_changes(
        self,
        target: ApplicationTarget,
        renders: Sides[RenderedApplication],
        proposed_query: ManifestQuery | None,
        *,
        diff: ManifestDiff,
        diff_config: DiffConfig,
    ) -> ManifestDiff:
        """If a change in `diff` looks random, render again on the server and compare again."""
        current = renders.base
        proposed = renders.head
        if proposed is None or proposed_query is None:
            return diff

        revisions = [source.revision for source in target.desired.pinned_sources]
        if current is not None:
            revisions.append(current.revision)
        if not has_random_change(diff.result, revisions):
            return diff

        with translate_errors():
            if not await _can_bypass_cache(target.server, proposed_query):
                return replace(
                    diff, diagnostics=(*diff.diagnostics, Diagnostic.note(_RANDOM_VALUES_WARNING))
                )
            second = await self._render(
                target, proposed_query.bypass_cache(), target.desired.pinned_sources
            )
        proposed = replace(proposed, second_render=second.text)
        return await compare_manifests(self._tools, current, proposed, diff_config)

    async def _compare_application(
        self,
        target: ApplicationTarget,
        renders: Sides[RenderedApplication],
        manifest_diff: ManifestDiff,
    ) -> ManifestDiff:
        """Compare the Application object itself, and mask the secrets in its parameters."""
        manifests = tuple(render.text for render in renders)
        diff_config = await _configure_application_diff(
            self._tools, target, manifests, manifest_diff
        )
        desired = None if target.is_removed else target.desired.document
        with translate_errors():
            return await diff_applications(
                self._tools, target.live_app, desired, diff_config, kept_because=target.kept_because
            )


@contextmanager
def _blame_missing_options(query: ManifestQuery) -> Iterator[None]:
    """Raise NotRenderable if a copy's render may have failed only for lack of an override file."""
    try:
        yield
    except AgentRejected as error:
        if not (query.lacks_options and RENDER_ERROR_MARKER in error.message):
            raise
        message = f"{query.problem}. Without them, the render fails: {error.message}"
        raise NotRenderable(message, Reason.TEMPORARY_NAME) from None


async def _mask_parameters(tools: AgentTools, target: ApplicationTarget, message: str) -> str:
    """Mask the parameters that look secret, and those that only the live Application has."""
    secret_names = get_name_patterns(target.request.compare)
    message = await tools.isolation.run(
        mask_quoted_secrets, message, _list_all_tool_options(target), secret_names
    )
    return await tools.isolation.run(
        mask_live_only_values,
        message,
        live=list_tool_options(target.live_sources),
        desired=list_tool_options(target.desired.pinned_sources),
        public_text=json.dumps(target.desired.document),
    )


def _configure_manifest_diff(target: ApplicationTarget) -> DiffConfig:
    """Return a config that masks a secret parameter wherever the chart prints it."""
    parameters = tuple(map(json.dumps, _list_all_tool_options(target)))
    return replace(_make_diff_config(target), related=parameters)


async def _configure_application_diff(
    tools: AgentTools,
    target: ApplicationTarget,
    manifests: tuple[str, ...],
    manifest_diff: ManifestDiff,
) -> DiffConfig:
    """Return a config that also masks the secret parameters that have harmless names."""
    diff_config = _make_diff_config(target)
    live_options = list_tool_options(target.live_sources)
    desired_options = list_tool_options(target.desired.pinned_sources)

    # A parameter with a harmless name is secret if the chart renders it as a password.
    if live_options or desired_options:
        diff_config = replace(diff_config, related=manifests)

    # Argo CD redacts the Secrets that it renders, so a parameter can't be traced into one.
    unmasked = manifest_diff.result.unmasked
    objects = [*unmasked.current, *unmasked.proposed] if unmasked else []
    if (live_options or desired_options) and any(map(is_secret_manifest, objects)):
        run = tools.isolation.run
        names = get_name_patterns(target.request.compare)
        secrets = await run(find_transformed_secrets, live_options, desired_options)
        secrets -= await run(find_shown_values, sorted(secrets), objects, names)
        changed = await run(find_changed_strings, live_options, desired_options)
        settings = remove_inputs([*live_options, *desired_options])  # such as `valueFiles`
        secrets |= await run(remove_rendered, sorted(changed), [*objects, settings])
        diff_config = replace(diff_config, hashed_inputs=frozenset(secrets))

    # A value from `argocd app set` may have been kept out of git because it's secret.
    if live_options and live_options != desired_options:
        public_text = json.dumps(target.desired.document) + (manifest_diff.result.diff or "")
        live_only_values = await tools.isolation.run(
            find_live_only_values, live_options, desired_options, public_text
        )
        diff_config = replace(diff_config, always_masked=live_only_values)

    return diff_config


def _make_diff_config(target: ApplicationTarget) -> DiffConfig:
    """Return a config that masks the secrets that the template refers to."""
    placeholders = frozenset(target.side.placeholders)
    return DiffConfig(target.request.compare, placeholders, subject="the Application")


def _list_all_tool_options(target: ApplicationTarget) -> list[JsonMap]:
    return list_tool_options([*target.live_sources, *target.desired.pinned_sources])


async def _can_bypass_cache(server: ArgoCdServer, query: ManifestQuery) -> bool:
    if isinstance(query.application, TemporaryApplication):
        return True  # a copy with a new name misses the cache on any version
    return await server.client.get_version() >= _MIN_VERSION_FOR_CACHE_BYPASS


def _attach_sync_rules(
    target: ApplicationTarget,
    current: RenderedApplication | None,
    proposed: RenderedApplication | None,
) -> Sides[RenderedApplication]:
    """Add each side's sync policy and finalizers, which decide whether objects are pruned."""
    new = proposed
    if proposed:
        desired = target.desired
        finalizers = find_strings(get_field(desired.document, "metadata", "finalizers"))
        rules = make_application_rules(desired.spec.fields, finalizers)
        deployer = ObjectKey("Application", "", desired.name)
        release = ReleaseObjects(rules, deployer=deployer, is_empty=not proposed.text)
        new = replace(proposed, releases=(release,))

    # If both sides had the same query, they must remain one object. `compare_manifests` can then
    # report "no changes" even though Argo CD has redacted the values of Secrets.
    if current is proposed:
        return Sides(new, new)

    old = current
    live_app = target.live_app
    if current and live_app:
        rules = make_application_rules(live_app.spec.fields, live_app.metadata.finalizers)
        if target.kept_because:
            rules = replace(rules, no_cascade=f"its Application stays: {target.kept_because}")
        release = ReleaseObjects(rules, deployer=ObjectKey("Application", "", live_app.name))
        old = replace(current, releases=(release,))
    return Sides(old, new)


def _make_outcome(
    target: ApplicationTarget,
    renders: Sides[RenderedApplication],
    proposed_query: ManifestQuery | None,
    *,
    manifest_diff: ManifestDiff,
    application_diff: ManifestDiff,
) -> Done:
    current = renders.base
    proposed = renders.head
    manifest_result = attach_source_file(manifest_diff.result, target, proposed_query)
    notes = (*list_current_notes(target), *list_proposed_notes(target, proposed_query))
    diagnostics = [
        *map(Diagnostic.note, notes),
        *manifest_diff.diagnostics,
        *application_diff.diagnostics,
    ]
    if current is not None and current.error and not manifest_result.has_changes:
        # Without the current manifests, an empty diff proves nothing. None means unknown.
        manifest_result = replace(manifest_result, has_changes=None)
        diagnostics.append(
            Diagnostic(Reason.OLD_ERROR, "Argo CD can't render the deployed version")
        )
    version = target.request.version
    application_result = _discount_planned_revision(application_diff.result, version)

    compared = _find_compared_revisions(
        target,
        current_commit=current.revision if current else "",
        proposed_commit=proposed.revision if proposed else "",
    )
    return Done(
        (manifest_result, application_result),
        notes=tuple(describe_side_effects(target, current)),
        diagnostics=tuple(diagnostics),
        compared=compared,
        observed_version=compared.version if target.is_synced else None,
    )


def _discount_planned_revision(result: KindResult, version: Version) -> KindResult:
    """Don't count it as a change that `targetRevision` moves to the planned version.

    If the template sets `targetRevision` from the version, a plan of `v1.5.0` has the change
    `v1.4.0 -> v1.5.0` for every Application, even if its manifests stay the same. Other changed
    fields still count. The diff text and both documents are kept, for readers and policy rules.
    """
    if len(result.resources) != 1 or not result.has_changes:
        return result
    (change,) = result.resources
    if change.action is not Action.MODIFY or change.is_suppressed:
        return result

    other_fields = tuple(
        field for field in change.fields if not _is_planned_revision(field, version)
    )
    if other_fields == change.fields:
        return result
    if other_fields:
        return replace(result, resources=(assess_change(replace(change, fields=other_fields)),))

    # Only the revision changed. Also clear the unmasked changes, which policy rules read.
    unmasked = replace(result.unmasked, changes=()) if result.unmasked else None
    return replace(
        result, has_changes=False, resources=(), additions=0, deletions=0, unmasked=unmasked
    )


def _is_planned_revision(field: FieldChange, version: Version) -> bool:
    commits = [version.metadata[key] for key in COMMIT_KEYS if key in version.metadata]
    revisions = [version.tag, f"v{version.tag}", f"refs/tags/{version.tag}", *commits]
    return bool(_TARGET_REVISION.fullmatch(field.path)) and field.new in revisions


def _find_compared_revisions(
    target: ApplicationTarget, *, current_commit: str, proposed_commit: str
) -> ComparedRevisions:
    """Return the revisions of the live and the desired Application.

    The arguments are the commits that Argo CD reported with the two renders. As in the result,
    an unknown commit is empty. Argo CD 3.5.13 reports none.
    """
    sources = target.desired.pinned_sources
    index = _find_changed_source(sources, target.request.github)
    if len(sources) > 1:
        # A response has one field for the commit, so it may be that of another source.
        current_commit = proposed_commit = ""

    desired_revision = sources[index].revision
    new_commit = proposed_commit or (desired_revision if is_commit_id(desired_revision) else "")
    if target.live_app is None:
        return ComparedRevisions(Baseline.LIVE, proposed_commit=new_commit)

    # For example, the live source tracks `main`, and Argo CD has deployed its commit `4a6bd27`.
    live_index = min(index, len(target.live_sources) - 1)  # the change may add sources
    tracked = target.live_sources[live_index].revision
    synced_revisions = target.live_app.synced_revisions
    deployed = synced_revisions[live_index] if synced_revisions else tracked
    old_commit = deployed if is_commit_id(deployed) else current_commit

    # A tag such as `v1.4.0` identifies the deployed version. For a branch, prefer the commit.
    version = tracked if is_pinned(tracked) else old_commit or deployed
    return ComparedRevisions(Baseline.DEPLOYED, version, old_commit, new_commit)


def _find_changed_source(sources: Sequence[ApplicationSource], github: CommitRef | None) -> int:
    """Return the index of the last source that is at the pull request's head, or else 0."""
    if github is None:
        return 0
    indexes = [
        index for index, source in enumerate(sources) if is_same_commit(source.revision, github.sha)
    ]
    return max(indexes, default=0)
