"""Record which paths of a checkout are read, and find those that differ in another checkout.

Rendering every chart and overlay for each commit is slow. So Foretell records the paths that a
render depends on (`Reads`), and skips the render if none of them is among the `Changes`. A path
that is missing from `Reads` can therefore cause a false "No changes".

The way to a file counts too. If `apps/web` is a symlink to `../common`, then reading
`apps/web/values.yaml` records `apps`, `apps/web`, `common` and `common/values.yaml`.

Paths are relative to the top of the checkout, which is "".
"""

import filecmp
import os
import posixpath
import re
import sys
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import cache, partial
from itertools import takewhile
from pathlib import Path, PurePosixPath
from typing import Self

from foretell.frozen import Frozen
from foretell.system.tree import list_entries
from foretell.text.decoding import decode_for_search
from foretell.text.paths import collect_parents

_MAX_LINKS = 40
"""Linux follows this many links in one path."""
_MAX_SEARCHED_BYTES = 1024**2
_VARIABLE_START = re.compile(r"[{$*?%\[]")
"""The first character of a variable or a wildcard, as in `${ENV}`, `{{ env }}` or `*.yaml`."""
_PLAIN_NAME = re.compile(r"\w[\w.-]*+")
_PATH_TO_PARENT = re.compile(
    rb"""
    \. (?<![\w.-]\.) \.           # `..`, unless it continues a word, as in `1..5`
    (?: / [\w.@+\x80-\xff-]+ )*   # the names after it
    (?![\w.-])                    # nothing else may continue it, as in `...`
    [{$*%]?                       # the start of a variable in the last name
    """,
    re.VERBOSE,
)
"""A path such as `../base`. See `list_paths_to_parents` for examples."""
_PARENT_IN_COMMAND = re.compile(
    rb"""
    (?: (?<=\w) [ \t]++ | (?<=\))/ )  # after a word, as in `cd ..`, or in `$(dirname $0)/..`
    \.\. (?>/\.\.)*+ /?+ (?![\w.{$*%-])  # a parent directory, and no name in it
    """,
    re.VERBOSE,
)
_DATA_SUFFIXES = (".yaml", ".yml", ".json", ".gotmpl")


class FrozenCheckout:
    """A checkout that doesn't change, so that its links, directories and files are read only once.

    `root` is a path without symbolic links.
    """

    def __init__(self, root: Path) -> None:
        self.root = root
        self.list_entries = cache(lambda directory: tuple(list_entries(root, directory)))
        self.is_directory = cache(lambda path: os.path.isdir(f"{root}/{path}"))
        self.find_paths_to_parents = cache(self._find_paths_to_parents)
        self._read_link = cache(partial(_read_link, root))
        self.resolve = cache(partial(_follow_links, self._read_link))
        self.reads_by_step: dict[Hashable, Reads] = {}  # the cache of `Reads.add_once`

    def __reduce__(self) -> tuple[type[FrozenCheckout], tuple[Path]]:
        """Send only the root to a sandbox."""
        return FrozenCheckout, (self.root,)

    def is_plain_file(self, path: str) -> bool:
        return self._read_link(path) is None and not self.is_directory(path)

    def _find_paths_to_parents(self, path: str) -> list[str] | None:
        """Return the paths such as `../base` in a file, or None for a directory."""
        file = f"{self.root}/{path}"
        if path.endswith(".md") or not os.path.isfile(file):
            return None if os.path.isdir(file) else []
        with open(file, "rb") as stream:
            content = decode_for_search(stream.read(_MAX_SEARCHED_BYTES)).encode()
        is_data = path.endswith(_DATA_SUFFIXES)
        return list_paths_to_parents(omit_parents_in_commands(content) if is_data else content)


def omit_parents_in_commands(content: bytes) -> bytes:
    """Remove the `..` of scripts that a render doesn't run, such as one for a container.

    >>> omit_parents_in_commands(b"{run: cd .. && cat ../a, chart: ..}")
    b'{run: cd && cat ../a, chart: ..}'
    """
    return _PARENT_IN_COMMAND.sub(b"", content)


def list_paths_to_parents(content: bytes) -> list[str]:
    """Return the paths such as `../base` in a text, in any order.

    >>> sorted(list_paths_to_parents(b"bases: [../../base, ../env-${NAME}.yaml]"))
    ['../../base', '../env-$']
    >>> list_paths_to_parents(b"wait... 1..5 ./local")
    []
    """
    return list(map(os.fsdecode, set(_PATH_TO_PARENT.findall(content))))


def resolve_path(root: Path, path: str) -> str | None:
    """Like `Reads.add`, but for a single path, so that it builds no caches."""
    return _follow_links(partial(_read_link, root), path)[0]


def _follow_links(
    read_link: Callable[[str], str | None], path: str
) -> tuple[str | None, tuple[str, ...]]:
    """Follow a path one name at a time, as the operating system does.

    Returns:
        The path without links, and each directory, link and file on the way. The path is None
        if it leads out of the checkout, or through too many links.
    """
    current = ""
    visited: list[str] = []
    link_count = 0
    pending = path.split("/")[::-1]  # a stack with the next name on top
    while pending:
        name = pending.pop()
        if name in ("", "."):
            continue
        if name == "..":
            if not current:
                return None, tuple(visited)
            current = posixpath.dirname(current)
            continue

        entry = sys.intern(f"{current}/{name}" if current else name)
        visited.append(entry)
        target = read_link(entry)
        if target is None:
            current = entry
            continue

        link_count += 1
        if link_count > _MAX_LINKS or target.startswith("/"):
            return None, tuple(visited)
        pending += target.split("/")[::-1]
    return current, tuple(visited)


def _read_link(root: Path, path: str) -> str | None:
    try:
        return os.readlink(f"{root}/{path}")
    except OSError, ValueError:
        return None


class Reads:
    """The paths that one step, such as a render, has read in a checkout.

    Attributes:
        paths: Each file, directory and link that the step used, or needed but didn't find.
        searched: The directories that it listed, so that a new file there affects it too.
        excluded: The files and directories that Flux or Argo CD finds, but leaves out on purpose.
    """

    def __init__(self, checkout: Path | FrozenCheckout) -> None:
        """Pass a path without symbolic links, or a `FrozenCheckout` that several steps share."""
        self._checkout = FrozenCheckout(checkout) if isinstance(checkout, Path) else checkout
        self.root = self._checkout.root
        self.paths: set[str] = set()
        self.searched: set[str] = set()
        self.excluded: set[str] = set()

    def add(self, path: str) -> str | None:
        """Record a path, and each directory and link that leads to it.

        Return the path without links, or None if it leads out of the checkout.
        """
        real_path, entries = self._checkout.resolve(path)
        self.paths.update(entries)
        return real_path

    def add_once(self, key: Hashable, step: Callable[[Reads], bool]) -> None:
        """Record the reads of a shared step, such as a Kustomize base of many overlays.

        Args:
            key: Identifies the step among all `Reads` of the same `FrozenCheckout`.
            step: Records into the `Reads` that it gets, and returns whether those can be reused.
                If so, it doesn't run again for this key. If it raises, its reads still count.
        """
        reads_by_step = self._checkout.reads_by_step
        if key in reads_by_step:
            self._include(reads_by_step[key])
            return

        step_reads = Reads(self._checkout)
        try:
            is_reusable = step(step_reads)
        finally:
            self._include(step_reads)
        if is_reusable:
            reads_by_step[key] = step_reads

    def _include(self, other: Reads) -> None:
        self.paths |= other.paths
        self.searched |= other.searched
        self.excluded |= other.excluded

    def list_files(self, directory: str) -> Sequence[str]:
        """Record that a directory is searched, and return the files and links below it."""
        self.searched.add(directory)
        return self._checkout.list_entries(directory)

    def add_files(self, pattern: str) -> list[str]:
        """Record and return the files at or below a path, or those that links there lead to.

        A variable or a wildcard in `pattern` matches the rest of any path.
        """
        pending = self._expand(pattern)
        seen: set[str] = set()
        files = []
        while pending:
            path = self.add(pending.pop())
            if path is None or path in seen:
                continue
            seen.add(path)
            if self._checkout.is_directory(path):
                pending += self.list_files(path)
            else:
                files.append(path)
        return files

    def add_possible_inputs(self, pattern: str, follows_root: bool = True) -> None:
        """Record the files that an unknown tool may read if it starts at `pattern`.

        These are the files below that path, and the paths that they link to or name as `../…`,
        recursively. For a variable or a wildcard in `pattern`, see `_expand`.

        Args:
            follows_root: Whether a path that leads to the top, as in `cd ..`, adds all files.
        """
        pending = self._expand(pattern)
        seen: set[str] = set()
        while pending:
            path = self.add(pending.pop())
            if path is None or path in seen:
                continue
            seen.add(path)

            references = self._checkout.find_paths_to_parents(path)
            if references is None:  # a directory
                pending += self.list_files(path)
                continue
            for reference in references:
                target = posixpath.join(posixpath.dirname(path), reference)
                if follows_root or posixpath.normpath(target) != ".":
                    pending += self._expand(target)

    def _expand(self, pattern: str) -> list[str]:
        """Return the files that a pattern may match, or the pattern itself if it's a plain path.

        For `envs/prod-${REGION}.yaml`, these are all files whose path starts with `envs/prod-`.
        For `sites/${SITE}/app`, they're the files in any directory `app` below `sites`.
        """
        fixed_prefix, *variable_part = _VARIABLE_START.split(pattern, maxsplit=1)
        if not variable_part:
            return [pattern]

        parent, _, name_prefix = fixed_prefix.rpartition("/")
        directory = self.add(parent)
        if directory is None:
            return [pattern]

        real_prefix = posixpath.join(directory, name_prefix)
        files = [file for file in self.list_files(directory) if file.startswith(real_prefix)]
        if not pattern.startswith("${", len(fixed_prefix)):
            return files  # an ApplicationSet can deploy any parent of its generator's matches

        last_names = list(takewhile(_PLAIN_NAME.fullmatch, reversed(PurePosixPath(pattern).parts)))
        fixed_end = posixpath.join("/", *reversed(last_names), "")
        is_plain = self._checkout.is_plain_file  # a link or a submodule may lead to a match
        return [file for file in files if fixed_end in f"/{file}/" or not is_plain(file)]


class Changes(Frozen):
    """The differences between the checkouts `base` and `head`.

    Attributes:
        files: The added, removed and modified files, links and submodules.
        directories: All directories above `files`, including "".
        paths: `files`, and the directories that only one checkout has.
    """

    base: Path
    head: Path
    files: frozenset[str]
    directories: frozenset[str]
    paths: frozenset[str]

    @property
    def key_content(self) -> tuple[Path, Path]:
        """The checkouts determine the other fields, which can have thousands of paths."""
        return self.base, self.head

    @classmethod
    def from_files(cls, base: Path, head: Path, files: Iterable[str]) -> Self:
        """Return the changes, given the files that differ."""
        changed_files = frozenset(files)
        directories = frozenset(collect_parents(changed_files))
        added_or_removed = (
            directory
            for directory in directories
            if os.path.isdir(base / directory) != os.path.isdir(head / directory)
        )
        paths = changed_files.union(added_or_removed)
        return cls(base, head, files=changed_files, directories=directories, paths=paths)


def compare_directories(base: Path, head: Path) -> set[str]:
    """Return the files and links that differ, and the empty directories that only one side has."""
    base_paths = set(list_entries(base, ""))
    head_paths = set(list_entries(head, ""))
    common_paths = base_paths & head_paths
    modified = {path for path in common_paths if not _is_same_entry(base / path, head / path)}
    return (base_paths ^ head_paths) | modified


def _is_same_entry(first: Path, second: Path) -> bool:
    if first.is_symlink() and second.is_symlink():
        return os.readlink(first) == os.readlink(second)
    if first.is_symlink() or second.is_symlink():
        return False
    return (first.is_dir() and second.is_dir()) or filecmp.cmp(first, second, shallow=False)
