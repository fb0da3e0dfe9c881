"""Say which sources of a row read changed files, and which owners Foretell can't follow."""

import posixpath
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from foretell.kubernetes.argocd.source import list_named_paths
from foretell.kubernetes.argocd.translate import list_paths
from foretell.kubernetes.flux.references import FluxReference, list_references
from foretell.kubernetes.gitops.applications import Row
from foretell.kubernetes.gitops.follow import Node, ObjectTree
from foretell.kubernetes.sources.config import FolderConfig
from foretell.kubernetes.sources.remotes import is_other_revision
from foretell.kubernetes.sources.specs import ArgoSource, DeploySpec, GitPath, Release
from foretell.model.result import SourceUse
from foretell.text.nested import get_field


def list_uses(
    trees: Sequence[ObjectTree], config: FolderConfig, row: Row, mask: Callable[[str], str]
) -> Iterator[SourceUse]:
    """Yield what each affected owner in the row does with the changed files that it may read."""
    deployers = {item.owners[-1] for side in row.sides for item in side.objects}
    errors = {gap.owner for gap in row.gaps if gap.is_error}
    reasons = {gap.owner: gap.reason for gap in row.gaps if gap.lacks_objects}
    nodes = {key: (tree, node) for tree in trees for key, node in tree.nodes.items()}
    for tree, node in nodes.values():
        files = (tree.changed_files or {}).get(node.title)
        if files is not None and node.title in row.titles:
            use = _describe(node, config, SourceUse(tuple(sorted(files)), mask(node.title)))
            use = replace(use, missing_source=mask(_find_missing_source(tree, node)))
            is_generator = bool(node.owner and node.owner.kind.endswith("Set"))
            is_followed = node.title in errors or (node.title in deployers and not is_generator)
            if node.owner and node.title in reasons and not is_followed:
                use = replace(use, obstacle=mask(reasons[node.title]))
            yield use


def list_other_revisions(
    tree: ObjectTree, config: FolderConfig, mask: Callable[[str], str]
) -> list[SourceUse]:
    """Return a use without files for each other branch or tag that an owner tracks."""
    uses = (_describe(node, config, SourceUse((), "")) for node in tree.nodes.values())
    revisions = sorted({use.revision for use in uses} - {""})
    return [SourceUse((), "", revision=mask(revision)) for revision in revisions]


def lacks_only_owners(trees: Sequence[ObjectTree], row: Row, uses: Sequence[SourceUse]) -> bool:
    """Return whether all gaps of a row are owners that can't be followed, for the same reason."""
    blocked = {use.owner for use in uses if use.obstacle}
    sides = [({title for _, title in tree.nodes}, tree.gaps) for tree in trees]
    return bool(row.gaps) and all(
        gap.owner in blocked and all(gap in gaps for owners, gaps in sides if gap.owner in owners)
        for gap in row.gaps
    )


def _find_missing_source(tree: ObjectTree, node: Node) -> str:
    """Return the name of an owner's GitRepository, if no object defines it."""
    references = list_references(node.owner, ()) if node.owner else ()
    missing = {item for item in references if item.kind == "GitRepository"}
    missing -= {FluxReference.to(item) for item in tree.objects if missing}
    return min((item.name for item in missing), default="")


def _describe(node: Node, config: FolderConfig, use: SourceUse) -> SourceUse:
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
        revision=next((x.revision for x in locations if is_other_revision(x, config)), ""),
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
