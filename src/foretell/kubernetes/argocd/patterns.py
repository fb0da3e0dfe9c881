"""Match the file patterns of Argo CD. Each of its features has a syntax of its own."""

import posixpath
import re
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase

from foretell.errors import NotRenderable
from foretell.kubernetes.sources.directories import RepositoryReader
from foretell.reasons import Reason
from foretell.system.tree import list_entries

WILDCARD = re.compile(r"[*?\[]")
_INNERMOST_BRACES = re.compile(r"\{([^{}]*)\}")
_MAX_ALTERNATIVES = 1000


def expand_braces(pattern: str) -> list[str]:
    """Expand alternatives as a shell does: `{a,b}.yaml` becomes `a.yaml` and `b.yaml`."""
    pending, expanded = [pattern], []
    while pending:
        pattern = pending.pop()
        if braces := _INNERMOST_BRACES.search(pattern):
            before, after = pattern[: braces.start()], pattern[braces.end() :]
            pending += (before + choice + after for choice in braces[1].split(","))
        else:
            expanded.append(pattern)
        if len(pending) + len(expanded) > _MAX_ALTERNATIVES:
            raise NotRenderable(
                f"a pattern has more than {_MAX_ALTERNATIVES:,} alternatives", Reason.LIMIT
            )
    return expanded


def list_candidates(reader: RepositoryReader, pattern: str) -> Iterator[str]:
    """Yield the files below the directories at the start of a pattern, and record that search."""
    directory = posixpath.dirname(WILDCARD.split(pattern.partition("{")[0], maxsplit=1)[0])
    reader.find(directory)
    return (path for path in list_entries(reader.root, directory) if not path.startswith(".git/"))


def matches_path(path: str, pattern: str) -> bool:
    """Match so that `*` stays within one name, and `**` stands for any number of directories."""
    patterns = expand_braces(pattern.replace("[^", "[!"))
    return any(_matches_names(path.split("/"), item.split("/")) for item in patterns)


def _matches_names(names: Sequence[str], patterns: Sequence[str]) -> bool:
    if not (names and patterns):
        return not (names or patterns)
    if patterns[0] == "**":
        rest = patterns[1:] or ["*"]
        return any(_matches_names(names[start:], rest) for start in range(len(names)))
    return fnmatchcase(names[0], patterns[0]) and _matches_names(names[1:], patterns[1:])
