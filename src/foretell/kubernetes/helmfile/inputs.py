"""Estimate the files that a helmfile may read, without running it.

A plan skips the helmfile if none of them changes, so the estimate errs toward too many files. It
has the helmfile's whole directory, and each path that starts with `../` in those files:

    deploy/helmfile.yaml        chart: ../charts/web       adds charts/web/
    charts/web/Chart.yaml       file://../common           adds charts/common/

Each added file can name more paths, so the search repeats until it finds no new file.
"""

import os
import posixpath
import re
from collections.abc import Iterator

from foretell.kubernetes.helmfile.release_paths import add_matching_files, list_references
from foretell.kubernetes.helmfile.root_paths import (
    WHOLE_REPOSITORY,
    list_included_files,
    list_named_paths,
)
from foretell.kubernetes.inputs import read_input
from foretell.system.reads import Reads
from foretell.text.paths import find_reachable

_HAS_OWN_PATHS = re.compile(rb"releases|helmfiles|readFile|readDir|isFile|isDir|include|ref\+")
"""Matches in a file whose paths may start at its own directory, such as a nested helmfile."""
_HELMFILE_SUFFIXES = (".yaml", ".yml", ".gotmpl")
_CODE_SUFFIXES = (*_HELMFILE_SUFFIXES, ".tpl")
_RELEASES = re.compile(rb"(?m)^releases:")
_INCLUDES_ANY_FILE = re.compile(rb"(?m)helmfiles:|^bases:(?>[^\n{*]|\n(?![a-zA-Z]))*+[{*]")
"""Matches `helmfiles:`, or `bases:` with a template or a wildcard, which may include any file."""
_NAME = re.compile(r"[\w.-]++")


def add_possible_inputs(reads: Reads, path: str) -> None:
    """Record the helmfile's directory, and all that its files name as `../…`, recursively."""
    start = reads.add(path) or ""
    _Search(reads, start).run()


def add_named_inputs(reads: Reads, path: str) -> None:
    """Like `add_possible_inputs`, but don't assume that a root helmfile reads all files."""
    start = reads.add(path) or ""
    is_root_file = "/" not in start and os.path.isfile(reads.root / start)
    named_paths = _NamedPaths(reads, start) if is_root_file else None
    _Search(reads, start, named_paths).run()


class _NamedPaths:
    """Collects the paths that the files of a root helmfile name. See `root_paths.py`."""

    def __init__(self, reads: Reads, helmfile: str) -> None:
        self._reads = reads
        self._top_names = os.listdir(reads.root)

        # helmfile loads its lock file and its template helpers implicitly.
        implicit = (name for name in self._top_names if name.endswith((".lock", ".tpl")))
        self.patterns = {helmfile, *implicit}

    def add_file(self, file: str, *, may_be_helmfile: bool) -> None:
        """Add the paths in a file that the helmfile reads."""
        if "/" not in file and file.endswith(_CODE_SUFFIXES):
            self._add_root_file(file)
        elif may_be_helmfile:
            self._add_paths(self._read(file), is_in_root=False)

    def _add_root_file(self, start: str) -> None:
        """Add a file whose paths start at the root, and all files that it includes."""
        for file in find_reachable(start, self._list_included):
            self._add_paths(self._read(file), is_in_root=True)

    def _list_included(self, file: str) -> Iterator[str]:
        for pattern in list_included_files(self._read(file)):
            yield from self._reads.add_files(pattern)

    def _read(self, file: str) -> str:
        return read_input(self._reads.root, file).decode(errors="replace")

    def _add_paths(self, text: str, *, is_in_root: bool) -> None:
        for pattern in set(list_named_paths(text, is_in_root=is_in_root)):
            if pattern == WHOLE_REPOSITORY or self._may_exist(pattern):
                self.patterns.add(pattern)

    def _may_exist(self, pattern: str) -> bool:
        """Return whether the root has an entry that starts like the path, as `app{{` for `apps`."""
        first_name = posixpath.normpath(pattern).partition("/")[0]
        return any(name.startswith(first_name.rstrip("{$*%?[")) for name in self._top_names)


class _Search:
    """Follows the paths in a helmfile's files, and records each file that they lead to.

    A path in a base or a values file is relative to the helmfile that uses it. So each reference is
    tried from every directory that may have a helmfile.
    """

    def __init__(self, reads: Reads, start: str, named_paths: _NamedPaths | None = None) -> None:
        self._reads = reads
        self._named_paths = named_paths
        self._home = start if os.path.isdir(reads.root / start) else posixpath.dirname(start)
        self._other_helmfiles = _list_other_helmfiles(reads, start, self._home)

        self._directories = {self._home}
        self._references = {""}  # each directory itself
        self._release_words = {"default"}  # the possible names and namespaces of releases

    def run(self) -> None:
        scanned = set[str]()
        while new_files := self._record_files() - scanned:
            for file in new_files:
                self._scan(file)
            scanned |= new_files

    def _record_files(self) -> set[str]:
        patterns = {
            posixpath.join(directory, reference)
            for directory in self._directories
            for reference in self._references
        }
        if self._named_paths:  # they take the place of the whole root directory
            patterns = (patterns - {""}) | self._named_paths.patterns

        files = set[str]()
        for pattern in patterns:
            files.update(add_matching_files(self._reads, pattern, self._release_words))
        return files

    def _scan(self, file: str) -> None:
        content = read_input(self._reads.root, file)
        directory = posixpath.dirname(file)
        may_be_helmfile = file.endswith(_HELMFILE_SUFFIXES) and "/templates/" not in file
        if may_be_helmfile and _HAS_OWN_PATHS.search(content):
            self._directories.add(directory)
        if self._named_paths:
            self._named_paths.add_file(file, may_be_helmfile=may_be_helmfile)

        # The releases of an unrelated helmfile in the same directory must not widen the search.
        names_releases = b"releases:" in content or file.startswith(self._home)
        if may_be_helmfile and names_releases and file not in self._other_helmfiles:
            self._release_words.update(_NAME.findall(content.decode(errors="replace")))

        if b".." in content:
            for reference in list_references(content.decode(errors="replace")):
                relative_to_file = posixpath.join("/", directory, reference)
                self._references.update((reference, relative_to_file))


def _list_other_helmfiles(reads: Reads, start: str, directory: str) -> set[str]:
    """Return the helmfiles beside `start` that nothing in their directory can include."""
    if start == directory or b"{{" in read_input(reads.root, start):  # a template can read any file
        return set()

    texts = {
        path: read_input(reads.root, path)
        for path in reads.list_files(directory)
        if path.endswith(_HELMFILE_SUFFIXES)
    }
    if any(_INCLUDES_ANY_FILE.search(text) for text in texts.values()):
        return set()

    others = set()
    for path, text in texts.items():
        name = os.fsencode(posixpath.basename(path))
        if _RELEASES.search(text) and not any(name in other for other in texts.values()):
            others.add(path)
    return others - {start}
