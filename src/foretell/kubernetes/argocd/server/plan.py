"""Plan one target: render both sides, and compare their objects and the Application itself."""

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from foretell.engine.agent.errors import mask_quoted_secrets
from foretell.engine.agent.interface import EQUAL_INPUTS, AgentTools
from foretell.errors import InvalidRequest
from foretell.kubernetes.agent.compare import compare_manifests
from foretell.kubernetes.agent.manifests import DiffConfig, ManifestDiff
from foretell.kubernetes.argocd.application import has_cascade_finalizer
from foretell.kubernetes.argocd.deployer import make_application_rules
from foretell.kubernetes.argocd.server.application_diff import (
    diff_applications,
    differ_only_in_revisions,
    discount_planned_revision,
)
from foretell.kubernetes.argocd.server.errors import translate_errors
from foretell.kubernetes.argocd.server.live_parameters import find_live_only_values
from foretell.kubernetes.argocd.server.pool import ArgoCdServer
from foretell.kubernetes.argocd.server.query import (
    ApplicationRef,
    ApplicationTarget,
    ManifestQuery,
    find_target,
    list_compared_revisions,
    list_current_notes,
    list_proposed_notes,
    make_current_query,
    make_proposed_query,
)
from foretell.kubernetes.argocd.server.render import (
    RenderedApplication,
    ServerRenderer,
    make_deleted_object_stubs,
)
from foretell.kubernetes.argocd.server.side import ApplicationSide
from foretell.kubernetes.argocd.server.sources import prefix_with_source
from foretell.kubernetes.argocd.server.template import JsonMap
from foretell.kubernetes.argocd.server.temporary_application import RenderPurpose
from foretell.kubernetes.argocd.spec import ApplicationSource
from foretell.kubernetes.diff.identity import KUSTOMIZE_HASH
from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.model.change import Action, ResourceChange
from foretell.model.context import DispatchContext
from foretell.model.result import Done, KindResult, Unsupported
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.system.clock import PhaseTimer
from foretell.system.memory_cache import await_both_sides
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

# Charts generate passwords, certificates and checksums of them. A second render of every target
# would double the server's work, so a target is rendered again only if a change looks random.
_ADDED_VALUE = re.compile(
    r"^\+(?!\+)(?:.*[^\w+/=\"'-])?[\"']?([\w+/=-]{8,}+)[\"']?$", re.ASCII | re.MULTILINE
)
"""Captures the last word of an added line in a diff, if it has at least 8 characters."""
_PEM_HEADER = "-----BEGIN "
_MAX_WORD_LENGTH = 19
_SHORT_COMMIT_LENGTH = 7


class ApplicationPlanner:
    """Plans targets."""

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
        with translate_errors(side.secrets):
            target = await find_target(context, side, server, self._tools)
            if target.desired.needs_hydration and not target.is_removed:
                return Unsupported(NOT_HYDRATED)
            current = make_current_query(target)
            proposed = await self._make_proposed_query(target, current)
        phases.begin("render")
        before, after = await await_both_sides(
            self._render_current(target, current), self._render_proposed(target, proposed)
        )
        if before is not None and before.error and target.live_app is not None:
            before = replace(before, text=make_deleted_object_stubs(target.live_app, after))
        phases.begin("compare")
        before, after = _add_deployers(target, before, after)
        done = await self._compare(target, before, after, proposed)
        revision = after.revision if after else ""
        notes = (*list_current_notes(target), *list_proposed_notes(target, proposed), *done.notes)
        compared = list_compared_revisions(target, before.revision if before else "", revision)
        return replace(
            done,
            notes=notes,
            phases=phases.list_phases(),
            compared=compared,
            observed_version=compared.version if target.is_synced else None,
        )

    async def compare_with_merge_base(
        self,
        context: DispatchContext,
        base: ApplicationSide,
        head: ApplicationSide,
        server: ArgoCdServer,
    ) -> Done | None:
        """Compare the manifests of a pull request's head with those of its merge base.

        Returns None if the Application itself differs between the two.
        """
        if not differ_only_in_revisions(base.application, head.application):
            return None
        if base.application.sources == head.application.sources:
            return EQUAL_INPUTS

        with translate_errors(head.secrets):
            head_target = await find_target(context, head, server, self._tools)
            base_target = replace(head_target, side=base, purpose=RenderPurpose.MERGE_BASE)
            current = make_current_query(head_target)
            base_query = await self._make_proposed_query(base_target, current)
            head_query = await self._make_proposed_query(head_target, current)

        base_render, head_render = await await_both_sides(
            self._render_proposed(base_target, base_query),
            self._render_proposed(head_target, head_query),
        )
        diff_config = DiffConfig(
            context.compare, frozenset(head.placeholders), "the Application", has_findings=False
        )
        diff = await compare_manifests(self._tools, base_render, head_render, diff_config)
        return Done((diff.result,), diagnostics=diff.diagnostics)

    async def _make_proposed_query(
        self, target: ApplicationTarget, current: ManifestQuery | None
    ) -> ManifestQuery | None:
        proposed = await make_proposed_query(target, self._renderer.detect_type)
        return current if _can_share_render(target, current, proposed) else proposed

    async def _render_current(
        self, target: ApplicationTarget, query: ManifestQuery | None
    ) -> RenderedApplication | None:
        """Render the live Application, or return None if there is none.

        If Argo CD can't render an Application that is being removed or has an error condition,
        return an empty render with `error` set instead of raising.
        """
        if target.live_app is None or query is None:
            return None
        with translate_errors(target.side.secrets, "the current side: "):
            try:
                return await self._render(target, query, target.live_app.spec.sources)
            except InvalidRequest as error:
                # A change that removes or repairs a broken Application must not fail.
                conditions = target.live_app.status.conditions
                if not target.is_removed and not any(item.is_error for item in conditions):
                    raise
                message = Secrets(values=target.side.secrets).mask_text(error.message)
                return RenderedApplication("", error=message)

    async def _render_proposed(
        self, target: ApplicationTarget, query: ManifestQuery | None
    ) -> RenderedApplication | None:
        if query is None:
            return None
        with translate_errors(target.side.secrets):
            return await self._render(target, query, target.desired.sources)

    async def _render(
        self, target: ApplicationTarget, query: ManifestQuery, sources: Sequence[ApplicationSource]
    ) -> RenderedApplication:
        """Render the query. An error names the failing source and masks secret parameters."""
        try:
            return await self._renderer.render(target.server, query)
        except InvalidRequest as error:
            names = get_name_patterns(target.context.compare)
            message = await self._tools.isolation.run(
                mask_quoted_secrets,
                prefix_with_source(error.message, sources),
                _list_tool_options(target),
                names,
            )
            raise InvalidRequest(message) from None

    async def _compare(
        self,
        target: ApplicationTarget,
        before: RenderedApplication | None,
        after: RenderedApplication | None,
        query: ManifestQuery | None,
    ) -> Done:
        """Return the diffs of the manifests and of the Application itself, and notes on them."""
        diff_config = DiffConfig(
            target.context.compare, frozenset(target.side.placeholders), "the Application"
        )
        # A Helm parameter, for example, shows in the Application and in the rendered objects. So a
        # secret that is found in either diff must be masked in the other one too.
        parameters = tuple(map(json.dumps, _list_tool_options(target)))
        manifest_diff = await self._compare_manifests(
            target, before, after, query, replace(diff_config, related=parameters)
        )
        if parameters:
            diff_config = replace(
                diff_config,
                related=tuple(side.text for side in (before, after) if side),
                always_masked=await self._find_live_only_values(target, manifest_diff),
            )
        with translate_errors(target.side.secrets):
            document = None if target.is_removed else target.desired.document
            application_diff = await diff_applications(
                self._tools, target.live_app, document, diff_config
            )
        notes = [
            *manifest_diff.warnings,
            *_make_temporary_name_warnings(before, after),
            *application_diff.warnings,
        ]
        result, live_app = manifest_diff.result, target.live_app
        notes.extend(_describe_side_effects(target, before))
        if before is not None and before.error:
            # Without a current render, "no changes" becomes unknown (None).
            result = replace(result, has_changes=result.has_changes or None)
        if (
            target.is_removed
            and live_app
            and not has_cascade_finalizer(live_app.metadata.finalizers)
        ):
            notes.append("deleting this Application leaves its objects in the cluster")
        application = discount_planned_revision(
            application_diff.result, target.context.side.version
        )
        diagnostics = (*manifest_diff.diagnostics, *application_diff.diagnostics)
        return Done((result, application), notes=tuple(notes), diagnostics=diagnostics)

    async def _find_live_only_values(
        self, target: ApplicationTarget, manifest_diff: ManifestDiff
    ) -> frozenset[str]:
        live = _list_options(target.live_app.spec.sources) if target.live_app else []
        desired = _list_options(target.desired.sources)
        if not live or live == desired:
            return frozenset()

        shown = json.dumps(target.desired.document) + (manifest_diff.result.diff or "")
        return await self._tools.isolation.run(find_live_only_values, live, desired, shown)

    async def _compare_manifests(
        self,
        target: ApplicationTarget,
        before: RenderedApplication | None,
        after: RenderedApplication | None,
        query: ManifestQuery | None,
        diff_config: DiffConfig,
    ) -> ManifestDiff:
        """Compare the manifests. If a change looks random, render the proposed side again."""
        diff = await compare_manifests(self._tools, before, after, diff_config)
        revisions = [source.revision for source in target.desired.sources]
        revisions.append(before.revision if before else "")
        if after is None or query is None or not _has_random_change(diff.result, revisions):
            return diff
        second_render = await self._render_again(target, query)
        if second_render is None:
            return replace(diff, warnings=(*diff.warnings, _RANDOM_VALUES_WARNING))
        return await compare_manifests(
            self._tools, before, replace(after, second_render=second_render.text), diff_config
        )

    async def _render_again(
        self, target: ApplicationTarget, query: ManifestQuery
    ) -> RenderedApplication | None:
        """Return a second render, or None if Argo CD is too old to bypass its cache."""
        if isinstance(query.application, ApplicationRef):
            with translate_errors(target.side.secrets):
                if await target.server.client.get_version() < _MIN_VERSION_FOR_CACHE_BYPASS:
                    return None
        return await self._render_proposed(target, query.bypass_cache())


def _list_tool_options(target: ApplicationTarget) -> list[JsonMap]:
    """Return the `helm`, `kustomize`, `plugin` and `directory` options of both sides' sources."""
    current = target.live_app.spec.sources if target.live_app else ()
    return _list_options((*current, *target.desired.sources))


def _list_options(sources: Sequence[ApplicationSource]) -> list[JsonMap]:
    return [options for source in sources for options in source.list_options()]


def _can_share_render(
    target: ApplicationTarget, current: ManifestQuery | None, proposed: ManifestQuery | None
) -> bool:
    """Return whether one render of the live Application is enough for both sides.

    A renamed Application needs two renders, because Argo CD reads overrides from a file that has
    the Application's name in it: `.argocd-source-<name>.yaml`.
    """
    if current is None or proposed is None or target.is_renamed:
        return False
    return current.input_digest == proposed.input_digest


def _make_temporary_name_warnings(
    before: RenderedApplication | None, after: RenderedApplication | None
) -> list[str]:
    titles = sorted(
        {title for side in (before, after) if side for title in side.objects_with_temporary_name}
    )
    if not titles:
        return []
    return [
        f"the temporary Application's name appears in {', '.join(titles)}, because a plug-in or a "
        "file of this source uses the Application's name: these differences may not be real"
    ]


def _describe_side_effects(
    target: ApplicationTarget, before: RenderedApplication | None
) -> Iterator[str]:
    """Yield notes about effects that the compared manifests don't show."""
    live_app = target.live_app
    if live_app is None:
        return
    if before is not None and before.error:
        additions = "" if target.is_removed else ", and all other objects show as added"
        yield (
            "Argo CD can't render the current Application, so deleted objects come from its "
            f"status{additions}: {before.error}"
        )
    if live_app.spec.destination.is_other_cluster(target.desired.spec.destination):
        yield (
            "the destination is another cluster: all objects are created there, and those in "
            "the old one stay"
        )
    if target.is_renamed and has_cascade_finalizer(live_app.metadata.finalizers):
        yield (
            f"deleting {live_app.name} also deletes its objects, including volumes, unless the new "
            f"Application has synced them first: remove the finalizer of {live_app.name} before "
            "you rename it"
        )


def _add_deployers(
    target: ApplicationTarget, before: RenderedApplication | None, after: RenderedApplication | None
) -> tuple[RenderedApplication | None, RenderedApplication | None]:
    """Return both renders with the rules of their Application."""
    live_app, desired, is_same_render = target.live_app, target.desired, before is after
    if before and live_app:
        deployer_rules = make_application_rules(live_app.spec.fields, live_app.metadata.finalizers)
        release = ReleaseObjects(deployer_rules, deployer=f"Application/{live_app.name}")
        before = replace(before, releases=(release,))
    if after:
        finalizers = find_strings(get_field(desired.document, "metadata", "finalizers"))
        deployer_rules = make_application_rules(desired.spec.fields, finalizers)
        deployer = f"Application/{desired.name}"
        release = ReleaseObjects(deployer_rules, deployer=deployer, is_empty=not after.text)
        after = replace(after, releases=(release,))
    return after if is_same_render else before, after


def _has_random_change(result: KindResult, revisions: Sequence[str]) -> bool:
    """Return whether a changed name or value looks random and isn't one of `revisions`."""
    commits = [sha[:_SHORT_COMMIT_LENGTH] for sha in revisions if len(sha) >= _SHORT_COMMIT_LENGTH]
    return _may_have_random_name(result) or any(
        _adds_random_value(change, commits)
        for change in result.resources
        if change.action in (Action.MODIFY, Action.REPLACE)
    )


def _may_have_random_name(result: KindResult) -> bool:
    """Return whether an object may get a new random name in each render.

    For example, the diff deletes the Job `migrate-x7k2p` and adds the Job `migrate-9qd4f`. The hash
    that kustomize appends to a name doesn't count, because it depends only on the content.
    """
    deleted = {
        (change.kind, change.namespace)
        for change in result.resources
        if change.action is Action.DELETE
    }
    return any(
        change.action is Action.ADD
        and (change.kind, change.namespace) in deleted
        and not KUSTOMIZE_HASH.search(change.name)
        for change in result.resources
    )


def _adds_random_value(change: ResourceChange, commits: Sequence[str]) -> bool:
    """Return whether the diff has a certificate, or adds a random value that isn't a commit."""
    if _PEM_HEADER in change.diff:
        return True
    return any(
        _looks_random(value) and not any(commit in value for commit in commits)
        for value in _ADDED_VALUE.findall(change.diff)
    )


def _looks_random(value: str) -> bool:
    """Guess whether a value is generated: letters with digits, or too long for a word."""
    has_letters, has_digits = any(map(str.isalpha, value)), any(map(str.isdigit, value))
    return has_letters and (has_digits or len(value) > _MAX_WORD_LENGTH)
