"""Adjust the targets of a repository that Flux or Argo CD deploys."""

import glob
from collections.abc import Iterable, Iterator, Sequence, Set
from typing import NamedTuple

from foretell.discovery.guess.overlays import is_base_of_other_environment
from foretell.discovery.names import is_shared, read_names
from foretell.discovery.scan.graph import SourceGraph
from foretell.discovery.scan.layout import is_skipped
from foretell.discovery.scan.references import (
    GitOpsObject,
    convert_json_documents,
    find_gitops_objects,
)
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.frozen import replace
from foretell.kubernetes.sources.files.both_revisions import is_within

_RELEASE_KINDS = ("HelmRelease", "GitRepository")
"""The Flux objects of a single application. Any other deployer can be a root."""


class _Location(NamedTuple):
    path: str
    environment: str


def share_cluster_secrets(
    targets: Sequence[DiscoveredTarget], graph: SourceGraph
) -> list[DiscoveredTarget]:
    """Set `cluster_secrets` on each *hub*: a target with an ApplicationSet's `clusters` generator.

    That generator needs Argo CD's cluster Secrets, which may be in another target. A hub gets the
    Secrets of all targets that aren't hubs, unless they are for another hub's environment.
    """
    layout = graph.layout
    if not layout.cluster_secrets:
        return list(targets)

    generator_files = set()
    for file, deployers in layout.gitops_objects.items():
        if any(deployer.has_cluster_generator for deployer in deployers):
            generator_files.add(file)

    hubs = set()
    secrets = set()
    for target in targets:
        files = _select_reachable(generator_files | layout.cluster_secrets, target, graph)
        if files & generator_files:
            hubs.add(_Location(target.path, target.environment))
        elif target.tool is Tool.KUSTOMIZE and files & graph.list_parts(target.path):
            # Share the whole overlay, since it may patch the Secrets.
            secrets.add(_Location(target.path, target.environment))
        else:
            manifests = files.intersection(layout.manifests)
            secrets.update(_Location(file, target.environment) for file in manifests)
    hub_environments = {hub.environment for hub in hubs if hub.environment}

    def add_secrets(target: DiscoveredTarget) -> DiscoveredTarget:
        if _Location(target.path, target.environment) not in hubs:
            return target
        other_environments = hub_environments - {target.environment}
        paths = {secret.path for secret in secrets if secret.environment not in other_environments}
        return replace(target, cluster_secrets=tuple(sorted(paths)))

    return [add_secrets(target) for target in targets]


def _select_reachable(files: Set[str], target: DiscoveredTarget, graph: SourceGraph) -> set[str]:
    """Return those of the files that a target contains or deploys, and doesn't exclude."""
    reachable = graph.find_reach(target.path).paths & files
    # `exclude` has escaped paths without wildcards, so compare the escaped forms.
    excluded = {f"{glob.escape(target.path)}/{pattern}" for pattern in target.exclude}
    return {file for file in reachable if not is_within(glob.escape(file), excluded)}


def mark_targets_without_deployer(
    targets: Sequence[DiscoveredTarget], graph: SourceGraph
) -> list[DiscoveredTarget]:
    """Set `lacks_deployer` on the paths that nothing references, and drop the referenced ones.

    In a GitOps repository, such a path may not be deployed at all, so its findings don't block.
    Only the base counts as evidence, so that a pull request can't relax its own checks by adding a
    deployer.
    """
    files = graph.layout.files
    unchanged = {file for file in graph.layout.gitops_objects if not files.has_changed(file)}
    uses_gitops = any(graph.list_deployed(file) and not is_skipped(file) for file in unchanged)
    roots = {
        target.path for target in targets if _is_root(target.path, graph.list_objects(target.path))
    }
    base_roots = {path for path in roots if _is_root(path, _list_base_objects(graph, path))}

    kept = []
    for target in targets:
        path = target.path
        has_other_deployer = target.is_installed_by_ci or target.tool in (
            Tool.TERRAFORM,
            Tool.HELMFILE,
        )
        has_releases = bool(graph.list_objects(path))
        # Without any root, a directory of HelmReleases is what Flux gets.
        expects_reference = bool(base_roots) if has_releases else uses_gitops
        if has_other_deployer or path in roots or not expects_reference:
            kept.append(target)
        elif not _is_referenced(graph, path, base_roots, unchanged):
            kept.append(replace(target, lacks_deployer=True, has_releases=has_releases))
    return kept


def _is_root(path: str, objects: Iterable[GitOpsObject]) -> bool:
    """Return whether a path that nothing references is applied by hand, given its objects."""
    names = read_names(path)
    names_only_cluster = "clusters" in path.split("/") or not names.deployment
    is_cluster = names_only_cluster and names.environment and not is_shared(names.environment)
    return any(is_cluster or obj.kind not in _RELEASE_KINDS for obj in objects)


def _list_base_objects(graph: SourceGraph, path: str) -> Iterator[GitOpsObject]:
    base = graph.layout.files.sides.base_or_head
    for file in graph.list_parts(path) & graph.layout.gitops_objects.keys():
        yield from find_gitops_objects(convert_json_documents(base.read_text(file)))


def _is_referenced(graph: SourceGraph, path: str, roots: Set[str], unchanged: Set[str]) -> bool:
    """Return whether a root includes a path, or a deployer names it, in either revision."""
    # If `envs/staging` includes `envs/prod`, the deployer found for the latter may be staging's.
    if is_base_of_other_environment(graph, path):
        return False
    return bool(graph.find_all_readers(path) & roots or graph.find_deployers(path) & unchanged)
