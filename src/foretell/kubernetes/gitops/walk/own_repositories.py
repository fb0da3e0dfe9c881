"""Decide which Flux GitRepositories stand for the repository that is being planned.

A Kustomization or HelmRelease (a *deployer*) may name a GitRepository that no file defines:

    sourceRef: {kind: GitRepository, name: fleet}
    path: ./apps/web

Its URL is then unknown. If `apps/web` exists here, `fleet` is probably this repository, so the walk
follows the path and records the guess. Users confirm it by listing the name in `repoAliases`.
"""

from collections import defaultdict
from collections.abc import Sequence
from enum import Enum, auto
from pathlib import Path

from foretell.kubernetes.flux.references import FluxReference, list_paths
from foretell.kubernetes.flux.resolver import BOOTSTRAP_REPOSITORY
from foretell.kubernetes.gitops.walk.deploying_charts import RepositoryNames
from foretell.kubernetes.gitops.walk.side import WalkedSide
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.remotes import (
    is_same_repository,
    list_planned_urls,
    parse_source_url,
)
from foretell.kubernetes.sources.specs import DeploySpec, GitPath
from foretell.system.tree import join_without_links
from foretell.text.nested import get_field

_MIN_SHARE_OF_EXISTING_PATHS = 0.5


class _Match(Enum):
    """Whether an undefined GitRepository is the planned repository."""

    RECOGNIZED = auto()
    """There is evidence for it, which then holds for the other revision too."""
    ASSUMED = auto()
    """It's followed only because of `assumes_sources`."""
    REJECTED = auto()


class OwnRepositories:
    """Recognizes undefined GitRepositories as this repository, during one pass.

    Args:
        sides: The revisions that have the target, the base first.
        assumes_sources: Follow a GitRepository unless there is evidence against it.
    """

    def __init__(self, sides: Sequence[WalkedSide], *, assumes_sources: bool) -> None:
        self._sides = sides
        self._trusted_side = sides[0]
        self._assumes_sources = assumes_sources
        self._recognized: set[FluxReference] = set()

    async def define_missing(self) -> bool:
        """Define each missing GitRepository that seems to be this one. Return whether any does."""
        has_defined = False
        for side in self._sides:
            missing = await _find_missing_repositories(side)
            for reference, deployers in missing.items():
                match = self._classify(side, reference, deployers)
                if match is _Match.RECOGNIZED:
                    self._recognized.add(reference)
                if match is not _Match.REJECTED:
                    side.define_as_this_repository(reference)
                    has_defined = True
        return has_defined

    def list_unconfirmed(self) -> frozenset[str]:
        """Return the recognized names that `repoAliases` lacks, such as `GitRepository/fleet`."""
        aliases = frozenset(reference.alias for reference in self._recognized)
        return aliases.difference(self._trusted_side.context.config.repo_aliases)

    def _classify(
        self, side: WalkedSide, reference: FluxReference, deployers: Sequence[RenderedObject]
    ) -> _Match:
        if reference in self._recognized or reference.alias in side.context.config.repo_aliases:
            return _Match.RECOGNIZED

        # If `apps/web` is already deployed from here, `fleet` is probably another repository with
        # the same layout.
        if _already_deploys_any_path(side, deployers):
            return _Match.REJECTED

        # If there is a base, only its files are evidence, so that a pull request can't add
        # directories to pass off any repository as this one.
        if side is self._trusted_side and _has_enough_paths(side.context.root, deployers):
            return _Match.RECOGNIZED

        return _Match.ASSUMED if self._assumes_sources else _Match.REJECTED


def list_repository_names(side: WalkedSide) -> RepositoryNames:
    """Return the URLs of the planned repository, and the GitRepositories that may point to it."""
    planned_urls = list_planned_urls(side.context.config)

    names = {BOOTSTRAP_REPOSITORY}
    for candidate in side.referable_objects:
        if candidate.kind != "GitRepository":
            continue
        url = parse_source_url(str(get_field(candidate.value, "spec", "url") or ""))
        if url is None or any(is_same_repository(url, planned) for planned in planned_urls):
            names.add(candidate.name)
    return RepositoryNames(planned_urls, names)


async def _find_missing_repositories(side: WalkedSide) -> dict[FluxReference, list[RenderedObject]]:
    """Map each undefined GitRepository to the deployers that wait for it."""
    missing = defaultdict[FluxReference, list[RenderedObject]](list)
    for node in await side.resolve_waiting():
        for reference in node.source.references:
            if reference.kind == "GitRepository" and reference not in side.defined_references:
                missing[reference].append(node.deployer)
    return missing


def _already_deploys_any_path(side: WalkedSide, deployers: Sequence[RenderedObject]) -> bool:
    """Return whether a visited deployer reads one of these deployers' paths from this checkout."""
    paths = {path for deployer in deployers for path in _list_subdirectories(deployer)}
    for node in side.nodes:
        spec = node.source.spec
        if not (node.source.deployer and isinstance(spec, DeploySpec)):
            continue
        for location in (source.location for source in spec.sources):
            is_named = isinstance(location, GitPath) and location.path in paths
            if is_named and side.context.is_local(location):
                return True
    return False


def _has_enough_paths(root: Path, deployers: Sequence[RenderedObject]) -> bool:
    """Return whether enough of the deployers name a directory that has YAML in this checkout."""
    matching = 0
    for deployer in deployers:
        directories = (join_without_links(root, path) for path in _list_subdirectories(deployer))
        if any(directory and any(directory.glob("**/*.y*ml")) for directory in directories):
            matching += 1
    return matching >= _MIN_SHARE_OF_EXISTING_PATHS * len(deployers)


def _list_subdirectories(deployer: RenderedObject) -> list[str]:
    """Return a deployer's paths, except for `.`, which every repository has."""
    return [location.path for location in list_paths(deployer, ()) if location.path != "."]
