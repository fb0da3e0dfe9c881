"""Walk two revisions together, and render only the sources that their differences can affect.

docs/adr/0023-render-only-what-a-commit-can-affect.md explains why each shortcut is safe.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.clusters import may_use_clusters
from foretell.kubernetes.findings.operators import guess_chart_names, needs_crd
from foretell.kubernetes.findings.projects import PROJECT_TOPIC
from foretell.kubernetes.findings.topics import Topic, list_groups_without_crd, list_topics
from foretell.kubernetes.flux.references import FluxReference
from foretell.kubernetes.gitops.apis import CRD_TOPIC, asks_for_apis
from foretell.kubernetes.gitops.applications import is_application_title
from foretell.kubernetes.gitops.cascade import follow_cascade
from foretell.kubernetes.gitops.follow import Node, ObjectTree, render_node, run_batches
from foretell.kubernetes.gitops.inputs import find_node_inputs, find_owner_inputs
from foretell.kubernetes.gitops.placeholders import find_variables_to_hide
from foretell.kubernetes.gitops.skipped import (
    has_any_topic,
    list_values,
    may_define_clusters,
    may_deploy_files,
    may_generate_secrets,
    may_install_chart,
    may_provide_any,
    read_possible_secrets,
)
from foretell.kubernetes.gitops.walk import Start, TreeWalk
from foretell.kubernetes.inputs import InputFinder, Inputs, Vocabulary, encode
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.rendering import RenderContext, SourceInspector
from foretell.kubernetes.sources.specs import DeploySpec, RenderGap
from foretell.model.context import DispatchContext
from foretell.model.digest import digest
from foretell.secrets.names import get_name_patterns
from foretell.secrets.sensitivity import is_secret_manifest
from foretell.text.paths import list_parents

MAX_INPUT_BYTES = 1024**3
"""The limit for the `Inputs` of all sources, which the worker's own process keeps."""
_MAX_GUESSED_SOURCES = 20
"""How many sources one guess may select, if each may pull a chart."""
_OPERATOR_WORDS = ("operator", "controller", "installCRDs")


async def render_affected(
    finder: InputFinder,
    sides: Sequence[tuple[RenderContext, Start]],
    context: DispatchContext,
) -> list[ObjectTree]:
    """Return the tree of each side that exists, with `unchanged_owners` and `changed_files`.

    With `context.plans_all`, everything counts as affected. Raises AgentUnavailable from any
    source, and AgentRejected if a tree is too large. All other errors become gaps.
    """
    trees = await _JointWalk(finder, [TreeWalk(*side) for side in sides], context).run()
    if not (hidden := find_variables_to_hide(trees[0], trees[-1])):
        return trees
    walks = [TreeWalk(replace(side, unresolved_variables=hidden), spec) for side, spec in sides]
    aligned = await _JointWalk(finder, walks, context).run()
    for tree, first in zip(aligned, trees, strict=True):
        tree.values += first.values  # mask the secrets of both renders
    return aligned


@dataclass(eq=False, slots=True)
class _Entry:
    """A node of one side. Nodes with the same `key` render the same if they read the same files."""

    walk: TreeWalk
    node: Node
    key: str
    inputs: Inputs


class _JointWalk:
    """Walks the current and the proposed side. A side that doesn't exist has no walk.

    It renders the *affected* sources, whose objects may change, and the *needed* ones: those that
    may lead to an affected source, or that checks and rules read together with it.
    """

    def __init__(
        self, finder: InputFinder, walks: Sequence[TreeWalk], context: DispatchContext
    ) -> None:
        self._finder, self._changes, self._walks = finder, finder.changes, walks
        self._context = context
        self._plans_all = context.plans_all or len(walks) == 1
        self._all_entries: list[_Entry] = []
        self._input_bytes = 0
        self._affected: set[str] = set()
        self._needed: set[str] = set()
        self._shared_trees: dict[tuple[str, tuple[str, ...], str], ObjectTree] = {}

    async def run(self) -> list[ObjectTree]:
        """Return the tree of each walk."""
        for walk in self._walks:
            await self._add_entries(walk, walk.nodes)
        await self._follow_owners()
        while await self._find_consequences():
            await self._follow_owners()
        return await self._build_trees()

    # Down from the root: which sources exist, and which of them read a change?

    async def _follow_owners(self) -> None:
        """Render the needed sources, and add the sources of the owners in them, until none is left.

        An owner waits for the objects that it refers to, as long as another source may have them.
        """
        while (
            await self._render_needed()
            or await self._visit(max_rank=0)
            or await self._find_missing_objects()
            or self._mark_needed(self._find_unpaired_keys())
            or await self._visit(max_rank=1)
            or await self._visit(max_rank=2)
        ):
            pass

    async def _visit(self, max_rank: int) -> bool:
        count = len(self._all_entries)
        for walk in self._walks:
            await self._add_entries(walk, await walk.visit(max_rank))
        return len(self._all_entries) > count

    async def _add_entries(self, walk: TreeWalk, nodes: Sequence[Node]) -> None:
        inspector = SourceInspector(self._finder, walk.render_context)
        entries, settings = [], walk.render_context.settings_key
        for node in nodes:
            spec, owner = node.spec, node.owner
            identity = spec if isinstance(spec, DeploySpec) else (spec, owner and owner.text)
            key = digest("node", settings, node.cluster, node.title, encode(identity))
            inputs = await find_node_inputs(inspector, node, walk.candidates)
            entries.append(_Entry(walk, node, key, inputs))
            self._input_bytes += inputs.estimate_bytes()
            if self._input_bytes > MAX_INPUT_BYTES:
                raise AgentRejected(
                    "the sources read too many files together: plan a smaller folder"
                )
        self._all_entries += entries
        self._mark_affected(x.key for x in entries if x.inputs.are_changed_by(self._changes))
        if self._plans_all:
            self._mark_needed(entry.key for entry in entries)
        elif entries and walk.render_context.config.follow:
            await self._search(partial(may_deploy_files, await self._finder.list_charts()), entries)

    async def _render_needed(self) -> bool:
        """Render the needed nodes of one side. The other side then reuses the unchanged ones."""
        entries = [entry for entry in self._list_skipped() if entry.key in self._needed]
        entries = [entry for entry in entries if entry.walk is entries[0].walk]
        async for entry, tree in run_batches(self._render, entries):
            entry.walk.add_tree(entry.node, tree)
            owner = entry.node.owner
            lacks_objects = any(gap.lacks_objects for gap in tree.gaps)
            if lacks_objects and owner and owner.kind in ("ApplicationSet", "ResourceSet"):
                # The owners that it failed to generate would read files too.
                inspector = SourceInspector(self._finder, entry.walk.render_context)
                entry.inputs |= await find_owner_inputs(inspector, owner)
                if entry.inputs.are_changed_by(self._changes):
                    self._mark_affected([entry.key])
        return bool(entries)

    async def _render(self, entry: _Entry) -> ObjectTree:
        render_context, node = entry.walk.render_context, entry.node
        if self._plans_all or entry.key in self._affected:
            return await render_node(render_context, node)
        key = entry.key, node.owners, node.file
        if key not in self._shared_trees:
            self._shared_trees[key] = await render_node(render_context, node)
        return self._shared_trees[key]

    async def _find_missing_objects(self) -> bool:
        """Select the sources that may define what an owner refers to, or a cluster of Argo CD.

        A Secret is only worth the search if its user is rendered.
        """
        missing = defaultdict[str, set[FluxReference]](set)
        for walk in self._walks:
            waiting = (item for node in await walk.list_waiting() for item in node.references)
            references = {item for item in waiting if item.kind != "Secret"}
            for entry in self._entries:
                if entry.walk is walk and entry.key in self._needed:
                    references.update(entry.node.references)
            for reference in references - walk.defined:
                missing[reference.cluster].add(reference)
        owners = (entry.node.owner for entry in self._entries if entry.node.owner)
        return await self._search_clusters(may_provide_any, missing) or (
            any(map(may_use_clusters, owners))
            and await self._search(may_define_clusters, self._entries)
        )

    # Outward from the changed objects: what else do they affect, and what do checks need?

    async def _find_consequences(self) -> bool:
        """Select the sources that the changes so far lead to. Return whether one is new."""
        self._mark_affected(self._find_unpaired_keys())
        if not self._affected:
            return False
        count = len(self._needed)
        trees = [walk.build_tree() for walk in self._walks]
        before, after = ({(x.key, x.text): x for x in trees[index].objects} for index in (0, -1))
        changed = [
            item for key, item in (before | after).items() if (key in before) != (key in after)
        ]
        cascade = await self._finder.isolation.run(
            follow_cascade, trees[0], trees[-1], self._list_changed_files()
        )
        # An object that can't be read can change without a change in the specs that name it.
        references = set(map(FluxReference.to, changed))
        self._mark_affected(
            entry.key
            for entry in self._entries
            if (entry.node.cluster, entry.node.title) in cascade.disturbed
            or references.intersection(entry.node.references)
        )
        topics = await self._list_topics(trees, {item.cluster for item in changed})
        for cluster, scopes in cascade.deleted_scopes.items():
            topics[cluster].update(scope.kind or (scope.namespace,) for scope in scopes)
        if _may_need_project(trees[0], changed):
            await self._search(partial(has_any_topic, [PROJECT_TOPIC]), self._entries)
        await self._search_clusters(has_any_topic, topics)
        if any(map(asks_for_apis, trees)):
            await self._search(partial(has_any_topic, [CRD_TOPIC]), self._entries)
        if self._context.needs_all_objects:
            rows = {_find_row(entry) for entry in self._entries if entry.key in self._affected}
            self._mark_needed(entry.key for entry in self._entries if _find_row(entry) in rows)
        return len(self._needed) > count or await self._find_crds(trees, changed)

    async def _find_crds(
        self, trees: Sequence[ObjectTree], changed: Iterable[RenderedObject]
    ) -> bool:
        """Select the charts that may have a missing CRD, the likeliest first.

        Only a render shows what a remote chart has. Return whether one is new.
        """
        custom = (item for item in changed if needs_crd(item.identity.group_kind))
        for cluster in sorted({item.cluster for item in custom if self._finder.validates}):
            sides = [_list_values(tree.objects, cluster) for tree in (trees[0], trees[-1])]
            groups = await self._finder.isolation.run(list_groups_without_crd, *sides)
            likely = [name for group in groups for name in guess_chart_names(group)]
            entries = [entry for entry in self._entries if entry.node.cluster == cluster]
            for names in (likely, _OPERATOR_WORDS, [""]) if groups else ():
                keys = await self._select(partial(may_install_chart, names), entries)
                if len(keys) <= _MAX_GUESSED_SOURCES and self._mark_needed(keys):
                    return True
        return False

    async def _list_topics(
        self, trees: Sequence[ObjectTree], clusters: Collection[str]
    ) -> defaultdict[str, set[Topic]]:
        topics = defaultdict[str, set[Topic]](set)
        for cluster in {entry.node.cluster for entry in self._list_skipped()}.intersection(
            clusters
        ):
            sides = [_list_values(tree.objects, cluster) for tree in (trees[0], trees[-1])]
            validates = self._finder.validates
            topics[cluster] = await self._finder.isolation.run(
                list_topics, *sides, validates=validates
            )
        return topics

    # The selection

    @property
    def _entries(self) -> list[_Entry]:
        return [entry for entry in self._all_entries if not entry.node.is_discarded]

    def _list_skipped(self) -> list[_Entry]:
        return [entry for entry in self._entries if entry.node.tree is None]

    def _find_unpaired_keys(self) -> set[str]:
        """Return the nodes that were added or removed, or whose spec changed."""
        keys = [{item.key for item in self._entries if item.walk is walk} for walk in self._walks]
        return keys[0] ^ keys[-1] if len(keys) > 1 else keys[0]

    async def _search(
        self, matches: Callable[[Vocabulary], bool], entries: Iterable[_Entry]
    ) -> bool:
        """Mark the entries whose words match as needed. Return whether there are any."""
        return self._mark_needed(await self._select(matches, entries))

    async def _select(
        self, matches: Callable[[Vocabulary], bool], entries: Iterable[_Entry]
    ) -> list[str]:
        """Return the keys of skipped entries that match. They have the same words on both sides."""
        sources = {
            entry.key: entry.inputs
            for entry in entries
            if entry.key not in self._needed and isinstance(entry.node.spec, DeploySpec)
        }
        return await self._finder.select(self._changes.head, sources, matches)

    async def _search_clusters(
        self, matches: Callable[[Any, Vocabulary], bool], wanted: Mapping[str, object]
    ) -> bool:
        """Like `_search`, for what is `wanted` in each cluster."""
        count = len(self._needed)
        for cluster, items in wanted.items():
            entries = (entry for entry in self._entries if entry.node.cluster == cluster)
            await self._search(partial(matches, items), entries)
        return len(self._needed) > count

    def _mark_needed(self, keys: Iterable[str]) -> bool:
        count = len(self._needed)
        self._needed.update(keys)
        return len(self._needed) > count

    def _mark_affected(self, keys: Iterable[str]) -> None:
        self._affected.update(keys)
        self._needed |= self._affected

    def _list_changed_files(self, *, of_all: bool = False) -> dict[str, frozenset[str]]:
        """Return the changed files that each affected owner reads, or that each owner reads."""
        changed_files = defaultdict[str, frozenset[str]](frozenset)
        for entry in self._entries:
            if of_all or entry.key in self._affected:
                changed_files[entry.node.title] |= entry.inputs.paths & self._changes.files
        return dict(changed_files)

    # The result

    async def _build_trees(self) -> list[ObjectTree]:
        changed_files = self._list_changed_files(of_all=self._plans_all)
        titles = {entry.node.title for entry in self._entries}
        affected = [entry for entry in self._entries if entry.key in self._affected]
        generates_secrets = False
        for walk in self._walks:
            sources = {entry.key: entry.inputs for entry in affected if entry.walk is walk}
            if await self._finder.select(walk.render_context.root, sources, may_generate_secrets):
                generates_secrets = True
        trees = [self._build_tree(walk) for walk in self._walks]
        for tree in trees:
            tree.unchanged_owners = frozenset(titles - changed_files.keys())
            tree.changed_files = changed_files
            tree.generates_secrets = generates_secrets
        if self._context.has_mandatory_rules:
            trees[-1].gaps += self._list_gaps_of_old_specs()
        if affected and (skipped := self._list_skipped()):
            trees[-1].values += await self._read_skipped_values(skipped)
        return trees

    def _list_gaps_of_old_specs(self) -> Iterator[RenderGap]:
        """Yield a gap for each new or edited file that only an owner's old spec would read.

        The cluster may keep that spec, for a while or for good, and then deploys the file.
        """
        unpaired = self._find_unpaired_keys()
        old = [item for item in self._entries if item.walk is not self._walks[-1]]
        old = [item for item in old if item.key in unpaired and item.node.owner]
        files = {
            path for path in self._changes.files if old and (self._changes.head / path).is_file()
        }
        for entry in self._entries:
            if entry.walk is self._walks[-1]:
                files -= entry.inputs.paths
        for entry, path in product(old, sorted(files)):
            is_found = path.endswith((".yaml", ".yml", ".json", ".jsonnet")) and any(
                folder and folder in entry.inputs.searched for folder in list_parents(path)
            )
            if is_found or path in entry.inputs.paths:
                reason = f"its old spec can still deploy {path}. Change that file separately"
                yield RenderGap(reason, entry.node.title, lacks_objects=False)

    def _build_tree(self, walk: TreeWalk) -> ObjectTree:
        """Return one side's tree. Only with `--all` has it the gaps of unaffected sources."""
        entries = [entry for entry in self._entries if entry.walk is walk]
        unaffected = {entry.node for entry in entries if entry.key not in self._affected}
        tree = walk.build_tree(silent=() if self._plans_all else unaffected)
        tree.unaffected_owners = {node.title for node in unaffected}
        return tree

    async def _read_skipped_values(
        self, skipped: Sequence[_Entry]
    ) -> list[tuple[str, Mapping[str, Any]]]:
        """Return the values and files of skipped sources, so that their secrets are masked."""
        render_context = self._walks[-1].render_context
        entries = [entry for entry in skipped if entry.walk is self._walks[-1]]
        values = [(entry.node.title, item) for entry in entries for item in list_values(entry.node)]
        paths = sorted({path for entry in entries for path in entry.inputs.paths})
        documents = await self._finder.isolation.run(
            read_possible_secrets,
            render_context.root,
            paths,
            get_name_patterns(render_context.compare),
        )
        for entry in entries:
            for path in sorted(documents.keys() & entry.inputs.paths):
                # Every target of a cluster masks its Secrets, and the values of the owner "".
                values += (
                    ("" if is_secret_manifest(document) else entry.node.title, document)
                    for document in documents[path]
                )
        return values


def _list_values(objects: Iterable[RenderedObject], cluster: str) -> list[dict[str, Any]]:
    return [item.value for item in objects if item.cluster == cluster]


def _may_need_project(current: ObjectTree, changed: Iterable[RenderedObject]) -> bool:
    """Return whether an Application changes or gets a new object, in any cluster."""
    known = {item.key for item in current.objects}
    titles = (item.title if item.key in known else item.owners[-1] for item in changed)
    return any(title.startswith("Application/") for title in titles)


def _find_row(entry: _Entry) -> str:
    """Return the title of the application whose row has the entry's objects, or ""."""
    owners = (
        reversed(entry.node.owners) if entry.walk.render_context.config.application_rows else ()
    )
    return next((title for title in owners if is_application_title(title)), "")
