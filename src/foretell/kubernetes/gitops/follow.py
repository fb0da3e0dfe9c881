"""Render what one Flux or Argo CD object deploys, as a node of a tree."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

from foretell.errors import (
    AgentRejected,
    AgentUnavailable,
    AmbiguousYaml,
    ForetellError,
    NotRenderable,
)
from foretell.kubernetes.diff.effects import DeletedScope
from foretell.kubernetes.diff.releases import ChartVersion, ReleaseObjects
from foretell.kubernetes.flux.references import FluxReference
from foretell.kubernetes.gitops.readers import make_gap
from foretell.kubernetes.sources.objects import (
    RenderedObject,
    RenderResult,
    YamlDocument,
)
from foretell.kubernetes.sources.reading import read_objects
from foretell.kubernetes.sources.rendering import RenderContext, check_render_size
from foretell.kubernetes.sources.specs import (
    DeploySpec,
    Folder,
    Placeholder,
    Release,
    RemoteChart,
    RenderGap,
    SourceSpec,
)
from foretell.model.digest import digest
from foretell.model.result import RemoteVersion

_BATCH_SIZE = 8
"""How many Flux or Argo CD objects have their sources rendered at the same time."""
_MAX_DEPTH = 20
T = TypeVar("T")


@dataclass(slots=True)
class ObjectTree:
    """All objects of one side. `second_render` is used to detect random values.

    An object's *title* is `KIND/NAMESPACE/NAME`. Its *owner* is the Flux or Argo CD object that
    deploys it. Objects that come directly from the configured `path` have the owner "".

    `values` has pairs of an owner's title and its Helm values or Flux variables. `generators` has
    pairs of an owner's title and the name of a ConfigMap or Secret generator.
    `variable_sources` maps an owner's title and a variable that it uses to the objects that hide
    the value. `placeholder_charts` has the placeholders in an owner's chart, and a digest of its
    inputs. `synced_by` is the Flux Kustomization that deploys the configured path, if there is one.
    `nodes` has each owner by its title and the cluster of its objects.
    `deleted_scopes` has the Namespaces and CRDs that the change deletes, by cluster.
    `variants` are the objects that the first upgrades of new Helm releases deploy.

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
    variable_sources: dict[tuple[str, str], str] = field(default_factory=dict)
    placeholder_charts: dict[tuple[str, str], tuple[tuple[Placeholder, ...], str]] = field(
        default_factory=dict, repr=False
    )
    synced_by: str = ""
    variants: Sequence[RenderedObject] = ()
    nodes: dict[tuple[str, str], "Node"] = field(default_factory=dict, repr=False)
    charts: tuple[ChartVersion, ...] = ()
    """The charts that one node renders."""
    deleted_scopes: Mapping[str, tuple[DeletedScope, ...]] = field(default_factory=dict)
    notes: set[str] = field(default_factory=set)
    remotes: dict[str, frozenset[RemoteVersion]] = field(default_factory=dict)
    """What the sources of each owner have fetched."""
    unchanged_owners: frozenset[str] = frozenset()
    unaffected_owners: Set[str] = frozenset()
    """Like `unchanged_owners`, but also with `--all`."""
    changed_files: Mapping[str, frozenset[str]] | None = None
    generates_secrets: bool = False
    crd_apis: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """As in the `RenderContext` that has rendered it."""

    def extend(self, other: "ObjectTree") -> None:
        """Add what another tree has rendered."""
        self.objects += other.objects
        self.second_render += other.second_render
        self.gaps += other.gaps
        self.values += other.values
        self.generators += other.generators
        self.variable_sources |= other.variable_sources
        self.placeholder_charts |= other.placeholder_charts
        self.notes |= other.notes
        for title, remotes in other.remotes.items():
            self.remotes[title] = remotes.union(self.remotes.get(title, ()))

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
    None until the sources are rendered. `references` are as in `OwnerReading`. A node is discarded
    if its owner, or one above it, has to be read again. If an owner deploys the node's own path,
    that owner's objects replace the node's.
    """

    owner: RenderedObject | None
    spec: DeploySpec | RenderGap
    release: ReleaseObjects
    tree: ObjectTree | None = None
    references: Sequence[FluxReference] = ()
    is_discarded: bool = False
    replaced_by: str = ""
    has_gaps: bool = False
    """Whether some of its objects can't be rendered. It's set in place of `tree`."""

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
        return find_helm_release(self.spec) if isinstance(self.spec, DeploySpec) else None

    def without_tree(self) -> "Node":
        """Return the node with the chart that its tree or else its spec names."""
        charts = self.tree.charts if self.tree else ()
        chart, source = next(iter(charts), None), self.helm_release
        if source and not chart and isinstance(source.chart, RemoteChart):
            chart = ChartVersion(source.chart.name.rpartition("/")[2])
        release = replace(self.release, charts=charts)
        release = replace(release, chart=chart) if source and chart else release
        gaps = [self.spec] if isinstance(self.spec, RenderGap) else []
        gaps += self.tree.gaps if self.tree else ()
        return Node(self.owner, self.spec, release, has_gaps=any(x.lacks_objects for x in gaps))

    @property
    def rank(self) -> int:
        """0 for a complete spec, 1 for one that lacks references, and 2 for an unreadable one."""
        if isinstance(self.spec, RenderGap):
            return 2
        return 1 if self.spec.lacks_references else 0


async def run_batches(
    render: Callable[[T], Awaitable[ObjectTree]], items: Sequence[T]
) -> AsyncIterator[tuple[T, ObjectTree]]:
    """Render a few items at a time, and yield each with its tree."""
    for start in range(0, len(items), _BATCH_SIZE):
        batch = items[start : start + _BATCH_SIZE]
        for pair in zip(batch, await asyncio.gather(*map(render, batch)), strict=True):
            yield pair


def find_helm_release(deploy_spec: DeploySpec) -> Release | None:
    """Return the spec's release, if Helm itself installs it."""
    releases = (source for source in deploy_spec.sources if isinstance(source, Release))
    return next((release for release in releases if release.deployer.runs_helm), None)


async def render_node(render_context: RenderContext, node: Node) -> ObjectTree:
    """Render the sources of one owner. Errors except AgentUnavailable become gaps."""
    if isinstance(node.spec, RenderGap):
        return ObjectTree(gaps=[node.spec])
    try:
        return await render_spec(render_context, node.spec, node)
    except AgentUnavailable:
        raise
    except ForetellError as error:
        return ObjectTree(gaps=[make_gap(node.owner, error, may_fail=node.spec.may_fail)])


async def _render_source(render_context: RenderContext, source: SourceSpec) -> RenderResult:
    try:
        return await render_context.render(source)
    except NotRenderable as error:
        gap = RenderGap(error.message, is_ambiguous=isinstance(error, AmbiguousYaml))
        return RenderResult(gaps=(gap,))


async def render_spec(
    render_context: RenderContext, deploy_spec: DeploySpec, node: Node
) -> ObjectTree:
    """Render the sources of a node. Raises a ForetellError if one of them is invalid."""
    owners, title, cluster, file = node.owners, node.title, node.cluster, node.file
    if len(owners) > _MAX_DEPTH:
        raise AgentRejected(f"it's nested more than {_MAX_DEPTH} levels deep: remove the cycle")

    async def read_owned_objects(
        documents: Sequence[YamlDocument], affixes: tuple[str, ...]
    ) -> list[RenderedObject]:
        read = await render_context.tools.isolation.run(read_objects, documents, deploy_spec)
        tree.gaps += (replace(gap, owner=title) for gap in read.refusals)
        tree.variable_sources |= {(title, name): x for name, x in read.variable_sources.items()}
        return [
            replace(
                item,
                owners=owners,
                cluster=cluster if title else item.cluster,
                file=item.file or file,
                name_affixes=affixes,
            )
            for item in read.objects
        ]

    gaps = [replace(gap, owner=title) for gap in deploy_spec.gaps]
    tree = ObjectTree(gaps=gaps, notes=set(deploy_spec.notes))
    if deploy_spec.variables:
        tree.values.append((title, deploy_spec.variables.values))
    for source in deploy_spec.sources:
        # Unless Argo CD runs it, kustomize doesn't know the cluster.
        apis = None if isinstance(source, Folder) else render_context.crd_apis.get(cluster, ())
        output = await _render_source(replace(render_context, cluster_apis=apis), source)
        objects = second_render = await read_owned_objects(output.documents, output.name_affixes)
        if output.second_render is not None:
            second_render = await read_owned_objects(output.second_render, output.name_affixes)
        gaps = [replace(gap, owner=title) for gap in output.gaps]
        values = [(title, chart_values) for chart_values in output.values]
        generators = [(title, name) for name in output.generators]
        notes = set(output.notes)
        tree.remove_objects({item.key for item in objects})  # in Argo CD, the last source wins
        part = ObjectTree(objects, second_render, gaps, values, generators, notes=notes)
        tree.extend(replace(part, remotes={title: output.remotes}))
        tree.charts += output.charts
        if output.charts and (placeholders := deploy_spec.placeholders):
            inputs = digest("chart", output.charts[0].templates_digest, output.values)
            tree.placeholder_charts[cluster, title] = placeholders, inputs
            sources = {item.source for item in placeholders if item.text}
            tree.notes |= {f"a chart gets a placeholder for a value from {x}" for x in sources}
        check_render_size(tree.measure_bytes())
    return tree
