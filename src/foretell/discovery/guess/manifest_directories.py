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

from foretell.discovery.guess.environments import PathTargetBuilder
from foretell.discovery.scan.layout import is_skipped
from foretell.kubernetes.sources.files.both_revisions import BASE, is_within
from foretell.text.globs import matches_any


class ManifestDirectories:
    """Computes the `exclude` globs of targets.

    It excludes charts, kustomizations, paths that a GitOps object deploys, `discovery.exclude` and
    `planned_separately`. The `keep` argument overrides every reason to exclude a path.

    Args:
        are_listed: The directories are in `discovery.apps`, which outranks the skipped names, and
            the exclusions that cover a whole directory.
    """

    def __init__(
        self,
        builder: PathTargetBuilder,
        planned_separately: Iterable[str],
        *,
        are_listed: bool = False,
    ) -> None:
        self._layout = builder.layout
        self._files = builder.layout.files
        self._excluded_globs = builder.settings.exclude
        self._are_listed = are_listed
        self._planned_separately = {
            *planned_separately,
            *self._layout.charts,
            *self._layout.kustomizations,
            *builder.gitops_paths,
        }

    def list_exclusions(
        self, directory: str, *, keep: Set[str] = frozenset(), within: Collection[str] = ()
    ) -> tuple[str, ...]:
        """Return globs relative to the directory. None of them covers a file in `keep`.

        Args:
            within: If given, everything outside of these paths is excluded too.
        """
        globs = self._excluded_globs
        if self._are_listed:
            globs = [pattern for pattern in globs if not matches_any(directory, [pattern])]

        def find_excluded_paths(parent: str) -> Iterator[str]:
            for path in self._files.list_children(parent):
                is_excluded = (
                    path in self._planned_separately
                    or (within and not is_within(path, within))
                    or self._is_skipped_by_name(path, directory)
                    or matches_any(path, globs)
                )
                if is_excluded and keep.isdisjoint(self._files.list_files(path)):
                    yield path
                else:
                    yield from find_excluded_paths(path)

        paths = find_excluded_paths(directory)
        return tuple(glob.escape(path.removeprefix(f"{directory}/")) for path in paths)

    def _is_skipped_by_name(self, path: str, directory: str) -> bool:
        """Return whether to exclude a path for a name such as `vendor` or `.github`."""
        # A change must not hide its new manifests by naming their directory `fixtures`.
        if BASE not in self._files.list_revisions(path):
            return False

        # An entry of `discovery.apps` may name `examples`, and covers all manifests below its path.
        manifests = self._layout.manifests
        if self._are_listed:
            has_manifests = any(file in manifests for file in self._files.list_files(path))
            if has_manifests or is_skipped(f"{directory}/"):
                return False

        # kubectl applies hidden files too, so a manifest isn't skipped for its own name.
        if path in manifests:
            return is_skipped(f"{posixpath.dirname(path)}/")
        return is_skipped(path if path in self._files.files else f"{path}/")
