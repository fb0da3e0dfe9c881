"""Match the NAME of `foretell plan NAME` and `foretell render NAME`.

A target's *path* is its deployment, environment and resource, followed by its application if it's
one. NAME is any consecutive parts of a path:

    fleet/prod/eu-1         matches `fleet`, `prod` and `prod/eu-1`
    fleet/prod/eu-1/web     also matches `web` and `eu-1/web`

Only a render lists a cluster's applications. So NAME is taken for an application only if it matches
no cluster or stack.

If NAME matches no application either, it may be a target's *directory*: the path of its stack,
overlay or chart in the repository, such as `live/db`.
"""

import difflib
import os
import posixpath
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

from foretell.errors import InvalidRequest
from foretell.inventory.template import render_in_process
from foretell.model.inputs.context import Side
from foretell.text.nested import get_field
from foretell.text.wording import join_names

TargetPath = tuple[str, ...]

_MAX_LISTED_NAMES = 20


def get_path(side: Side) -> TargetPath:
    """Return the path of a cluster or stack in one revision."""
    return side.deployment["slug"], side.environment["name"], side.resource["name"]


def get_directory(side: Side) -> str | None:
    """Return the directory or file that a target renders, or None if its config names none.

    The config must be trusted, because its template is evaluated in this process.
    """
    config = side.agent_config
    if get_field(config, "helm", "chart"):  # a downloaded chart
        return None
    template = config.get("path") or get_field(config, "repository", "path") or config.get("chart")
    try:
        path = render_in_process(template, side.build_template_variables())
    except InvalidRequest:  # the target's plan reports the error
        return None
    return posixpath.normpath(path) if isinstance(path, str) and "://" not in path else None


def list_directories(name: str, root: Path, start: Path) -> tuple[str, ...]:
    """Return the repository paths that a name may mean: from `start`, or else from the top.

    >>> list_directories("./db/", Path("/shop"), Path("/shop/live"))
    ('live/db', 'db')
    """
    return tuple(os.path.relpath(directory / name, root) for directory in (start, root) if name)


def choose_directory(candidates: Sequence[str], directories: Collection[str | None]) -> str | None:
    """Return the first result of `list_directories` that is the directory of a target."""
    return next((path for path in candidates if path in directories), None)


def may_name_application(name: str, clusters: Sequence[TargetPath]) -> bool:
    """Return whether a name has the form `web`, `argocd/web` or `prod/eu-1/web`."""
    parts = name.split("/")
    if not {"", ".", ".."}.isdisjoint(parts):
        return False
    cluster_names = ("/".join(parts[:-length]) for length in (1, 2))
    return any(matches(path, prefix) for prefix in cluster_names for path in clusters)


def matches(path: TargetPath, name: str) -> bool:
    """Return whether `name` is empty, or consists of consecutive parts of `path`.

    >>> matches(("shop", "prod", "eu-1"), "prod/eu-1"), matches(("shop", "prod", "eu-1"), "eu")
    (True, False)
    """
    if name == ".":  # the current directory, although a resource can be named `./web`
        return False
    return not name or f"/{name}/" in f"/{'/'.join(path)}/"


def get_last_part(name: str) -> str:
    """Return `web` for `eu-1/web`."""
    return name.rpartition("/")[2]


def select_possible_parents(clusters: Sequence[TargetPath], name: str) -> set[TargetPath]:
    """Return the clusters in which to look for the application `name`.

    >>> select_possible_parents([("shop", "prod", "eu"), ("shop", "prod", "us")], "eu/web")
    {('shop', 'prod', 'eu')}
    """
    named = {path for path in clusters if matches((*path, get_last_part(name)), name)}
    return named or set(clusters)  # in `argocd/web`, the first part is a namespace


def make_unknown_name_error(
    kind: str, name: str, paths: Iterable[TargetPath], directories: Iterable[str | None]
) -> InvalidRequest:
    """Return the error for a name that matches no target, with the closest ones that do."""
    full_names = sorted({"/".join(path) for path in paths})
    length = name.count("/") + 1
    known_directories = sorted(set(filter(None, directories)))
    candidates = set(known_directories)
    for full_name in full_names:
        parts = full_name.split("/")
        candidates.update("/".join(parts[start : start + length]) for start in range(len(parts)))

    if closest := difflib.get_close_matches(posixpath.normpath(name), candidates):
        return InvalidRequest(f"found no {kind} {name!r}. The closest names: {', '.join(closest)}")
    known = join_names(full_names, _MAX_LISTED_NAMES) or "none"
    if known_directories:
        known += f". Their paths: {join_names(known_directories, _MAX_LISTED_NAMES)}"
    return InvalidRequest(f"found no {kind} {name!r} (the repository has: {known})")
