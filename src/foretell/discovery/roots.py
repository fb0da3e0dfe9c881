"""Find the roots: the charts, directories and files that are deployed, but not by one another.

What a Flux, Argo CD or helmfile object refers to belongs to that object, even if the reference
exists in only one of the revisions. So it's never planned on its own, with the wrong values.
"""

import posixpath
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from foretell.discovery.ambiguities import Ambiguity, ask_if_deployed
from foretell.discovery.graph import Reach, SourceGraph, ValuesFiles
from foretell.discovery.layout import RepositoryLayout, is_skipped
from foretell.discovery.names import is_shared, read_names
from foretell.discovery.overlays import has_base, is_base_of_other_environment, is_included_overlay
from foretell.discovery.references import has_field
from foretell.kubernetes.sources.files import is_within
from foretell.text.paths import list_parents


class Roots:
    """The roots of a repository, and ambiguities about the candidates that aren't planned.

    `deployed` are the paths that Flux, Argo CD and helmfile objects refer to.
    """

    def __init__(
        self, layout: RepositoryLayout, graph: SourceGraph, values_files: ValuesFiles
    ) -> None:
        self._layout, self._graph, self._values_files = layout, graph, values_files
        self.paths: list[str] = []
        self.deployed: set[str] = set()
        self.included = layout.find_included_paths()
        self.ambiguities: list[Ambiguity] = []
        self._deployers: list[tuple[str, Reach]] = []
        self._flux_directories: set[str] = set()
        self._clusters = graph.find_flux_clusters()
        for cluster in self._clusters:
            self._add_root(cluster, graph.find_reach(cluster))
        reach_by_path = {path: graph.find_reach(path) for path in self._list_candidates()}
        candidates = [path for path, reach in reach_by_path.items() if reach.deployed]
        # Whatever deploys a path also reaches all that the path reaches, so it comes first.
        candidates.sort(key=lambda path: (-len(reach_by_path[path].paths), path.count("/")))
        for path in candidates:
            self._consider_root(path, reach_by_path[path])
        self._add_others([path for path, reach in reach_by_path.items() if not reach.deployed])

    def _list_candidates(self) -> Iterator[str]:
        layout, clusters = self._layout, set(self._clusters)
        overlays = {
            directory: file
            for directory, file in layout.kustomizations.items()
            if directory not in layout.components and layout.find_chart(directory) is None
        }
        files_by_path = {
            **{chart: posixpath.join(chart, "Chart.yaml") for chart in self._values_files},
            **overlays,
            **{file: file for file in (*layout.manifests, *layout.helmfiles.paths)},
            **{file: file for file in layout.programs},
        }
        for path, file in sorted(files_by_path.items()):
            is_in_cluster = "" in clusters or is_within(path, clusters)
            if not (is_skipped(file) or is_in_cluster or self._is_included(path)):
                yield path

    def _is_included(self, path: str) -> bool:
        """Return whether a path is a base, a patch, or a chart that a kustomization renders."""
        if path in self.included:
            return not is_included_overlay(self._graph, path)
        if path in self._layout.kustomizations:
            return False
        # An included directory without a kustomization, such as a chart, includes all of its files.
        directories = (directory for directory in list_parents(path) if directory in self.included)
        return any(directory not in self._layout.kustomizations for directory in directories)

    def _consider_root(self, path: str, reach: Reach) -> None:
        """Make a path with Flux, Argo CD or helmfile objects a root, unless another deploys it."""
        if self._is_base_of_deployed(path):
            return
        if self._is_always_deployed(path):
            self._add_deployer(path, reach)
        elif self._only_installs_roots(path, reach):
            self.ambiguities.append(ask_if_deployed(path, "it seems to bootstrap a cluster"))
        elif path not in self._layout.helmfiles.paths and is_within(path, self._flux_directories):
            self._add_deployer(path, reach)
            self.ambiguities.append(ask_if_deployed(path, "no Flux object refers to it"))
        elif self._lacks_values(path):
            self._add_deployer(path, reach)
            self.ambiguities.append(ask_if_deployed(path, "its values aren't in the repository"))
        else:
            self._add_root(path, reach)

    def _is_base_of_deployed(self, path: str) -> bool:
        """Return whether a path is included in one that Flux, Argo CD or helmfile deploys."""
        # Deploying staging says nothing about the production overlay that it includes.
        if path not in self.included or is_base_of_other_environment(self._graph, path):
            return False
        deployed = self.deployed.union(self._clusters)
        return any(is_within(reader, deployed) for reader in self._graph.find_all_readers(path))

    def _is_always_deployed(self, path: str) -> bool:
        """Return whether a known deployer deploys the path, in every revision that has the path."""
        if not is_within(path, self.deployed):
            return False
        files = self._layout.files
        return any(
            is_within(path, reach.deployed)
            and files.list_revisions(deployer).issuperset(files.list_revisions(path))
            for deployer, reach in self._deployers
        )

    def _only_installs_roots(self, path: str, reach: Reach) -> bool:
        """Return whether the path only installs something that is a better root.

        That is the directory of a Flux cluster, or an app-of-apps chart with a values file for each
        environment. Planning the installer instead would need the environment's name, which it
        gets from outside the repository.
        """
        if not reach.paths.isdisjoint(self._clusters):
            return True
        if path not in self._layout.charts or self._values_files.get(path):
            return False
        files = self._layout.files.files
        directories = [item for item in self._graph.list_deployed(path) if item not in files]
        return bool(directories) and all(
            self._values_files.get(directory) and self._graph.list_deployed(directory)
            for directory in directories
        )

    def _lacks_values(self, path: str) -> bool:
        files = self._layout.files
        return (
            path in self._layout.charts
            and not self._values_files.get(path)
            and posixpath.join(path, "values.yaml") not in files.files
            and any(".Values" in files.read(file) for file in files.list_files(path))
        )

    def _add_deployer(self, path: str, reach: Reach) -> None:
        """Record what a path deploys, so that none of it becomes a root."""
        self._deployers.append((path, reach))
        self.deployed |= reach.deployed

    def _add_root(self, path: str, reach: Reach) -> None:
        """Record what a path deploys, and make the path itself a root."""
        self._add_deployer(path, reach)
        if path not in self._layout.helmfiles.paths:
            self.paths.append(self._graph.find_own_directory(path) or path)
        kinds = {item.kind for item in self._graph.list_objects(path)}
        if path in self._clusters or "Kustomization" in kinds:
            self._flux_directories.update(_map_top_directories(path, reach.deployed).values())

    def _add_others(self, candidates: Sequence[str]) -> None:
        """Add the charts, overlays and manifests that deploy nothing further."""
        paths = [
            path
            for path in candidates
            if not is_within(path, self.deployed) and not self._is_base_of_deployed(path)
        ]
        managed_directories = self._flux_directories | self._find_managed_directories(paths)
        overlays = {path for path in (*paths, *self.paths) if path in self._layout.kustomizations}
        for path in paths:
            if path in self._layout.helmfiles.paths:
                continue
            if is_base_of_other_environment(self._graph, path):
                self.paths.append(path)
            elif is_within(path, managed_directories):
                reason = "Flux, Argo CD or helmfile deploys its neighbors, but not this"
                self.ambiguities.append(ask_if_deployed(path, reason))
            elif path in overlays and _is_unused_base(self._layout, path, overlays):
                self.ambiguities.append(ask_if_deployed(path, "it looks like an unused base"))
            else:
                self.paths.append(path)

    def _find_managed_directories(self, free_paths: Sequence[str]) -> set[str]:
        """Return the directories in which most candidates belong to Argo CD or helmfile.

        `free_paths` are the candidates that nothing deploys. If `apps/` has five deployed
        directories and one free directory, the free one is probably switched off, and not deployed
        by hand.
        """
        files = self._layout.files.files
        top_directories: dict[str, str] = {}
        for deployer, reach in self._deployers:
            top_directories |= _map_top_directories(deployer, reach.deployed - files)
        deployed_counts = Counter(top_directories.values())
        free_counts = Counter[str]()
        for directory in {
            posixpath.dirname(path) if path in files else path for path in free_paths
        }:
            free_counts.update(list_parents(directory))
        return {
            directory
            for directory, count in deployed_counts.items()
            if count > free_counts[directory]
        }


def list_installable_charts(layout: RepositoryLayout) -> list[str]:
    """Return the charts that aren't subcharts or libraries."""
    return [
        chart
        for chart, text in layout.charts.items()
        if layout.find_chart(chart) is None
        and not has_field(text, "type", "library")
        and not is_skipped(f"{chart}/Chart.yaml")
    ]


def _map_top_directories(root: str, paths: Iterable[str]) -> dict[str, str]:
    """Map each path to the directory at which it leaves the way to `root`.

    With the root `clusters/prod`, the path `apps/web/base` maps to `apps`.
    """
    way_to_root = {root, *list_parents(root)}
    top_directories = {}
    for path in paths:
        for directory in (path, *list_parents(path)):
            if directory not in way_to_root:
                top_directories[path] = directory  # the outermost one comes last
    return top_directories


def _is_unused_base(layout: RepositoryLayout, path: str, overlays: set[str]) -> bool:
    """Return whether a kustomization that nothing includes is still only a building block.

    It has no base of its own, and it's either inside an overlay, or in a directory such as `base`
    or `components` that has overlays beside it.
    """
    if has_base(layout, path):
        return False

    environment = read_names(path).environment
    for parent in list_parents(path):
        if parent and parent in overlays and environment in ("", read_names(parent).environment):
            return True

    if environment and not is_shared(environment):
        return False
    for directory in (path, *list_parents(path)):
        application, _, name = directory.rpartition("/")
        if is_shared(name):
            outside = (other for other in overlays if not is_within(other, {directory}))
            siblings = (other for other in outside if application in list_parents(other))
            return any(has_base(layout, sibling) for sibling in siblings)
    return False
