"""Give ApplicationSets the clusters that the same tree defines.

Any source can deploy a cluster Secret, even one that an ApplicationSet generates. So the tree is
rendered again until its clusters stay the same. The renders of its sources are cached.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from foretell.errors import AgentRejected, InvalidRequest
from foretell.kubernetes.argocd.clusters import (
    LOCAL_CLUSTER,
    may_define_cluster,
    may_use_clusters,
    read_clusters,
)
from foretell.kubernetes.gitops.apis import render_with_apis
from foretell.kubernetes.gitops.follow import ObjectTree
from foretell.kubernetes.gitops.gaps import find_incomparable_objects
from foretell.kubernetes.sources.reading import read_objects
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import ArgoCluster, DeploySpec, Folder, GitPath, RenderGap
from foretell.system.tree import safe_join
from foretell.text.nested import find_strings, get_field

_MAX_ROUNDS = 4
_UNSETTLED = RenderGap("its ApplicationSets keep adding and removing clusters")


async def render_with_clusters(
    render_contexts: Sequence[RenderContext],
    render: Callable[[Sequence[RenderContext]], Awaitable[list[ObjectTree]]],
) -> list[ObjectTree]:
    """Return the tree of each side. `render` returns the trees for contexts that have clusters."""
    clusters = _combine([_list_configured(render_context) for render_context in render_contexts])
    for _ in range(_MAX_ROUNDS):
        pairs = zip(render_contexts, clusters, strict=True)
        trees = await render_with_apis(
            [replace(render_context, clusters=known) for render_context, known in pairs], render
        )
        if not any(may_use_clusters(item) for tree in trees for item in tree.objects):
            return trees
        sides = zip(render_contexts, trees, reversed(trees), strict=True)
        found = _combine([await _find_clusters(*side) for side in sides])
        if found == clusters:
            return trees if found[0] is not None else list(map(_doubt_local_cluster, trees))
        clusters = found
    return [replace(tree, gaps=[*tree.gaps, _UNSETTLED]) for tree in trees]


def _combine(sides: Sequence[list[ArgoCluster]]) -> Sequence[list[ArgoCluster] | None]:
    """Return None for unknown clusters. A side has none only if the other side has some."""
    return sides if any(sides) else [None] * len(sides)


def _list_configured(render_context: RenderContext) -> list[ArgoCluster]:
    return [ArgoCluster(**cluster.model_dump()) for cluster in render_context.config.clusters]


async def _find_clusters(
    render_context: RenderContext, tree: ObjectTree, other: ObjectTree
) -> list[ArgoCluster]:
    """Return the clusters of one side. If several have the same name, the last one counts."""
    # A Secret isn't removed only because this side can't render its source.
    missing = sorted(find_incomparable_objects(other, tree), key=lambda item: item.key)
    secrets = list(filter(may_define_cluster, (*missing, *tree.objects)))
    clusters = []
    for path in render_context.config.cluster_secrets:
        clusters += await _read_other_secrets(render_context, path)
    clusters += await render_context.tools.isolation.run(read_clusters, secrets)
    configured = _list_configured(render_context)
    return configured + [cluster for cluster in clusters if cluster.server or not configured]


async def _read_other_secrets(render_context: RenderContext, path: str) -> list[ArgoCluster]:
    """Return the clusters at a path of `clusterSecrets`, which this side may not have."""
    unreadable, run_isolated = [ArgoCluster(path, "")], render_context.tools.isolation.run
    try:
        if not safe_join(render_context.root, path).exists():
            return []
        output = await render_context.render(Folder(GitPath(path)))
        read = await run_isolated(read_objects, output.documents, DeploySpec((), "default"))
    except (AgentRejected, InvalidRequest):
        return unreadable  # the target that deploys the path reports the error
    clusters = await run_isolated(read_clusters, list(filter(may_define_cluster, read.objects)))
    return clusters + unreadable if output.gaps else clusters


def _doubt_local_cluster(tree: ObjectTree) -> ObjectTree:
    """Make an error unknown if its source has the local cluster's name: a Secret can change it."""
    doubted = {
        item.title
        for item in tree.objects
        if "ApplicationSet/" in item.owners[-1]
        for text in find_strings(
            [get_field(item.value, "spec", key) for key in ("source", "sources")]
        )
        if LOCAL_CLUSTER.name in text
    }
    gaps = [replace(gap, is_error=False) if gap.owner in doubted else gap for gap in tree.gaps]
    return replace(tree, gaps=gaps)
