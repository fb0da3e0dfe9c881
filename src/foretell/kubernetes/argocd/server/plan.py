"""Plan one Argo CD Application, by having the Argo CD server render it with and without a change.

A *target* is one application on one cluster, such as `web` on `prod-eu`. Its *current* side is the
live Application on the server, and its *proposed* side is the desired Application from the agent's
config. A new Application has no current side, and a removed one has no proposed side: their query
and render are None.

A plan has two results. For example, a new Helm parameter `replicas=3` shows in the diff of the
rendered manifests (the Deployment), and in the diff of the Application object (`spec.source.helm`).
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from foretell.engine.agent.interface import EQUAL_INPUTS, AgentTools
from foretell.errors import AgentRejected, InvalidRequest
from foretell.kubernetes.agent.compare import compare_manifests
from foretell.kubernetes.agent.manifests import DiffConfig, ManifestDiff
from foretell.kubernetes.argocd.deployer import make_application_rules
from foretell.kubernetes.argocd.server.application_diff import (
    diff_applications,
    differ_only_in_revisions,
)
from foretell.kubernetes.argocd.server.errors import translate_errors
from foretell.kubernetes.argocd.server.masking import (
    configure_application_diff,
    configure_manifest_diff,
    make_diff_config,
    mask_parameters,
)
from foretell.kubernetes.argocd.server.notes import (
    describe_side_effects,
    list_current_notes,
    list_proposed_notes,
    list_temporary_name_notes,
)
from foretell.kubernetes.argocd.server.planned_revision import discount_planned_revision
from foretell.kubernetes.argocd.server.pool import ArgoCdServer
from foretell.kubernetes.argocd.server.query import (
    ManifestQuery,
    make_current_query,
    make_proposed_query,
)
from foretell.kubernetes.argocd.server.randomness import has_random_change
from foretell.kubernetes.argocd.server.render import (
    RenderedApplication,
    ServerRenderer,
    make_deleted_object_stubs,
)
from foretell.kubernetes.argocd.server.revisions import find_compared_revisions
from foretell.kubernetes.argocd.server.side import ApplicationSide
from foretell.kubernetes.argocd.server.sources import prefix_with_source
from foretell.kubernetes.argocd.server.target import ApplicationTarget, find_target
from foretell.kubernetes.argocd.server.temporary_application import (
    RenderPurpose,
    TemporaryApplication,
)
from foretell.kubernetes.argocd.spec import ApplicationSource
from foretell.kubernetes.diff.identity import ObjectKey
from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.model.context import DispatchContext
from foretell.model.result import Done, Unsupported
from foretell.secrets.masking import Secrets
from foretell.system.clock import PhaseTimer
from foretell.system.memory_cache import await_both_sides
from foretell.system.target_secrets import list_target_secrets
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


class _Renders(NamedTuple):
    current: RenderedApplication | None
    proposed: RenderedApplication | None

    @property
    def existing(self) -> list[RenderedApplication]:
        return [render for render in self if render is not None]


class ApplicationPlanner:
    """Looks up, renders and compares the two sides of a target."""

    def __init__(self, tools: AgentTools, renderer: ServerRenderer) -> None:
        self._tools = tools
        self._renderer = renderer

    async def plan(
        self,
        context: DispatchContext,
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
            target = await find_target(context, side, server, self._tools)
            if target.desired.needs_hydration and not target.is_removed:
                return Unsupported(NOT_HYDRATED)
            current_query = make_current_query(target)
            proposed_query = await make_proposed_query(
                target, current_query, self._renderer.detect_type
            )

        phases.begin("render")
        current, proposed = await await_both_sides(
            self._render_current(target, current_query),
            self._render_proposed(target, proposed_query),
        )
        if current is not None and current.error and target.live_app is not None:
            current = replace(current, text=make_deleted_object_stubs(target.live_app, proposed))

        phases.begin("compare")
        renders = _attach_sync_rules(target, current, proposed)
        diff_config = configure_manifest_diff(target)
        manifest_diff = await compare_manifests(
            self._tools, renders.current, renders.proposed, diff_config
        )
        manifest_diff = await self._recheck_random_changes(
            target, renders, proposed_query, diff=manifest_diff, diff_config=diff_config
        )
        application_diff = await self._compare_application(target, renders, manifest_diff)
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
        context: DispatchContext,
        base: ApplicationSide,
        head: ApplicationSide,
        server: ArgoCdServer,
    ) -> Done | None:
        """Compare the manifests of a pull request's head with those of its merge base.

        Neither commit has to be deployed, so both are rendered like a proposed side. Returns None
        if the Application itself differs between the two.
        """
        if not differ_only_in_revisions(base.application, head.application):
            return None
        if base.application.pinned_sources == head.application.pinned_sources:
            return EQUAL_INPUTS

        with translate_errors():
            head_target = await find_target(context, head, server, self._tools)
            base_target = replace(head_target, side=base)
            current = make_current_query(head_target)
            detect_type = self._renderer.detect_type
            base_query = await make_proposed_query(
                base_target, current, detect_type, RenderPurpose.MERGE_BASE
            )
            head_query = await make_proposed_query(head_target, current, detect_type)

        base_render, head_render = await await_both_sides(
            self._render_proposed(base_target, base_query),
            self._render_proposed(head_target, head_query),
        )
        diff_config = replace(make_diff_config(head_target), has_findings=False)
        diff = await compare_manifests(self._tools, base_render, head_render, diff_config)
        return Done((diff.result,), diagnostics=diff.diagnostics)

    async def _render_current(
        self, target: ApplicationTarget, query: ManifestQuery | None
    ) -> RenderedApplication | None:
        """Render the live Application, or return None if there is none.

        If Argo CD can't render an Application that is being removed or has an error condition,
        return an empty render with `error` set instead of raising.
        """
        if target.live_app is None or query is None:
            return None
        with translate_errors(prefix="the current side: "):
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
        with translate_errors():
            return await self._render(target, query, target.desired.pinned_sources)

    async def _render(
        self, target: ApplicationTarget, query: ManifestQuery, sources: Sequence[ApplicationSource]
    ) -> RenderedApplication:
        """Render the query. An error names the failing source and masks secret parameters."""
        try:
            return await self._renderer.render(target.server, query)
        except InvalidRequest as error:
            message = prefix_with_source(error.message, sources)
            raise InvalidRequest(await mask_parameters(self._tools, target, message)) from None
        except AgentRejected as error:  # it may quote a condition in the Application's status
            message = await mask_parameters(self._tools, target, error.message)
            raise AgentRejected(message, reason=error.reason) from None

    async def _recheck_random_changes(
        self,
        target: ApplicationTarget,
        renders: _Renders,
        proposed_query: ManifestQuery | None,
        *,
        diff: ManifestDiff,
        diff_config: DiffConfig,
    ) -> ManifestDiff:
        """If a change in `diff` looks random, render again on the server and compare again."""
        current, proposed = renders
        if proposed is None or proposed_query is None:
            return diff

        revisions = [source.revision for source in target.desired.pinned_sources]
        if current is not None:
            revisions.append(current.revision)
        if not has_random_change(diff.result, revisions):
            return diff

        with translate_errors():
            if not await _can_bypass_cache(target.server, proposed_query):
                return replace(diff, warnings=(*diff.warnings, _RANDOM_VALUES_WARNING))
            second = await self._render(
                target, proposed_query.bypass_cache(), target.desired.pinned_sources
            )
        proposed = replace(proposed, second_render=second.text)
        return await compare_manifests(self._tools, current, proposed, diff_config)

    async def _compare_application(
        self, target: ApplicationTarget, renders: _Renders, manifest_diff: ManifestDiff
    ) -> ManifestDiff:
        """Compare the Application object itself, and mask the secrets in its parameters."""
        manifests = tuple(render.text for render in renders.existing)
        diff_config = await configure_application_diff(
            self._tools, target, manifests, manifest_diff
        )
        desired = None if target.is_removed else target.desired.document
        with translate_errors():
            return await diff_applications(self._tools, target.live_app, desired, diff_config)


async def _can_bypass_cache(server: ArgoCdServer, query: ManifestQuery) -> bool:
    if isinstance(query.application, TemporaryApplication):
        return True  # a copy with a new name misses the cache on any version
    return await server.client.get_version() >= _MIN_VERSION_FOR_CACHE_BYPASS


def _attach_sync_rules(
    target: ApplicationTarget,
    current: RenderedApplication | None,
    proposed: RenderedApplication | None,
) -> _Renders:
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
        return _Renders(new, new)

    old = current
    live_app = target.live_app
    if current and live_app:
        rules = make_application_rules(live_app.spec.fields, live_app.metadata.finalizers)
        release = ReleaseObjects(rules, deployer=ObjectKey("Application", "", live_app.name))
        old = replace(current, releases=(release,))
    return _Renders(old, new)


def _make_outcome(
    target: ApplicationTarget,
    renders: _Renders,
    proposed_query: ManifestQuery | None,
    *,
    manifest_diff: ManifestDiff,
    application_diff: ManifestDiff,
) -> Done:
    current, proposed = renders
    manifest_result = manifest_diff.result
    if current is not None and current.error and not manifest_result.has_changes:
        # Without the current manifests, an empty diff proves nothing. None means unknown.
        manifest_result = replace(manifest_result, has_changes=None)
    version = target.context.side.version
    application_result = discount_planned_revision(application_diff.result, version)

    compared = find_compared_revisions(
        target,
        current_commit=current.revision if current else "",
        proposed_commit=proposed.revision if proposed else "",
    )
    return Done(
        (manifest_result, application_result),
        notes=(
            *list_current_notes(target),
            *list_proposed_notes(target, proposed_query),
            *manifest_diff.warnings,
            *list_temporary_name_notes(renders.existing),
            *application_diff.warnings,
            *describe_side_effects(target, current),
        ),
        diagnostics=(*manifest_diff.diagnostics, *application_diff.diagnostics),
        compared=compared,
        observed_version=compared.version if target.is_synced else None,
    )
