"""Walk both sides together, and render only the sources that their differences can affect.

docs/adr/0023-render-only-what-a-commit-can-affect.md explains why each shortcut is safe. If the
changed files are unknown, every source is affected.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.clusters import may_use_clusters
from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.operators import guess_chart_names, needs_crd
from foretell.kubernetes.findings.topics import Topic, list_groups_without_crd, list_topics
from foretell.kubernetes.flux.references import FluxReference, can_be_referenced
from foretell.kubernetes.gitops.applications import is_application_title
from foretell.kubernetes.gitops.cascade import follow_cascade
from foretell.kubernetes.gitops.inputs import find_owner_inputs, find_source_inputs
from foretell.kubernetes.gitops.knowledge import Knowledge, asks_for_apis
from foretell.kubernetes.gitops.pairs import (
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
    has_any_topic,
    list_values,
    may_define_clusters,
    may_deploy_files,
    may_generate_secrets,
    may_install_chart,
    may_provide_any,
    may_refer_to_any,
    read_possible_secrets,
)
from foretell.kubernetes.inputs import InputFinder, Inputs, Vocabulary, encode
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.rendering import RenderContext, SourceInspector
from foretell.kubernetes.sources.specs import DeploySpec, RenderGap
from foretell.model.context import DispatchContext
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.secrets.names import get_name_patterns
from foretell.system.program_log import explain_programs
from foretell.system.reads import Changes
from foretell.text.nested import get_field
from foretell.text.paths import list_parents
from foretell.text.yaml import dump

MAX_INPUT_BYTES = 1024**3
"""The limit for the `Inputs` of all sources, which the worker's own process keeps."""
_MAX_WALKS = 6
_WALKS_AGAIN = "again, with the CRDs, clusters or variables that other sources have shown"
MAX_REMOTE_NEIGHBORS = 10
"""How many sources with a remote chart a cluster's checks can have rendered, without `--all`."""
_PROJECT_TOPIC = Topic(("AppProject",))
_CRD_TOPIC = Topic(("CustomResourceDefinition", "openAPIV3Schema"))
_OPERATOR_WORDS = ("operator", "controller", "installCRDs")
_UNSETTLED = RenderGap(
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
    errors become gaps.
    """
    starts = [start for start in (current, proposed) if start]
    contexts = [start.context for start in starts]
    knowledge = Knowledge.from_configs(contexts)
    earlier_values: list[Mapping[str, Any]] = []
    for number in range(_MAX_WALKS):
        contexts = knowledge.apply(contexts)
        sides = [
            WalkedSide(own, start.sources) for own, start in zip(contexts, starts, strict=True)
        ]
        walk = _Walk(
            sides[0] if current else None, sides[-1] if proposed else None, finder, context
        )
        with explain_programs(_WALKS_AGAIN) if number else nullcontext():
            pairs = await walk.run()
        learned = await knowledge.learn(pairs, contexts)
        if learned == knowledge:
            return _extend_root(pairs, values=earlier_values), contexts
        if learned.unresolved_variables != knowledge.unresolved_variables:
            # The next walk hides these values, but copies of them must still be masked.
            earlier_values += (item for side in pairs.sides for x in side for item in x.values)
        knowledge = learned
    return _extend_root(pairs, values=earlier_values, gaps=[_UNSETTLED]), contexts


def _extend_root(
    pairs: SourcePairs, *, values: Sequence[Mapping[str, Any]], gaps: Sequence[RenderGap] = ()
) -> SourcePairs:
    """Add values to mask and gaps to the last side of the first source."""
    if not (values or gaps):
        return pairs
    root, *others = pairs.pairs
    render = root.renders[-1]
    render = replace(render, values=(*render.values, *values), gaps=(*render.gaps, *gaps))
    root = replace(root, after=render) if root.after else replace(root, before=render)
    return replace(
        pairs, pairs=[replace(root, is_affected=root.is_affected or bool(gaps)), *others]
    )


class _Need(StrEnum):
    """Why a source is rendered. The debug log shows this with each program."""

    AFFECTED = "the change affects it"
    ALL = "this plan renders all sources"
    DEPLOYS_FILES = "it may deploy other files of this repository"
    UNPAIRED = "the change adds, edits or removes its owner"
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

    @property
    def source(self) -> ObjectSource:
        return self.node.source

    def describe(self) -> str:
        """Name the source for the log. A name may be a secret, unless a path has it too."""
        owner = self.source.owner
        if owner is None:
            return "the target's own source"
        is_public = any(owner.name in path for path in (owner.file, *self.inputs.paths))
        name = f"{owner.kind}/{owner.name}" if is_public else f"an owner of kind {owner.kind}"
        return f"{name} in {owner.file}" if owner.file else name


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
        self._remote_neighbors = Counter[str]()
        self._skipped_neighbors = defaultdict[str, set[str]](set)
        self._shared_renders: dict[tuple[str, tuple[str, ...], str], Render] = {}
        self._own_repositories: set[FluxReference] = set()

    async def run(self) -> SourcePairs:
        """Return the pairs of all sources."""
        for side in self._sides:
            await self._add_entries(side, side.nodes)
        await self._follow_owners()
        while await self._find_consequences():
            await self._follow_owners()
        return await self._finish()

    # Down from the root: which sources exist, and which of them read a change?

    async def _follow_owners(self) -> None:
        """Render the needed sources, and add the sources of the owners in them, until none is left.

        An owner waits for the objects that it refers to, as long as another source may have them.
        """
        while (
            await self._render_needed()
            or await self._visit(COMPLETE)
            or await self._find_missing_objects()
            or self._mark_needed(self._find_unpaired_keys(), _Need.UNPAIRED)
            or await self._visit(LACKS_REFERENCES)
            or await self._define_own_repositories()
            or await self._visit(UNREADABLE)
        ):
            pass

    async def _visit(self, max_rank: int) -> bool:
        count = len(self._all_entries)
        for side in self._sides:
            await self._add_entries(side, await side.visit(max_rank))
        return len(self._all_entries) > count

    async def _define_own_repositories(self) -> bool:
        """Let a GitRepository that no source defines be this repository, if it seems to be.

        Only the base can vouch for one, or a change could pass off any repository as this one.
        """
        has_defined = False
        for side in self._sides:
            missing = await side.list_missing_repositories()
            for reference, owner in missing if side is self._sides[0] else ():
                if side.names_this_repository(reference, owner):
                    self._own_repositories.add(reference)
            references = {reference for reference, _ in missing}
            if not self._context.assumes_sources:
                references &= self._own_repositories
            side.define_as_this_repository(references)
            has_defined = has_defined or bool(references)
        return has_defined

    async def _add_entries(self, side: WalkedSide, nodes: Sequence[Node]) -> None:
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

    def _count_bytes(self, inputs: Inputs) -> None:
        self._input_bytes += inputs.estimate_bytes()
        if self._input_bytes > MAX_INPUT_BYTES:
            raise AgentRejected("the sources read too many files together: plan a smaller folder")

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
        """Add the files that the owners which are missing from a render would read."""
        if self._finder is None:
            return
        inspector = SourceInspector(self._finder, entry.side.context)
        for owner in _list_hidden_owners(render):
            entry.inputs |= await find_owner_inputs(inspector, owner, entry.side.candidates)
            if entry.inputs.are_changed_by(self._finder.changes):
                self._mark_affected([entry.key])

    async def _render(self, entry: _Entry) -> Render:
        with explain_programs(f"{entry.describe()}: {self._needed[entry.key]}"):
            return await self._render_once(entry)

    async def _render_once(self, entry: _Entry) -> Render:
        context, source = entry.side.context, entry.source
        if self._renders_all or entry.key in self._affected:
            return await render_source(context, source)
        key = entry.key, source.owners, source.owner.file if source.owner else ""
        if key not in self._shared_renders:
            if self._needed[entry.key] in _FOR_CHECKS and not self._context.has_mandatory_rules:
                context = replace(context, finds_random_values=False)
            self._shared_renders[key] = await render_source(context, source)
        return replace(self._shared_renders[key], source=source)

    async def _find_missing_objects(self) -> bool:
        """Select the sources that may define what an owner refers to, or a cluster of Argo CD.

        A Secret is only worth the search if its user is rendered.
        """
        missing = defaultdict[str, set[FluxReference]](set)
        for side in self._sides:
            waiting = (
                item for node in await side.list_waiting() for item in node.source.references
            )
            references = {item for item in waiting if item.kind != "Secret"}
            for entry in self._entries:
                if entry.side is side and entry.key in self._needed:
                    references.update(entry.source.references)
            for reference in references - side.defined:
                missing[reference.cluster].add(reference)
        owners = (entry.source.owner for entry in self._entries if entry.source.owner)
        return await self._search_clusters(may_provide_any, missing, _Need.REFERENCED) or (
            any(map(may_use_clusters, owners))
            and await self._search(may_define_clusters, self._entries, _Need.CLUSTERS)
        )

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
        cascade = await follow_cascade(pairs, self._isolation)
        self._mark_affected(x.key for x in self._entries if x.source.key in cascade.disturbed)
        await self._find_referring_owners(changed)
        deleted_scopes = {
            cluster: [Topic(scope.kind or (scope.namespace,)) for scope in scopes]
            for cluster, scopes in cascade.deleted_scopes.items()
        }
        await self._search_clusters(has_any_topic, deleted_scopes, _Need.DELETED_SCOPE)
        if _may_need_project(before, changed):
            defines_project = partial(has_any_topic, [_PROJECT_TOPIC])
            await self._search(defines_project, self._entries, _Need.PROJECT)
        if any(map(asks_for_apis, (*pairs.current, *pairs.proposed))):
            await self._search(partial(has_any_topic, [_CRD_TOPIC]), self._entries, _Need.APIS)
        if self._context.needs_all_objects:
            rows = {_find_row(entry) for entry in self._entries if entry.key in self._affected}
            keys = (entry.key for entry in self._entries if _find_row(entry) in rows)
            self._mark_needed(keys, _Need.RULES)
        skipped = {entry.source.cluster for entry in self._list_skipped()}
        for cluster in sorted(skipped & {item.cluster for item in changed}):
            sides = _list_values(before, cluster), _list_values(after, cluster)
            await self._find_neighbors(cluster, *sides)
        return len(self._needed) > count or await self._find_crds(before, after, changed)

    async def _find_referring_owners(self, changed: Sequence[RenderedObject]) -> None:
        """Select the Flux objects that name a changed object, and the sources that may have one."""
        # An object that can't be read can change without a change in the specs that name it.
        references = set(map(FluxReference.to, changed))
        for entry in self._entries:
            if references.intersection(entry.source.references):
                self._mark_affected([entry.key])
        referenced = defaultdict[str, set[FluxReference]](set)
        # A release can name a HelmChart, which stays the same while its repository changes.
        candidates = (item for side in self._sides for item in side.candidates)
        charts = [x for x in candidates if x.kind == "HelmChart" and _has_source(x, references)]
        for item in filter(can_be_referenced, (*changed, *charts)):
            referenced[item.cluster].add(FluxReference.to(item))
        await self._search_clusters(may_refer_to_any, referenced, _Need.REFERS)

    async def _find_neighbors(
        self, cluster: str, before: Sequence[KubeObject], after: Sequence[KubeObject]
    ) -> None:
        """Select the sources of a cluster that share a topic with its change.

        Remote charts are slow, so their number is limited. They wait until all other neighbors are
        rendered, because those may lead to charts that matter more.
        """
        validates = bool(self._finder and self._finder.validates)
        topics = await self._isolation.run(list_topics, before, after, validates=validates)
        entries = [entry for entry in self._entries if entry.source.cluster == cluster]
        specific = [topic for topic in topics if topic.is_specific]
        general = [topic for topic in topics if not topic.is_specific]
        neighbors: dict[str, _Need] = {}
        for wanted, need in ((specific, _Need.RELATED), (general, _Need.SAME_NAMESPACE)):
            keys = await self._select(partial(has_any_topic, wanted), entries) if wanted else []
            for key in keys:
                neighbors.setdefault(key, need)
        remote = {entry.key for entry in entries if entry.inputs.has_remote_charts}
        if local := {key: need for key, need in neighbors.items() if key not in remote}:
            self._needed.update(local)
            return
        for key, need in neighbors.items():
            if self._context.has_mandatory_rules or self._count_free_charts(cluster):
                self._mark_needed([key], need)
                self._remote_neighbors[cluster] += 1
            else:
                self._skipped_neighbors[cluster].add(key)

    def _count_free_charts(self, cluster: str) -> int:
        return max(MAX_REMOTE_NEIGHBORS - self._remote_neighbors[cluster], 0)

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
            likely = [name for group in groups for name in guess_chart_names(group)]
            entries = [entry for entry in self._entries if entry.source.cluster == cluster]
            for names in (likely, _OPERATOR_WORDS, [""]) if groups else ():
                keys = await self._select(partial(may_install_chart, names), entries)
                if 0 < len(keys) <= self._count_free_charts(cluster):
                    charts = {x.key for x in entries if x.inputs.has_remote_charts}
                    self._remote_neighbors[cluster] += len(charts.intersection(keys))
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
        keys = [{item.key for item in self._entries if item.side is side} for side in self._sides]
        return keys[0] ^ keys[-1] if len(keys) > 1 else keys[0]

    async def _search(
        self, matches: Callable[[Vocabulary], bool], entries: Iterable[_Entry], need: _Need
    ) -> bool:
        """Mark the entries whose words match as needed. Return whether there are any."""
        return self._mark_needed(await self._select(matches, entries), need)

    async def _select(
        self, matches: Callable[[Vocabulary], bool], entries: Iterable[_Entry]
    ) -> list[str]:
        """Return the keys of the skipped entries whose words match."""
        return await self._match(matches, (x for x in entries if x.key not in self._needed))

    async def _match(
        self, matches: Callable[[Vocabulary], bool], entries: Iterable[_Entry]
    ) -> list[str]:
        """Return the keys of the entries whose words match in the head."""
        if self._finder is None:
            return []
        inputs = {x.key: x.inputs for x in entries if isinstance(x.source.spec, DeploySpec)}
        return await self._finder.select(self._finder.changes.head, inputs, matches)

    async def _search_clusters(
        self, matches: Callable[[Any, Vocabulary], bool], wanted: Mapping[str, object], need: _Need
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

    def _make_pairs(self, finish: Callable[[_Entry], Render] | None = None) -> SourcePairs:
        """Pair the sources of both sides by their owner, and then in order."""
        entries_by_owner = defaultdict[tuple[object, ...], dict[WalkedSide, _Entry]](dict)
        counts = Counter[tuple[object, ...]]()
        for entry in sorted(self._entries, key=lambda entry: entry.key in self._affected):
            owner = entry.source.key, entry.source.rules is None
            counts[entry.side, owner] += 1
            entries_by_owner[owner, counts[entry.side, owner]][entry.side] = entry
        changes = self._finder.changes if self._finder else None
        pairs = []
        for entries in entries_by_owner.values():
            before, after = (
                (finish or _finish_entry)(entries[side]) if side in entries else None
                for side in (self._current, self._proposed)
            )
            is_affected = any(entry.key in self._affected for entry in entries.values())
            pair = SourcePair(before, after, is_affected)
            inputs = [entry.inputs for entry in entries.values()]
            pairs.append(_add_files(pair, inputs, changes) if changes else pair)
        pairs.sort(key=lambda pair: (len(pair.source.owners), pair.source.owners))
        return SourcePairs(pairs, bool(self._current), bool(self._proposed), bool(changes))

    async def _finish(self) -> SourcePairs:
        """Return the pairs, with what the skipped sources and the old specs add."""
        if not (self._finder and self._affected):
            return self._make_pairs()
        skipped_values = await self._read_skipped_values(self._finder)
        old_spec_gaps = self._find_gaps_of_old_specs(self._finder.changes)

        def finish(entry: _Entry) -> Render:
            render = entry.node.finish()
            values = (*render.values, *skipped_values.get(entry, ()))
            return replace(
                render, values=values, gaps=(*render.gaps, *old_spec_gaps.get(entry, ()))
            )

        pairs = self._make_pairs(finish)
        generators = await self._find_secret_generators(self._finder)
        policies = await self._match(has_admission_policies, self._entries)
        return replace(
            pairs,
            pairs=[replace(x, generates_secrets=x.source.key in generators) for x in pairs.pairs],
            has_admission_policies=bool(policies),
            skipped_neighbors={
                cluster: len(skipped)
                for cluster, keys in self._skipped_neighbors.items()
                if (skipped := keys - self._needed.keys())
            },
        )

    async def _find_secret_generators(self, finder: InputFinder) -> set[tuple[str, str]]:
        """Return the affected sources with a gap whose files may be the values of a Secret."""
        affected = [entry for entry in self._entries if entry.key in self._affected]
        with_gaps = {entry.source.key for entry in affected if entry.node.finish().gaps}
        sources = set[tuple[str, str]]()
        for side in self._sides:
            entries = {x.key: x for x in affected if x.side is side and x.source.key in with_gaps}
            inputs = {key: entry.inputs for key, entry in entries.items()}
            keys = await finder.select(side.context.root, inputs, may_generate_secrets)
            sources.update(entries[key].source.key for key in keys)
        return sources

    def _find_gaps_of_old_specs(self, changes: Changes) -> dict[_Entry, list[RenderGap]]:
        """Return a gap for each new or edited file that only an owner's old spec would read.

        The cluster may keep that spec, for a while or for good, and then deploys the file. That
        matters if a mandatory rule has to judge the file.
        """
        if not (self._context.has_mandatory_rules and self._proposed):
            return {}
        unpaired = self._find_unpaired_keys()
        old = [x for x in self._entries if x.side is self._current and x.key in unpaired]
        files = {path for path in changes.files if old and (changes.head / path).is_file()}
        for entry in self._entries:
            if entry.side is self._proposed:
                files -= entry.inputs.paths
        return {x: list(_list_reachable_files(x.inputs, files)) for x in old if x.source.owner}

    async def _read_skipped_values(
        self, finder: InputFinder
    ) -> dict[_Entry, list[Mapping[str, Any]]]:
        """Return the values and files of the skipped sources, so that their secrets are masked."""
        side = self._sides[-1]
        entries = [entry for entry in self._list_skipped() if entry.side is side]
        if not entries:
            return {}
        paths = sorted({path for entry in entries for path in entry.inputs.paths})
        names = get_name_patterns(side.context.compare)
        documents = await finder.isolation.run(
            read_possible_secrets, side.context.root, paths, names
        )
        values = {entry: list(list_values(entry.source)) for entry in entries}
        for entry in entries:
            for path in sorted(documents.keys() & entry.inputs.paths):
                values[entry] += documents[path]
        return values


def _list_hidden_owners(render: Render) -> Iterator[RenderedObject]:
    """Yield the owners that can't be read, and a generator that has failed to generate its own."""
    owner = render.source.owner
    if owner and owner.kind in ("ApplicationSet", "ResourceSet") and render.lacks_objects:
        yield owner
    for value in (value for gap in render.gaps for value in gap.hidden_owners):
        group, kind = str(value["apiVersion"]).partition("/")[0], str(value.get("kind"))
        namespace = str(get_field(value, "metadata", "namespace") or "")
        hidden = RenderedObject(group, kind, namespace, "", dump(value), dict(value), "")
        yield replace(hidden, cluster=render.source.cluster)


def _has_source(chart: RenderedObject, references: Collection[FluxReference]) -> bool:
    kind, name = (get_field(chart.value, "spec", "sourceRef", key) for key in ("kind", "name"))
    return FluxReference(chart.cluster, str(kind), chart.namespace, str(name)) in references


def _finish_entry(entry: _Entry) -> Render:
    return entry.node.finish()


def _make_key(source: ObjectSource, settings: str) -> str:
    spec, owner = source.spec, source.owner
    identity = spec if isinstance(spec, DeploySpec) else (spec.identity, owner and owner.text)
    return digest("node", settings, *source.key, encode(identity), source.inputs.settings)


def _add_files(pair: SourcePair, inputs: Sequence[Inputs], changes: Changes) -> SourcePair:
    changed = frozenset(path for side in inputs for path in side.paths & changes.files)
    excluded = set()
    for path in changes.files if any(side.excluded for side in inputs) else ():
        if any(not side.excluded.isdisjoint((path, *list_parents(path))) for side in inputs):
            excluded.add(path)
    return replace(pair, changed_files=changed, excluded_files=frozenset(excluded - changed))


def _list_reachable_files(inputs: Inputs, files: Iterable[str]) -> Iterator[RenderGap]:
    """Yield a gap for each of the files that a source with these inputs would deploy."""
    for path in sorted(files):
        is_found = path.endswith((".yaml", ".yml", ".json", ".jsonnet")) and any(
            folder and folder in inputs.searched for folder in list_parents(path)
        )
        if is_found or path in inputs.paths:
            message = f"its old spec can still deploy {path}. Change that file separately"
            yield RenderGap(message, Reason.TIMING, lacks_objects=False)


def _find_changed_objects(
    before: Iterable[RenderedObject], after: Iterable[RenderedObject]
) -> list[RenderedObject]:
    """Return each version of an object that only one side has."""
    old, new = ({(item.key, item.text): item for item in side} for side in (before, after))
    return [item for key, item in (old | new).items() if (key in old) != (key in new)]


def _list_values(objects: Iterable[RenderedObject], cluster: str) -> list[dict[str, Any]]:
    return [item.value for item in objects if item.cluster == cluster]


def _may_need_project(before: Iterable[RenderedObject], changed: Iterable[RenderedObject]) -> bool:
    """Return whether an Application changes or gets a new object, in any cluster."""
    known = {item.key for item in before}
    titles = (item.title if item.key in known else item.owners[-1] for item in changed)
    return any(title.startswith("Application/") for title in titles)


def _find_row(entry: _Entry) -> str:
    """Return the title of the application whose row has the entry's objects, or ""."""
    owners = reversed(entry.source.owners) if entry.side.context.config.application_rows else ()
    return next((title for title in owners if is_application_title(title)), "")
