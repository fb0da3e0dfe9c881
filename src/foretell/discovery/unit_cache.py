"""Evaluate Terragrunt units (the directories that it deploys), with a cache.

Evaluating a unit is slow, and most units are the same in the base and head revisions. So a result
is cached together with the files that it was computed from, and reused while those are unchanged.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache

from foretell.kubernetes.sources.files import BASE, RepositoryFiles, RevisionTree
from foretell.terraform.graph.units import Unit, read_unit


def read_units(
    files: RepositoryFiles, revision: RevisionTree, directories: Iterable[str]
) -> Iterator[Unit]:
    """Yield the unit of each directory that has one in this revision."""
    tree = _CachingTree(files, revision)
    for directory in directories:
        cache = _get_unit_cache(base=files.revisions[BASE])
        cached = cache.get(directory)
        if cached is None or not cached.reads.are_same_in(tree):
            reads = _RecordingTree(tree)
            cached = _CachedUnit(read_unit(reads, directory), reads)
            cache[directory] = cached
        if cached.unit is not None:
            yield cached.unit


@dataclass(frozen=True, slots=True)
class _CachingTree:
    """Reads one revision, with a cache that all units share."""

    files: RepositoryFiles
    revision: RevisionTree
    texts: dict[str, str | None] = field(default_factory=dict)
    listings: dict[str, list[str]] = field(default_factory=dict)

    def read_text(self, path: str) -> str | None:
        if path not in self.texts:
            content = self.revision.read(path)
            self.texts[path] = None if content is None else content.decode("utf-8-sig", "replace")
        return self.texts[path]

    def list_files(self, directory: str) -> Iterable[str]:
        if directory not in self.listings:
            paths = self.files.list_files(directory)
            self.listings[directory] = [
                path for path in paths if path in self.revision.files and path != directory
            ]
        return self.listings[directory]


@dataclass(slots=True)
class _RecordingTree:
    """The file access for `read_unit`. It records all reads, to validate the cached unit later."""

    tree: _CachingTree
    texts: dict[str, str | None] = field(default_factory=dict)
    listings: dict[str, Iterable[str]] = field(default_factory=dict)

    def read_text(self, path: str) -> str | None:
        return self.texts.setdefault(path, self.tree.read_text(path))

    def list_files(self, directory: str) -> Iterable[str]:
        return self.listings.setdefault(directory, self.tree.list_files(directory))

    def are_same_in(self, tree: _CachingTree) -> bool:
        has_same_texts = all(tree.read_text(path) == text for path, text in self.texts.items())
        return has_same_texts and all(
            tree.list_files(directory) == files for directory, files in self.listings.items()
        )


@dataclass(frozen=True, slots=True)
class _CachedUnit:
    unit: Unit | None  # None if the revision has no Terragrunt file in the directory
    reads: _RecordingTree


@lru_cache(maxsize=1)
def _get_unit_cache(base: RevisionTree) -> dict[str, _CachedUnit]:
    """Return a mutable cache by directory. All discovery runs with this base get the same one."""
    return {}
