"""Glob helpers for Argo CD's `valueFiles`, `directory.include` and git generators."""

import posixpath
import re
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase

from foretell.errors import NotRenderable
from foretell.kubernetes.sources.files.directories import RepositoryReader
from foretell.reasons import Reason
from foretell.system.tree import list_entries

WILDCARD = re.compile(r"[*?\[]")
_INNERMOST_BRACES = re.compile(r"\{([^{}]*)\}")
_MAX_ALTERNATIVES = 1000


def expand_braces(pattern: str) -> list[str]:
    """Expand alternatives as a shell does: `{a,b}.yaml` becomes `a.yaml` and `b.yaml`."""
    pending = [pattern]
    expanded = []
    while pending:
        pattern = pending.pop()
        if braces := _INNERMOST_BRACES.search(pattern):
            prefix = pattern[: braces.start()]
            suffix = pattern[braces.end() :]
            pending += (prefix + choice + suffix for choice in braces[1].split(","))
        else:
            expanded.append(pattern)
        if len(pending) + len(expanded) > _MAX_ALTERNATIVES:
            raise NotRenderable(
                f"a pattern has more than {_MAX_ALTERNATIVES:,} alternatives", Reason.LIMIT
            )
    return expanded


def list_candidates(reader: RepositoryReader, pattern: str) -> Iterator[str]:
    """Return the paths that could match: for `apps/*/prod.yaml`, all files below `apps`."""
    literal_prefix = WILDCARD.split(pattern.partition("{")[0], maxsplit=1)[0]
    directory = posixpath.dirname(literal_prefix)
    reader.find(directory)  # records the directory as an input of the render
    return (path for path in list_entries(reader.root, directory) if not path.startswith(".git/"))


def matches_path(path: str, pattern: str) -> bool:
    """Match a glob in `valueFiles`, for which Argo CD 3.5.13 uses the Go library doublestar.

    >>> matches_path("envs/eu/prod.yaml", "envs/*.yaml")
    False
    >>> matches_path("envs/eu/prod.yaml", "envs/**/*.{yaml,yml}")
    True
    """
    globs = expand_braces(pattern.replace("[^", "[!"))  # Go's `[^a]` is Python's `[!a]`
    return any(_matches_names(path.split("/"), glob.split("/")) for glob in globs)


def _matches_names(names: Sequence[str], patterns: Sequence[str]) -> bool:
    if not names or not patterns:
        return not names and not patterns
    if patterns[0] == "**":
        rest = patterns[1:] or ["*"]  # `envs/**` means `envs/**/*`
        return any(_matches_names(names[start:], rest) for start in range(len(names)))
    return fnmatchcase(names[0], patterns[0]) and _matches_names(names[1:], patterns[1:])
