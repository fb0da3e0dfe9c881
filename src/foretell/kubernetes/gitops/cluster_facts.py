"""What a walk finds out that changes how sources render, so that the walk has to be repeated.

Any source can deploy a cluster Secret of Argo CD or a CRD, even one that depends on them. And only
both renders together show which of Flux's variables can't be compared, and which Helm values need a
placeholder.
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Self

from foretell.errors import AgentRejected, InvalidRequest
from foretell.kubernetes.argocd.clusters import may_define_cluster, may_use_clusters, read_clusters
from foretell.kubernetes.diff.identity import CRD
from foretell.kubernetes.gitops.incomparable import find_left_out_objects
from foretell.kubernetes.gitops.pairs import Render, SourcePairs, list_objects
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import MissingValue, ValueOrigin
from foretell.kubernetes.sources.reading import read_objects
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import ArgoCluster, DeploySpec, Directory, GitPath
from foretell.reasons import Reason
from foretell.system.tree import safe_join
from foretell.text.nested import get_field, get_map, get_maps

_API = re.compile(r"[\w.-]{1,253}/\w{1,63}/\w{1,63}", re.ASCII)


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """What the renders need to know. The sequences have an entry for each side that exists.

    The fields are those of `RenderContext`.
    """

    clusters: Sequence[list[ArgoCluster] | None]
    crd_apis: Sequence[Mapping[str, tuple[str, ...]]]
    unresolved_variables: Mapping[str, Sequence[str]] = field(default_factory=dict)
    assumed_values: tuple[tuple[str, ...], ...] = ()

    @classmethod
    def from_configs(cls, contexts: Sequence[RenderContext]) -> Self:
        """Return what is known before the first walk."""
        return cls(_combine(list(map(_list_configured, contexts))), [{} for _ in contexts])

    def apply(self, contexts: Sequence[RenderContext]) -> list[RenderContext]:
        """Return the contexts with these facts."""
        informed = []
        for context, clusters, apis in zip(contexts, self.clusters, self.crd_apis, strict=True):
            context = replace(
                context,
                unresolved_variables=self.unresolved_variables,
                assumed_values=self.assumed_values,
            )
            informed.append(replace(context, clusters=clusters, crd_apis=apis))
        return informed

    async def learn(self, pairs: SourcePairs, contexts: Sequence[RenderContext]) -> Self:
        """Return what is known after a walk. It's equal to this if the walk has found nothing."""
        hidden = self.unresolved_variables or _find_variables_to_hide(pairs)
        assumed = self.assumed_values or _find_values_to_assume(pairs)
        facts = replace(self, unresolved_variables=hidden, assumed_values=assumed)
        renders = pairs.renders
        if any(map(asks_for_apis, renders)):
            apis = list(map(_list_apis, _list_known(pairs)))
            if _may_ask_for_any(renders, _list_differences(self.crd_apis, apis)):
                facts = replace(facts, crd_apis=apis)
        if any(map(may_use_clusters, list_objects(renders))):
            sides = zip(contexts, _list_known(pairs), strict=True)
            clusters = [await _find_clusters(context, objects) for context, objects in sides]
            facts = replace(facts, clusters=_combine(clusters))
        return facts


def asks_for_apis(render: Render) -> bool:
    """Return whether a chart reads the cluster's APIs, also if it then fails."""
    has_failed = any(problem.lacks_apis for problem in render.problems)
    return has_failed or any("APIs" in chart.cluster_reads for chart in render.charts)


def _list_differences(
    old: Sequence[Mapping[str, Sequence[str]]], new: Sequence[Mapping[str, Sequence[str]]]
) -> set[str]:
    """Return the APIs that some cluster gains or loses on some side."""
    apis = set[str]()
    for before, after in zip(old, new, strict=True):
        for cluster in before.keys() | after.keys():
            apis |= set(before.get(cluster, ())) ^ set(after.get(cluster, ()))
    return apis


def _may_ask_for_any(renders: Sequence[Render], apis: set[str]) -> bool:
    """Return whether one of these APIs can change a render. It's unknown what a failed one asks."""
    for render in renders:
        if any(
            problem.reason is not Reason.NOT_FETCHED
            for problem in render.problems
            if problem.lacks_objects
        ):
            return True
        for chart in render.charts:
            if chart.asked_apis is None or not apis.isdisjoint(chart.asked_apis):
                return True
    return False


def _list_known(pairs: SourcePairs) -> list[list[RenderedObject]]:
    """Return the objects of each side. One isn't removed only because a side can't render it."""
    sides = list(map(list_objects, pairs.sides))
    if len(sides) == 1:
        return sides
    left_out = find_left_out_objects(pairs)
    current, proposed = sides
    return [
        [*sorted(left_out.proposed, key=lambda item: item.key), *current],
        [*sorted(left_out.current, key=lambda item: item.key), *proposed],
    ]


def _find_variables_to_hide(pairs: SourcePairs) -> dict[str, list[str]]:
    """Return by deployer the variables that one side knows and the other doesn't, or that move.

    The diff would show a change between `${NAME}` and a value, although the value may be the same.
    """
    moved = defaultdict[str, list[str]](list)
    for pair in pairs.pairs:
        if pair.before and pair.after:
            for name, origin in sorted(pair.after.variable_sources.items()):
                if pair.before.variable_sources.get(name, origin) != origin:
                    moved[pair.source.title].append(name)
    return dict(moved)


def _find_values_to_assume(pairs: SourcePairs) -> tuple[tuple[str, ...], ...]:
    """Return the Helm values from CI for which only one side has a placeholder.

    The diff would show a change from a default to the placeholder, although CI overrides both.
    """
    root = pairs.pairs[0]
    if not (root.before and root.after):
        return ()

    return tuple(sorted(_find_ci_values(root.before) ^ _find_ci_values(root.after)))


def _find_ci_values(render: Render) -> set[tuple[str, ...]]:
    values = (
        problem.cause for problem in render.problems if isinstance(problem.cause, MissingValue)
    )
    return {value.path for value in values if value.origin is ValueOrigin.CI}


def _list_apis(objects: Sequence[RenderedObject]) -> dict[str, tuple[str, ...]]:
    """Return the APIs that the CRDs serve, by cluster."""
    apis = defaultdict[str, set[str]](set)
    for item in objects:
        if (item.group, item.kind) != CRD:
            continue
        spec = get_map(item.value, "spec")
        for version in get_maps(spec, "versions"):
            api = f"{spec.get('group')}/{version.get('name')}/{get_field(spec, 'names', 'kind')}"
            if version.get("served") and _API.fullmatch(api):
                apis[item.cluster] |= {api, api.rpartition("/")[0]}
    return {cluster: tuple(sorted(names)) for cluster, names in apis.items()}


def _combine(sides: Sequence[list[ArgoCluster]]) -> Sequence[list[ArgoCluster] | None]:
    """Return None for unknown clusters. A side has none only if the other side has some."""
    return sides if any(sides) else [None] * len(sides)


def _list_configured(context: RenderContext) -> list[ArgoCluster]:
    return [ArgoCluster(**cluster.model_dump()) for cluster in context.config.clusters]


async def _find_clusters(
    context: RenderContext, objects: Sequence[RenderedObject]
) -> list[ArgoCluster]:
    """Return the clusters of one side. If several have the same name, the last one counts."""
    clusters = []
    for path in context.config.cluster_secrets:
        clusters += await _read_other_secrets(context, path)
    secrets = list(filter(may_define_cluster, objects))
    clusters += await context.tools.isolation.run(read_clusters, secrets)
    configured = _list_configured(context)
    return configured + [cluster for cluster in clusters if cluster.server or not configured]


async def _read_other_secrets(context: RenderContext, path: str) -> list[ArgoCluster]:
    """Return the clusters at a path of `clusterSecrets`, which this side may not have."""
    unreadable, run_isolated = [ArgoCluster(path, "")], context.tools.isolation.run
    try:
        if not safe_join(context.root, path).exists():
            return []
        output = await replace(context, tracks_origins=False).render(Directory(GitPath(path)))
        read = await run_isolated(read_objects, output.documents, DeploySpec((), "default"))
    except (AgentRejected, InvalidRequest):
        return unreadable  # the target that deploys the path reports the error
    clusters = await run_isolated(read_clusters, list(filter(may_define_cluster, read.objects)))
    return clusters + unreadable if output.problems else clusters
