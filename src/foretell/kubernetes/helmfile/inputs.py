"""Estimate the files that a helmfile may read, without running it."""

import os
import posixpath
import re
from collections.abc import Iterator, Sequence, Set

from foretell.kubernetes.helmfile.root_paths import (
    WHOLE_REPOSITORY,
    list_included_files,
    list_named_paths,
)
from foretell.kubernetes.inputs import read_input
from foretell.system.reads import Reads, list_paths_to_parents
from foretell.text.paths import find_reachable

_HAS_OWN_PATHS = re.compile(rb"releases|helmfiles|readFile|readDir|isFile|isDir|include|ref\+")
"""Matches in a file whose paths may start at its own directory, such as a nested helmfile."""
_RELEASE_FIELD = r"\{\{-? *+\.Release\.(?:Name|Namespace) *+-?\}\}"
_PATH_BY_RELEASE = re.compile(
    rf"(?<![\w./-])(?:\.\./)(?>[\w./-]|{_RELEASE_FIELD}){{1,300}}+(?![{{$*%])"
    r'|(?<=printf ")\.\./(?>[\w./-]|%[sv]){1,300}+(?="(?> ++\.Release\.Name(?>space)?+)++ *+\))'
)
"""Matches a path in which nothing varies but a release's name and namespace."""
_VARIABLE = re.compile(rf"{_RELEASE_FIELD}|%[sv]")
_STATE_SUFFIXES = (".yaml", ".yml", ".gotmpl")
_CODE_SUFFIXES = (*_STATE_SUFFIXES, ".tpl")
_RELEASES = re.compile(rb"(?m)^releases:")
_INCLUDES_ANY_FILE = re.compile(rb"(?m)helmfiles:|^bases:(?>[^\n{*]|\n(?![a-zA-Z]))*+[{*]")
"""Matches where a helmfile may include another one whose name it doesn't spell out."""
_NAME = re.compile(r"[\w.-]++")


def add_possible_inputs(reads: Reads, path: str) -> None:
    """Record the helmfile's directory, and all that its files name as `../…`, recursively.

    A path in a base or a values file starts at the helmfile that uses it. So each one is tried
    from every directory that may have a helmfile.

    A helmfile that bootstraps a cluster often takes each release's values from a path such as
    `../apps/NAMESPACE/NAME/…`. That counts only for the names that the helmfile has.
    """
    start = reads.add(path) or ""
    own_directory = start if os.path.isdir(reads.root / start) else posixpath.dirname(start)
    _add_reachable_files(reads, start, own_directory, named_paths=None)


def add_named_inputs(reads: Reads, path: str) -> None:
    """Like `add_possible_inputs`, but record only the named paths of the root directory."""
    start = reads.add(path) or ""
    if "/" in start or not os.path.isfile(reads.root / start):
        add_possible_inputs(reads, path)
        return

    named_paths = _NamedPaths(reads, start)
    _add_reachable_files(reads, start, "", named_paths)


class _NamedPaths:
    """Collects the paths that the files of a root helmfile name. See `root_paths.py`."""

    def __init__(self, reads: Reads, helmfile: str) -> None:
        self._reads = reads
        self._top_names = os.listdir(reads.root)

        # helmfile loads its lock file and its template helpers without being told to.
        implicit = (name for name in self._top_names if name.endswith((".lock", ".tpl")))
        self.patterns = {helmfile, *implicit}

    def add_file(self, file: str, *, is_state: bool) -> None:
        """Add the paths in a file that the helmfile reads. `is_state` is false for plain data."""
        if "/" not in file and file.endswith(_CODE_SUFFIXES):
            self._add_root_file(file)
        elif is_state:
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
        first_name = posixpath.normpath(pattern).partition("/")[0]
        return any(name.startswith(first_name.rstrip("{$*%?[")) for name in self._top_names)


def _add_reachable_files(
    reads: Reads, start: str, own_directory: str, named_paths: _NamedPaths | None
) -> None:
    directories = {own_directory}
    references, words, visited = {""}, {"default"}, set[str]()
    other_helmfiles = _list_other_helmfiles(reads, start, own_directory)
    while True:
        patterns = {
            posixpath.join(directory, name) for directory in directories for name in references
        }
        if named_paths:
            patterns = (patterns - {""}) | named_paths.patterns
        files = {file for pattern in patterns for file in _add_files(reads, pattern, words)}
        if files <= visited:
            return
        for file in files - visited:
            content, directory = read_input(reads.root, file), posixpath.dirname(file)
            is_state = file.endswith(_STATE_SUFFIXES) and "/templates/" not in file
            if is_state and _HAS_OWN_PATHS.search(content):
                directories.add(directory)
            if named_paths:
                named_paths.add_file(file, is_state=is_state)
            names_releases = b"releases:" in content or file.startswith(own_directory)
            if is_state and names_releases and file not in other_helmfiles:
                words.update(_NAME.findall(content.decode(errors="replace")))
            for name in (
                _list_references(content.decode(errors="replace")) if b".." in content else ()
            ):
                references.update((name, posixpath.join("/", directory, name)))
        visited |= files


def _list_other_helmfiles(reads: Reads, start: str, directory: str) -> set[str]:
    """Return the helmfiles beside `start` that nothing in their directory can include."""
    if start == directory or b"{{" in read_input(reads.root, start):  # a template can read any file
        return set()
    texts = {
        path: read_input(reads.root, path)
        for path in reads.list_files(directory)
        if path.endswith(_STATE_SUFFIXES)
    }
    if any(_INCLUDES_ANY_FILE.search(text) for text in texts.values()):
        return set()
    others = set()
    for path, text in texts.items():
        name = os.fsencode(posixpath.basename(path))
        if _RELEASES.search(text) and not any(name in other for other in texts.values()):
            others.add(path)
    return others - {start}


def _list_references(text: str) -> Iterator[str]:
    """Yield the paths to other directories. Those that vary by release keep their variables."""
    by_release = [path for path in _PATH_BY_RELEASE.findall(text) if _VARIABLE.search(path)]
    yield from by_release
    for path in by_release:
        text = text.replace(path, "")
    yield from list_paths_to_parents(text.encode())


def _add_files(reads: Reads, pattern: str, words: Set[str]) -> Iterator[str]:
    """Record and yield the files that a path may stand for. A leading `/` means the root."""
    pattern = pattern.removeprefix("/")
    start, *others = _VARIABLE.split(pattern)
    if not others:
        yield from reads.add_files(pattern)
        return
    directory = reads.add(posixpath.dirname(start))
    steps = [_VARIABLE.split(step) for step in pattern.split("/")[start.count("/") :]]
    for file in reads.list_files(directory) if directory is not None else ():
        names = file.removeprefix(directory or "").lstrip("/").split("/")
        if all(_may_match(step, name, words) for step, name in zip(steps, names, strict=False)):
            yield from reads.add_files(file)


def _may_match(parts: Sequence[str], name: str, words: Set[str]) -> bool:
    """Return whether a step of a path can be this name, if its variables are among the words.

    `parts` are the texts around its variables.
    """
    if len(parts) == 2 and name.startswith(parts[0]) and name.endswith(parts[1]):
        return name.removeprefix(parts[0]).removesuffix(parts[1]) in words
    return len(parts) > 2 or (len(parts) == 1 and parts[0] in (name, "", ".", ".."))
