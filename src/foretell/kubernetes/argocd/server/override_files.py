"""Read the `.argocd-source*.yaml` files of a source from the clone in the current directory.

Argo CD's API doesn't return these files. A commit id identifies its content, so any clone that has
the commit will do. A branch or a tag may differ between the clone and Argo CD, and isn't read.
"""

import posixpath
import re
from pathlib import Path
from typing import NamedTuple

from foretell.errors import ForetellError
from foretell.kubernetes.argocd.spec import ApplicationSource
from foretell.system.git.changes import CommitFiles, read_commit_files
from foretell.system.memory_cache import MemoryCache
from foretell.system.tree import find_work_tree

_PREFIX = ".argocd-source"
_COMMIT_ID = re.compile(r"[0-9a-f]{40}(?:[0-9a-f]{24})?")


class OverrideFiles(NamedTuple):
    """The texts of `.argocd-source.yaml` and `.argocd-source-NAME.yaml`, or "" for a missing file.

    Argo CD applies them in this order.
    """

    shared: str = ""
    named: str = ""


class OverrideReader:
    """Reads each commit once. Without `is_local`, the current directory is never read."""

    def __init__(self, cache: MemoryCache, *, is_local: bool) -> None:
        self._cache = cache
        self._is_local = is_local

    async def read(self, source: ApplicationSource, instance_name: str) -> OverrideFiles | None:
        """Return the files that apply to an Application, or None if they are unknown."""
        if not (self._is_local and _COMMIT_ID.fullmatch(source.revision)):
            return None
        try:
            clone = find_work_tree(Path.cwd())
            commit = await self._cache.call(
                read_commit_files, clone, source.revision, _is_override_file
            )
        except ForetellError:
            return None
        return _select_files(commit, source.normalized_path, instance_name)


def _is_override_file(path: str) -> bool:
    return posixpath.basename(path).startswith(_PREFIX)


def _select_files(commit: CommitFiles, directory: str, instance_name: str) -> OverrideFiles | None:
    prefix = posixpath.join(directory, "")
    files = {path for path in commit.files if path.startswith(prefix)}
    if not files:
        return None  # the directory may be behind a symbolic link, or in a submodule

    paths = [f"{prefix}{_PREFIX}.yaml", f"{prefix}{_PREFIX}-{instance_name}.yaml"]
    if any(path in files and path not in commit.contents_by_path for path in paths):
        return None  # a symbolic link, or too large
    return OverrideFiles(*(commit.contents_by_path.get(path, "") for path in paths))
