"""Adjust the targets of a repository that Flux or Argo CD deploys."""

import glob
from collections.abc import Sequence, Set
from typing import NamedTuple

from foretell.discovery.graph import SourceGraph
from foretell.discovery.layout import is_skipped
from foretell.discovery.overlays import is_base_of_other_environment
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.frozen import replace
from foretell.kubernetes.sources.files import is_within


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
    """Set `lacks_deployer`, and drop the targets whose deployer is switched off.

    In a GitOps repository, a path without a deployer may not be deployed at all, so its findings
    don't block (ADR 41). Only unchanged deployers count as evidence, so that a pull request can't
    relax its own checks by adding one.
    """
    files = graph.layout.files
    uses_gitops = any(
        graph.list_deployed(file) and not (is_skipped(file) or files.has_changed(file))
        for file in graph.layout.gitops_objects
    )
    if not uses_gitops:
        return list(targets)

    kept = []
    for target in targets:
        needs_no_deployer = (
            target.tool in (Tool.TERRAFORM, Tool.HELMFILE)
            or target.is_installed_by_ci
            or graph.list_objects(target.path)  # it contains deployers itself
        )
        if needs_no_deployer:
            kept.append(target)
        elif not _has_switched_off_deployer(graph, target.path):
            kept.append(replace(target, lacks_deployer=True))
    return kept


def _has_switched_off_deployer(graph: SourceGraph, path: str) -> bool:
    """Return whether an unchanged deployer refers to a target's path, but isn't applied itself.

    If it were applied, the path would be planned through it, and have no target of its own.
    """
    # If `envs/staging` includes `envs/prod`, the deployer found for the latter may be staging's.
    if is_base_of_other_environment(graph, path):
        return False
    return any(not graph.layout.files.has_changed(file) for file in graph.find_deployers(path))
