"""The graph of a repository's sources: which exist, what each reads, and what it deploys.

It's read from the text of the files, so it's an estimate. Discovery follows it down from the roots,
and the account of the changed files follows it up.
"""

import posixpath
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from foretell.discovery.aliases import FLUX_SYSTEM, RepositoryAliases
from foretell.discovery.layout import RepositoryLayout, is_skipped
from foretell.discovery.references import GitOpsObject
from foretell.kubernetes.sources.directories import KUSTOMIZATION_FILES
from foretell.text.paths import find_reachable, list_parents

ValuesFiles = Mapping[str, Sequence[str]]
"""The values files of each chart that isn't a subchart or a library."""


@dataclass(frozen=True, slots=True)
class Reach:
    """What a path leads to. `deployed` are the paths that its objects name, at any depth."""

    paths: frozenset[str]
    deployed: frozenset[str]


class SourceGraph:
    """Follows a path to its parts, and to what its Flux, Argo CD and helmfile objects deploy."""

    def __init__(
        self, layout: RepositoryLayout, aliases: RepositoryAliases, values_files: ValuesFiles
    ) -> None:
        self.layout, self._aliases, self.values_files = layout, aliases, values_files
        self._parts: dict[str, list[str]] = {}
        self._deployed = {
            file: set(self._find_deployed_paths(file))
            for file in (*layout.gitops_objects, *layout.helmfiles.paths)
        }

    def _find_deployed_paths(self, file: str) -> Iterator[str]:
        layout = self.layout
        for pattern in layout.helmfiles.paths.get(file, ()):
            yield from filter(None, layout.files.find(pattern))
        chart = layout.find_chart(file)
        values_files = () if chart is None else self.values_files.get(chart, ())
        for item in layout.gitops_objects.get(file, ()):
            if self._aliases.may_use_this_repository(item):
                yield from layout.find_deployed_paths(file, item, values_files)

    def list_objects(self, path: str) -> list[GitOpsObject]:
        """Return the Flux and Argo CD objects that are rendered with a path."""
        objects = self.layout.gitops_objects
        return [item for part in self.list_parts(path) for item in objects.get(part, ())]

    def list_parts(self, path: str) -> set[str]:
        """Return the path and everything that is rendered with it, without what that deploys."""
        return find_reachable(path, self._get_parts)

    def find_reach(self, path: str) -> Reach:
        """Return everything that the path leads to."""
        paths = find_reachable(path, self._list_neighbors)
        deployed = (other for file in paths for other in self._deployed.get(file, ()))
        return Reach(frozenset(paths), frozenset(deployed))

    def list_deployed(self, path: str) -> set[str]:
        """Return what the objects in this path deploy directly."""
        return {other for part in self.list_parts(path) for other in self._deployed.get(part, ())}

    def _list_neighbors(self, path: str) -> Iterable[str]:
        return *self._get_parts(path), *self._deployed.get(path, ())

    def _get_parts(self, path: str) -> list[str]:
        if path not in self._parts:
            self._parts[path] = list(self.layout.list_parts(path))
        return self._parts[path]

    def find_outermost_readers(self, file: str, stop_at: Container[str] = ()) -> set[str]:
        """Return the overlays, charts, programs and manifests that read a file, or are that file.

        One that others include is left out, unless it's in `stop_at`. Components aren't sources.
        """

        def list_next(path: str) -> list[str]:
            return [] if path in stop_at and path != file else self.list_readers(path)

        layout = self.layout
        sources = (layout.charts, layout.kustomizations, layout.programs, layout.manifests)
        return {
            path
            for path in find_reachable(file, list_next)
            if not list_next(path) and path not in layout.components
            if any(path in paths for paths in sources)
        }

    def find_all_readers(self, path: str) -> set[str]:
        """Return the path, and all that reads it directly or through others."""
        return find_reachable(path, self.list_readers)

    def find_deployers(self, path: str) -> set[str]:
        """Return the manifests whose Flux or Argo CD objects name a path or a reader of it."""
        paths = {*self.find_all_readers(path), *list_parents(path)} - {""}
        return {file for other in paths for file in self._deployers.get(other, ())} - {path}

    @cached_property
    def _deployers(self) -> Mapping[str, list[str]]:
        layout, deployers = self.layout, defaultdict(list)
        for file in layout.gitops_objects:
            name = posixpath.basename(file)
            is_manifest = name.endswith((".yaml", ".yml")) and name not in KUSTOMIZATION_FILES
            if is_manifest and layout.find_chart(file) is None and not is_skipped(file):
                for path in self._deployed[file]:
                    deployers[path].append(file)
        return deployers

    def is_unlisted(self, file: str) -> bool:
        """Return whether a file is in the directory of a kustomization, but nothing reads it."""
        is_near = any(directory in self.layout.kustomizations for directory in list_parents(file))
        return is_near and not self.list_readers(file)

    def list_readers(self, path: str) -> list[str]:
        """Return the kustomizations, charts and programs that read a path directly."""
        chart = self.layout.find_chart(path)  # Helm reads every file in its directory
        return [*self._readers.get(path, ()), *([] if chart is None else [chart])]

    @cached_property
    def _readers(self) -> Mapping[str, list[str]]:
        layout, readers = self.layout, defaultdict(list)
        for source in (*layout.kustomizations, *layout.charts, *layout.programs):
            for part in (*self._get_parts(source), *self.values_files.get(source, ())):
                readers[part].append(source)
        return readers

    def find_flux_clusters(self) -> list[str]:
        """Return the directories that Flux is bootstrapped with, which deploy themselves."""
        layout, directories = self.layout, set[str]()
        for file in layout.files.files:
            if f"/{file}".endswith(f"/{FLUX_SYSTEM}/gotk-sync.yaml") and not is_skipped(file):
                directories.add(posixpath.dirname(posixpath.dirname(file)))
        for file, objects in layout.gitops_objects.items():
            if not is_skipped(file) and layout.find_chart(file) is None:
                for item in objects:
                    directories.update(self._list_synced_directories(file, item))
        bases = {
            part for directory in directories for part in self.list_parts(directory) - {directory}
        }
        return sorted(directories - bases)

    def find_own_directory(self, path: str) -> str | None:
        """Return the directory with which a file's Flux Kustomization deploys that very file."""
        objects = self.layout.gitops_objects.get(path, ())
        directories = (
            directory
            for item in objects
            if item.kind == "Kustomization" and self._aliases.may_use_this_repository(item)
            for directory in sorted(self.layout.find_deployed_paths(path, item))
        )
        return next(
            (directory for directory in directories if path in self.list_parts(directory)), None
        )

    def _list_synced_directories(self, file: str, item: GitOpsObject) -> list[str]:
        """Return the directories of a cluster, if this is the object that Flux starts from."""
        if item.kind == "FluxInstance":
            return list(self.layout.find_deployed_paths(file, item))
        if (item.kind, item.name) == ("Kustomization", FLUX_SYSTEM):
            return [path for path in self._deployed[file] if file in self.list_parts(path)]
        return []
