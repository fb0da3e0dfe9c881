"""Choose the paths to exclude from a directory of plain manifests, which is rendered recursively.

For the target `k8s`:

    k8s/
    ├── web.yaml
    ├── chart/       excluded: it's planned separately
    └── examples/    excluded: its name suggests that it isn't deployed
"""

import glob
import posixpath
from collections.abc import Collection, Iterable, Iterator, Set

from foretell.discovery.layout import is_skipped
from foretell.discovery.targets import PathTargetBuilder
from foretell.kubernetes.sources.files import BASE, is_within
from foretell.text.globs import matches_any


class ManifestDirectories:
    """Computes the `exclude` globs of targets.

    It excludes charts, kustomizations, paths that `discovery.apps` or a GitOps object deploys, and
    `planned_separately`. The `keep` argument overrides every reason to exclude a path.
    """

    def __init__(self, builder: PathTargetBuilder, planned_separately: Iterable[str]) -> None:
        self._layout = builder.layout
        self._files = builder.layout.files
        self._apps = builder.apps
        self._excluded_globs = builder.settings.exclude
        self._planned_separately = {
            *planned_separately,
            *self._layout.charts,
            *self._layout.kustomizations,
            *self._apps.deployed,
            *builder.gitops_paths,
        }

    def list_exclusions(
        self, directory: str, *, keep: Set[str] = frozenset(), within: Collection[str] = ()
    ) -> tuple[str, ...]:
        """Return globs relative to the directory. None of them covers a file in `keep`.

        Args:
            within: If given, everything outside of these paths is excluded too.
        """
        paths = self._find_excluded_paths(directory, keep, within)
        return tuple(glob.escape(path.removeprefix(f"{directory}/")) for path in paths)

    def _find_excluded_paths(
        self, directory: str, keep: Set[str], within: Collection[str]
    ) -> Iterator[str]:
        for path in self._files.list_children(directory):
            is_excluded = (
                path in self._planned_separately
                or (within and not is_within(path, within))
                or self._is_skipped_by_name(path)
                or matches_any(path, self._excluded_globs)
                or self._apps.is_left_out_of_directory(path)
            )
            if is_excluded and keep.isdisjoint(self._files.list_files(path)):
                yield path
            else:
                yield from self._find_excluded_paths(path, keep, within)

    def _is_skipped_by_name(self, path: str) -> bool:
        """Return whether to exclude a path for a name such as `vendor` or `.github`."""
        # A change must not hide its new manifests by naming their directory `fixtures`.
        if BASE not in self._files.list_revisions(path):
            return False

        # An entry of `discovery.apps` may name `examples`, and covers all manifests below its path.
        manifests = self._layout.manifests
        declared = self._apps.list_deployed_parents(path)
        if any(is_skipped(f"{parent}/") for parent in declared):
            return False
        if declared and any(file in manifests for file in self._files.list_files(path)):
            return False

        # kubectl applies hidden files too, so a manifest isn't skipped for its own name.
        if path in manifests:
            return is_skipped(f"{posixpath.dirname(path)}/")
        return is_skipped(path if path in self._files.files else f"{path}/")
