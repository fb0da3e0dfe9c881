"""Distinguish Kustomize overlays from bases in a repository that doesn't state how it's deployed.

A kustomization that nothing includes is usually deployed, and one that another includes is usually
a base. The exception is an environment that is derived from another one:

    deploy/
    ├── base/
    ├── north/          includes ../base          deployed, like its sibling production
    ├── production/     includes ../base          deployed, although staging includes it
    └── staging/        includes ../production    deployed

These are guesses, so they only choose which directories to plan. They never prove "No changes".
"""

import posixpath
import re

from foretell.discovery.names import is_shared, read_names
from foretell.discovery.path_targets import has_base
from foretell.discovery.scan.graph import SourceGraph
from foretell.text.paths import list_parents


def is_included_overlay(graph: SourceGraph, path: str) -> bool:
    """Return whether a kustomization looks like an environment that a sibling builds on."""
    layout = graph.layout
    if path not in layout.kustomizations or _is_among_bases(path):
        return False
    if is_base_of_other_environment(graph, path):
        return True

    # A sibling includes it. That is an overlay if it's named like an environment (`envs/prod/web`),
    # or has a base itself (`deploy/north`). But `deploy/common` is only an intermediate layer.
    for reader in graph.list_readers(path):
        name = _find_distinguishing_name(path, reader)
        if name is None or is_shared(name):
            continue
        if name == read_names(path).environment or has_base(layout, path):
            return True
    return False


def is_base_of_other_environment(graph: SourceGraph, path: str) -> bool:
    """Return whether a kustomization such as `envs/prod` is included from `envs/staging`."""
    parent, _, name = path.rpartition("/")
    if path not in graph.layout.kustomizations or _is_among_bases(path):
        return False
    if read_names(path).environment != name:
        return False

    # If `clusters/prod` or `envs/prod-eu` includes it, it's a base within its own environment.
    readers = graph.list_readers(path)
    relative_paths = [posixpath.relpath(reader, parent or ".") for reader in readers if reader]
    earlier_stage = re.compile(f"(?:pre|non)[-_.]?{re.escape(name)}")  # `non-prod` isn't `prod`
    for other in relative_paths:
        is_outside_parent = other.startswith("..")
        has_same_name = name in earlier_stage.sub("", other)
        if is_outside_parent or has_same_name:
            return False
    return any(
        read_names(other).environment or earlier_stage.search(other) for other in relative_paths
    )


def is_disabled_part(graph: SourceGraph, path: str, overlays: set[str]) -> bool:
    """Return whether a kustomization lies inside one of `overlays`, which doesn't include it.

    That is true of `prod/debug` in `prod`, but `web/prod` in `web` names its own environment.
    """
    environment = read_names(path).environment
    return not has_base(graph.layout, path) and any(
        parent and parent in overlays and environment in ("", read_names(parent).environment)
        for parent in list_parents(path)
    )


def _is_among_bases(path: str) -> bool:
    """Return whether a path is like `base/test`, whose name only resembles an environment's."""
    return is_shared(posixpath.basename(posixpath.dirname(path)))


def _find_distinguishing_name(path: str, sibling: str) -> str | None:
    """Return the only segment in which two paths differ, such as `prod` in `envs/prod/web`."""
    names = path.split("/")
    sibling_names = sibling.split("/")
    if len(names) != len(sibling_names):
        return None

    differences = [name for name, other in zip(names, sibling_names, strict=True) if name != other]
    return differences[0] if len(differences) == 1 else None
