"""Walk both sides together, and render only the sources that their differences can affect.

docs/adr/0023-render-only-what-a-commit-can-affect.md explains why each shortcut is safe. If the
changed files are unknown, every source is affected.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import partial
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.clusters import may_use_clusters
from foretell.kubernetes.argocd.directory import MANIFEST_SUFFIXES
from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.lookup_keys import list_groups_without_crd, list_lookup_keys
from foretell.kubernetes.findings.operators import guess_chart_names, needs_crd
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.flux.references import FluxReference, can_be_referenced, list_references_to
from foretell.kubernetes.gitops.applications import is_application_title
from foretell.kubernetes.gitops.cascade import follow_cascade
from foretell.kubernetes.gitops.cluster_facts import ClusterFacts, asks_for_apis
from foretell.kubernetes.gitops.deploying_charts import (
    ChartValues,
    find_deploying_charts,
    may_have_deploying_chart,
)
from foretell.kubernetes.gitops.inputs import (
    find_deployed_inputs,
    find_deployer_inputs,
    find_source_inputs,
)
from foretell.kubernetes.gitops.pairs import (
    DeployerKey,
    ObjectSource,
    Render,
    SourcePair,
    SourcePairs,
    list_objects,
)
from foretell.kubernetes.gitops.render import render_source, run_batches
from foretell.kubernetes.gitops.side import COMPLETE, LACKS_REFERENCES, UNREADABLE, Node, WalkedSide
from foretell.kubernetes.gitops.skipped import (
    has_admission_policies,
    has_any_lookup_key,
    list_values,
    may_define_clusters,
    may_deploy_files,
    may_generate_secrets,
    may_install_chart,
    may_provide_any,
    may_refer_to_any,
    read_possible_secrets,
)
from foretell.kubernetes.inputs import InputFinder, Inputs, TokenIndex, encode
from foretell.kubernetes.sources.crd_stubs import make_crd_stub
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem, UnreadableDeployers
from foretell.kubernetes.sources.rendering import RenderContext, SourceInspector
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.context import DispatchContext
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.secrets.names import get_name_patterns
from foretell.system.reads import Changes
from foretell.system.tool_log import explain_tools, report_activity
from foretell.text.nested import get_field, get_map
from foretell.text.paths import list_parents
from foretell.text.yaml import dump

MAX_INPUT_BYTES = 1024**3
"""The limit for the `Inputs` of all sources, which the worker's own process keeps."""
_MAX_WALKS = 6
_WALKS_AGAIN = "again, with the CRDs, clusters or variables that other sources have shown"
MAX_REMOTE_RELATED_SOURCES = 10
"""How many sources with a remote chart a cluster's checks can have rendered, without `--all`."""
_PROJECT_LOOKUP_KEY = LookupKey(("AppProject",))
_CRD_LOOKUP_KEY = LookupKey(("CustomResourceDefinition", "openAPIV3Schema"))
_OPERATOR_WORDS = ("operator", "controller", "installCRDs")
_UNSETTLED = RenderProblem(
    "its ApplicationSets keep adding and removing clusters", Reason.UNKNOWN_CLUSTERS
)


@dataclass(frozen=True, slots=True)
class Start:
    """Where the walk of one side starts."""

    context: RenderContext
    sources: Sequence[ObjectSource]


async def walk_sources(
    current: Start | None,
    proposed: Start | None,
    finder: InputFinder | None,
    context: DispatchContext,
) -> tuple[SourcePairs, list[RenderContext]]:
    """Return the pairs of all sources, and the context in which each existing side was rendered.

    The walk is repeated until it learns nothing new. The renders of its sources are cached.
    Raises AgentUnavailable from any source, and AgentRejected if a side is too large. All other
    errors become render problems.
    """
    contexts = [start.context for start in (current, proposed) if start]
    facts = ClusterFacts.from_configs(contexts)
    earlier_values: list[Mapping[str, Any]] = []
    for number in range(_MAX_WALKS):
        contexts = facts.apply(contexts)
        current_side = WalkedSide(contexts[0], current.sources) if current else None
        proposed_side = WalkedSide(contexts[-1], proposed.sources) if proposed else None
        walk = _Walk(current_side, proposed_side, finder, context)
        with explain_tools(_WALKS_AGAIN) if number else nullcontext():
            pairs = await walk.run()
        learned = await facts.learn(pairs, contexts)
        if learned == facts:
            return _extend_root(pairs, values=earlier_values), contexts
        if learned.unresolved_variables != facts.unresolved_variables:
            # The next walk hides these values, but copies of them must still be masked.
            for render in pairs.renders:
                earlier_values += render.values
        facts = learned
    return _extend_root(pairs, values=earlier_values, problems=[_UNSETTLED]), contexts


def _extend_root(
    pairs: SourcePairs,
    *,
    values: Sequence[Mapping[str, Any]],
    problems: Sequence[RenderProblem] = (),
) -> SourcePairs:
    """Add values to mask and render problems to the last side of the first source."""
    if not (values or problems):
        return pairs
    root, *others = pairs.pairs
    render = root.renders[-1]
    render = replace(
        render, values=(*render.values, *values), problems=(*render.problems, *problems)
    )
    root = replace(root, after=render) if root.after else replace(root, before=render)
    if problems:
        root = replace(root, is_affected=True)
    return replace(pairs, pairs=[root, *others])


class _Need(StrEnum):
    """Why a source is rendered. The debug log shows this with each tool."""

    AFFECTED = "the change affects it"
    ALL = "this plan renders all sources"
    DEPLOYS_FILES = "it may deploy other files of this repository"
    UNPAIRED = "the change adds, edits or removes its deployer"
    REFERENCED = "it may define an object that a Flux object refers to"
    REFERS = "it may have a Flux object that refers to a changed object"
    CLUSTERS = "it may define a cluster of Argo CD"
    DELETED_SCOPE = "it may have objects of a deleted Namespace or CRD"
    PROJECT = "it may define the project of a changed Application"
    APIS = "it may define a CRD, and a chart asks for the cluster's APIs"
    RULES = "a mandatory rule reads all objects"
    RELATED = "a check needs it, because it may name or define what a changed object does"
    SAME_NAMESPACE = "a check needs it, because it shares a namespace with the change"
    SCHEMA = "it may install the CRD of a changed object"


_FOR_CHECKS = (_Need.RELATED, _Need.SAME_NAMESPACE, _Need.SCHEMA)


@dataclass(eq=False, slots=True)
class _Entry:
    """A node of one side. Nodes with the same `key` render the same if they read the same files."""

    side: WalkedSide
    node: Node
    key: str
    inputs: Inputs
    extra_values: Sequence[Mapping[str, Any]] = field(default=(), repr=False)
    extra_problems: Sequence[RenderProblem] = ()
    deployed_directories: Sequence[str] | None = None
    """Set if its remote chart may deploy this repository, as in `find_deploying_charts`."""

    @property
    def source(self) -> ObjectSource:
        return self.node.source

    def finish(self) -> Render:
        """Return its render, with the values to mask and the problems that the walk has added."""
        render = self.node.finish()
        values, problems = (
            (*render.values, *self.extra_values),
            (*render.problems, *self.extra_problems),
        )
        return replace(render, values=values, problems=problems)

    def describe(self, parent: Inputs) -> str:
        """Name the source for the log. A name may be a secret, unless a path has it too."""
        deployer = self.source.deployer
        if deployer is None:
            return "the target's own source"
        is_public = any(
            deployer.name in path for path in (deployer.file, *self.inputs.paths, *parent.paths)
        )
        name = (
            f"{deployer.kind}/{deployer.name}"
            if is_public
            else f"a deployer of kind {deployer.kind}"
        )
        return f"{name} in {deployer.file}" if deployer.file else name


class _Walk:
    """One walk of the current and the proposed side.

    It renders the *affected* sources, whose objects may change, and the *needed* ones: those that
    may lead to an affected source, or that checks and rules read together with it.
    """

    def __init__(
        self,
        current: WalkedSide | None,
        proposed: WalkedSide | None,
        finder: InputFinder | None,
        context: DispatchContext,
    ) -> None:
        self._current, self._proposed = current, proposed
        self._sides = [side for side in (current, proposed) if side]
        self._finder, self._context = finder, context
        self._isolation = self._sides[0].context.tools.isolation
        self._renders_all = context.plans_all or finder is None or len(self._sides) == 1
        self._all_entries: list[_Entry] = []
        self._input_bytes = 0
        self._affected: set[str] = set()
        self._needed: dict[str, _Need] = {}
        self._remote_related_sources = Counter[str]()
        self._skipped_related_sources = defaultdict[str, set[str]](set)
        self._shared_renders: dict[tuple[str, tuple[str, ...], str], Render] = {}
        self._rendered_inputs: dict[tuple[str, ...], Inputs] = {}
        self._origin_choices: dict[DeployerKey, bool] = {}
        self._own_repositories: set[FluxReference] = set()

    async def run(self) -> SourcePairs:
        """Return the pairs of all sources."""
        for side in self._sides:
            await self._add_and_mark_affected(side, side.nodes)
        await self._follow_deployers()
        while await self._find_consequences():
            await self._follow_deployers()
        return await self._finish()

    # Down from the root: which sources exist, and which of them read a change?

    async def _follow_deployers(self) -> None:
        """Render the needed sources, and add those of the deployers in them, until none is left.

        A deployer waits for the objects that it refers to, as long as another source may have them.
        """
        # Each step runs only if all steps before it have found nothing new.
        while True:
            # Render what is needed, and add the deployers in it whose references are all known.
            if await self._render_needed():
                continue
            if await self._visit(COMPLETE):
                continue
            # Select more sources: those that may define what a deployer lacks, and those of the
            # deployers that the change adds, edits or removes.
            if await self._find_missing_objects():
                continue
            if self._mark_needed(self._find_unpaired_keys(), _Need.UNPAIRED):
                continue
            # No source has what is missing. Go on with the deployers that can do without it.
            if await self._visit(LACKS_REFERENCES):
                continue
            if await self._define_own_repositories():
                continue
            # The last deployers can't be read, and become render problems.
            if not await self._visit(UNREADABLE):
                return

    async def _visit(self, max_rank: int) -> bool:
        """Add the sources of waiting deployers up to this rank. Return whether there are any."""
        count = len(self._all_entries)
        for side in self._sides:
            await self._add_and_mark_affected(side, await side.visit(max_rank))
        return len(self._all_entries) > count

    async def _define_own_repositories(self) -> bool:
        """Let a GitRepository that no source defines be this repository, if it seems to be.

        Only the base can vouch for one, or a change could pass off any repository as this one.
        """
        has_defined = False
        for side in self._sides:
            missing = await side.list_missing_repositories()
            references = set()
            for reference in {reference for reference, _ in missing}:
                deployers = [deployer for other, deployer in missing if other == reference]
                is_confirmed = reference.alias in side.context.config.repo_aliases
                # Another repository with the same layout names paths that this one deploys itself.
                is_foreign = not is_confirmed and side.deploys_path_of(deployers)
                seems_own = (
                    not is_foreign and side is self._sides[0] and side.has_paths_of(deployers)
                )
                if is_confirmed or seems_own:
                    self._own_repositories.add(reference)

                is_assumed = self._context.assumes_sources and not is_foreign
                if is_assumed or reference in self._own_repositories:
                    references.add(reference)

            side.define_as_this_repository(references)
            has_defined = has_defined or bool(references)
        return has_defined

    async def _add_and_mark_affected(self, side: WalkedSide, nodes: Sequence[Node]) -> None:
        settings, finder = side.context.settings_key, self._finder
        entries = [_Entry(side, node, _make_key(node.source, settings), Inputs()) for node in nodes]
        self._all_entries += entries
        for entry in entries:
            if finder:
                inspector = SourceInspector(finder, side.context)
                entry.inputs = await find_source_inputs(inspector, entry.source, side.candidates)
                self._count_bytes(entry.inputs)
            if finder is None or entry.inputs.are_changed_by(finder.changes):
                self._mark_affected([entry.key])
        if self._renders_all:
            self._mark_needed((entry.key for entry in entries), _Need.ALL)
        elif finder and entries and side.context.config.follow:
            deploys_files = partial(may_deploy_files, await finder.list_charts())
            await self._search(deploys_files, entries, _Need.DEPLOYS_FILES)
        if finder and side.context.config.follow:
            await self._mark_deploying_charts(side, entries)

    async def _mark_deploying_charts(self, side: WalkedSide, entries: Sequence[_Entry]) -> None:
        """Select the remote charts whose values name this repository, and their parents."""
        repository = side.list_repository_names()
        may_have_chart = partial(may_have_deploying_chart, repository)
        await self._search(may_have_chart, entries, _Need.DEPLOYS_FILES)

        charts = {
            entry.key: ChartValues(list(list_values(entry.source)), entry.inputs.paths)
            for entry in entries
            if entry.inputs.has_remote_charts
        }
        if not charts:
            return

        directories = await self._isolation.run(
            find_deploying_charts, side.context.root, charts, repository
        )
        for entry in entries:
            entry.deployed_directories = directories.get(entry.key)
        self._mark_needed(directories, _Need.DEPLOYS_FILES)

    def _count_bytes(self, inputs: Inputs) -> None:
        self._input_bytes += inputs.estimate_bytes()
        if self._input_bytes > MAX_INPUT_BYTES:
            raise AgentRejected(
                "the sources read too many files together: plan a smaller directory"
            )

    async def _render_needed(self) -> bool:
        """Render the needed nodes of one side. The other side then reuses the unchanged ones."""
        entries = [entry for entry in self._list_skipped() if entry.key in self._needed]
        if self._finder:
            entries = [entry for entry in entries if entry.side is entries[0].side]
        async for entry, render in run_batches(self._render, entries):
            entry.side.add_render(entry.node, render)
            await self._add_hidden_inputs(entry, render)
        return bool(entries)

    async def _add_hidden_inputs(self, entry: _Entry, render: Render) -> None:
        """Add the files that the deployers which are missing from a render would read."""
        if self._finder is None:
            return
        inspector = SourceInspector(self._finder, entry.side.context)
        hidden = Inputs()
        for deployer in _list_hidden_deployers(render):
            hidden |= await find_deployer_inputs(inspector, deployer, entry.side.candidates)
        if render.lacks_objects and entry.deployed_directories is not None:
            hidden |= await find_deployed_inputs(inspector, entry.deployed_directories)

        entry.inputs |= hidden
        if hidden.are_changed_by(self._finder.changes):
            self._mark_affected([entry.key])

    async def _render(self, entry: _Entry) -> Render:
        deployers = entry.source.deployers
        self._rendered_inputs[deployers] = entry.inputs
        name = entry.describe(self._rendered_inputs.get(deployers[:-1], Inputs()))
        with explain_tools(f"{name}: {self._needed[entry.key]}"), report_activity(name):
            return await self._render_once(entry)

    async def _render_once(self, entry: _Entry) -> Render:
        context = replace(entry.side.context, tracks_origins=self._tracks_origins(entry))
        source = entry.source
        if self._renders_all or entry.key in self._affected:
            return await render_source(context, source)
        key = entry.key, source.deployers, source.deployer.file if source.deployer else ""
        if key not in self._shared_renders:
            if self._needed[entry.key] in _FOR_CHECKS and not self._context.has_mandatory_rules:
                context = replace(context, finds_random_values=False)
            self._shared_renders[key] = await render_source(context, source)
        return replace(self._shared_renders[key], source=source)

    def _tracks_origins(self, entry: _Entry) -> bool:
        """Return whether a report is likely to name the files of a source's objects.

        Both sides get the same answer, so that it can't make them differ.
        """
        may_change = self._needed[entry.key] in (_Need.AFFECTED, _Need.UNPAIRED)
        is_likely = may_change and self._sides[-1].context.tracks_origins
        return self._origin_choices.setdefault(entry.source.key, is_likely)

    async def _find_missing_objects(self) -> bool:
        """Select the sources that may define what a deployer refers to, or a cluster of Argo CD.

        A Secret is only worth the search if its user is rendered.
        """
        missing = defaultdict[str, set[FluxReference]](set)
        for side in self._sides:
            references = set[FluxReference]()
            for node in await side.list_waiting():
                references.update(item for item in node.source.references if item.kind != "Secret")
            for entry in self._entries:
                if entry.side is side and entry.key in self._needed:
                    references.update(entry.source.references)
            for reference in references - side.defined:
                missing[reference.cluster].add(reference)
        if await self._search_clusters(may_provide_any, missing, _Need.REFERENCED):
            return True
        for entry in self._entries:
            if entry.source.deployer and may_use_clusters(entry.source.deployer):
                return await self._search(may_define_clusters, self._entries, _Need.CLUSTERS)
        return False

    # Outward from the changed objects: what else do they affect, and what do checks need?

    async def _find_consequences(self) -> bool:
        """Select the sources that the changes so far lead to. Return whether one is new."""
        self._mark_affected(self._find_unpaired_keys())
        if not self._affected or all(entry.key in self._affected for entry in self._entries):
            return False
        count = len(self._needed)
        pairs = self._make_pairs()
        before, after = list_objects(pairs.current), list_objects(pairs.proposed)
        changed = _find_changed_objects(before, after)

        # Other objects can change too: those of a deployer that is deleted or resumed, of one that
        # refers to a changed object, and those in a deleted Namespace.
        cascade = await follow_cascade(pairs, self._isolation)
        for entry in self._entries:
            if entry.source.key in cascade.disturbed:
                self._mark_affected([entry.key])
        await self._find_referring_deployers(changed)
        deleted_scopes = {}
        for cluster, scopes in cascade.deleted_scopes.items():
            deleted_scopes[cluster] = [
                LookupKey(scope.kind or (scope.namespace,)) for scope in scopes
            ]
        await self._search_clusters(has_any_lookup_key, deleted_scopes, _Need.DELETED_SCOPE)

        # Checks, charts and rules also read objects that stay the same.
        if _may_need_project(before, changed):
            defines_project = partial(has_any_lookup_key, [_PROJECT_LOOKUP_KEY])
            await self._search(defines_project, self._entries, _Need.PROJECT)
        if any(map(asks_for_apis, pairs.renders)):
            await self._search(
                partial(has_any_lookup_key, [_CRD_LOOKUP_KEY]), self._entries, _Need.APIS
            )
        if self._context.needs_all_objects:
            applications = {
                _find_application(entry) for entry in self._entries if entry.key in self._affected
            }
            keys = (
                entry.key for entry in self._entries if _find_application(entry) in applications
            )
            self._mark_needed(keys, _Need.RULES)
        skipped = {entry.source.cluster for entry in self._list_skipped()}
        for cluster in sorted(skipped & {item.cluster for item in changed}):
            sides = _list_values(before, cluster), _list_values(after, cluster)
            await self._find_related_sources(cluster, *sides)
        if len(self._needed) > count:
            return True

        # Remote charts are slow, so they are searched for a missing CRD last.
        return await self._find_crds(before, after, changed)

    async def _find_referring_deployers(self, changed: Sequence[RenderedObject]) -> None:
        """Select the Flux objects that name a changed object, and the sources that may have one."""
        # An object that can't be read can change without a change in the specs that name it.
        references = {reference for item in changed for reference in list_references_to(item)}
        for entry in self._entries:
            if references.intersection(entry.source.references):
                self._mark_affected([entry.key])
        referenced = defaultdict[str, set[FluxReference]](set)
        # A release can name a HelmChart, which stays the same while its repository changes.
        charts = []
        for side in self._sides:
            for item in side.candidates:
                if item.kind == "HelmChart" and _has_source(item, references):
                    charts.append(item)
        for item in filter(can_be_referenced, (*changed, *charts)):
            referenced[item.cluster].update(list_references_to(item))
        await self._search_clusters(may_refer_to_any, referenced, _Need.REFERS)

    async def _find_related_sources(
        self, cluster: str, before: Sequence[KubeObject], after: Sequence[KubeObject]
    ) -> None:
        """Select the sources of a cluster that share a lookup key with its change.

        Remote charts are slow, so their number is limited. They wait until all other related
        sources are rendered, because those may lead to charts that matter more.
        """
        validates = bool(self._finder and self._finder.validates)
        lookup_keys = await self._isolation.run(
            list_lookup_keys, before, after, validates=validates
        )
        entries = [entry for entry in self._entries if entry.source.cluster == cluster]
        specific = [lookup_key for lookup_key in lookup_keys if lookup_key.is_specific]
        general = [lookup_key for lookup_key in lookup_keys if not lookup_key.is_specific]
        related_sources: dict[str, _Need] = {}
        for wanted, need in ((specific, _Need.RELATED), (general, _Need.SAME_NAMESPACE)):
            if wanted:
                for key in await self._select(partial(has_any_lookup_key, wanted), entries):
                    related_sources.setdefault(key, need)
        remote = {entry.key for entry in entries if entry.inputs.has_remote_charts}
        if local := {key: need for key, need in related_sources.items() if key not in remote}:
            self._needed.update(local)
            return
        for key, need in related_sources.items():
            if self._context.has_mandatory_rules or self._count_free_charts(cluster):
                self._mark_needed([key], need)
                self._remote_related_sources[cluster] += 1
            else:
                self._skipped_related_sources[cluster].add(key)

    def _count_free_charts(self, cluster: str) -> int:
        return max(MAX_REMOTE_RELATED_SOURCES - self._remote_related_sources[cluster], 0)

    async def _find_crds(
        self,
        before: Sequence[RenderedObject],
        after: Sequence[RenderedObject],
        changed: Iterable[RenderedObject],
    ) -> bool:
        """Select the charts that may have a missing CRD, the likeliest first.

        Only a render shows what a remote chart has. Return whether one is new.
        """
        if not (self._finder and self._finder.validates):
            return False
        custom = (item for item in changed if needs_crd(item.identity.group_kind))
        for cluster in sorted({item.cluster for item in custom}):
            sides = _list_values(before, cluster), _list_values(after, cluster)
            groups = await self._isolation.run(list_groups_without_crd, *sides)
            if not groups:
                continue
            likely = [name for group in groups for name in guess_chart_names(group)]
            entries = [entry for entry in self._entries if entry.source.cluster == cluster]
            for names in (likely, _OPERATOR_WORDS, [""]):  # "" matches any chart
                keys = await self._select(partial(may_install_chart, names), entries)
                if 0 < len(keys) <= self._count_free_charts(cluster):
                    charts = {entry.key for entry in entries if entry.inputs.has_remote_charts}
                    self._remote_related_sources[cluster] += len(charts.intersection(keys))
                    return self._mark_needed(keys, _Need.SCHEMA)
        return False

    # The selection

    @property
    def _entries(self) -> list[_Entry]:
        return [entry for entry in self._all_entries if not entry.node.is_discarded]

    def _list_skipped(self) -> list[_Entry]:
        return [entry for entry in self._entries if entry.node.render is None]

    def _find_unpaired_keys(self) -> set[str]:
        """Return the nodes that were added or removed, or whose spec changed."""
        current = {entry.key for entry in self._entries if entry.side is self._current}
        proposed = {entry.key for entry in self._entries if entry.side is self._proposed}
        return current ^ proposed

    async def _search(
        self, matches: Callable[[TokenIndex], bool], entries: Iterable[_Entry], need: _Need
    ) -> bool:
        """Mark the entries whose words match as needed. Return whether there are any."""
        return self._mark_needed(await self._select(matches, entries), need)

    async def _select(
        self, matches: Callable[[TokenIndex], bool], entries: Iterable[_Entry]
    ) -> list[str]:
        """Return the keys of the skipped entries whose words match."""
        skipped = [entry for entry in entries if entry.key not in self._needed]
        return await self._match(matches, skipped)

    async def _match(
        self, matches: Callable[[TokenIndex], bool], entries: Iterable[_Entry]
    ) -> list[str]:
        """Return the keys of the entries whose words match in the head."""
        if self._finder is None:
            return []
        inputs = {}
        for entry in entries:
            if isinstance(entry.source.spec, DeploySpec):
                inputs[entry.key] = entry.inputs
        return await self._finder.select(self._finder.changes.head, inputs, matches)

    async def _search_clusters(
        self, matches: Callable[[Any, TokenIndex], bool], wanted: Mapping[str, object], need: _Need
    ) -> bool:
        """Like `_search`, for what is `wanted` in each cluster."""
        count = len(self._needed)
        for cluster, items in wanted.items():
            entries = (entry for entry in self._entries if entry.source.cluster == cluster)
            await self._search(partial(matches, items), entries, need)
        return len(self._needed) > count

    def _mark_needed(self, keys: Iterable[str], need: _Need) -> bool:
        count = len(self._needed)
        for key in keys:
            self._needed.setdefault(key, need)
        return len(self._needed) > count

    def _mark_affected(self, keys: Iterable[str]) -> None:
        for key in keys:
            self._affected.add(key)
            self._needed[key] = _Need.AFFECTED

    # The result

    def _make_pairs(self) -> SourcePairs:
        """Pair the sources of both sides by their deployer, and then in order."""
        entries_by_deployer = defaultdict[tuple[object, ...], dict[WalkedSide, _Entry]](dict)
        counts = Counter[tuple[object, ...]]()
        for entry in sorted(self._entries, key=lambda entry: entry.key in self._affected):
            deployer = entry.source.key, entry.source.rules is None
            counts[entry.side, deployer] += 1
            entries_by_deployer[deployer, counts[entry.side, deployer]][entry.side] = entry
        changes = self._finder.changes if self._finder else None
        pairs = []
        for entries in entries_by_deployer.values():
            before = entries[self._current].finish() if self._current in entries else None
            after = entries[self._proposed].finish() if self._proposed in entries else None
            is_affected = any(entry.key in self._affected for entry in entries.values())
            pair = _require_same_omissions(SourcePair(before, after, is_affected))
            inputs = [entry.inputs for entry in entries.values()]
            pairs.append(_add_files(pair, inputs, changes) if changes else pair)
        pairs.sort(key=lambda pair: (len(pair.source.deployers), pair.source.deployers))
        own = frozenset(reference.alias for reference in self._own_repositories)
        assumed = own.difference(self._sides[0].context.config.repo_aliases)
        return SourcePairs(
            pairs,
            bool(self._current),
            bool(self._proposed),
            bool(changes),
            assumed_repositories=assumed,
        )

    async def _finish(self) -> SourcePairs:
        """Return the pairs, with what the skipped sources and the old specs add."""
        if not (self._finder and self._affected):
            return self._make_pairs()
        await self._add_skipped_values(self._finder)
        self._add_problems_of_old_specs(self._finder.changes)
        pairs = self._make_pairs()

        generators = await self._find_secret_generators(self._finder)
        marked = []
        for pair in pairs.pairs:
            marked.append(replace(pair, generates_secrets=pair.source.key in generators))
        skipped_related_sources = {}
        for cluster, keys in self._skipped_related_sources.items():
            if skipped := keys - self._needed.keys():
                skipped_related_sources[cluster] = len(skipped)
        return replace(
            pairs,
            pairs=marked,
            has_admission_policies=bool(await self._match(has_admission_policies, self._entries)),
            skipped_related_sources=skipped_related_sources,
        )

    async def _find_secret_generators(self, finder: InputFinder) -> set[tuple[str, str]]:
        """Return the affected sources with a problem whose files may hold a Secret's values."""
        affected = [entry for entry in self._entries if entry.key in self._affected]
        with_problems = {entry.source.key for entry in affected if entry.node.finish().problems}
        sources = set[tuple[str, str]]()
        for side in self._sides:
            entries = {}
            for entry in affected:
                if entry.side is side and entry.source.key in with_problems:
                    entries[entry.key] = entry
            inputs = {key: entry.inputs for key, entry in entries.items()}
            keys = await finder.select(side.context.root, inputs, may_generate_secrets)
            sources.update(entries[key].source.key for key in keys)
        return sources

    def _add_problems_of_old_specs(self, changes: Changes) -> None:
        """Add a problem for each new or edited file that only a deployer's old spec would read.

        The cluster may keep that spec, for a while or for good, and then deploys the file. That
        matters if a mandatory rule has to evaluate the file.
        """
        if not (self._context.has_mandatory_rules and self._proposed):
            return
        unpaired = self._find_unpaired_keys()
        old_specs = []
        for entry in self._entries:
            if entry.side is self._current and entry.key in unpaired and entry.source.deployer:
                old_specs.append(entry)
        if not old_specs:
            return
        unread = {path for path in changes.files if (changes.head / path).is_file()}
        for entry in self._entries:
            if entry.side is self._proposed:
                unread -= entry.inputs.paths
        for entry in old_specs:
            entry.extra_problems = list(_list_reachable_files(entry.inputs, unread))

    async def _add_skipped_values(self, finder: InputFinder) -> None:
        """Add the values and files of the skipped sources, so that their secrets are masked."""
        side = self._sides[-1]
        entries = [entry for entry in self._list_skipped() if entry.side is side]
        if not entries:
            return
        paths = sorted({path for entry in entries for path in entry.inputs.paths})
        names = get_name_patterns(side.context.compare)
        documents = await finder.isolation.run(
            read_possible_secrets, side.context.root, paths, names
        )
        for entry in entries:
            values = list(list_values(entry.source))
            for path in sorted(documents.keys() & entry.inputs.paths):
                values += documents[path]
            entry.extra_values = values


def _require_same_omissions(pair: SourcePair) -> SourcePair:
    """Discard a render that lacks other values than the other side. Its diff would be invented."""
    if not (pair.before and pair.after):
        return pair
    old, new = (
        {problem for problem in render.problems if problem.omits_values} for render in pair.renders
    )
    if old == new:
        return pair

    def discard(render: Render) -> Render:
        problems = [
            RenderProblem(problem.message, problem.reason)
            for problem in render.problems
            if problem.omits_values
        ]
        return (
            Render(render.source, problems=tuple(problems), values=render.values)
            if problems
            else render
        )

    return replace(pair, before=discard(pair.before), after=discard(pair.after))


def _list_hidden_deployers(render: Render) -> Iterator[RenderedObject]:
    """Yield the deployers that can't be read, and a generator that failed to generate its own."""
    deployer = render.source.deployer
    if deployer and deployer.kind in ("ApplicationSet", "ResourceSet") and render.lacks_objects:
        yield deployer
    for problem in render.problems:
        if not isinstance(problem.cause, UnreadableDeployers):
            continue
        for value in problem.cause.objects:
            group, kind = str(value["apiVersion"]).partition("/")[0], str(value.get("kind"))
            namespace = str(get_field(value, "metadata", "namespace") or "")
            hidden = RenderedObject(group, kind, namespace, "", dump(value), dict(value), "")
            yield replace(hidden, cluster=render.source.cluster)


def _has_source(chart: RenderedObject, references: Collection[FluxReference]) -> bool:
    source = get_map(chart.value, "spec", "sourceRef")
    kind, name = str(source.get("kind")), str(source.get("name"))
    return FluxReference(chart.cluster, kind, chart.namespace, name) in references


def _make_key(source: ObjectSource, settings: str) -> str:
    spec, deployer = source.spec, source.deployer
    identity = spec if isinstance(spec, DeploySpec) else (spec.identity, deployer and deployer.text)
    return digest("node", settings, *source.key, encode(identity), source.inputs.settings)


def _add_files(pair: SourcePair, inputs: Sequence[Inputs], changes: Changes) -> SourcePair:
    """Add the changed files that a source reads on either side, and those that it excludes."""
    changed, excluded = set[str](), set[str]()
    for side in inputs:
        changed |= side.paths & changes.files
        if side.excluded:
            for path in changes.files:
                if not side.excluded.isdisjoint((path, *list_parents(path))):
                    excluded.add(path)
    excluded -= changed
    return replace(pair, changed_files=frozenset(changed), excluded_files=frozenset(excluded))


def _list_reachable_files(inputs: Inputs, files: Iterable[str]) -> Iterator[RenderProblem]:
    """Yield a render problem for each of the files that a source with these inputs would deploy."""
    for path in sorted(files):
        is_manifest = path.endswith(MANIFEST_SUFFIXES)
        is_searched = any(
            directory and directory in inputs.searched for directory in list_parents(path)
        )
        if (is_manifest and is_searched) or path in inputs.paths:
            message = f"its old spec can still deploy {path}. Change that file separately"
            yield RenderProblem(message, Reason.TIMING, lacks_objects=False)


def _find_changed_objects(
    before: Iterable[RenderedObject], after: Iterable[RenderedObject]
) -> list[RenderedObject]:
    """Return each version of an object that only one side has."""
    old = {(item.key, item.text): item for item in before}
    new = {(item.key, item.text): item for item in after}
    return [item for key, item in (old | new).items() if (key in old) != (key in new)]


def _list_values(objects: Iterable[RenderedObject], cluster: str) -> list[dict[str, Any]]:
    return [make_crd_stub(item).value for item in objects if item.cluster == cluster]


def _may_need_project(before: Iterable[RenderedObject], changed: Iterable[RenderedObject]) -> bool:
    """Return whether an Application changes or gets a new object, in any cluster."""
    known = {item.key for item in before}
    for item in changed:
        title = item.title if item.key in known else item.deployers[-1]
        if title.startswith("Application/"):
            return True
    return False


def _find_application(entry: _Entry) -> str:
    """Return the title of the application that has the entry's objects, or ""."""
    if entry.side.context.config.application_rows:
        for title in reversed(entry.source.deployers):
            if is_application_title(title):
                return title
    return ""
