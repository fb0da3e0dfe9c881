"""Collect the inputs of a render that only become known by rendering.

Any directory or chart can deploy a CRD that another chart tests for in `.Capabilities`, or an
Argo CD cluster Secret that an ApplicationSet generates from. And only both revisions together
show which Flux variables and Helm values are known in just one of them.

The walk applies these facts to both sides, and starts over if the renders change them.
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Self

from msgspec import field

from foretell.errors import AgentRejected, InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.kubernetes.objects.identity import CRD
from foretell.kubernetes.source_agents import argo
from foretell.kubernetes.source_agents.incomparable import find_left_out_objects
from foretell.kubernetes.source_agents.needed_values import list_supplied_values
from foretell.kubernetes.source_agents.pairs import Render, SourcePairs, list_objects
from foretell.kubernetes.source_agents.readers import make_problem
from foretell.kubernetes.source_agents.side import WalkSide
from foretell.kubernetes.sources.argo_signs import may_define_cluster, may_use_clusters
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import MissingValue, SourceFailure, ValueOrigin
from foretell.kubernetes.sources.reading import read_objects
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import ArgoCluster, DeploySpec, Directory, GitPath
from foretell.model.sides import Sides
from foretell.reasons import Reason
from foretell.system.tree import safe_join
from foretell.text.nested import get_field, get_map, get_maps

_API = re.compile(r"[\w.-]{1,253}/\w{1,63}/\w{1,63}", re.ASCII)
"""GROUP/VERSION/KIND, such as `monitoring.coreos.com/v1/ServiceMonitor`."""
_UNKNOWN_SERVER = ""
"""The `server` of a cluster whose Secret is unreadable."""
_ApisByCluster = Mapping[str, tuple[str, ...]]


class ClusterFacts(Frozen):
    """The values for the fields of the same names in `WalkSide` and `RenderOptions`.

    Attributes:
        clusters: Argo CD's clusters. If neither side has any, they're unknown, because they may be
            registered outside of git.
        crd_apis: The APIs that the CRDs of each cluster serve.
        has_all_apis: `crd_apis` comes from a walk of the whole cluster, so no render adds to it.
        unresolved_variables: By Flux Kustomization, the variables that stay `${NAME}`.
        assumed_values: The Helm values that get a placeholder, such as `("image", "tag")`.
    """

    clusters: Sides[list[ArgoCluster]]
    crd_apis: Sides[_ApisByCluster]
    has_all_apis: bool = False
    unresolved_variables: Mapping[str, Sequence[str]] = field(default_factory=dict)
    assumed_values: tuple[tuple[str, ...], ...] = ()

    @classmethod
    def from_configs(cls, sides: Sides[WalkSide]) -> Self:
        """Return the initial facts: only the clusters that the config lists."""
        return cls(sides.map(_list_configured_clusters), crd_apis=sides.map(lambda _: {}))

    def for_one_path(self) -> Self:
        """Return the initial facts for a path of the cluster that has these final facts."""
        return type(self)(self.clusters, self.crd_apis, has_all_apis=True)

    def apply(self, sides: Sides[WalkSide]) -> Sides[WalkSide]:
        """Return a copy of each side with these facts."""

        def add_facts(side: WalkSide, clusters: list[ArgoCluster]) -> WalkSide:
            options = replace(side.context.options, assumed_values=self.assumed_values)
            return replace(
                side,
                context=replace(side.context, options=options),
                clusters=clusters if any(self.clusters) else None,
                unresolved_variables=self.unresolved_variables,
            )

        sides = sides.combine(self.clusters, add_facts)
        return sides.combine(self.crd_apis, lambda side, apis: replace(side, crd_apis=apis))

    async def learn(self, pairs: SourcePairs, sides: Sides[WalkSide]) -> Self:
        """Return the facts after these renders. They differ only if a render may be outdated."""
        return replace(
            self,
            # These two are kept once found: applying them can remove the difference behind them.
            unresolved_variables=self.unresolved_variables or _find_variables_to_hide(pairs),
            assumed_values=self.assumed_values or _find_values_to_assume(pairs),
            crd_apis=self._learn_apis(pairs),
            clusters=await self._learn_clusters(pairs, sides),
        )

    def _learn_apis(self, pairs: SourcePairs) -> Sides[_ApisByCluster]:
        """Return the APIs of the rendered CRDs, or the old ones if no render would change."""
        renders = pairs.renders
        if self.has_all_apis or not any(map(reads_cluster_apis, renders)):
            return self.crd_apis
        apis = _list_objects_by_revision(pairs).map(_list_apis)
        changed = _find_changed_apis(self.crd_apis, apis)
        return apis if any(_may_depend_on(render, changed) for render in renders) else self.crd_apis

    async def _learn_clusters(
        self, pairs: SourcePairs, sides: Sides[WalkSide]
    ) -> Sides[list[ArgoCluster]]:
        if not any(map(may_use_clusters, list_objects(pairs.renders))):
            return self.clusters
        return await sides.combine_async(_list_objects_by_revision(pairs), _find_clusters)


def _find_variables_to_hide(pairs: SourcePairs) -> dict[str, list[str]]:
    """Return by Kustomization the variables that move into, out of or between unreadable objects.

    If `A` moves from `substitute` to an encrypted Secret, the diff would show its value changing to
    `${A}`, although the Secret may hold the same value.
    """
    moved = defaultdict[str, list[str]](list)
    for pair in pairs.pairs:
        if pair.base and pair.head:
            old_origins = pair.base.variable_sources
            for name, origin in sorted(pair.head.variable_sources.items()):
                if name in old_origins and old_origins[name] != origin:
                    moved[pair.source.title].append(name)
    return dict(moved)


def _find_values_to_assume(pairs: SourcePairs) -> tuple[tuple[str, ...], ...]:
    """Return the Helm values from CI for which only one revision has a placeholder.

    If only the head's chart requires `image.tag`, the diff would show the tag changing from the
    base's default to the placeholder, although CI overrides both.
    """
    root = pairs.root
    if not (root.base and root.head):
        return ()

    # A value that the change supplies is really deployed, unless each command overrides it.
    overridden = {key for chart in root.head.charts for key in chart.always_set_keys}
    deployed = set(list_supplied_values(root)) - overridden
    return tuple(sorted((_find_ci_values(root.base) ^ _find_ci_values(root.head)) - deployed))


def _find_ci_values(render: Render) -> set[tuple[str, ...]]:
    values = (
        problem.cause for problem in render.problems if isinstance(problem.cause, MissingValue)
    )
    return {value.path for value in values if value.origin is ValueOrigin.CI}


def reads_cluster_apis(render: Render) -> bool:
    """Return whether a chart reads `.Capabilities.APIVersions`, even if it then fails."""
    has_failed = any(problem.lacks_apis for problem in render.problems)
    return has_failed or any("APIs" in chart.cluster_reads for chart in render.charts)


def _list_apis(objects: Sequence[RenderedObject]) -> dict[str, tuple[str, ...]]:
    """Return by cluster the APIs that CRDs serve, as GROUP/VERSION/KIND and GROUP/VERSION.

    Mirrors the format of `GetVersionSet` in pkg/action/action.go (Helm 3.19.0).
    """
    apis = defaultdict[str, set[str]](set)
    for manifest in objects:
        if (manifest.group, manifest.kind) != CRD:
            continue
        spec = get_map(manifest.value, "spec")
        for version in get_maps(spec, "versions"):
            api = f"{spec.get('group')}/{version.get('name')}/{get_field(spec, 'names', 'kind')}"
            if version.get("served") and _API.fullmatch(api):
                apis[manifest.cluster] |= {api, api.rpartition("/")[0]}
    return {cluster: tuple(sorted(names)) for cluster, names in apis.items()}


def _find_changed_apis(old: Sides[_ApisByCluster], new: Sides[_ApisByCluster]) -> set[str]:
    """Return the APIs that were added or removed, in any revision and cluster."""
    changed = set[str]()
    for old_apis, new_apis in zip(old, new, strict=True):
        for cluster in old_apis.keys() | new_apis.keys():
            changed |= set(old_apis.get(cluster, ())) ^ set(new_apis.get(cluster, ()))
    return changed


def _may_depend_on(render: Render, apis: set[str]) -> bool:
    # A failed render may have tested for any API. But no API repairs a failed download.
    for problem in render.problems:
        if problem.lacks_objects and problem.reason is not Reason.NOT_FETCHED:
            return True
    for chart in render.charts:
        if chart.asked_apis is None:
            return True  # it may test for any API
        if not apis.isdisjoint(chart.asked_apis):
            return True
    return False


def _list_objects_by_revision(pairs: SourcePairs) -> Sides[list[RenderedObject]]:
    """Return each revision's objects, plus those that only the other revision could render.

    If an operator's chart fails in the head, for example, its CRDs must not count as removed.
    """
    revisions = pairs.sides.map(list_objects)
    if revisions.base is None or revisions.head is None:
        return revisions

    left_out = find_left_out_objects(pairs)
    only_in_base = sorted(left_out.base, key=lambda manifest: manifest.key)
    only_in_head = sorted(left_out.head, key=lambda manifest: manifest.key)
    # A revision's own objects come last, because the last cluster of each name wins.
    return Sides([*only_in_head, *revisions.base], [*only_in_base, *revisions.head])


def _list_configured_clusters(side: WalkSide) -> list[ArgoCluster]:
    clusters = side.gitops.clusters
    return [ArgoCluster(**cluster.model_dump(exclude={"environment"})) for cluster in clusters]


async def _find_clusters(side: WalkSide, objects: Sequence[RenderedObject]) -> list[ArgoCluster]:
    """Return the clusters of one revision. `select_clusters` later keeps the last of each name."""
    clusters = []
    context = side.with_origins(tracks_origins=False).context
    for path in side.gitops.cluster_secrets:
        clusters += await _read_clusters_at(context, path)
    secrets = list(filter(may_define_cluster, objects))
    clusters += await context.tools.isolation.run(argo.read_clusters, secrets)
    clusters = argo.mark_confined_clusters(clusters, objects)

    configured = _list_configured_clusters(side)
    if not configured:
        return clusters
    # The clusters in the config take the place of those whose Secrets are unreadable.
    return configured + [cluster for cluster in clusters if cluster.server != _UNKNOWN_SERVER]


async def _read_clusters_at(context: RenderContext, path: str) -> list[ArgoCluster]:
    """Return the clusters at a path of `clusterSecrets`, which this revision may not have."""
    unreadable = ArgoCluster(name=path, server=_UNKNOWN_SERVER)
    run_isolated = context.tools.isolation.run
    try:
        if not safe_join(context.root, path).exists():
            return []
        output = await context.render(Directory(GitPath(path)))
        read = await run_isolated(read_objects, output.documents, DeploySpec((), "default"))
    except (AgentRejected, InvalidRequest) as error:
        problem = make_problem(None, error, may_be_spurious=False)
        return [replace(unreadable, failure=SourceFailure.of(path, problem))]

    clusters = await run_isolated(
        argo.read_clusters, list(filter(may_define_cluster, read.objects))
    )
    if not output.problems:
        return clusters
    failures = (SourceFailure.of(path, one) for one in output.problems if one.lacks_objects)
    return [*clusters, replace(unreadable, failure=next(failures, None))]
