"""Decide which Flux GitRepositories stand for the repository that is being planned.

A Kustomization or HelmRelease may name a GitRepository that no file defines:

    sourceRef: {kind: GitRepository, name: fleet}
    path: ./apps/web

Its URL is then unknown. If `apps/web` exists here, `fleet` is probably this repository, so the walk
follows the path and records the guess. Users confirm it by listing the name in `repoAliases`.
"""

from collections.abc import Sequence
from pathlib import Path

from foretell.kubernetes.flux.references import FluxReference, list_paths
from foretell.kubernetes.source_agents.walk.state import WalkState
from foretell.kubernetes.source_agents.walk.tree import Tree
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import DeploySpec, GitPath
from foretell.system.tree import join_without_links

_MIN_SHARE_OF_EXISTING_PATHS = 0.5


def recognize_repositories(state: WalkState) -> frozenset[FluxReference]:
    """Return the undefined GitRepositories for which there is evidence that they're this one."""
    recognized = set(state.recognized_repositories)
    for tree in state.trees:
        # If there is a base, only its files are evidence, so that a pull request can't add
        # directories to pass off any repository as this one.
        is_trusted = tree is state.trees.base_or_head
        for reference, deployers in find_missing_repositories(tree).items():
            is_listed = reference.alias in tree.context.access.planned_urls
            is_plausible = is_trusted and not _already_deploys_any_path(tree, deployers)
            if is_listed or (is_plausible and _has_enough_paths(tree.context.root, deployers)):
                recognized.add(reference)
    return frozenset(recognized)


def list_own_repositories(state: WalkState, tree: Tree) -> list[FluxReference]:
    """Return the missing GitRepositories of a tree that the walk follows into this repository.

    Those are the recognized ones. With `assumes_sources`, a lack of contrary evidence is enough.
    """
    assumes_sources = state.trees.head_or_base.context.access.assumes_sources
    references = []
    for reference, deployers in find_missing_repositories(tree).items():
        is_assumed = assumes_sources and not _already_deploys_any_path(tree, deployers)
        if is_assumed or reference in state.recognized_repositories:
            references.append(reference)
    return references


def list_unconfirmed_repositories(state: WalkState) -> frozenset[str]:
    """Return the recognized names that `repoAliases` lacks, such as `GitRepository/fleet`."""
    aliases = frozenset(reference.alias for reference in state.recognized_repositories)
    return aliases.difference(state.trees.base_or_head.context.access.planned_urls)


def find_missing_repositories(tree: Tree) -> dict[FluxReference, list[RenderedObject]]:
    """Map each undefined GitRepository to the waiting deployers that name a path in it."""
    missing: dict[FluxReference, list[RenderedObject]] = {}
    for node in tree.waiting:
        deployer = node.source.deployer
        # The paths in an ExternalArtifact needn't be those in git.
        uses_artifact = any(reference.kind == "ExternalArtifact" for reference in node.references)
        for reference in node.references - tree.definitions.references:
            if reference.kind == "GitRepository":
                deployers = missing.setdefault(reference, [])
                if deployer and not uses_artifact:
                    deployers.append(deployer)
    return missing


def _already_deploys_any_path(tree: Tree, deployers: Sequence[RenderedObject]) -> bool:
    """Return whether another deployer reads one of these deployers' paths from this checkout.

    Their GitRepository is then probably another repository with the same layout.
    """
    paths = {path for deployer in deployers for path in _list_subdirectories(deployer)}
    for node in tree.admitted:
        spec = node.source.spec
        if not (node.source.deployer and isinstance(spec, DeploySpec)):
            continue
        for location in (source.location for source in spec.sources):
            is_named = isinstance(location, GitPath) and location.path in paths
            if is_named and tree.context.is_local(location):
                return True
    return False


def _has_enough_paths(root: Path, deployers: Sequence[RenderedObject]) -> bool:
    """Return whether enough of the deployers name a directory that has YAML in this checkout."""
    matching = 0
    for deployer in deployers:
        directories = (join_without_links(root, path) for path in _list_subdirectories(deployer))
        if any(directory and any(directory.glob("**/*.y*ml")) for directory in directories):
            matching += 1
    return matching > 0 and matching >= _MIN_SHARE_OF_EXISTING_PATHS * len(deployers)


def _list_subdirectories(deployer: RenderedObject) -> list[str]:
    """Return a deployer's paths, except for `.`, which every repository has."""
    return [location.path for location in list_paths(deployer, ()) if location.path != "."]
