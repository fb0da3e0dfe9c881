"""Build the tree of sources of one revision.

A *source* is the directories or charts that one *deployer* (a Kustomization, HelmRelease or
Application) deploys. It may render further deployers, whose sources become its children.

A deployer's spec can depend on an object from anywhere in the tree. For example, a HelmRelease in
`apps/` has a `valuesFrom` whose ConfigMap is in `config/`. So a deployer has two states:

    waiting    `add_render` has found it. Its spec is read again whenever such objects appear.
    visited    `visit` has added its source to the tree, with the spec as it was then.

The HelmRelease's subtree is discarded, and it waits again, if the ConfigMap was missing at the
visit and appears later, or was rendered too early (`definitions.py`). A mere duplicate of it
discards nothing. `single_pass.py` decides when to visit, and which sources to render.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace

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
from foretell.kubernetes.gitops.walk.bootstrap import replaces_parent
from foretell.kubernetes.gitops.walk.definitions import LatestDefinitions
from foretell.kubernetes.gitops.walk.node import DeployerId, Node, SpecReadiness
from foretell.kubernetes.inputs import encode
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.rendering import RenderContext, check_render_size
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.digest import digest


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

        self._waiting: dict[DeployerId, RenderedObject] = {}
        self._visited: dict[DeployerId, Node] = {}
        self._parents: dict[DeployerId, Node] = {}  # the node whose render has the deployer
        self._nodes_by_missing_reference = defaultdict[FluxReference, list[Node]](list)
        self._definitions = LatestDefinitions()
        self._resolved: list[Node] | None = None  # caches `resolve_waiting`; None if outdated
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
                outdated_nodes += self._add_referable(manifest, node)
            elif (manifest.group, manifest.kind) in SPEC_READERS:
                deployer_id = DeployerId(manifest.cluster, manifest.text)
                if deployer_id not in self._visited:
                    self._parents[deployer_id] = node
                    self._queue(deployer_id, manifest)

        # This must come last: `node` itself may be outdated, along with the deployers queued above.
        for outdated in outdated_nodes:
            if not outdated.is_discarded:
                self._discard(outdated)
                self._queue(outdated.deployer_id, outdated.deployer)

    def _add_referable(self, manifest: RenderedObject, node: Node) -> list[Node]:
        """Store an object that `node` has rendered, and return the nodes that it makes outdated."""
        reference = FluxReference.to(manifest)
        self._define(reference, manifest)

        outdated_nodes = self._nodes_by_missing_reference.pop(reference, [])
        replaces_stale_version = self._definitions.record(manifest, node)
        if replaces_stale_version:
            outdated_nodes += self._find_referring_nodes(manifest)
        return outdated_nodes

    def define_as_this_repository(self, reference: FluxReference) -> None:
        """Define a missing GitRepository as the repository that is being planned."""
        self._define(reference, make_own_source(reference))

    async def visit(self, min_readiness: SpecReadiness) -> list[Node]:
        """Add the waiting deployers that are at least this ready, and return their nodes."""
        waiting = await self.resolve_waiting()
        ready = [node for node in waiting if node.readiness >= min_readiness]
        self._resolved = [node for node in waiting if node.readiness < min_readiness]

        self.nodes += ready
        for node in ready:
            del self._waiting[node.deployer_id]
            self._visited[node.deployer_id] = node
            for reference in set(node.source.references) - self.defined_references:
                self._nodes_by_missing_reference[reference].append(node)
        return ready

    async def resolve_waiting(self) -> list[Node]:
        """Read the spec of each waiting deployer, and return the nodes that `visit` would add.

        If a deployer turns out to replace its parent, the parent's other children are dropped.
        """
        if self._resolved is not None:
            return self._resolved
        if not self._waiting:
            return []

        nodes = await self._read_waiting_specs()
        self._replace_bootstrap_parents(nodes)
        self._resolved = [node for node in nodes if node.deployer_id in self._waiting]
        return self._resolved

    async def _read_waiting_specs(self) -> list[Node]:
        tools = self.context.tools
        deployers = list(self._waiting.values())
        readings = await tools.cache.get_or_create(
            digest("specs", _make_cache_key(deployers), _make_cache_key(self.referable_objects)),
            lambda: tools.isolation.run(read_deployers, deployers, self.referable_objects),
        )
        return list(map(self._make_node, deployers, readings))

    def find_stale_references(self) -> set[FluxReference]:
        """Return the references of visited deployers that lead to an object of a discarded node."""
        stale = self._definitions.find_stale()
        if not stale:
            return set()
        return stale & set().union(*map(self._list_all_references, self._visited.values()))

    def uses_outdated_objects(self) -> bool:
        """Return whether a render of the finished tree has used a replaced or lost object."""
        if self._definitions.exceeds_limit:
            return True
        stale = self._definitions.find_stale()
        rendered = (node for node in self._visited.values() if node.render is not None)
        return bool(stale) and any(stale & self._list_all_references(node) for node in rendered)

    def _find_referring_nodes(self, manifest: RenderedObject) -> list[Node]:
        references = set(list_references_to(manifest))
        return [
            node for node in self._visited.values() if references & self._list_all_references(node)
        ]

    def _list_all_references(self, node: Node) -> set[FluxReference]:
        # `node.source.references` is empty if the spec is complete.
        return set(list_references(node.deployer, self.referable_objects))

    def _define(self, reference: FluxReference, manifest: RenderedObject) -> None:
        self.referable_objects.append(manifest)
        self.defined_references.add(reference)
        self._resolved = None

    def _queue(self, deployer_id: DeployerId, deployer: RenderedObject) -> None:
        self._waiting[deployer_id] = deployer
        self._resolved = None

    def _discard(self, node: Node) -> None:
        node.is_discarded = True
        self.nodes.remove(node)
        del self._visited[node.deployer_id]
        self._undo_render(node)

    def _undo_render(self, node: Node, *, kept_child: DeployerId | None = None) -> None:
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

    def _replace_bootstrap_parents(self, nodes: Sequence[Node]) -> None:
        """Drop the objects and the other children of each parent that one of the nodes replaces."""
        for node in nodes:
            parent = self._parents.get(node.deployer_id)
            if parent is None or parent.replaced_by:
                continue
            if replaces_parent(node.source, parent.source, self.context):
                self._undo_render(parent, kept_child=node.deployer_id)
                parent.replaced_by = node.source.title


def _make_cache_key(objects: Iterable[RenderedObject]) -> list[tuple[object, ...]]:
    """Besides the YAML, a spec depends on each object's placeholders and direct deployer."""
    return [
        (manifest.cluster, manifest.text, manifest.deployed_by, encode(manifest.placeholders))
        for manifest in objects
    ]
