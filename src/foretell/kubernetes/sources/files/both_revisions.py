"""List and read the files of a pull request's base and head revisions as one tree.

Discovery searches this union, so it finds both the applications that the pull request adds and
those that it deletes. Paths are relative to the top of the repository, which is "".
"""

import os
import posixpath
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from functools import cached_property, lru_cache
from pathlib import Path

from foretell.model.sides import Sides
from foretell.system.tree import is_inside_any
from foretell.text.decoding import decode_for_search
from foretell.text.globs import expand_pattern
from foretell.text.paths import collect_parents, join, list_parents

RevisionIndex = int
"""A position in `RepositoryFiles.revisions`. A single checkout is `BASE`."""
BASE = 0
HEAD = 1

_MAX_BYTES = 1024**2


class RevisionTree:
    """The files and directories of a checkout. Links to directories, or out of it, are omitted."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.files = frozenset(self._list_files())
        self.paths = self.files | collect_parents(self.files)

    def _list_files(self) -> Iterator[str]:
        pending = [""]
        while pending:
            prefix = pending.pop()
            for entry in list(os.scandir(f"{self.root}/{prefix}")):
                name = entry.name
                if name in (".git", "node_modules") or not name.isprintable():
                    continue
                if entry.is_dir(follow_symlinks=False):
                    pending.append(f"{prefix}{name}/")
                elif entry.is_file(follow_symlinks=False) or self._links_to_file_in_checkout(entry):
                    yield prefix + name

    def _links_to_file_in_checkout(self, entry: os.DirEntry[str]) -> bool:
        return os.path.isfile(entry) and is_inside_any(Path(entry), [self.root])

    def read(self, path: str) -> bytes | None:
        """Return the first 1 MB of a file, or None if this revision doesn't have it."""
        if path not in self.files:
            return None
        descriptor = os.open(f"{self.root}/{path}", os.O_RDONLY)
        try:
            return os.read(descriptor, min(os.fstat(descriptor).st_size, _MAX_BYTES))
        finally:
            os.close(descriptor)

    def read_text(self, path: str) -> str:
        """Return the first 1 MB of a file to search it, or "" if this revision doesn't have it."""
        return decode_for_search(self.read(path) or b"")


class RepositoryFiles:
    """The union of the revisions. `files` has their files, and `paths` also their directories."""

    def __init__(self, checkouts: Sequence[Path | RevisionTree]) -> None:
        self.revisions = [
            RevisionTree(checkout) if isinstance(checkout, Path) else checkout
            for checkout in checkouts
        ]
        self.files = frozenset[str]().union(*(revision.files for revision in self.revisions))
        self.paths = frozenset[str]().union(*(revision.paths for revision in self.revisions))

    @cached_property
    def _children(self) -> dict[str, list[str]]:
        children = defaultdict(list)
        for path in sorted(self.paths - {""}):
            children[path.rpartition("/")[0]].append(path)
        return children

    @property
    def sides(self) -> Sides[RevisionTree]:
        """The revisions by name. A single checkout has no head."""
        head = self.revisions[HEAD] if len(self.revisions) > HEAD else None
        return Sides(self.revisions[BASE], head)

    def list_children(self, directory: str) -> Sequence[str]:
        """Return the files and directories directly in a directory, sorted."""
        return self._children.get(directory, ())

    def list_files(self, path: str) -> Iterator[str]:
        """Yield the file `path`, or the files in the directory `path` and its subdirectories."""
        if path in self.files:
            yield path
        for child in self.list_children(path):
            yield from self.list_files(child)

    def list_revisions(self, path: str) -> frozenset[RevisionIndex]:
        """Return the positions of the revisions that have this file or directory."""
        return frozenset(i for i, revision in enumerate(self.revisions) if path in revision.paths)

    def read(self, path: str) -> str:
        """Return each distinct version of a file, cut at 1 MB and joined as YAML documents."""
        versions = dict.fromkeys(revision.read(path) for revision in self.revisions)
        return "\n---\n".join(decode_for_search(content) for content in versions if content)

    def has_changed(self, path: str) -> bool:
        """Return whether the file, or a file in the directory, differs between the revisions.

        Only the first `_MAX_BYTES` of each file are compared.
        """
        for file in self.list_files(path):
            versions = {revision.read(file) for revision in self.revisions}
            if len(versions) > 1:
                return True
        return False

    def expand(self, patterns: Iterable[str]) -> set[str]:
        """Return the paths that match glob patterns from Foretell's own settings."""
        return {path for pattern in patterns for path in expand_pattern(pattern, self.paths)}

    def find(self, pattern: str) -> list[str]:
        """Return the paths that match a path or glob pattern from another tool's config.

        `*` matches within one name. A pattern is cut off at `**`, so `apps/**/*.yaml` gives `apps`.
        """
        pattern = join(pattern.partition("**")[0])
        if "*" not in pattern:
            return [pattern] if pattern in self.paths else []

        paths = [""]
        for name in pattern.split("/"):
            children = (child for path in paths for child in self.list_children(path))
            paths = [child for child in children if fnmatchcase(posixpath.basename(child), name)]
        return paths


@lru_cache(maxsize=2)
def open_checkout(root: Path) -> RevisionTree:
    """Return the files of a checkout. The result is cached, so it must not change."""
    return RevisionTree(root)


@lru_cache(maxsize=1)
def open_checkouts(base: Path, head: Path) -> RepositoryFiles:
    """Like `open_checkout`, for the two checkouts of a change."""
    return RepositoryFiles([open_checkout(base), open_checkout(head)])


def is_within(path: str, directories: Container[str]) -> bool:
    """Return whether a path is one of `directories`, or below one other than the root ("")."""
    return path in directories or any(
        parent in directories for parent in list_parents(path) if parent
    )
