"""The base class of the agents that render from files, such as `helm` and `kustomize`.

A subclass turns its config into sources. `SourceAgent.diff_sides` renders and compares them for
both sides of a plan. `ComparisonMode` defines where the sides come from:

    REVISIONS    the base and the head of a pull request; unaffected sources are skipped
    VERSIONS     the deployed version and a requested one, such as the tags v1 and v2
"""

import asyncio
from abc import abstractmethod
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property

from pydantic import BaseModel

from foretell.engine.agent.errors import mask_errors, reject_unreachable_hosts
from foretell.engine.agent.interface import EQUAL_CONFIG, AgentTools
from foretell.engine.agent.registry import Registry
from foretell.engine.agent.repository import fetch_revisions
from foretell.engine.coverage.checkouts import ComparedCheckouts
from foretell.engine.coverage.config_paths import list_required_paths
from foretell.engine.coverage.file_types import has_deployment_input
from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.kubernetes.agent.base import BASE_ERROR_PREFIX, UNAFFECTED, KubernetesAgent
from foretell.kubernetes.agent.sides import ConfiguredSide, ConfiguredSides
from foretell.kubernetes.inputs import InputFinder, encode
from foretell.kubernetes.renderers import list_renderers
from foretell.kubernetes.source_agents.cascade import Cascade, follow_cascade
from foretell.kubernetes.source_agents.checkout import (
    diagnose_revision,
    find_checkout,
    is_in_pull_request,
)
from foretell.kubernetes.source_agents.compare.comparer import ApplicationComparer
from foretell.kubernetes.source_agents.compare.target import ComparedTarget
from foretell.kubernetes.source_agents.compare.values import add_values_diff
from foretell.kubernetes.source_agents.diagnostics.change import TargetChange
from foretell.kubernetes.source_agents.diagnostics.edits import diagnose_edits
from foretell.kubernetes.source_agents.diagnostics.find import find_diagnostics
from foretell.kubernetes.source_agents.duplicates import (
    diagnose_duplicate_objects,
    diagnose_shared_objects,
)
from foretell.kubernetes.source_agents.edits import EditTracer
from foretell.kubernetes.source_agents.incomparable import (
    diagnose_left_out_objects,
    diagnose_uncertain_moves,
    find_left_out_objects,
)
from foretell.kubernetes.source_agents.installs import list_installs, render_installs
from foretell.kubernetes.source_agents.name_references import align_references
from foretell.kubernetes.source_agents.needed_values import (
    explain_refusals,
    with_borrowed_placeholders,
    with_refusal,
)
from foretell.kubernetes.source_agents.origins import add_origins
from foretell.kubernetes.source_agents.pairs import ObjectSource, Render, SourcePair, SourcePairs
from foretell.kubernetes.source_agents.peers import ClusterWalker, OpenPath, needs_peers
from foretell.kubernetes.source_agents.walk.loop import (
    Walk,
    walk_sources,
    walk_to_application,
    walk_to_policies,
    walk_unless_affected,
)
from foretell.kubernetes.sources.config import DirectoryConfig
from foretell.kubernetes.sources.problems import RaisedError
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.shared_state import SharedRenderState
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import digest
from foretell.model.inputs.context import Checkout, ComparisonMode, Revisions
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.hints import ListedPath, RenderHints
from foretell.model.results.baseline import ComparedRevisions
from foretell.model.results.result import Done
from foretell.model.sides import Sides
from foretell.reasons import Reason
from foretell.system.checkout_provider import CheckoutTree
from foretell.system.git.versions import GitSource
from foretell.system.memory_cache import ContentCache, RunCache
from foretell.system.reads import compare_directories
from foretell.system.tree import is_empty_directory, safe_join

_MAX_FINDERS = 4
"""A worker plans only a few commits at a time."""
_PEERS_NOT_CHECKED = Diagnostic(
    Reason.NOT_CHECKED,
    "the cluster's paths are too large to check together, so the checks saw only this one",
    is_preexisting=True,
)


class OpenSide(Frozen):
    """One side whose files are checked out.

    Attributes:
        notes: Warnings about the config, such as a revision that ignores the pull request.
        links_files: The files are those of the pull request, so a report can link to them.
    """

    checkout: CheckoutTree
    context: RenderContext
    notes: tuple[Diagnostic, ...] = ()
    links_files: bool = False


class SourceAgent[C: BaseModel](KubernetesAgent[C]):
    """Renders and compares the sources that a subclass derives from its config."""

    shares_renders = True
    shows_values = False
    """Whether reports show a chart's Helm values. Otherwise, only policy rules get them."""
    source_keys = ("repoURL", "revision", "chart")

    def __init__(self, tools: AgentTools) -> None:
        super().__init__(tools)
        self.shared = SharedRenderState.create(list_renderers(), is_one_run=tools.is_one_run)
        self._finders = ContentCache(_MAX_FINDERS)
        self._clusters = RunCache(is_one_run=tools.is_one_run)

    @cached_property
    def _peer_agents(self) -> Registry:
        return Registry(self.tools)

    @abstractmethod
    def reads_other_repository(self, config: C) -> bool:
        """Return whether no file of the planned repository matters for this config."""

    @abstractmethod
    async def open_side(self, side: ConfiguredSide[C]) -> OpenSide:
        """Check out a side's files."""

    @abstractmethod
    async def list_sources(
        self, sides: ConfiguredSides[C], opened: Sides[OpenSide], finder: InputFinder | None
    ) -> Sides[Sequence[ObjectSource]]:
        """Return a list of sources for each opened side, starting with the path in the config.

        `finder` is None if the changed files are unknown.
        """

    async def is_untouched(
        self, sides: ConfiguredSides[C], opened: Sides[OpenSide], finder: InputFinder
    ) -> bool:
        """Hook to prove that the change can't affect the sources, if listing them is slow."""
        return False

    async def add_deployed(
        self, pairs: SourcePairs, sides: ConfiguredSides[C], context: RenderContext
    ) -> SourcePairs | None:
        """Hook for a plan without a base: add the live state, or return None."""
        return None

    def add_diagnostics(self, diff: Done, root: Render) -> Done:
        """Hook to report the agent's own limitations, given the latest render of its config."""
        return diff

    async def diff_sides(self, sides: ConfiguredSides[C]) -> Done:
        """Walk from the config to all sources, and compare their renders."""
        dispatch = sides.dispatch
        if self._is_elsewhere(sides):
            return UNAFFECTED

        # Render the config's sources, and those that their Flux and Argo CD objects deploy.
        opened = await self._open_sides(sides)
        if _is_created_since_merge_base(sides, opened):
            sides = replace(sides, base=None)
            opened = replace(opened, base=None)
        finder = await self._make_finder(dispatch, opened)
        if finder and await self.is_untouched(sides, opened, finder):
            return UNAFFECTED
        sources = await self.list_sources(sides, opened, finder)
        contexts = opened.map(lambda side: side.context)
        walk, peer_diagnostics = await self._walk_with_allowed_placeholders(
            sides, sources, contexts, finder
        )
        pairs, context, _ = walk
        if dispatch.mode is ComparisonMode.VERSIONS:
            _raise_error_of_root(pairs.root, sides)
        is_live = False
        if sides.base is None and (live := await self.add_deployed(pairs, sides, context)):
            pairs, is_live = live, True

        # Find the indirect effects, such as the pruning of a removed Application's objects.
        cascade = await follow_cascade(pairs, self.tools.isolation)
        if installs := list_installs(pairs, cascade, dispatch):
            pairs = await render_installs(pairs, installs, context)
            cascade = await follow_cascade(pairs, self.tools.isolation)
        if opened.head_or_base.links_files:
            pairs = await add_origins(pairs, context)

        # Report anything that the renders couldn't determine, such as an unreachable chart.
        sides.phases.begin("compare")
        if sides.base and sides.head:
            roots = contexts.map(lambda side: side.root)
            pairs = await EditTracer(self.tools, dispatch, roots).trace(pairs)
        diagnostics = _diagnose_sources(pairs, context, dispatch)
        diagnostics += dict.fromkeys(note for side in opened for note in side.notes)
        diagnostics += peer_diagnostics

        # Compare the objects of each application, mask their secrets, and check them.
        target = ComparedTarget(
            dispatch=dispatch,
            config=context.config,
            subject=self.subject,
            name=opened.head_or_base.checkout.name,
            links_files=opened.head_or_base.links_files,
            placeholders=sides.placeholders,
            outside_git=sides.outside_git,
            changes=finder.changes if finder else None,
            unknown_base_hint=self.unknown_current_hint,
        )
        diff = await self._compare_without_left_out(target, pairs, cascade, diagnostics)
        diff = replace(diff, compared=_list_commits(opened))
        if not diff.is_affected:
            return diff
        if not is_live:
            diff = await add_values_diff(
                diff, target, pairs, self.tools, is_shown=self.shows_values
            )
        return self.add_diagnostics(diff, pairs.root.head_or_base)

    async def enforces_policies(self, context: DispatchContext) -> bool:
        """Return whether a source of the head seems to have an enforced admission policy."""
        with reject_unreachable_hosts(self.tools.settings.is_local):
            context = await fetch_revisions(context, self.checkouts, self.tools)
            sides = await self._configure_sides(context)
            if self._is_elsewhere(sides):
                return False

            opened = await self._open_sides(sides)
            finder = await self._make_finder(context, opened)
            sources = await self.list_sources(sides, opened, finder)
            contexts = opened.map(lambda side: side.context)
            return await walk_to_policies(sources, contexts, finder, context)

    def _is_elsewhere(self, sides: ConfiguredSides[C]) -> bool:
        """Return whether a pull request can't affect the target, which reads another repository."""
        is_elsewhere = any(self.reads_other_repository(side.config) for side in sides)
        compares_revisions = sides.dispatch.mode is ComparisonMode.REVISIONS
        return compares_revisions and is_elsewhere and sides.have_same_config

    async def _walk_with_allowed_placeholders(
        self,
        sides: ConfiguredSides[C],
        sources: Sides[Sequence[ObjectSource]],
        contexts: Sides[RenderContext],
        finder: InputFinder | None,
    ) -> tuple[Walk, list[Diagnostic]]:
        """Like `_walk`, but make a listed chart fail if it needs a placeholder that isn't allowed.

        Deciding that takes the renders of both revisions. The second walk reuses them.
        """
        dispatch = sides.dispatch
        if keys := dispatch.side.guesses.borrowed_placeholders:
            sources = sources.map(lambda side: with_borrowed_placeholders(side, keys))

        walk, diagnostics = await self._walk(sides, sources, contexts, finder)
        if dispatch.is_listed and sources.head and (error := explain_refusals(walk.pairs.root)):
            sources = replace(sources, head=with_refusal(sources.head, error))
            return await self._walk(sides, sources, contexts, finder)
        return walk, diagnostics

    async def _walk(
        self,
        sides: ConfiguredSides[C],
        sources: Sides[Sequence[ObjectSource]],
        contexts: Sides[RenderContext],
        finder: InputFinder | None,
    ) -> tuple[Walk, list[Diagnostic]]:
        """Walk the target's sources, with the cluster's other paths if the change may affect it.

        The checks need those paths, and a deployer may read one of their objects.
        """
        dispatch = sides.dispatch
        if isinstance(dispatch.hints, RenderHints):
            return await walk_to_application(sources, contexts, dispatch), []
        if finder is None or not dispatch.hints.cluster_peers:
            return await walk_sources(sources, contexts, finder, dispatch), []

        own = await walk_unless_affected(sources, contexts, finder, dispatch)
        is_affected = own is None
        if own and not needs_peers(own.pairs):
            return own, []

        diagnostics = []
        if paths := await self._open_cluster(dispatch, finder):
            walker = ClusterWalker(paths, contexts, finder, dispatch, self._clusters)
            # An unaffected target gets here only because of its Flux or Argo CD objects.
            may_share = is_affected and _is_as_listed(sides)
            if walk := await walker.walk(sources, may_share=may_share):
                return walk, []
            diagnostics.append(_PEERS_NOT_CHECKED)
        return own or await walk_sources(sources, contexts, finder, dispatch), diagnostics

    async def _open_cluster(self, dispatch: DispatchContext, finder: InputFinder) -> list[OpenPath]:
        """Return the listed paths of the target's cluster. A broken one reports its own error."""

        async def open_paths() -> list[OpenPath]:
            opened = []
            for path in dispatch.hints.cluster_paths:
                agent = self._peer_agents.find(path.agent_type)
                assert isinstance(agent, SourceAgent), "discovery only uses the built-in agents"
                with suppress(AgentRejected):
                    opened.append(await agent.open_listed_path(path, dispatch, finder))
            return opened

        settings = encode((dispatch.revisions, dispatch.compare, dispatch.has_mandatory_rules))
        key = digest("paths", dispatch.hints.cluster_key, settings)
        return await self._clusters.get_or_create(dispatch.plan_id, key, open_paths)

    async def open_listed_path(
        self, path: ListedPath, dispatch: DispatchContext, finder: InputFinder
    ) -> OpenPath:
        """List the sources of a path of this agent's type, for any target of its cluster."""
        revisions = dispatch.revisions
        assert revisions is not None, "there is a finder"
        side = replace(dispatch.side, agent_config=path.config, request_config={})
        dispatch = replace(
            dispatch,
            current=replace(side, checkout=revisions.base) if path.is_in_base else None,
            proposed=replace(side, checkout=revisions.head) if path.is_in_head else None,
        )
        sides = await self._configure_sides(dispatch)
        opened = await self._open_sides(sides)
        sources = await self.list_sources(sides, opened, finder)
        return OpenPath(path.path, opened.head_or_base.context.config, sources)

    async def _compare_without_left_out(
        self,
        target: ComparedTarget,
        pairs: SourcePairs,
        cascade: Cascade,
        diagnostics: list[Diagnostic],
    ) -> Done:
        """Compare the objects, except for those that only one side could render."""
        left_out = find_left_out_objects(pairs)
        diagnostics = [*diagnostics, *diagnose_duplicate_objects(pairs)]
        diagnostics += diagnose_shared_objects(pairs, left_out)
        diagnostics += diagnose_left_out_objects(pairs, left_out)
        diagnostics += diagnose_uncertain_moves(pairs, left_out)

        # A left-out Secret `db-7h2k5m9c4t` is just `db` in the other side's references to it.
        if left_out.base or left_out.head:
            pairs, alignments = await self.tools.isolation.run(align_references, pairs, left_out)
            diagnostics += alignments
            left_out = find_left_out_objects(pairs)  # the old set has the objects' unaligned texts
        return await ApplicationComparer(
            self.tools, target, pairs, cascade, left_out, diagnostics
        ).compare()

    async def find_git_source(self, context: DispatchContext) -> GitSource | None:
        """Return the config's `repoURL`, unless that is a chart repository."""
        config = self.config_reader.read((await self._resolve_config(context.side, context)).value)
        if not self.reads_other_repository(config):
            return None
        keys = config.model_dump(by_alias=True)
        return await self.checkouts.find_source(keys["repoURL"], keys["revision"], context)

    async def compare_with_target_branch(self, context: DispatchContext) -> Done | None:
        """Compare a pull request with its target branch, or return None if that's inconclusive."""
        sides = await self._configure_sides(context)
        if sides.have_same_config:  # including the revision
            return EQUAL_CONFIG

        base, head = [side.checkout for side in await self._open_sides(sides)]
        if base.commit and head.commit:
            # With `revisions`, the plan can skip the sources that the change doesn't affect.
            revisions = Revisions(Checkout(str(base.root), ""), Checkout(str(head.root), ""))
            context = replace(context, revisions=revisions)
        compared = await self._configure_and_diff(context)

        # A submodule is checked out as an empty directory, so equal renders prove nothing about it.
        for outcome in (compared, *compared.applications.values()):
            for path in outcome.changed_files or ():
                if is_empty_directory(base.root / path) or is_empty_directory(head.root / path):
                    return None

        # With `chart: chart/web` in place of `charts/web`, both sides have the same inputs: none.
        if _lacks_configured_path(sides.head_or_base, head):
            paths = await asyncio.to_thread(compare_directories, base.root, head.root)
            files = ComparedCheckouts(base.root, head.root)
            if await self.tools.isolation.run(has_deployment_input, paths, files):
                return None
        return compared

    async def _open_sides(self, sides: ConfiguredSides[C]) -> Sides[OpenSide]:
        with mask_errors(prefix=BASE_ERROR_PREFIX):
            base = await self.open_side(sides.base) if sides.base else None
        with mask_errors():
            head = await self.open_side(sides.head) if sides.head else None
        return Sides(base, head)

    async def _make_finder(
        self, dispatch: DispatchContext, opened: Sides[OpenSide]
    ) -> InputFinder | None:
        """Return the tracker of changed files, or None unless the sides are the base and head."""
        if dispatch.revisions is None:
            return None
        changes = await self.checkouts.planned.compare(*dispatch.revisions)
        if any(side.context.root not in (changes.base, changes.head) for side in opened):
            return None

        async def create() -> InputFinder:
            validates = self.tools.api_servers is not None
            return InputFinder(changes, self.tools.isolation, validates=validates)

        return await self._finders.get_or_create(repr(dispatch.revisions), create)

    async def check_out(self, side: ConfiguredSide[C], config: DirectoryConfig) -> OpenSide:
        """Return a side whose files are at the `path` of this config."""
        dispatch = side.context
        checkout = await find_checkout(side, config, self.checkouts, self.shared.checkouts)
        notes = diagnose_revision(side, config, checkout)
        links_files = (
            is_in_pull_request(config, dispatch) if config.repo_url else bool(side.raw.checkout)
        )

        # Discovery may have guessed other names for this repository. They're followed like those in
        # `repoAliases`, and a diagnostic reports the guess.
        aliases = [*config.repo_aliases, *side.raw.guesses.assumed_aliases]
        config = config.model_copy(update={"repo_aliases": aliases})
        context = self.make_context(checkout, config, dispatch)
        # Each object's file is needed for links, and to prove that a change doesn't touch the
        # unrenderable files of a source. The walk turns this off for unaffected sources.
        context.tracks_origins = links_files or dispatch.mode is ComparisonMode.REVISIONS
        return OpenSide(checkout, context, tuple(notes), links_files)

    def make_context(
        self, checkout: CheckoutTree, config: DirectoryConfig, dispatch: DispatchContext
    ) -> RenderContext:
        """Return the context in which one side's sources are rendered."""
        return RenderContext(
            tools=self.tools,
            checkouts=self.checkouts,
            shared_state=self.shared,
            config=config,
            root=checkout.root,
            plan_id=dispatch.plan_id,
            compare=dispatch.compare,
            assumes_sources=dispatch.assumes_sources,
            base=dispatch.base,
            is_listed=dispatch.is_listed,
        )


def _is_as_listed[C: BaseModel](sides: ConfiguredSides[C]) -> bool:
    """Return whether a target has one config, in the same revisions as its peers assume."""
    listed = sides.dispatch.hints.listed_as
    if listed is None:
        return False
    configs = {encode(side.config.model_dump()) for side in sides}
    revisions = sides.base is not None, sides.head is not None
    return len(configs) == 1 and revisions == (listed.is_in_base, listed.is_in_head)


def _is_created_since_merge_base[C: BaseModel](
    sides: ConfiguredSides[C], opened: Sides[OpenSide]
) -> bool:
    """Return whether a target has no record, and the target branch lacks a path of its config."""
    base = sides.base_or_head
    is_unrecorded = base.raw.is_merge_base and sides.dispatch.mode is ComparisonMode.VERSIONS
    return is_unrecorded and _lacks_configured_path(base, opened.base_or_head.checkout)


def _lacks_configured_path[C: BaseModel](side: ConfiguredSide[C], checkout: CheckoutTree) -> bool:
    """Return whether a commit lacks the config's chart, directory or one of its values files."""
    if not checkout.commit:
        return False
    rendered = replace(side.raw, agent_config=side.config.model_dump(by_alias=True))
    return not all(
        safe_join(checkout.root, path).exists() for path in list_required_paths(rendered)
    )


def _raise_error_of_root[C: BaseModel](root: SourcePair, sides: ConfiguredSides[C]) -> None:
    """Fail the plan if the path or chart in the config doesn't render.

    This is only for versions. Between revisions, an error may be reported as pre-existing instead.
    """
    # A pull request may repair its target branch.
    base = None if sides.base_or_head.raw.is_merge_base else root.base
    for render, prefix in ((root.head, ""), (base, BASE_ERROR_PREFIX)):
        for problem in render.problems if render else ():
            if isinstance(problem.cause, RaisedError) and problem.is_error:
                with mask_errors(prefix=prefix):
                    raise problem.cause.error


def _diagnose_sources(
    pairs: SourcePairs, context: RenderContext, dispatch: DispatchContext
) -> list[Diagnostic]:
    """Return the diagnostics of the affected sources, or with `--all` those of all sources."""
    change = TargetChange(
        pairs,
        compares_revisions=dispatch.mode is ComparisonMode.REVISIONS,
        has_mandatory_rules=dispatch.has_mandatory_rules,
        knows_clusters=context.clusters is not None,
        assumed_aliases=dispatch.side.guesses.assumed_aliases,
        assumes_sources=dispatch.assumes_sources,
    )
    diagnostics = []
    for pair in pairs.pairs:
        if pair.is_affected or dispatch.plans_all:
            diagnostics += find_diagnostics(pair, change)
            diagnostics += diagnose_edits(pair, pairs, dispatch)
    return diagnostics


def _list_commits(opened: Sides[OpenSide]) -> ComparedRevisions:
    return ComparedRevisions(
        current_commit=opened.base.checkout.commit if opened.base else "",
        proposed_commit=opened.head.checkout.commit if opened.head else "",
        merged_into=opened.head_or_base.checkout.merged_into,
    )
