"""Show charts the CRDs that the same tree deploys to their cluster, if one of them asks."""

import re
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from foretell.kubernetes.diff.identity import CRD
from foretell.kubernetes.gitops.follow import ObjectTree
from foretell.kubernetes.gitops.gaps import find_incomparable_objects
from foretell.kubernetes.helm.apis import APIS_NOTE
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.text.nested import get_field, get_map, get_maps

CRD_TOPIC = (CRD[1], "openAPIV3Schema")
_API = re.compile(r"[\w.-]{1,253}/\w{1,63}/\w{1,63}", re.ASCII)


def asks_for_apis(tree: ObjectTree) -> bool:
    """Return whether a chart reads the cluster's APIs, also if it then fails."""
    return APIS_NOTE in tree.notes or any(APIS_NOTE in gap.reason for gap in tree.gaps)


async def render_with_apis(
    render_contexts: Sequence[RenderContext],
    render: Callable[[Sequence[RenderContext]], Awaitable[list[ObjectTree]]],
) -> list[ObjectTree]:
    """Return the tree of each side. If needed, `render` is called again with the CRDs."""
    trees = await render(render_contexts)
    if any(map(asks_for_apis, trees)) and any(apis := list(map(_list_apis, trees, trees[::-1]))):
        sides = zip(render_contexts, apis, strict=True)
        return await render([replace(side, crd_apis=own) for side, own in sides])
    return trees


def _list_apis(tree: ObjectTree, other: ObjectTree) -> dict[str, tuple[str, ...]]:
    apis = defaultdict[str, set[str]](set)
    # A CRD isn't removed only because this side can't render its source.
    for item in (*tree.objects, *find_incomparable_objects(other, tree)):
        spec = get_map(item.value, "spec") if (item.group, item.kind) == CRD else {}
        for version in get_maps(spec, "versions"):
            api = f"{spec.get('group')}/{version.get('name')}/{get_field(spec, 'names', 'kind')}"
            if version.get("served") and _API.fullmatch(api):
                apis[item.cluster] |= {api, api.rpartition("/")[0]}
    return {cluster: tuple(sorted(names)) for cluster, names in apis.items()}
