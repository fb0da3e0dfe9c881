"""Build the tree of sources of one revision.

A *source* is a directory, chart or file that renders to objects. Some of those are *deployers*
(Kustomizations, HelmReleases, Applications), whose sources become its children in the tree.

A deployer's spec can depend on an object from anywhere in the tree. For example, a HelmRelease in
`apps/` has a `valuesFrom` whose ConfigMap is in `config/`. So a deployer has two states:

    waiting    `add_render` has found it. Its spec is read again whenever such objects appear.
    visited    `visit` has added its source to the tree, with the spec as it was then.

If the ConfigMap appears only after the visit, the HelmRelease's subtree is discarded, and it waits
again. The same happens if `config/` is itself discarded, and then renders a different ConfigMap.
`single_pass.py` decides when to visit, and which sources to render.
"""

import posixpath
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum, auto
from typing import NamedTuple

from foretell.errors import NotRenderable
from foretell.kubernetes.argocd.clusters import add_clusters
from foretell.kubernetes.flux.references import (
    FluxReference,
    can_be_referenced,
    list_references,
    list_references_to,
    make_own_source,
)
from foretell.kubernetes.gitops.pairs import ObjectSource, Render
from foretell.kubernetes.gitops.readers import SPEC_READERS, DeployerReading, read_deployers
from foretell.kubernetes.inputs import encode
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.rendering import RenderContext, check_render_size
from foretell.kubernetes.sources.specs import DeploySpec, Directory
from foretell.model.digest import digest

_MAX_REDEFINITIONS = 5
"""Ends cycles, such as a ConfigMap with `A: ${A}x` that its own Kustomization substitutes from."""


class SpecReadiness(IntEnum):
    """How much of a deployer's spec can be read with the objects that are rendered so far."""

    UNREADABLE = auto()
    LACKS_REFERENCES = auto()
    """It can be rendered, although an object that it refers to is missing."""
    COMPLETE = auto()


class _DeployerId(NamedTuple):
    """Identifies a deployer by its YAML: equal copies are followed once, different ones each."""

    cluster: str
    text: str


@dataclass(eq=False, slots=True)
class Node:
    """A source in the tree.

    Attributes:
        render: None unless it has been rendered.
        is_discarded: It was removed from the tree, because its spec or an ancestor is outdated.
        replaced_by: The title of a Kustomization in it that deploys this same directory, or "".
    """

    source: ObjectSource
    render: Render | None = None
    is_discarded: bool = False
    replaced_by: str = ""

    @property
    def readiness(self) -> SpecReadiness:
        spec = self.source.spec
        if isinstance(spec, RenderProblem):
            return SpecReadiness.UNREADABLE
        return SpecReadiness.LACKS_REFERENCES if spec.lacks_references else SpecReadiness.COMPLETE

    @property
    def result(self) -> Render:
        """Its render, which is empty if the source was skipped or replaced."""
        if self.render is None or self.replaced_by:
            return Render(self.source, replaced_by=self.replaced_by)
        return self.render

    @property
    def deployer(self) -> RenderedObject:
        assert self.source.deployer, "the root has no deployer"
        return self.source.deployer

    @property
    def deployer_id(self) -> _DeployerId:
        return _DeployerId(self.deployer.cluster, self.deployer.text)


class _Definition(NamedTuple):
    """The latest version of a referable object, and the node that has rendered it."""

    manifest: RenderedObject
    node: Node


class WalkedSide:
    """The tree of the base or the head, as far as it has been rendered.

    Attributes:
        nodes: The sources that the config names, and those of the visited deployers.
        referable_objects: The ConfigMaps, Secrets, Flux sources etc. that a deployer can refer to.
        defined_references: The references that lead to those objects.
    """

    def __init__(self, context: RenderContext, sources: Sequence[ObjectSource]) -> None:
        self.context = context.reset_limit()
        self.nodes = [Node(source) for source in sources]
        self.referable_objects: list[RenderedObject] = []
        self.defined_references: set[FluxReference] = set()

        self._waiting: dict[_DeployerId, RenderedObject] = {}
        self._visited: dict[_DeployerId, Node] = {}
        self._parents: dict[_DeployerId, Node] = {}
        self._visited_without = defaultdict[FluxReference, list[Node]](list)
        self._definitions: dict[tuple[str, str], _Definition] = {}  # by cluster and title
        self._redefinitions = Counter[tuple[str, str]]()
        self._waiting_cache: list[Node] | None = None  # for `read_waiting`; None if outdated
        self._size_bytes = 0

    def add_render(self, node: Node, render: Render) -> None:
        """Store a render and queue its deployers. Raises AgentRejected if the tree is too large."""
        if node.is_discarded:
            return
        node.render = render
        self._size_bytes += render.measure_bytes()
        check_render_size(self._size_bytes)
        if not self.context.config.follow:
            return

        outdated_nodes: list[Node] = []
        for manifest in render.objects:
            if can_be_referenced(manifest):
                reference = FluxReference.to(manifest)
                self._define(reference, manifest)
                outdated_nodes += self._visited_without.pop(reference, ())
                outdated_nodes += self._record_definition(manifest, node)
            elif (manifest.group, manifest.kind) in SPEC_READERS:
                deployer_id = _DeployerId(manifest.cluster, manifest.text)
                if deployer_id not in self._visited:
                    self._parents[deployer_id] = node
                    self._queue(deployer_id, manifest)

        for outdated in outdated_nodes:
            if not outdated.is_discarded:
                self._discard(outdated)
                self._queue(outdated.deployer_id, outdated.deployer)

    def define_as_this_repository(self, reference: FluxReference) -> None:
        """Define a missing GitRepository as the repository that is being planned."""
        self._define(reference, make_own_source(reference))

    async def visit(self, min_readiness: SpecReadiness) -> list[Node]:
        """Add the waiting deployers that are at least this ready, and return their nodes."""
        waiting = await self.read_waiting()
        ready = [node for node in waiting if node.readiness >= min_readiness]
        self._waiting_cache = [node for node in waiting if node.readiness < min_readiness]

        self.nodes += ready
        for node in ready:
            del self._waiting[node.deployer_id]
            self._visited[node.deployer_id] = node
            for reference in set(node.source.references) - self.defined_references:
                self._visited_without[reference].append(node)
        return ready

    async def read_waiting(self) -> list[Node]:
        """Read the spec of each waiting deployer, and return the nodes that `visit` would add.

        If a deployer turns out to replace its parent, the parent's other children are dropped.
        """
        if self._waiting_cache is not None:
            return self._waiting_cache
        if not self._waiting:
            return []

        tools = self.context.tools
        deployers = list(self._waiting.values())
        readings = await tools.cache.get_or_create(
            digest("specs", _make_cache_key(deployers), _make_cache_key(self.referable_objects)),
            lambda: tools.isolation.run(read_deployers, deployers, self.referable_objects),
        )
        nodes = list(map(self._make_node, deployers, readings))

        for node in nodes:
            parent = self._parents.get(node.deployer_id)
            if parent and not parent.replaced_by and self._replaces(node.source, parent.source):
                self._undo_render(parent, kept_child=node.deployer_id)
                parent.replaced_by = node.source.title

        self._waiting_cache = [node for node in nodes if node.deployer_id in self._waiting]
        return self._waiting_cache

    def find_stale_references(self) -> set[FluxReference]:
        """Return the references of visited deployers that lead to an object of a discarded node."""
        stale = {
            FluxReference.to(manifest)
            for manifest, node in self._definitions.values()
            if node.is_discarded
        }
        if not stale:
            return set()
        return stale & set().union(*map(self._list_references, self._visited.values()))

    def _record_definition(self, manifest: RenderedObject, node: Node) -> list[Node]:
        """Record an object, and return the nodes that have read a different, discarded version."""
        key = manifest.cluster, manifest.title
        old = self._definitions.get(key)
        self._definitions[key] = _Definition(manifest, node)
        if old is None or not old.node.is_discarded:
            return []
        if (old.manifest.text, old.manifest.placeholders) == (manifest.text, manifest.placeholders):
            return []

        self._redefinitions[key] += 1
        if self._redefinitions[key] > _MAX_REDEFINITIONS:
            return []
        references = set(list_references_to(manifest))
        return [user for user in self._visited.values() if references & self._list_references(user)]

    def _list_references(self, node: Node) -> set[FluxReference]:
        # `node.source.references` is empty if the spec is complete.
        return set(list_references(node.deployer, self.referable_objects))

    def _define(self, reference: FluxReference, manifest: RenderedObject) -> None:
        self.referable_objects.append(manifest)
        self.defined_references.add(reference)
        self._waiting_cache = None

    def _queue(self, deployer_id: _DeployerId, deployer: RenderedObject) -> None:
        self._waiting[deployer_id] = deployer
        self._waiting_cache = None

    def _discard(self, node: Node) -> None:
        node.is_discarded = True
        self.nodes.remove(node)
        del self._visited[node.deployer_id]
        self._undo_render(node)

    def _undo_render(self, node: Node, *, kept_child: _DeployerId | None = None) -> None:
        """Remove a node's descendants.

        Referable objects stay until they're rendered again. Otherwise, a Kustomization that deploys
        its own `substituteFrom` ConfigMap would lose it each time that it's found.
        """
        self._size_bytes -= node.result.measure_bytes()
        children = [child for child, parent in self._parents.items() if parent is node]
        for child in children:
            if child == kept_child:
                continue
            del self._parents[child]
            self._waiting.pop(child, None)
            if child in self._visited:
                self._discard(self._visited[child])

    def _make_node(self, deployer: RenderedObject, reading: DeployerReading) -> Node:
        """Combine a deployer's spec with the variables and clusters from `cluster_facts.py`."""
        spec = reading.spec
        if isinstance(spec, DeploySpec):
            hidden = self.context.unresolved_variables.get(deployer.title)
            if spec.variables and hidden:
                spec = replace(spec, variables=replace(spec.variables, hidden=tuple(hidden)))
            if self.context.clusters is not None:
                spec = add_clusters(spec, self.context.clusters, deployer)
        return Node(ObjectSource(deployer, spec, reading.rules, reading.references))

    def _replaces(self, child: ObjectSource, parent: ObjectSource) -> bool:
        """Return whether a Flux Kustomization deploys the very directory that it was found in.

        Flux is bootstrapped that way: `clusters/prod` has the Kustomization `flux-system` with
        `path: ./clusters/prod`. The child's render wins, because it has the variables and patches.
        """
        match child.spec, parent.spec:
            case (
                DeploySpec(sources=[Directory(location=location)]),
                DeploySpec(sources=[Directory() as directory], variables=variables),
            ):
                parent_path = posixpath.normpath(directory.location.path)
                parent_has_options = directory.overrides or directory.exclude or variables
            case _:
                return False

        if location.path != parent_path or child.cluster != parent.cluster:
            return False
        if parent.deployer and parent.title != child.title:
            return False  # two different Kustomizations deploy the directory
        if not parent.deployer and parent_has_options:
            return False  # the child's render would lose the options in the target's config
        try:
            return self.context.is_in_planned_revision(location)
        except NotRenderable:
            return False


def _make_cache_key(objects: Iterable[RenderedObject]) -> list[tuple[str, ...]]:
    """Besides the YAML, a spec depends on each object's placeholders and direct deployer."""
    return [
        (manifest.cluster, manifest.text, manifest.deployers[-1], encode(manifest.placeholders))
        for manifest in objects
    ]
