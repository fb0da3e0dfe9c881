"""Render a folder, and everything that its Flux and Argo CD objects deploy."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, TypeVar

from foretell.errors import AgentRejected, AgentUnavailable, ForetellError
from foretell.kubernetes.argocd import owner as argo_rules
from foretell.kubernetes.argocd import translate as argo
from foretell.kubernetes.argocd.clusters import add_clusters
from foretell.kubernetes.diff.effects import DeletedScope
from foretell.kubernetes.diff.releases import APPLY, ChartVersion, ReleaseObjects
from foretell.kubernetes.flux import owner as flux_rules
from foretell.kubernetes.flux import translate as flux
from foretell.kubernetes.gitops.argo import render_application_set, render_argo_source
from foretell.kubernetes.gitops.render import SourceRenderer, check_render_size
from foretell.kubernetes.sources.objects import (
    RenderedObject,
    RenderResult,
    YamlDocument,
    find_unresolved_variables,
    read_objects,
)
from foretell.kubernetes.sources.specs import (
    ApplicationSet,
    ArgoSource,
    DeploySpec,
    NotRenderable,
    Release,
    RemoteChart,
    RenderGap,
    SourceSpec,
    Variables,
)
from foretell.model.digest import digest

SPEC_READERS = {
    ("kustomize.toolkit.fluxcd.io", "Kustomization"): flux.read_kustomization,
    ("helm.toolkit.fluxcd.io", "HelmRelease"): flux.read_helm_release,
    ("argoproj.io", "Application"): argo.read_application,
    ("argoproj.io", "ApplicationSet"): argo.read_application_set,
}
_RULE_READERS = {
    "Kustomization": flux_rules.read_kustomization_rules,
    "HelmRelease": flux_rules.read_helm_release_rules,
    "ResourceSet": flux_rules.read_resource_set_rules,
    "Application": argo_rules.read_application_rules,
    "ApplicationSet": argo_rules.read_application_set_rules,
}
_BATCH_SIZE = 8
"""How many Flux or Argo CD objects have their sources rendered at the same time."""
_MAX_DEPTH = 20
T = TypeVar("T")
_Reading = tuple[DeploySpec | RenderGap, ReleaseObjects]


@dataclass(slots=True)
class ObjectTree:
    """All objects of one side. `second_render` is used to detect random values.

    An object's *title* is `KIND/NAMESPACE/NAME`. Its *owner* is the Flux or Argo CD object that
    deploys it. Objects that come directly from the configured `path` have the owner "".

    `values` has pairs of an owner's title and its Helm values or Flux variables. `generators` has
    pairs of an owner's title and the name of a ConfigMap or Secret generator.
    `unresolved_variables` maps the title of a Flux Kustomization to the variables whose values only
    the cluster knows. `nodes` has each owner by its title and the cluster of its objects.
    `deleted_scopes` has the Namespaces and CRDs that the change deletes, by cluster.

    If the plan compares two revisions, both trees have the same `unchanged_owners` and
    `changed_files`. The sources of an unchanged owner are proven to be the same on both sides. They
    have no gaps, and their objects may be missing from both trees. The owner's own manifest, and
    the owners that it deploys, can still change. `changed_files` maps an owner to the changed files
    that its sources read on either side. It's None if reads aren't tracked.
    `generates_secrets` means that a changed source may have a Kustomize `secretGenerator`.
    """

    objects: list[RenderedObject] = field(default_factory=list)
    second_render: list[RenderedObject] = field(default_factory=list)
    gaps: list[RenderGap] = field(default_factory=list)
    values: list[tuple[str, Mapping[str, Any]]] = field(default_factory=list, repr=False)
    generators: list[tuple[str, str]] = field(default_factory=list)
    unresolved_variables: dict[str, list[str]] = field(default_factory=dict)
    nodes: dict[tuple[str, str], "Node"] = field(default_factory=dict, repr=False)
    chart: ChartVersion | None = None
    """The chart of one node's Helm release."""
    deleted_scopes: Mapping[str, tuple[DeletedScope, ...]] = field(default_factory=dict)
    notes: set[str] = field(default_factory=set)
    unchanged_owners: frozenset[str] = frozenset()
    changed_files: Mapping[str, frozenset[str]] | None = None
    generates_secrets: bool = False

    def extend(self, other: "ObjectTree") -> None:
        """Add what another tree has rendered."""
        self.objects += other.objects
        self.second_render += other.second_render
        self.gaps += other.gaps
        self.values += other.values
        self.generators += other.generators
        self.unresolved_variables |= other.unresolved_variables
        self.notes |= other.notes

    def remove_objects(self, keys: Collection[tuple[str, ...]]) -> None:
        """Remove the objects with these keys from both renders."""
        self.objects = [item for item in self.objects if item.key not in keys]
        self.second_render = [item for item in self.second_render if item.key not in keys]

    def measure_bytes(self) -> int:
        """Return the size of the larger render."""
        renders = (self.objects, self.second_render)
        return max(sum(len(item.text) for item in objects) for objects in renders)


@dataclass(eq=False, slots=True)
class Node:
    """What one owner deploys. `owner` is None for the configured path.

    `spec` is a gap if the owner can't be read. `release` has its rules, without objects. `tree` is
    None until the sources are rendered.
    """

    owner: RenderedObject | None
    spec: DeploySpec | RenderGap
    release: ReleaseObjects
    tree: ObjectTree | None = None

    @property
    def title(self) -> str:
        return self.owner.title if self.owner else ""

    @property
    def owners(self) -> tuple[str, ...]:
        """The chain of owners of its objects."""
        return (*self.owner.owners, self.title) if self.owner else ("",)

    @property
    def file(self) -> str:
        return self.owner.file if self.owner else ""

    @property
    def cluster(self) -> str:
        """The cluster of its objects."""
        destination = self.spec.cluster if isinstance(self.spec, DeploySpec) else ""
        return destination or (self.owner.cluster if self.owner else "")

    @property
    def helm_release(self) -> Release | None:
        """Its release, if Helm itself installs it."""
        return _find_helm_release(self.spec) if isinstance(self.spec, DeploySpec) else None

    def without_tree(self) -> "Node":
        """Return the node with the chart that its tree or else its spec names."""
        chart = self.tree.chart if self.tree else None
        source = self.helm_release
        if source and not chart and isinstance(source.chart, RemoteChart):
            chart = ChartVersion(source.chart.name.rpartition("/")[2])
        release = replace(self.release, chart=chart) if source and chart else self.release
        return Node(self.owner, self.spec, release)

    @property
    def rank(self) -> int:
        """0 for a complete spec, 1 for one that lacks variables, and 2 for an unreadable one."""
        if isinstance(self.spec, RenderGap):
            return 2
        return 1 if self.spec.variable_errors else 0


Start = DeploySpec | Sequence[Node]
"""Where a walk starts: at the configured path, or at owners such as the releases of a helmfile."""


class TreeWalk:
    """The state of a walk from one side's path through the Flux and Argo CD objects.

    An owner may refer to a GitRepository or ConfigMap that another owner deploys. So it waits, and
    its spec is read again, until no owner with a more complete spec is left. `candidates` are the
    objects that it can refer to.
    """

    def __init__(self, renderer: SourceRenderer, start: Start) -> None:
        self.renderer = renderer
        if isinstance(start, DeploySpec):
            start = [Node(None, start, _make_root_release(start))]
        self.nodes = [replace(node) for node in start]
        self.candidates: list[RenderedObject] = []
        self._unvisited: dict[tuple[str, str], RenderedObject] = {}
        self._visited: set[tuple[str, str]] = set()
        self._waiting: list[Node] | None = []
        self._size_bytes = 0

    def add_tree(self, node: Node, tree: ObjectTree) -> None:
        """Add the render of a node. Raises AgentRejected if the side gets too large."""
        node.tree = tree
        self._size_bytes += tree.measure_bytes()
        check_render_size(self._size_bytes)
        for item in tree.objects if self.renderer.config.follow else ():
            key = item.cluster, item.text
            if flux.can_be_referenced(item):
                self.candidates.append(item)
                self._waiting = None
            elif (item.group, item.kind) in SPEC_READERS and key not in self._visited:
                self._unvisited[key] = item
                self._waiting = None

    async def list_waiting(self) -> list[Node]:
        """Return a node for each owner that hasn't been visited, with its spec as of now."""
        if self._waiting is None and self._unvisited:
            owners, renderer = list(self._unvisited.values()), self.renderer
            texts = (
                [(item.cluster, item.text) for item in items] for items in (owners, self.candidates)
            )
            specs = await renderer.tools.cache.get_or_create(
                digest("specs", *texts),
                lambda: renderer.tools.isolation.run(_read_deploy_specs, owners, self.candidates),
            )
            self._waiting = list(map(self._make_node, owners, specs))
        return self._waiting or []

    def _make_node(self, owner: RenderedObject, reading: _Reading) -> Node:
        spec, release = reading
        unresolved_names = self.renderer.unresolved_variables.get(owner.title)
        if isinstance(spec, DeploySpec) and spec.variables and unresolved_names is not None:
            values = {
                key: text
                for key, text in spec.variables.values.items()
                if key not in unresolved_names
            }
            spec = replace(spec, variables=Variables(values))
        if isinstance(spec, DeploySpec) and self.renderer.clusters is not None:
            spec = add_clusters(spec, self.renderer.clusters, owner)
        return Node(owner, spec, release)

    async def visit(self, max_rank: int) -> list[Node]:
        """Move the waiting nodes up to this rank to `nodes`, and return them."""
        waiting = await self.list_waiting()
        ready = [node for node in waiting if node.rank <= max_rank]
        self._waiting = [node for node in waiting if node.rank > max_rank]
        self.nodes += ready
        for key in ((node.owner.cluster, node.owner.text) for node in ready if node.owner):
            self._visited.add(key)
            del self._unvisited[key]
        return ready

    def list_objects(self) -> list[RenderedObject]:
        """Return the objects that are rendered so far."""
        return [item for node in self.nodes if node.tree for item in node.tree.objects]

    def build_tree(self, silent: Collection[Node] = ()) -> ObjectTree:
        """Return the rendered nodes as one tree. The `silent` ones cause no gap or note."""
        tree = ObjectTree()
        # The last definition of an object wins, so the order must not depend on the walk.
        for node in sorted(self.nodes, key=lambda node: (len(node.owners), node.owners)):
            tree.nodes[node.cluster, node.title] = node.without_tree()
            if (part := node.tree) and node in silent:
                tree.extend(replace(part, second_render=part.objects, gaps=[], notes=set()))
            elif part:
                tree.extend(part)
        return tree


async def render_tree(renderer: SourceRenderer, start: Start) -> ObjectTree:
    """Return the objects of the spec, and everything that its Flux and Argo CD objects deploy.

    A source that can't be rendered is recorded in `gaps`. These errors are raised instead:
    AgentUnavailable from any source, and any ForetellError other than NotRenderable from the
    sources of the configured path. Also raises AgentRejected if the tree is too large.
    """
    walk = TreeWalk(renderer, start)
    if isinstance(start, DeploySpec):
        (root,) = walk.nodes
        try:
            walk.add_tree(root, await _render_spec(renderer, start, root))
        except NotRenderable as error:
            return ObjectTree(gaps=[RenderGap(error.message)])
    else:
        async for node, tree in run_batches(partial(render_node, renderer), walk.nodes):
            walk.add_tree(node, tree)
    while waiting := await walk.list_waiting():
        nodes = await walk.visit(min(node.rank for node in waiting))
        async for node, tree in run_batches(partial(render_node, renderer), nodes):
            walk.add_tree(node, tree)
    return walk.build_tree()


async def run_batches(
    render: Callable[[T], Awaitable[ObjectTree]], items: Sequence[T]
) -> AsyncIterator[tuple[T, ObjectTree]]:
    """Render a few items at a time, and yield each with its tree."""
    for start in range(0, len(items), _BATCH_SIZE):
        batch = items[start : start + _BATCH_SIZE]
        for pair in zip(batch, await asyncio.gather(*map(render, batch)), strict=True):
            yield pair


def _read_deploy_specs(
    owners: Sequence[RenderedObject], objects: Sequence[RenderedObject]
) -> list[_Reading]:
    readings: list[_Reading] = []
    for owner in owners:
        cluster_objects = [item for item in objects if item.cluster == owner.cluster]
        release = ReleaseObjects(APPLY, owner=owner.title)
        try:
            if read_rules := _RULE_READERS.get(owner.kind):
                release = read_rules(owner, cluster_objects)
            readings.append(
                (SPEC_READERS[owner.group, owner.kind](owner, cluster_objects), release)
            )
        except ForetellError as error:
            readings.append((_make_gap(owner, error), release))
    return readings


def _find_helm_release(deploy_spec: DeploySpec) -> Release | None:
    releases = (source for source in deploy_spec.sources if isinstance(source, Release))
    return next((release for release in releases if release.deployer.runs_helm), None)


def _make_root_release(deploy_spec: DeploySpec) -> ReleaseObjects:
    if release := _find_helm_release(deploy_spec):
        return ReleaseObjects(release.deployer, name=f"{release.namespace}/{release.name}")
    return ReleaseObjects(APPLY)


def _make_gap(owner: RenderedObject | None, error: ForetellError) -> RenderGap:
    """Record why the sources of an owner couldn't be rendered."""
    # An object with an unresolved `${variable}` may be valid once Flux substitutes it.
    is_error = not (isinstance(error, NotRenderable) or (owner and "${" in owner.text))
    return RenderGap(str(error), owner.title if owner else "", is_error=is_error)


async def render_node(renderer: SourceRenderer, node: Node) -> ObjectTree:
    """Render the sources of one owner. Errors except AgentUnavailable become gaps."""
    if isinstance(node.spec, RenderGap):
        return ObjectTree(gaps=[node.spec])
    try:
        return await _render_spec(renderer, node.spec, node)
    except AgentUnavailable:
        raise
    except ForetellError as error:
        gap = _make_gap(node.owner, error)
        return ObjectTree(gaps=[replace(gap, is_error=False) if node.spec.may_fail else gap])


async def _render_source(renderer: SourceRenderer, source: SourceSpec) -> RenderResult:
    try:
        match source:
            case ApplicationSet():
                return await render_application_set(renderer, source)
            case ArgoSource():
                return await render_argo_source(renderer, source)
            case _:
                return await renderer.render(source)
    except NotRenderable as error:
        return RenderResult(gaps=(RenderGap(error.message),))


async def _render_spec(renderer: SourceRenderer, deploy_spec: DeploySpec, node: Node) -> ObjectTree:
    owners, title, cluster, file = node.owners, node.title, node.cluster, node.file
    if len(owners) > _MAX_DEPTH:
        raise AgentRejected(f"it's nested more than {_MAX_DEPTH} levels deep: remove the cycle")

    async def read_owned_objects(
        documents: Sequence[YamlDocument], affixes: tuple[str, ...]
    ) -> list[RenderedObject]:
        return [
            replace(
                item,
                owners=owners,
                cluster=cluster if title else item.cluster,
                file=item.file or file,
                name_affixes=affixes,
            )
            for item in await renderer.tools.isolation.run(read_objects, documents, deploy_spec)
        ]

    gaps = [RenderGap(reason, title, lacks_objects=False) for reason in deploy_spec.variable_errors]
    gaps += (replace(gap, owner=title) for gap in deploy_spec.gaps)
    tree = ObjectTree(gaps=gaps)
    if deploy_spec.variables:
        tree.values.append((title, deploy_spec.variables.values))
    for source in deploy_spec.sources:
        output = await _render_source(renderer, source)
        objects = second_render = await read_owned_objects(output.documents, output.name_affixes)
        if output.second_render is not None:
            second_render = await read_owned_objects(output.second_render, output.name_affixes)
        gaps = [replace(gap, owner=title) for gap in output.gaps]
        values = [(title, chart_values) for chart_values in output.values]
        generators = [(title, name) for name in output.generators]
        notes = set(output.notes)
        tree.remove_objects({item.key for item in objects})  # in Argo CD, the last source wins
        tree.extend(ObjectTree(objects, second_render, gaps, values, generators, notes=notes))
        tree.chart = output.chart
        check_render_size(tree.measure_bytes())
    if deploy_spec.variable_errors:
        tree.unresolved_variables[title] = find_unresolved_variables(tree.objects)
    return tree
