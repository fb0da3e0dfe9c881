"""Resolve the paths in Terragrunt files to paths in the repository.

Terragrunt's functions return absolute paths, which start with TREE here. A path with unknown parts
resolves to every file that it may mean. From the directory `live/app`:

    ../env.hcl                       live/env.hcl, whether or not it exists
    /<repository>/data/<unknown>     all files below data/
    /etc/passwd                      nothing: it's outside of the repository
"""

import posixpath
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final, Protocol

from foretell.terraform.graph.expressions import UNKNOWN, is_known, may_be_equal
from foretell.terraform.graph.states import TREE, make_tree_path

_PATH_IN_TEXT: Final = re.compile(rf"(?:{TREE}|(?<![\w.@+/\0-])[./]*?\.\.(?=/))[\w.@+/*\0-]*+")


class TextTree(Protocol):
    """The files of one revision."""

    def read_text(self, path: str) -> str | None:
        """Return the text of a file, or None if it isn't one."""

    def list_files(self, directory: str) -> Iterable[str]:
        """Return the files below a directory, at any depth."""


def find_paths_in_text(text: str) -> list[str]:
    """Return the words that start with `../` or TREE, and so may leave the unit's directory.

    >>> find_paths_in_text("sh ../check.sh -var-file=/<repository>/a.tfvars ./local.sh 1..5")
    ['../check.sh', '/<repository>/a.tfvars']
    """
    return _PATH_IN_TEXT.findall(text)


@dataclass(slots=True)
class UnitPathResolver:
    """Resolves paths against one revision, and caches the matches of those with unknown parts."""

    tree: TextTree
    _matches: dict[str, list[str]] = field(default_factory=dict)

    def resolve(self, directory: str, names: Iterable[str]) -> Iterator[str]:
        """Yield the paths that `names` may mean in `directory`, from the repository's top."""
        for name in names:
            absolute = _make_absolute(directory, name)
            if not f"{absolute}/".startswith(f"{TREE}/"):
                continue

            path = absolute.removeprefix(TREE).lstrip("/")
            if is_known(path):
                yield path
            else:
                yield from self._list_matches(path)

    def _list_matches(self, pattern: str) -> list[str]:
        """Return the files that match a pattern, or are in a directory that matches it."""
        if pattern not in self._matches:
            start, *_, end = pattern.split(UNKNOWN)
            self._matches[pattern] = [
                file
                for file in self.tree.list_files(posixpath.dirname(start))
                if end in file  # a fast test that rules out most files
                if may_be_equal(pattern, file) or may_be_equal(f"{pattern}/{UNKNOWN}", file)
            ]
        return self._matches[pattern]


def _make_absolute(directory: str, name: str) -> str:
    if name.startswith(UNKNOWN):
        # It may start in any directory, so only the part after the last `./` or `../` is certain.
        end = name.rpartition("./")[2].lstrip(UNKNOWN + "/")
        return f"{TREE}/{UNKNOWN}{end}"
    return posixpath.normpath(posixpath.join(make_tree_path(directory), name))
