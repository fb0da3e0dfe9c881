"""Render the Helm releases that a change installs.

A side is rendered without knowing the other one, so each release is an upgrade at first.
"""

from collections.abc import Collection
from dataclasses import replace
from functools import partial

from foretell.kubernetes.gitops.cascade import OwnerKey
from foretell.kubernetes.gitops.follow import Node, ObjectTree, render_node, run_batches
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import DeploySpec


async def render_installs(
    render_context: RenderContext, tree: ObjectTree, installs: Collection[OwnerKey]
) -> tuple[ObjectTree, set[str]]:
    """Return the tree with these releases rendered as installs, and the notes of the renders."""
    nodes = list(filter(None, (_make_install(tree.nodes[key]) for key in sorted(installs))))
    origins = {(node.cluster, node.owners) for node in nodes}
    titles = {node.title for node in nodes}
    added, render_context = ObjectTree(), replace(render_context, crd_apis=tree.crd_apis)
    async for _, part in run_batches(partial(render_node, render_context), nodes):
        added.extend(part)

    def merge(old: list[RenderedObject], new: list[RenderedObject]) -> list[RenderedObject]:
        objects = [*(item for item in old if (item.cluster, item.owners) not in origins), *new]
        return sorted(objects, key=lambda item: (len(item.owners), item.owners))  # as in the walk

    gaps = [gap for gap in tree.gaps if not (gap.owner in titles and gap.is_error)]
    upgrades = (*tree.objects, *tree.second_render)
    merged = replace(
        tree,
        objects=merge(tree.objects, added.objects),
        second_render=merge(tree.second_render, added.second_render),
        gaps=[*gaps, *(gap for gap in added.gaps if gap not in gaps)],
        values=[*tree.values, *added.values],
        variants=[item for item in upgrades if (item.cluster, item.owners) in origins],
    )
    return merged, added.notes


def _make_install(node: Node) -> Node | None:
    if not (isinstance(node.spec, DeploySpec) and node.helm_release):
        return None
    sources = (replace(node.helm_release, is_install=True),)
    return replace(node, spec=replace(node.spec, sources=sources))
