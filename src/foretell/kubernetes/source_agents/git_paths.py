"""Read the git repositories and paths that a Flux or Argo CD object names in its spec."""

from collections.abc import Sequence

from foretell.kubernetes.flux.references import FluxReference, list_references
from foretell.kubernetes.source_agents import argo
from foretell.kubernetes.source_agents.pairs import ObjectSource
from foretell.kubernetes.sources.specs import ArgoSource, DeploySpec, GitPath, Release


def list_git_paths(source: ObjectSource) -> Sequence[GitPath]:
    """Return the directories and charts in git, each followed by its values files.

    The paths of an ApplicationSet may contain templates, as in `apps/{{ .name }}`.
    """
    if source.deployer and source.deployer.kind == "ApplicationSet":
        return argo.estimate_paths(source.deployer)
    if not isinstance(source.spec, DeploySpec):
        return []

    paths: list[GitPath] = []
    for entry in source.spec.sources:
        if isinstance(entry, ArgoSource):
            paths += argo.list_named_paths(entry)
        elif isinstance(entry.location, GitPath):
            paths.append(entry.location)
            if isinstance(entry, Release):
                paths += entry.input_files
    return paths


def list_git_repository_references(source: ObjectSource) -> set[FluxReference]:
    """Return the references to Flux GitRepositories, such as a Kustomization's `sourceRef`."""
    references = list_references(source.deployer, ()) if source.deployer else ()
    return {reference for reference in references if reference.kind == "GitRepository"}
