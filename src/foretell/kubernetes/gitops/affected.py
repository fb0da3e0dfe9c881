"""Walk two revisions together, and render only the sources that their differences can affect.

docs/adr/0023-render-only-what-a-commit-can-affect.md explains why each shortcut is safe.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import product
from typing import Any, TypeVar

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.clusters import may_use_clusters
from foretell.kubernetes.diff.identity import KUSTOMIZE_HASH
from foretell.kubernetes.findings.needs import list_admission_words, list_search_words
from foretell.kubernetes.flux.references import FluxReference
from foretell.kubernetes.gitops.applications import is_application_title
from foretell.kubernetes.gitops.cascade import follow_cascade
from foretell.kubernetes.gitops.follow import Node, ObjectTree, render_node, run_batches
from foretell.kubernetes.gitops.inputs import SourceInspector
from foretell.kubernetes.gitops.placeholders import find_variables_to_hide
from foretell.kubernetes.gitops.render import SourceRenderer
from foretell.kubernetes.gitops.skipped import (
    SkippedSource,
    is_neighbor,
    list_values,
    may_be_in_scope,
    may_define_clusters,
    may_deploy_files,
    may_generate_secrets,
    may_provide_any,
    mentions_any,
    read_possible_secrets,
    select_sources,
)
from foretell.kubernetes.gitops.walk import Start, TreeWalk
from foretell.kubernetes.inputs import InputFinder, Inputs, encode
from foretell.kubernetes.sources.specs import (
    DeploySpec,
    RenderGap,
)
from foretell.model.context import DispatchContext
from foretell.model.digest import digest
from foretell.secrets.names import get_name_patterns
from foretell.secrets.sensitivity import is_secret_manifest
from foretell.text.paths import list_parents

ROOT_KEYS = {
    *("path", "namespace", "exclude", "images", "kustomization", "substitute", "helm"),
    *("ext_vars", "tlas", "libs", "environment", "clusters", "cluster_secrets"),
}
"""The keys of the config that matter only through the specs of sources."""
MAX_INPUT_BYTES = 1024**3
"""The limit for the `Inputs` of all sources, which the worker's own process keeps and searches."""
T = TypeVar("T")


async def render_affected(
    finder: InputFinder,
    sides: Sequence[tuple[SourceRenderer, Start]],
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
    """Walks the current and the proposed side. A side that doesn't exist has no walk."""

    def __init__(
        self, finder: InputFinder, walks: Sequence[TreeWalk], context: DispatchContext
    ) -> None:
        self._finder, self._changes, self._walks = finder, finder.changes, walks
        self._plans_all = context.plans_all or len(walks) == 1
        self._needs_all_objects = context.needs_all_objects
        self._has_mandatory_rules = context.has_mandatory_rules
        self._settings = {
            walk: encode(walk.renderer.config.model_dump(exclude=ROOT_KEYS)) for walk in walks
        }
        self._entries: list[_Entry] = []
        self._input_bytes = 0
        self._chart_names = frozenset[str]()
        self._affected: set[str] = set()
        self._needed: set[str] = set()
        """The keys to render: the affected ones, and those that an affected one may depend on."""
        self._searched_changes: set[tuple[str, str]] = set()
        self._shared_trees: dict[tuple[str, tuple[str, ...], str], ObjectTree] = {}

    async def run(self) -> list[ObjectTree]:
        """Return the tree of each walk."""
        self._chart_names = await self._finder.list_chart_names()
        for walk in self._walks:
            await self._add_entries(walk, walk.nodes)
        steps = (
            self._render_needed,
            self._visit_complete_owners,
            self._find_missing_references,
            self._find_cluster_secrets,
            self._find_changed_specs,
            self._visit_incomplete_owners,
            self._find_neighbors,
            self._find_cascades,
            self._find_dependents,
            self._complete_rows,
        )
        # Each step returns whether it made progress. An earlier step goes first.
        while True:
            self._entries = [entry for entry in self._entries if not entry.node.is_discarded]
            for step in steps:
                if await step():
                    break
            else:
                return await self._build_trees()

    async def _add_entries(self, walk: TreeWalk, nodes: Sequence[Node]) -> None:
        inspector = SourceInspector(self._finder, walk.renderer)
        charts = {
            FluxReference.to(item): item for item in walk.candidates if item.kind == "HelmChart"
        }
        for node in nodes:
            spec, owner = node.spec, node.owner
            if isinstance(spec, DeploySpec):
                identity, inputs = encode(spec), await inspector.find_inputs(spec)
            else:
                assert owner is not None, "the config is always a spec"
                identity = encode((spec, owner.text))
                inputs = await inspector.find_possible_inputs(owner, walk.candidates)
                for chart in map(charts.__getitem__, charts.keys() & node.references):
                    inputs |= await inspector.find_possible_inputs(chart, walk.candidates)
            key = digest("node", self._settings[walk], node.cluster, node.title, identity)
            self._add_entry(_Entry(walk, node, key, inputs))

    def _add_entry(self, entry: _Entry) -> None:
        self._input_bytes += entry.inputs.estimate_bytes()
        if self._input_bytes > MAX_INPUT_BYTES:
            raise AgentRejected("the sources read too many files together: plan a smaller folder")
        self._entries.append(entry)
        if self._plans_all or self._reads_changes(entry):
            self._mark_affected([entry.key])
        elif self._may_deploy_files(entry):
            self._needed.add(entry.key)

    def _reads_changes(self, entry: _Entry) -> bool:
        inputs, changes = entry.inputs, self._changes
        is_watched = any(
            path in changes.files or path in changes.folders for path in inputs.watched
        )
        return is_watched or not inputs.paths.isdisjoint(changes.paths)

    def _may_deploy_files(self, entry: _Entry) -> bool:
        follows = entry.walk.renderer.config.follow
        return follows and may_deploy_files(entry.inputs, self._chart_names)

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
                inspector = SourceInspector(self._finder, entry.walk.renderer)
                entry.inputs |= await inspector.find_possible_inputs(owner)
                self._mark_affected([entry.key] if self._reads_changes(entry) else [])
        return bool(entries)

    async def _render(self, entry: _Entry) -> ObjectTree:
        renderer, node = entry.walk.renderer, entry.node
        if entry.key in self._affected:
            return await render_node(renderer, node)
        key = entry.key, node.owners, node.file
        if key not in self._shared_trees:
            self._shared_trees[key] = await render_node(renderer, node)
        return self._shared_trees[key]

    async def _visit_complete_owners(self) -> bool:
        return await self._visit(max_rank=0)

    async def _visit_incomplete_owners(self) -> bool:
        return await self._visit(max_rank=1) or await self._visit(max_rank=2)

    async def _visit(self, max_rank: int) -> bool:
        count = len(self._entries)
        for walk in self._walks:
            if nodes := await walk.visit(max_rank):
                await self._add_entries(walk, nodes)
        return len(self._entries) > count

    async def _find_missing_references(self) -> bool:
        """Select the skipped sources that may define an object that an owner needs.

        A Secret is only worth the search if its user is rendered.
        """
        missing = set[FluxReference]()
        for walk in self._walks:
            waiting = (item for node in await walk.list_waiting() for item in node.references)
            references = {item for item in waiting if item.kind != "Secret"}
            for entry in self._entries:
                if entry.walk is walk and entry.key in self._needed:
                    references.update(entry.node.references)
            missing |= references - walk.defined
        return bool(missing) and await self._search_skipped(may_provide_any, missing)

    async def _find_cluster_secrets(self) -> bool:
        """Select the skipped sources that may define a cluster, if an ApplicationSet needs them."""
        owners = (entry.node.owner for entry in self._entries if entry.node.owner)
        return any(map(may_use_clusters, owners)) and self._mark_needed(
            entry.key for entry in self._list_skipped() if may_define_clusters(entry.inputs)
        )

    async def _find_changed_specs(self) -> bool:
        """Select the nodes that were added or removed, or whose spec changed."""
        return self._mark_needed(self._find_unpaired_keys())

    def _find_unpaired_keys(self) -> set[str]:
        keys = [{item.key for item in self._entries if item.walk is walk} for walk in self._walks]
        return keys[0] ^ keys[-1]

    async def _find_neighbors(self) -> bool:
        """Select the unchanged sources that may define or use an object that changes."""
        before, after = (
            {(item.key, item.text): item for item in walk.list_objects()}
            for walk in (self._walks[0], self._walks[-1])
        )
        objects = before | after
        changed = {key: objects[key, text] for key, text in before.keys() ^ after.keys()}
        added_or_removed = {key for key, _ in before} ^ {key for key, _ in after}
        # An object that can't be read can change without a change in the specs that name it.
        references = set(map(FluxReference.to, changed.values()))
        users = (
            item.key for item in self._entries if references.intersection(item.node.references)
        )
        if self._mark_affected(users):
            return True
        by_name = defaultdict[str, list[tuple[FluxReference, bool]]](list)
        for key, item in changed.items():
            name, is_added_or_removed = KUSTOMIZE_HASH.sub("", item.name), key in added_or_removed
            for reference in {
                FluxReference.to(item),
                replace(FluxReference.to(item), kind=item.kind),
            }:
                by_name[name].append((reference, is_added_or_removed))
        return bool(by_name) and await self._search_skipped(is_neighbor, by_name)

    async def _find_cascades(self) -> bool:
        """Select the unchanged sources whose objects go with an owner, a Namespace or a CRD."""
        if self._plans_all or not (self._affected or self._find_unpaired_keys()):
            return False
        trees = [walk.build_tree() for walk in self._walks]
        cascade = await self._finder.isolation.run(
            follow_cascade, *trees, self._list_changed_files()
        )
        nodes = ((entry.key, entry.node) for entry in self._entries)
        keys = (key for key, node in nodes if (node.cluster, node.title) in cascade.disturbed)
        if self._mark_affected(keys):
            return True
        scopes = cascade.deleted_scopes
        return bool(scopes) and await self._search_skipped(may_be_in_scope, scopes)

    async def _find_dependents(self) -> bool:
        """Select the unchanged sources whose objects may need something that the change removes.

        If an API server judges the change, also select those that decide what it admits.
        """
        before, after = (
            {item.key: item.text for item in walk.list_objects()}
            for walk in (self._walks[0], self._walks[-1])
        )
        pairs = {(text, after.get(key, "")) for key, text in before.items()}
        if self._finder.validates:
            pairs |= {("", text) for key, text in after.items() if key not in before}
        changes = {(old, new) for old, new in pairs if old != new} - self._searched_changes
        self._searched_changes |= changes
        if not (changes and self._list_skipped()):
            return False
        run = self._finder.isolation.run
        words = await run(list_search_words, [pair for pair in changes if pair[0]])
        if self._finder.validates:
            words |= await run(list_admission_words, changes)
        return bool(words) and await self._search_skipped(mentions_any, words)

    async def _complete_rows(self) -> bool:
        """Select the other sources of each affected row, if rules read unchanged objects."""
        if not self._needs_all_objects:
            return False
        affected = self._affected | self._find_unpaired_keys()
        rows = {_find_row(entry) for entry in self._entries if entry.key in affected}
        return self._mark_needed(entry.key for entry in self._entries if _find_row(entry) in rows)

    async def _search_skipped(
        self, is_needed: Callable[[SkippedSource, T], bool], objects: T
    ) -> bool:
        """Select skipped sources. Each is searched for each object, so that runs in the sandbox."""
        sources = {
            entry.key: SkippedSource(entry.node.cluster, entry.inputs)
            for entry in self._list_skipped()
        }
        if not sources:
            return False
        keys = await self._finder.isolation.run(select_sources, sources, is_needed, objects)
        return self._mark_needed(keys)

    def _list_skipped(self) -> list[_Entry]:
        return [entry for entry in self._entries if entry.node.tree is None]

    def _mark_needed(self, keys: Iterable[str]) -> bool:
        count = len(self._needed)
        self._needed.update(keys)
        return len(self._needed) > count

    def _mark_affected(self, keys: Iterable[str]) -> bool:
        keys = set(keys)
        self._affected |= keys
        return self._mark_needed(keys)

    def _list_changed_files(self) -> dict[str, frozenset[str]]:
        """Return the changed files that each affected owner reads."""
        changed_files = defaultdict[str, frozenset[str]](frozenset)
        for entry in self._entries:
            if entry.key in self._affected:
                changed_files[entry.node.title] |= entry.inputs.paths & self._changes.files
        return dict(changed_files)

    async def _build_trees(self) -> list[ObjectTree]:
        self._affected |= self._find_unpaired_keys()
        affected = [entry for entry in self._entries if entry.key in self._affected]
        changed_files = self._list_changed_files()
        titles = {entry.node.title for entry in self._entries}
        trees = [self._build_tree(walk) for walk in self._walks]
        for tree in trees:
            tree.unchanged_owners = frozenset(titles - changed_files.keys())
            tree.changed_files = changed_files
            tree.generates_secrets = any(may_generate_secrets(entry.inputs) for entry in affected)
        if self._has_mandatory_rules:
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
        """Return one side's tree, without the gaps and notes of unaffected sources."""
        entries = [entry for entry in self._entries if entry.walk is walk]
        unaffected = {entry.node for entry in entries if entry.key not in self._affected}
        return walk.build_tree(silent=unaffected)

    async def _read_skipped_values(
        self, skipped: Sequence[_Entry]
    ) -> list[tuple[str, Mapping[str, Any]]]:
        """Return the values and files of skipped sources, so that their secrets are masked."""
        renderer = self._walks[-1].renderer
        entries = [entry for entry in skipped if entry.walk is self._walks[-1]]
        values = [(entry.node.title, item) for entry in entries for item in list_values(entry.node)]
        paths = sorted({path for entry in entries for path in entry.inputs.paths})
        documents = await self._finder.isolation.run(
            read_possible_secrets, renderer.root, paths, get_name_patterns(renderer.compare)
        )
        for entry in entries:
            for path in sorted(documents.keys() & entry.inputs.paths):
                # Every target of a cluster masks its Secrets, and the values of the owner "".
                values += (
                    ("" if is_secret_manifest(document) else entry.node.title, document)
                    for document in documents[path]
                )
        return values


def _find_row(entry: _Entry) -> str:
    """Return the title of the application whose row has the entry's objects, or ""."""
    owners = reversed(entry.node.owners) if entry.walk.renderer.config.application_rows else ()
    return next((title for title in owners if is_application_title(title)), "")
