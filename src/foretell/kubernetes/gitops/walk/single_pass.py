"""Walk the base and the head once, and render only the sources that the plan needs.

A *source* is the directories or charts that one *deployer* (a Flux Kustomization, HelmRelease or
Argo CD Application) deploys. Its objects can include further deployers.
A pass alternates between two phases until neither selects another source for rendering:

1. Follow the deployers down from the root, to the sources that read a changed file. For an edit of
   `apps/web/service.yaml`, this renders `clusters/prod` and then `apps/web`.
2. Select the sources that matter because of the changed objects (`consequences.py`), such as
   `apps/edge`, whose Ingress routes to that Service.

A source that isn't selected is skipped, so one that is overlooked can cause a false "No changes".
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.clusters import may_use_clusters
from foretell.kubernetes.flux.references import FluxReference
from foretell.kubernetes.gitops.pairs import SourcePairs
from foretell.kubernetes.gitops.render import run_batches
from foretell.kubernetes.gitops.walk.consequences import select_consequences
from foretell.kubernetes.gitops.walk.deploying_charts import (
    ChartValues,
    find_deploying_charts,
    may_have_deploying_chart,
)
from foretell.kubernetes.gitops.walk.inputs import find_hidden_inputs, find_source_inputs
from foretell.kubernetes.gitops.walk.node import Node, SpecReadiness
from foretell.kubernetes.gitops.walk.own_repositories import OwnRepositories, list_repository_names
from foretell.kubernetes.gitops.walk.related import RelatedSources
from foretell.kubernetes.gitops.walk.renderer import EntryRenderer
from foretell.kubernetes.gitops.walk.result import build_result
from foretell.kubernetes.gitops.walk.selection import RenderReason, SourceEntry, SourceSelection
from foretell.kubernetes.gitops.walk.side import WalkedSide
from foretell.kubernetes.gitops.walk.values import list_values
from foretell.kubernetes.gitops.walk.word_search import (
    may_define_clusters,
    may_deploy_files,
    may_provide_any,
)
from foretell.kubernetes.inputs import InputFinder
from foretell.model.context import DispatchContext

MAX_INPUT_BYTES = 1024**3
"""The limit for the `Inputs` of all sources. They're kept outside the sandbox's memory limit."""


class WalkPass:
    """One pass over both revisions. Without a `finder`, every source counts as affected."""

    def __init__(
        self,
        base: WalkedSide | None,
        head: WalkedSide | None,
        finder: InputFinder | None,
        context: DispatchContext,
    ) -> None:
        self._finder = finder
        self._context = context
        self._renders_all = context.plans_all or finder is None or base is None or head is None
        self._selection = SourceSelection(base, head, finder)
        self._renderer = EntryRenderer(self._selection, context, renders_all=self._renders_all)
        self._own_repositories = OwnRepositories(
            self._selection.sides, assumes_sources=context.assumes_sources
        )
        self._input_bytes = 0

    async def run(self) -> SourcePairs:
        """Return a pair of renders for each source found. A skipped source has empty renders."""
        selection = self._selection
        context = self._context
        related = RelatedSources(selection, has_mandatory_rules=context.has_mandatory_rules)
        for side in selection.sides:
            await self._add_sources(side, side.nodes)

        await self._follow_deployers()
        while await select_consequences(selection, related, context):
            await self._follow_deployers()

        return replace(
            await build_result(selection, has_mandatory_rules=context.has_mandatory_rules),
            assumed_repositories=self._own_repositories.list_unconfirmed(),
            skipped_related_sources=related.count_skipped(),
        )

    async def _follow_deployers(self) -> None:
        """Render the selected sources and follow the deployers in them, until nothing is left.

        A deployer may refer to an object of another source, such as the ConfigMap in `valuesFrom`.
        So the steps that may find this object come before those that do without it. Each step
        returns whether it made progress, and any progress starts over with the first step.
        """
        has_progressed = True
        while has_progressed:
            has_progressed = (
                await self._render_selected()
                or await self._visit_deployers(SpecReadiness.COMPLETE)
                # Look for the missing objects in more sources.
                or await self._select_referenced_sources()
                or await self._select_cluster_secrets()
                or self._selection.select(self._selection.find_unpaired(), RenderReason.UNPAIRED)
                # No source has them. Continue with the deployers that can render without them.
                or await self._visit_deployers(SpecReadiness.LACKS_REFERENCES)
                or await self._own_repositories.define_missing()
                # Give up: the remaining deployers become render problems.
                or await self._visit_deployers(SpecReadiness.UNREADABLE)
            )

    async def _render_selected(self) -> bool:
        selection = self._selection
        pending = [entry for entry in selection.unrendered if selection.is_selected(entry)]
        if self._finder:
            # Render one revision at a time, so that the other can reuse the unaffected renders.
            pending = [entry for entry in pending if entry.side is pending[0].side]

        async for entry, render in run_batches(self._renderer.render, pending):
            entry.side.add_render(entry.node, render)
            if self._finder:
                hidden_inputs = await find_hidden_inputs(self._finder, entry, render)
                entry.inputs |= hidden_inputs
                entry.has_hidden_inputs = bool(hidden_inputs.paths)
                if hidden_inputs.are_changed_by(self._finder.changes):
                    selection.mark_affected(entry.fingerprint)
        return bool(pending)

    async def _visit_deployers(self, min_readiness: SpecReadiness) -> bool:
        """Add the sources of the waiting deployers that are at least this ready."""
        has_visited = False
        for side in self._selection.sides:
            nodes = await side.visit(min_readiness)
            await self._add_sources(side, nodes)
            has_visited |= bool(nodes)
        return has_visited

    async def _add_sources(self, side: WalkedSide, nodes: Sequence[Node]) -> None:
        """Add sources, and select those that read a changed file or may lead to one."""
        selection = self._selection
        finder = self._finder
        entries = selection.add(side, nodes)
        if finder is None:
            for entry in entries:
                selection.mark_affected(entry.fingerprint)
            return

        for entry in entries:
            entry.inputs = await find_source_inputs(finder, entry)
            self._count_input_bytes(entry)
            if entry.inputs.are_changed_by(finder.changes):
                selection.mark_affected(entry.fingerprint)

        follows_deployers = side.context.config.follow
        if self._renders_all:
            selection.select((entry.fingerprint for entry in entries), RenderReason.ALL)
        elif entries and follows_deployers:
            deploys_files = partial(may_deploy_files, await finder.list_charts())
            await selection.select_matching(deploys_files, entries, RenderReason.DEPLOYS_FILES)

        # Even if all are selected: a chart that fails to download needs `deploying_chart`.
        if follows_deployers:
            await self._select_deploying_charts(side, entries)

    def _count_input_bytes(self, entry: SourceEntry) -> None:
        self._input_bytes += entry.inputs.estimate_bytes()
        if self._input_bytes > MAX_INPUT_BYTES:
            raise AgentRejected(
                "the sources read too many files together: plan a smaller directory"
            )

    async def _select_deploying_charts(
        self, side: WalkedSide, entries: Sequence[SourceEntry]
    ) -> None:
        """Select the remote charts whose values name this repository, and their parent sources."""
        selection = self._selection
        repository = list_repository_names(side)
        may_have_chart = partial(may_have_deploying_chart, repository)
        await selection.select_matching(may_have_chart, entries, RenderReason.DEPLOYS_FILES)

        charts = {
            entry.fingerprint: ChartValues(list(list_values(entry.source)), entry.inputs.paths)
            for entry in entries
            if entry.inputs.has_remote_charts
        }
        if not charts:
            return

        deploying_charts = await selection.isolation.run(
            find_deploying_charts, side.context.root, charts, repository
        )
        for entry in entries:
            entry.deploying_chart = deploying_charts.get(entry.fingerprint)
        selection.select(deploying_charts.keys(), RenderReason.DEPLOYS_FILES)

    async def _select_referenced_sources(self) -> bool:
        """Select the sources that may define a missing or stale object that a deployer needs."""
        selection = self._selection
        missing = defaultdict[str, set[FluxReference]](set)
        for side in selection.sides:
            # A Secret is only worth the search once the deployer that uses it is selected.
            references = {
                reference
                for node in await side.resolve_waiting()
                for reference in node.source.references
                if reference.kind != "Secret"
            }
            for entry in selection.entries:
                if entry.side is side and selection.is_selected(entry):
                    references.update(entry.source.references)

            undefined = references - side.defined_references
            for reference in undefined | side.find_stale_references():
                missing[reference.cluster].add(reference)
        return await selection.select_by_cluster(may_provide_any, missing, RenderReason.REFERENCED)

    async def _select_cluster_secrets(self) -> bool:
        """Select the sources that may define Argo CD clusters, if an ApplicationSet uses them."""
        entries = self._selection.entries
        deployers = (entry.source.deployer for entry in entries if entry.source.deployer)
        if not any(map(may_use_clusters, deployers)):
            return False
        return await self._selection.select_matching(
            may_define_clusters, entries, RenderReason.CLUSTERS
        )
