"""Paths in a repository, relative to its top folder, which is the empty string."""

import posixpath
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase


def list_parents(path: str) -> Iterator[str]:
    """Yield the folders that contain a path, the nearest first. The last one is ""."""
    while path:
        path = path.rpartition("/")[0]
        yield path


def join(*parts: str) -> str:
    """Join and normalize a path."""
    path = posixpath.normpath(posixpath.join(*parts))
    return "" if path == "." else path


def matches_any(path: str, patterns: Sequence[str]) -> bool:
    """Return whether one of a user's globs matches the path, or a folder that contains it."""
    return any(
        fnmatchcase(candidate, join(pattern))
        for pattern in patterns
        for candidate in (path, *list_parents(path))
    )
