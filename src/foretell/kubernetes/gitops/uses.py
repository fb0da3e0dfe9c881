"""Say which sources of a row read changed files, and which owners Foretell can't follow."""

import posixpath
from collections.abc import Callable, Iterator
from dataclasses import replace

from foretell.kubernetes.argocd.source import list_named_paths
from foretell.kubernetes.argocd.translate import list_paths
from foretell.kubernetes.gitops.applications import Row
from foretell.kubernetes.gitops.follow import Node, ObjectTree
from foretell.kubernetes.sources.specs import ArgoSource, DeploySpec, GitPath, Release
from foretell.model.result import SourceUse
from foretell.text.nested import get_field


def list_uses(tree: ObjectTree, row: Row, mask: Callable[[str], str]) -> Iterator[SourceUse]:
    """Yield what each owner in the row does with the changed files that it may read."""
    deployers = {item.owners[-1] for side in row.sides for item in side.objects}
    errors = {gap.owner for gap in row.gaps if gap.is_error}
    reasons = {gap.owner: gap.reason for gap in row.gaps if gap.lacks_objects}
    for node in tree.nodes.values():
        files = (tree.changed_files or {}).get(node.title)
        if files and node.title in row.titles:
            use = _describe(node, SourceUse(tuple(sorted(files)), mask(node.title)))
            is_generator = bool(node.owner and node.owner.kind.endswith("Set"))
            is_followed = node.title in errors or (node.title in deployers and not is_generator)
            if node.owner and node.title in reasons and not is_followed:
                use = replace(use, obstacle=mask(reasons[node.title]))
            yield use


def has_other_gaps(row: Row, uses: list[SourceUse]) -> bool:
    """Return whether the row lacks more than the sources of the owners that can't be followed."""
    return not {gap.owner for gap in row.gaps} <= {use.owner for use in uses if use.obstacle}


def _describe(node: Node, use: SourceUse) -> SourceUse:
    if node.owner and node.owner.kind == "ApplicationSet":
        locations = list_paths(node.owner)
        namespace = get_field(
            node.owner.value, "spec", "template", "spec", "destination", "namespace"
        )
    elif isinstance(node.spec, DeploySpec):
        locations, namespace = list(_list_locations(node.spec)), node.spec.namespace
    else:
        return use
    return replace(
        use,
        paths=tuple(posixpath.normpath(location.path) for location in locations),
        namespace=str(namespace or ""),
        revision=next((location.revision for location in locations), ""),
    )


def _list_locations(spec: DeploySpec) -> Iterator[GitPath]:
    """Yield the folders and charts in git, each with its values files after it."""
    for source in spec.sources:
        if isinstance(source, ArgoSource):
            yield from list_named_paths(source)
        elif isinstance(source.location, GitPath):
            yield source.location
            layers = source.values if isinstance(source, Release) else ()
            yield from (layer for layer in layers if isinstance(layer, GitPath))
