"""Give targets their final names: a deployment, an environment and a resource (cluster).

A plan pairs the targets of base and head by these names. So they must be unique within a revision,
and equal in both, or a target would show as deleted and created again.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import replace

from foretell.discovery.graph import SourceGraph
from foretell.discovery.names import make_slug, shorten
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.kubernetes.sources.files import BASE, HEAD
from foretell.model.names import DEFAULTS_DESTINATION, TargetNames


def keep_names_of_moved_targets(
    targets: Sequence[DiscoveredTarget], graph: SourceGraph
) -> list[DiscoveredTarget]:
    """Give a target whose files were moved, but not edited, its new names in the base too."""
    files = graph.layout.files
    unpaired = [target for target in targets if len(files.list_revisions(target.path)) == 1]
    removed = {target for target in unpaired if target.revision == BASE}
    added = [target for target in unpaired if target.revision == HEAD]
    if not (removed and added):
        return list(targets)

    def fingerprint(target: DiscoveredTarget) -> tuple[object, ...]:
        tree = files.revisions[target.revision]
        paths = {*files.list_files(target.path), *graph.list_parts(target.path)}
        contents = frozenset(filter(None, map(tree.read, paths)))
        return target.tool, target.environment, target.resource, contents

    added_by_fingerprint = {fingerprint(target): target for target in added}

    def rename(old: DiscoveredTarget) -> DiscoveredTarget:
        new = added_by_fingerprint.pop(fingerprint(old), None)  # each matches at most once
        if new is None:
            return old
        return replace(old, deployment=new.deployment, release_name=new.release_name)

    return [rename(target) if target in removed else target for target in targets]


def assign_unique_names(
    targets: Sequence[DiscoveredTarget], repository_name: str
) -> list[DiscoveredTarget]:
    """Fill in the names that a target's path lacks, and resolve clashes.

    For example, `charts/web` in the repository `shop` becomes `web/shop/web`.
    """
    tools_by_slug = defaultdict(set)
    for target in targets:
        tools_by_slug[make_slug(target.deployment or repository_name)].add(target.tool)

    named = []
    for target in targets:
        slug = make_slug(target.deployment or repository_name)
        # A deployment has one tool, so a chart and an overlay become `web` and `web-kustomize`.
        first_tool = next(tool for tool in Tool if tool in tools_by_slug[slug])
        named_target = replace(
            target,
            report_names=_choose_report_names(target, slug),
            deployment=slug if target.tool is first_tool else f"{slug}-{target.tool}",
            environment=shorten(target.environment or repository_name),
            resource=shorten(target.resource or slug),
        )
        named.append(named_target)
    return _resolve_clashes(named)


def _choose_report_names(target: DiscoveredTarget, slug: str) -> TargetNames | None:
    """Return the names to show, without the placeholders for a missing environment or cluster."""
    if target.tool is Tool.TERRAFORM:
        return None

    destination = target.resource or target.environment
    if not destination and target.is_beside_values_files and not target.is_declared:
        destination = DEFAULTS_DESTINATION
    if destination:
        destination = shorten(destination)
    return TargetNames(slug, destination, is_declared=target.has_declared_name)


def _resolve_clashes(targets: Sequence[DiscoveredTarget]) -> list[DiscoveredTarget]:
    """Name clashing targets after their paths: in both revisions, even if they clash in one."""
    counts = Counter((target.revision, target.names) for target in targets)
    clashes = {names for (_, names), count in counts.items() if count > 1}

    def rename(target: DiscoveredTarget) -> DiscoveredTarget:
        return replace(target, resource=shorten(f"./{target.path}"), report_names=None)

    return [rename(target) if target.names in clashes else target for target in targets]
