"""Look up paths in `discovery.apps`, the setting that overrides auto-detection (ADR 54).

Each *entry* maps a path or a glob to its environments. Other paths are still discovered.

    paths:
      charts/*: [staging, prod]    deployed
      charts/demo: []              undeployed, with everything below it
"""

import posixpath

from foretell.discovery.layout import RepositoryLayout
from foretell.inventory.load.schema import AppListModel, AppOptionsModel, AppPathModel
from foretell.text.globs import has_wildcard, matches_any
from foretell.text.paths import join, list_parents


class AppList:
    """The entries of one inventory, matched against the repository's files.

    Attributes:
        defaults: The options that all entries share.
        deployed: The entries that have environments, by path, with globs expanded.
        unused_patterns: The keys of entries that have environments, but match nothing.
    """

    def __init__(self, model: AppListModel | None, layout: RepositoryLayout) -> None:
        model = model or AppListModel(paths={})
        entries = {join(path.strip("/")): entry for path, entry in (model.paths or {}).items()}
        self._layout = layout
        self._undeployed_patterns = [key for key in entries if not entries[key].environments]
        self.defaults: AppOptionsModel = model
        self.deployed: dict[str, AppPathModel] = {}
        self.unused_patterns: list[str] = []

        # Globs come first, so that an exact path overrides them wherever it's listed.
        for pattern in sorted(entries, key=lambda pattern: not has_wildcard(pattern)):
            entry = entries[pattern]
            paths = self._expand(pattern)
            if not entry.environments:
                for path in paths:
                    self.deployed.pop(path, None)
            elif paths:
                self.deployed.update(dict.fromkeys(paths, entry))
            else:
                self.unused_patterns.append(pattern)

    def is_listed(self, path: str) -> bool:
        return self.is_deployed(path) or self.is_undeployed(path)

    def is_deployed(self, path: str) -> bool:
        """Return whether an entry deploys this path, or a plain directory with this file."""
        if path in self.deployed:
            return True

        layout = self._layout
        if path not in layout.files.files or path in layout.helmfiles.paths:
            return False
        return any(not layout.is_package(parent) for parent in self.list_deployed_parents(path))

    def is_undeployed(self, path: str) -> bool:
        """Return whether this path, or a directory above it, is listed with `[]`."""
        return path not in self.deployed and matches_any(path, self._undeployed_patterns)

    def is_left_out_of_directory(self, path: str) -> bool:
        """Return whether an entry with `[]` excludes this path from a directory of manifests.

        Given `k8s/web: [prod]`, the entry `k8s/web/debug.yaml: []` excludes that file. `k8s: []`
        doesn't, because the entry for `k8s/web` is more specific.
        """
        parents = self.list_deployed_parents(path)
        patterns = []
        for pattern in self._undeployed_patterns:
            if not any(matches_any(parent, [pattern]) for parent in parents):
                patterns.append(pattern)
        return path not in self.deployed and matches_any(path, patterns)

    def list_deployed_parents(self, path: str) -> list[str]:
        return [parent for parent in list_parents(path) if parent in self.deployed]

    def _expand(self, pattern: str) -> list[str]:
        """Return the paths of an entry. A helmfile's directory stands for that helmfile."""
        layout = self._layout
        paths = []
        for path in sorted(layout.files.expand([pattern])):
            helmfiles = [root for root in layout.helmfiles.roots if posixpath.dirname(root) == path]
            if helmfiles and not layout.is_package(path):
                paths += helmfiles
            elif not has_wildcard(pattern) or self._is_deployable(path):
                paths.append(path)
        return paths

    def _is_deployable(self, path: str) -> bool:
        layout = self._layout
        files = {*layout.manifests, *layout.programs, *layout.helmfiles.roots}
        return layout.is_package(path) or not files.isdisjoint(layout.files.list_files(path))
