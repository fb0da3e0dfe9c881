"""Record which paths of a checkout are read, and find those that differ in another checkout.

Paths are relative to the top of the checkout, which is "". See
docs/adr/0023-render-only-what-a-commit-can-affect.md.
"""

import filecmp
import os
import posixpath
import re
import sys
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Self

from foretell.system.tree import list_entries

_MAX_LINKS = 40
"""Linux follows this many links in one path."""
_MAX_SEARCHED_BYTES = 1024**2
_VARIABLE_START = re.compile(r"[{$*?%\[]")
_PATH_TO_PARENT = re.compile(rb"\.(?<![\w.-]\.)\.(?:/[\w.@+\x80-\xff-]+)*(?![\w.-])[{$*%]?")
"""Matches a path such as `../base`, and the start of a variable in its last name."""


class FrozenCheckout:
    """A checkout that doesn't change, so that its links, directories and files are read only once.

    `root` is a path without symbolic links.
    """

    def __init__(self, root: Path) -> None:
        self.root = root
        self.resolve = cache(self._resolve)
        self.list_entries = cache(lambda directory: tuple(list_entries(root, directory)))
        self.find_paths_to_parents = cache(self._find_paths_to_parents)
        self.known_steps: dict[Hashable, Reads] = {}
        self._read_link = cache(partial(_read_link, root))

    def __reduce__(self) -> tuple[type["FrozenCheckout"], tuple[Path]]:
        """Send only the root to a sandbox."""
        return FrozenCheckout, (self.root,)

    def _resolve(self, path: str) -> tuple[str | None, tuple[str, ...]]:
        """Return the path without links or None if it leads out, and each entry on the way."""
        current, links_left, entries = "", _MAX_LINKS, list[str]()
        pending = path.split("/")[::-1]
        while pending:
            name = pending.pop()
            if name == "..":
                if not current:
                    return None, tuple(entries)
                current = posixpath.dirname(current)
            elif name not in ("", "."):
                entries.append(entry := sys.intern(f"{current}/{name}" if current else name))
                target = self._read_link(entry)
                if target is None:
                    current = entry
                elif (links_left := links_left - 1) < 0 or target.startswith("/"):
                    return None, tuple(entries)
                else:
                    pending += target.split("/")[::-1]
        return current, tuple(entries)

    def _find_paths_to_parents(self, path: str) -> list[str] | None:
        """Return the paths such as `../base` in a file, or None for a directory."""
        file = f"{self.root}/{path}"
        if path.endswith(".md") or not os.path.isfile(file):
            return None if os.path.isdir(file) else []
        with open(file, "rb") as stream:
            content = stream.read(_MAX_SEARCHED_BYTES)
        return list_paths_to_parents(content)


def list_paths_to_parents(content: bytes) -> list[str]:
    """Return the paths such as `../base` in a text."""
    return list(map(os.fsdecode, set(_PATH_TO_PARENT.findall(content))))


def _read_link(root: Path, path: str) -> str | None:
    try:
        return os.readlink(f"{root}/{path}")
    except (OSError, ValueError):
        return None


class Reads:
    """The paths that one step has read in a checkout.

    `paths` has each file, directory and link that the step used, and those that it needed but
    didn't find. `searched` has the directories in which it also looked for other entries.
    """

    def __init__(self, checkout: Path | FrozenCheckout) -> None:
        """Pass a path without symbolic links, or a snapshot that several steps share."""
        self._snapshot = FrozenCheckout(checkout) if isinstance(checkout, Path) else checkout
        self.root = self._snapshot.root
        self.paths: set[str] = set()
        self.searched: set[str] = set()
        self.excluded: set[str] = set()
        """The files and directories that the deployer finds, and leaves out on purpose."""

    def add(self, path: str) -> str | None:
        """Record a path, and each directory and link that leads to it.

        Return the path without links, or None if it leads out of the checkout.
        """
        real_path, entries = self._snapshot.resolve(path)
        self.paths.update(entries)
        return real_path

    def add_once(self, key: Hashable, step: Callable[["Reads"], bool]) -> None:
        """Record what a step reads. If it returns True, it never runs again for this key."""
        known = self._snapshot.known_steps
        own = known.get(key) or Reads(self._snapshot)
        try:
            if key not in known and step(own):
                known[key] = own
        finally:
            self.paths |= own.paths
            self.searched |= own.searched
            self.excluded |= own.excluded

    def list_files(self, directory: str) -> Sequence[str]:
        """Record that a directory is searched, and return the files and links below it."""
        self.searched.add(directory)
        return self._snapshot.list_entries(directory)

    def add_files(self, pattern: str) -> list[str]:
        """Record and return the files at or below a path, or those that links there lead to.

        A variable or a wildcard in `pattern` matches the rest of any path.
        """
        pending, files, seen = self._expand(pattern), [], set[str]()
        while pending:
            path = self.add(pending.pop())
            if path is None or path in seen:
                continue
            seen.add(path)
            if (self.root / path).is_dir():
                pending += self.list_files(path)
            else:
                files.append(path)
        return files

    def add_possible_inputs(self, pattern: str) -> None:
        """Record the files that an unknown tool may read if it starts at `pattern`.

        These are the files below that path, and the paths that they link to or name as `../…`,
        recursively. A variable or a wildcard in `pattern` matches the rest of any path.
        """
        pending, seen = self._expand(pattern), set[str]()
        while pending:
            path = self.add(pending.pop())
            if path is None or path in seen:
                continue
            seen.add(path)
            if (names := self._snapshot.find_paths_to_parents(path)) is None:
                pending += self.list_files(path)
            for name in names or ():
                pending += self._expand(posixpath.join(posixpath.dirname(path), name))

    def _expand(self, pattern: str) -> list[str]:
        prefix, *variable = _VARIABLE_START.split(pattern, maxsplit=1)
        parent, _, name = prefix.rpartition("/")
        if not variable or (directory := self.add(parent)) is None:
            return [pattern]
        start = posixpath.join(directory, name)
        return [file for file in self.list_files(directory) if file.startswith(start)]


@dataclass(frozen=True, slots=True)
class Changes:
    """The differences between the checkouts `base` and `head`.

    `files` are the added, removed and modified files, links and submodules. `directories` has all
    directories above them. `paths` has `files`, and the directories that only one checkout has.
    """

    base: Path
    head: Path
    files: frozenset[str]
    directories: frozenset[str]
    paths: frozenset[str]

    @classmethod
    def from_files(cls, base: Path, head: Path, files: Iterable[str]) -> Self:
        """Return the changes, given the files that differ."""
        files, directories = frozenset(files), set[str]()
        for path in files:
            while path and (path := posixpath.dirname(path)) not in directories:
                directories.add(path)
        added_or_removed = (
            directory
            for directory in directories
            if os.path.isdir(base / directory) != os.path.isdir(head / directory)
        )
        return cls(base, head, files, frozenset(directories), files.union(added_or_removed))


def compare_directories(base: Path, head: Path) -> set[str]:
    """Return the files and links that differ, and the empty directories that only one side has."""
    before, after = (set(list_entries(root, "")) for root in (base, head))
    modified = {path for path in before & after if not _is_same_entry(base / path, head / path)}
    return (before ^ after) | modified


def _is_same_entry(first: Path, second: Path) -> bool:
    if first.is_symlink() and second.is_symlink():
        return os.readlink(first) == os.readlink(second)
    if first.is_symlink() or second.is_symlink():
        return False
    return (first.is_dir() and second.is_dir()) or filecmp.cmp(first, second, shallow=False)
