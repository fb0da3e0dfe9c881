"""Paths in a repository, relative to its top directory, which is the empty string."""

import posixpath
from collections.abc import Callable, Iterable, Iterator


def list_parents(path: str) -> Iterator[str]:
    """Yield the directories that contain a path, the nearest first. The last one is ""."""
    while path:
        path = path.rpartition("/")[0]
        yield path


def join(*parts: str) -> str:
    """Join and normalize a path."""
    path = posixpath.normpath(posixpath.join(*parts))
    return "" if path == "." else path


def is_yaml_name(path: str) -> bool:
    """Return whether a file is named like YAML, in any case: `helm -f` reads `live.YAML` too.

    Don't use it for the manifests of a directory. kubectl, Flux and Argo CD need lower case there.
    """
    return path.lower().endswith((".yaml", ".yml"))


def is_yaml_or_json_name(path: str) -> bool:
    """Like `is_yaml_name`, but JSON counts too."""
    return is_yaml_name(path) or path.lower().endswith(".json")


def find_reachable(start: str, list_next: Callable[[str], Iterable[str]]) -> set[str]:
    """Return `start`, and all paths that `list_next` leads to from there."""
    visited = {start}
    pending = [start]
    while pending:
        for path in list_next(pending.pop()):
            if path not in visited:
                visited.add(path)
                pending.append(path)
    return visited
