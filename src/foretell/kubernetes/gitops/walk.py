"""Walk from a path through the Flux and Argo CD objects, in the order of their references."""

import posixpath
from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from foretell.errors import NotRenderable
from foretell.kubernetes.argocd.clusters import add_clusters
from foretell.kubernetes.diff.releases import APPLY, ReleaseObjects
from foretell.kubernetes.flux.references import FluxReference, can_be_referenced, make_own_source
from foretell.kubernetes.gitops.follow import (
    Node,
    ObjectTree,
    find_helm_release,
    render_node,
    render_spec,
    run_batches,
)
from foretell.kubernetes.gitops.readers import SPEC_READERS, OwnerReading, read_owners
from foretell.kubernetes.inputs import encode
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.rendering import RenderContext, check_render_size
from foretell.kubernetes.sources.specs import DeploySpec, Folder, RenderGap
from foretell.model.digest import digest

_Key = tuple[str, str]
"""The cluster and the text of an owner."""
Start = DeploySpec | Sequence[Node]
"""Where a walk starts: at the configured path, or at owners such as the releases of a helmfile."""


class TreeWalk:
    """The state of a walk from one side's path through the Flux and Argo CD objects.

    An owner may refer to a GitRepository or ConfigMap that another owner deploys. So it waits, and
    its spec is read again, until no owner with a more complete spec is left. If the object appears
    even later, the owner is visited again. `candidates` are the objects that it can refer to, and
    `defined` has the references to them.
    """

    def __init__(self, render_context: RenderContext, start: Start) -> None:
        self.render_context = render_context.reset_limit()
        if isinstance(start, DeploySpec):
            start = [Node(None, start, _make_root_release(start))]
        self.nodes = [replace(node) for node in start]
        self.candidates: list[RenderedObject] = []
        self.defined: set[FluxReference] = set()
        self._unvisited: dict[_Key, RenderedObject] = {}
        self._visited: dict[_Key, Node] = {}
        self._parents: dict[_Key, Node] = {}
        self._lacking = defaultdict[FluxReference, list[Node]](list)
        self._waiting: list[Node] | None = []
        self._size_bytes = 0

    def add_tree(self, node: Node, tree: ObjectTree) -> None:
        """Add the render of a node. Raises AgentRejected if the side gets too large."""
        if node.is_discarded:
            return
        node.tree = tree
        self._size_bytes += tree.measure_bytes()
        check_render_size(self._size_bytes)
        outdated: list[Node] = []
        for item in tree.objects if self.render_context.config.follow else ():
            key = item.cluster, item.text
            if can_be_referenced(item):
                self.candidates.append(item)
                self.defined.add(FluxReference.to(item))
                outdated += self._lacking.pop(FluxReference.to(item), ())
                self._waiting = None
            elif (item.group, item.kind) in SPEC_READERS and key not in self._visited:
                self._unvisited[key], self._parents[key] = item, node
                self._waiting = None
        for other in outdated:
            if other.owner and not other.is_discarded:
                self._discard(other)
                self._unvisited[_get_key(other)] = other.owner

    def _discard(self, node: Node) -> None:
        node.is_discarded = True
        self.nodes.remove(node)
        del self._visited[_get_key(node)]
        self._forget_objects(node)

    def _forget_objects(self, node: Node, kept: _Key | None = None) -> None:
        """Undo `add_tree`, except for the candidates and the owner `kept`."""
        if node.tree and not node.replaced_by:
            self._size_bytes -= node.tree.measure_bytes()
        for key in [key for key, parent in self._parents.items() if parent is node and key != kept]:
            del self._parents[key]
            self._unvisited.pop(key, None)
            if key in self._visited:
                self._discard(self._visited[key])

    async def list_waiting(self) -> list[Node]:
        """Return a node for each owner that hasn't been visited, with its spec as of now."""
        if self._waiting is None and self._unvisited:
            owners, render_context = list(self._unvisited.values()), self.render_context
            # A reading depends on an object's placeholders and on who applies it.
            inputs = (
                [(x.cluster, x.text, x.owners[-1], encode(x.placeholders)) for x in items]
                for items in (owners, self.candidates)
            )
            readings = await render_context.tools.cache.get_or_create(
                digest("specs", *inputs),
                lambda: render_context.tools.isolation.run(read_owners, owners, self.candidates),
            )
            nodes = list(map(self._make_node, owners, readings))
            for node in nodes:
                parent = self._parents.get(_get_key(node))
                if parent and not parent.replaced_by and self._replaces(node, parent):
                    self._forget_objects(parent, kept=_get_key(node))
                    parent.replaced_by = node.title
            self._waiting = [node for node in nodes if _get_key(node) in self._unvisited]
        return self._waiting or []

    def _make_node(self, owner: RenderedObject, reading: OwnerReading) -> Node:
        spec, hidden = reading.spec, self.render_context.unresolved_variables.get(owner.title)
        if isinstance(spec, DeploySpec) and spec.variables and hidden:
            spec = replace(spec, variables=replace(spec.variables, hidden=tuple(hidden)))
        if isinstance(spec, DeploySpec) and self.render_context.clusters is not None:
            spec = add_clusters(spec, self.render_context.clusters, owner)
        return Node(owner, spec, reading.release, references=reading.references)

    def _replaces(self, node: Node, parent: Node) -> bool:
        """Return whether a Flux Kustomization deploys the very folder that it was found in.

        Flux is bootstrapped that way. Only its own render has its variables and patches.
        """
        match node.spec, parent.spec:
            case DeploySpec((Folder(location),)), DeploySpec((Folder() as folder,)) as spec:
                has_options = folder.overrides or folder.exclude or spec.variables
            case _:
                return False
        is_same = parent.title == node.title if parent.owner else not has_options
        if not is_same or location.path != posixpath.normpath(folder.location.path):
            return False
        with suppress(NotRenderable):
            return node.cluster == parent.cluster and self.render_context.is_in_planned_revision(
                location
            )
        return False

    async def visit(self, max_rank: int) -> list[Node]:
        """Move the waiting nodes up to this rank to `nodes`, and return them."""
        if max_rank == 2 and self.render_context.assumes_sources:
            self._assume_sources(await self.list_waiting())
        waiting = await self.list_waiting()
        ready = [node for node in waiting if node.rank <= max_rank]
        self._waiting = [node for node in waiting if node.rank > max_rank]
        self.nodes += ready
        for node in ready:
            self._visited[_get_key(node)] = node
            del self._unvisited[_get_key(node)]
            for reference in set(node.references) - self.defined:
                self._lacking[reference].append(node)
        return ready

    def _assume_sources(self, nodes: Sequence[Node]) -> None:
        """Let each GitRepository that is still missing be the planned repository."""
        references = {item for node in nodes for item in node.references} - self.defined
        for reference in (item for item in references if item.kind == "GitRepository"):
            self.candidates.append(make_own_source(reference))
            self.defined.add(reference)
            self._waiting = None

    def list_objects(self) -> list[RenderedObject]:
        """Return the objects that are rendered so far."""
        trees = (node.tree for node in self.nodes if node.tree and not node.replaced_by)
        return [item for tree in trees for item in tree.objects]

    def build_tree(self, silent: Collection[Node] = ()) -> ObjectTree:
        """Return the rendered nodes as one tree. The `silent` ones cause no gap or note."""
        tree = ObjectTree(synced_by=self.nodes[0].replaced_by if self.nodes else "")
        tree.crd_apis = self.render_context.crd_apis
        # The last definition of an object wins, so the order must not depend on the walk.
        for node in sorted(self.nodes, key=lambda node: (len(node.owners), node.owners)):
            tree.nodes[node.cluster, node.title] = node.without_tree()
            part = None if node.replaced_by else node.tree
            if part and node in silent:
                tree.extend(
                    replace(part, second_render=part.objects, gaps=[], notes=set(), remotes={})
                )
            elif part:
                tree.extend(part)
        return tree


def _get_key(node: Node) -> _Key:
    assert node.owner
    return node.owner.cluster, node.owner.text


async def render_tree(render_context: RenderContext, start: Start) -> ObjectTree:
    """Return the objects of the spec, and everything that its Flux and Argo CD objects deploy.

    A source that can't be rendered is recorded in `gaps`. These errors are raised instead:
    AgentUnavailable from any source, and any ForetellError other than NotRenderable from the
    sources of the configured path. Also raises AgentRejected if the tree is too large.
    """
    walk = TreeWalk(render_context, start)
    render_context = walk.render_context
    if isinstance(start, DeploySpec):
        (root,) = walk.nodes
        try:
            walk.add_tree(root, await render_spec(render_context, start, root))
        except NotRenderable as error:
            return ObjectTree(gaps=[RenderGap(error.message)])
    else:
        async for node, tree in run_batches(partial(render_node, render_context), walk.nodes):
            walk.add_tree(node, tree)
    while waiting := await walk.list_waiting():
        nodes = await walk.visit(min(node.rank for node in waiting))
        async for node, tree in run_batches(partial(render_node, render_context), nodes):
            walk.add_tree(node, tree)
    return walk.build_tree()


def _make_root_release(deploy_spec: DeploySpec) -> ReleaseObjects:
    if release := find_helm_release(deploy_spec):
        return ReleaseObjects(release.deployer, name=f"{release.namespace}/{release.name}")
    return ReleaseObjects(APPLY)
