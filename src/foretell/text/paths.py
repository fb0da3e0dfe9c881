"""Paths in a repository, relative to its top directory, which is the empty string."""

import posixpath
from collections.abc import Callable, Hashable, Iterable, Iterator, KeysView


def list_parents(path: str) -> Iterator[str]:
    """Yield the directories that contain a path, the nearest first. The last one is ""."""
    while path:
        path = path.rpartition("/")[0]
        yield path


def collect_parents(paths: Iterable[str]) -> set[str]:
    """Return all directories that contain one of the paths.

    >>> sorted(collect_parents(["apps/web/a.yaml", "apps/b.yaml"]))
    ['', 'apps', 'apps/web']
    """
    parents: set[str] = set()
    children = paths
    while children := {path.rpartition("/")[0] for path in children if path} - parents:
        parents.update(children)
    return parents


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


def find_reachable[Node: Hashable](
    start: Node | list[Node], list_next: Callable[[Node], Iterable[Node]]
) -> KeysView[Node]:
    """Return one or several start nodes and all that they lead to, in the order of discovery.

    >>> list(find_reachable("app", {"app": ["db"], "db": ["net", "app"], "net": []}.__getitem__))
    ['app', 'db', 'net']
    """
    pending = list(start) if isinstance(start, list) else [start]
    visited = dict.fromkeys(pending)
    while pending:
        for node in list_next(pending.pop()):
            if node not in visited:
                visited[node] = None
                pending.append(node)
    return visited.keys()
