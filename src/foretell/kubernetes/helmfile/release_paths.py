"""Match the paths in a helmfile that vary by release.

A helmfile that bootstraps a cluster often takes each release's values from a path such as
`../apps/{{ .Release.Namespace }}/{{ .Release.Name }}/values.yaml`. Treating the variables as
wildcards would run helmfile for every edit under `apps/`. So they match only the words that occur
in the helmfile, which include the names and namespaces of its releases.
"""

import posixpath
import re
from collections.abc import Iterator, Sequence, Set

from foretell.system.reads import Reads, list_paths_to_parents

_RELEASE_FIELD = r"\{\{-? *+\.Release\.(?:Name|Namespace) *+-?\}\}"
_PATH_BY_RELEASE = re.compile(
    rf"(?<![\w./-])(?:\.\./)(?>[\w./-]|{_RELEASE_FIELD}){{1,300}}+(?![{{$*%])"
    r'|(?<=printf ")\.\./(?>[\w./-]|%[sv]){1,300}+(?="(?> ++\.Release\.Name(?>space)?+)++ *+\))'
)
"""Matches a path in which nothing varies but a release's name and namespace.

The second form is `(printf "../apps/%s/values.yaml" .Release.Name)`.
"""
_VARIABLE = re.compile(rf"{_RELEASE_FIELD}|%[sv]")


def list_references(text: str) -> Iterator[str]:
    """Yield the paths to other directories. Those that vary by release keep their variables."""
    by_release = [path for path in _PATH_BY_RELEASE.findall(text) if _VARIABLE.search(path)]
    yield from by_release
    for path in by_release:
        text = text.replace(path, "")
    yield from list_paths_to_parents(text.encode())


def add_matching_files(reads: Reads, pattern: str, words: Set[str]) -> Iterator[str]:
    """Record and yield the files that a path may stand for. A leading `/` means the root."""
    pattern = pattern.removeprefix("/")
    prefix, *rest = _VARIABLE.split(pattern)
    if not rest:
        yield from reads.add_files(pattern)
        return

    directory = reads.add(posixpath.dirname(prefix))
    if directory is None:  # it's outside the checkout
        return

    segments = pattern.split("/")[prefix.count("/") :]
    split_segments = [_VARIABLE.split(segment) for segment in segments]
    for file in reads.list_files(directory):
        names = file.removeprefix(directory).lstrip("/").split("/")
        pairs = zip(split_segments, names, strict=False)
        if all(_may_match(literals, name, words) for literals, name in pairs):
            yield from reads.add_files(file)


def _may_match(literals: Sequence[str], name: str, words: Set[str]) -> bool:
    """Return whether a path segment, given as the texts around its variables, can be this name.

    >>> _may_match(["values-", ".yaml"], "values-web.yaml", {"web"})
    True
    """
    match literals:
        case [text]:
            return text in (name, "", ".", "..")
        case [prefix, suffix]:
            fits = name.startswith(prefix) and name.endswith(suffix)
            return fits and name.removeprefix(prefix).removesuffix(suffix) in words
        case _:
            return True  # with several variables, assume that it matches
