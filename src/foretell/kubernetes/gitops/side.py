"""Follow one side's Flux and Argo CD objects to their sources, in the order of their references."""

import posixpath
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from foretell.errors import NotRenderable
from foretell.kubernetes.argocd.clusters import add_clusters
from foretell.kubernetes.flux.references import (
    BOOTSTRAP_REPOSITORY,
    FluxReference,
    can_be_referenced,
    list_paths,
    make_own_source,
)
from foretell.kubernetes.gitops.deploying_charts import RepositoryNames
from foretell.kubernetes.gitops.pairs import ObjectSource, Render
from foretell.kubernetes.gitops.readers import SPEC_READERS, DeployerReading, read_deployers
from foretell.kubernetes.inputs import encode
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.remotes import (
    is_same_repository,
    list_planned_urls,
    parse_source_url,
)
from foretell.kubernetes.sources.rendering import RenderContext, check_render_size
from foretell.kubernetes.sources.specs import DeploySpec, Directory, GitPath
from foretell.model.digest import digest
from foretell.system.tree import join_without_links
from foretell.text.nested import get_field

COMPLETE, LACKS_REFERENCES, UNREADABLE = range(3)
"""The ranks of a deployer's spec. The walk visits the most complete specs first."""
_Key = tuple[str, str]
"""The cluster and the text of a deployer."""


@dataclass(eq=False, slots=True)
class Node:
    """A source during the walk. `render` is None until it's rendered.

    A node is discarded if its deployer, or one above it, has to be read again.
    """

    source: ObjectSource
    render: Render | None = None
    is_discarded: bool = False
    replaced_by: str = ""

    @property
    def rank(self) -> int:
        if isinstance(self.source.spec, RenderProblem):
            return UNREADABLE
        return LACKS_REFERENCES if self.source.spec.lacks_references else COMPLETE

    def finish(self) -> Render:
        """Return its render, which is empty if it was skipped or replaced."""
        if self.render is None or self.replaced_by:
            return Render(self.source, replaced_by=self.replaced_by)
        return self.render


class WalkedSide:
    """The sources of one side, as far as the walk has found them.

    A deployer may refer to a GitRepository or ConfigMap that another deployer deploys. So it waits,
    and its spec is read again, until no deployer with a more complete spec is left. If the object
    appears even later, the deployer is visited again. `candidates` are the objects that it can
    refer to, and `defined` has the references to them.
    """

    def __init__(self, context: RenderContext, sources: Sequence[ObjectSource]) -> None:
        self.context = context.reset_limit()
        self.nodes = [Node(source) for source in sources]
        self.candidates: list[RenderedObject] = []
        self.defined: set[FluxReference] = set()
        self._unvisited: dict[_Key, RenderedObject] = {}
        self._visited: dict[_Key, Node] = {}
        self._parents: dict[_Key, Node] = {}
        self._lacking = defaultdict[FluxReference, list[Node]](list)
        self._waiting: list[Node] | None = []
        self._size_bytes = 0

    def add_render(self, node: Node, render: Render) -> None:
        """Add the render of a node. Raises AgentRejected if the side gets too large."""
        if node.is_discarded:
            return
        node.render = render
        self._size_bytes += render.measure_bytes()
        check_render_size(self._size_bytes)
        if not self.context.config.follow:
            return
        outdated: list[Node] = []
        for item in render.objects:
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
            if other.source.deployer and not other.is_discarded:
                self._discard(other)
                self._unvisited[_get_key(other)] = other.source.deployer

    def _discard(self, node: Node) -> None:
        node.is_discarded = True
        self.nodes.remove(node)
        del self._visited[_get_key(node)]
        self._forget_objects(node)

    def _forget_objects(self, node: Node, kept: _Key | None = None) -> None:
        """Undo `add_render`, except for the candidates and the deployer `kept`."""
        if node.render and not node.replaced_by:
            self._size_bytes -= node.render.measure_bytes()
        children = [key for key, parent in self._parents.items() if parent is node and key != kept]
        for key in children:
            del self._parents[key]
            self._unvisited.pop(key, None)
            if key in self._visited:
                self._discard(self._visited[key])

    async def list_waiting(self) -> list[Node]:
        """Return a node for each deployer that hasn't been visited, with its spec as of now."""
        if self._waiting is None and self._unvisited:
            deployers, tools = list(self._unvisited.values()), self.context.tools
            readings = await tools.cache.get_or_create(
                digest(
                    "specs", _describe_for_cache(deployers), _describe_for_cache(self.candidates)
                ),
                lambda: tools.isolation.run(read_deployers, deployers, self.candidates),
            )
            nodes = list(map(self._make_node, deployers, readings))
            for node in nodes:
                parent = self._parents.get(_get_key(node))
                if parent and not parent.replaced_by and self._replaces(node.source, parent.source):
                    self._forget_objects(parent, kept=_get_key(node))
                    parent.replaced_by = node.source.title
            self._waiting = [node for node in nodes if _get_key(node) in self._unvisited]
        return self._waiting or []

    def _make_node(self, deployer: RenderedObject, reading: DeployerReading) -> Node:
        spec, hidden = reading.spec, self.context.unresolved_variables.get(deployer.title)
        if isinstance(spec, DeploySpec) and spec.variables and hidden:
            spec = replace(spec, variables=replace(spec.variables, hidden=tuple(hidden)))
        if isinstance(spec, DeploySpec) and self.context.clusters is not None:
            spec = add_clusters(spec, self.context.clusters, deployer)
        return Node(ObjectSource(deployer, spec, reading.release, reading.references))

    def _replaces(self, source: ObjectSource, parent: ObjectSource) -> bool:
        """Return whether a Flux Kustomization deploys the very directory that it was found in.

        Flux is bootstrapped that way. Only its own render has its variables and patches.
        """
        match source.spec, parent.spec:
            case DeploySpec((Directory(location),)), DeploySpec(
                (Directory() as directory,)
            ) as spec:
                has_options = directory.overrides or directory.exclude or spec.variables
            case _:
                return False
        is_same = parent.title == source.title if parent.deployer else not has_options
        if not is_same or location.path != posixpath.normpath(directory.location.path):
            return False
        with suppress(NotRenderable):
            if source.cluster == parent.cluster:
                return self.context.is_in_planned_revision(location)
        return False

    async def visit(self, max_rank: int) -> list[Node]:
        """Move the waiting nodes up to this rank to `nodes`, and return them."""
        waiting = await self.list_waiting()
        ready = [node for node in waiting if node.rank <= max_rank]
        self._waiting = [node for node in waiting if node.rank > max_rank]
        self.nodes += ready
        for node in ready:
            self._visited[_get_key(node)] = node
            del self._unvisited[_get_key(node)]
            for reference in set(node.source.references) - self.defined:
                self._lacking[reference].append(node)
        return ready

    async def list_missing_repositories(self) -> list[tuple[FluxReference, RenderedObject]]:
        """Return each GitRepository that no object defines, with a deployer that waits for it."""
        missing = []
        for node in await self.list_waiting():
            deployer = node.source.deployer
            for reference in node.source.references:
                if deployer and reference.kind == "GitRepository" and reference not in self.defined:
                    missing.append((reference, deployer))
        return missing

    def list_repository_names(self) -> RepositoryNames:
        """Return the URLs of the planned repository, and the GitRepositories known to read it."""
        urls = list_planned_urls(self.context.config)

        names = {BOOTSTRAP_REPOSITORY}
        for item in self.candidates:
            if item.kind != "GitRepository":
                continue
            url = parse_source_url(str(get_field(item.value, "spec", "url") or ""))
            if url is None or any(is_same_repository(url, own) for own in urls):
                names.add(item.name)
        return RepositoryNames(urls, names)

    def has_paths_of(self, deployers: Sequence[RenderedObject]) -> bool:
        """Return whether most of these deployers name a path that holds manifests in this checkout.

        The top directory doesn't count, because every repository has one.
        """
        count = 0
        for deployer in deployers:
            paths = (item.path for item in list_paths(deployer, ()) if item.path != ".")
            directories = (join_without_links(self.context.root, path) for path in paths)
            count += any(
                directory and any(directory.glob("**/*.y*ml")) for directory in directories
            )
        return 2 * count >= len(deployers)

    def deploys_path_of(self, deployers: Sequence[RenderedObject]) -> bool:
        """Return whether a known source already deploys one of their paths from this revision."""
        paths = {item.path for deployer in deployers for item in list_paths(deployer, ())} - {"."}
        for node in self.nodes:
            spec = node.source.spec
            if not (node.source.deployer and isinstance(spec, DeploySpec)):
                continue
            for location in (part.location for part in spec.sources):
                is_named = isinstance(location, GitPath) and location.path in paths
                if is_named and self.context.is_local(location):
                    return True
        return False

    def define_as_this_repository(self, references: Iterable[FluxReference]) -> None:
        """Let these GitRepositories be the planned repository."""
        for reference in set(references) - self.defined:
            self.candidates.append(make_own_source(reference))
            self.defined.add(reference)
            self._waiting = None


def _get_key(node: Node) -> _Key:
    assert node.source.deployer
    return node.source.deployer.cluster, node.source.deployer.text


def _describe_for_cache(objects: Iterable[RenderedObject]) -> list[tuple[str, ...]]:
    """A deployer's spec depends also on each object's placeholders, and on who applies it."""
    return [
        (item.cluster, item.text, item.deployers[-1], encode(item.placeholders)) for item in objects
    ]
