"""Read the checkouts of two revisions, to compute the coverage of the files that differ."""

import os
import posixpath
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.system.tree import list_entries, safe_join

_MAX_BYTES = 256 * 1024
_REFERRING_FILE = re.compile(
    r"(?!docs?/).*(?:\.(?:ya?ml|gotmpl|tf|tofu|tf\.json|hcl|jsonnet|libsonnet|cue|sh)|Makefile)"
)
_PATH_WORD = re.compile(r"(?<![\w./*-])[\w./*-]++(?!:)")
"""Matches a possible path, but not a YAML key such as `images:`."""


class ComparedCheckouts:
    """Implements `ComparedFiles`. It reads only what it's asked for, and never outside."""

    def __init__(
        self, base: Path, head: Path, name_renderer: Callable[[str], str] = lambda _: ""
    ) -> None:
        self._base, self._head, self._name_renderer = base, head, name_renderer
        self._names: dict[str, Sequence[str]] = {}

    def read(self, path: str) -> tuple[str, str]:
        return _read_start(self._base, path), _read_start(self._head, path)

    def list_names(self, directory: str) -> Sequence[str]:
        if directory not in self._names:
            names = set[str]()
            for root in (self._base, self._head):
                with suppress(AgentRejected, OSError):
                    names.update(os.listdir(safe_join(root, directory)))
            self._names[directory] = sorted(names)
        return self._names[directory]

    def name_renderer(self, file_name: str) -> str:
        return self._name_renderer(file_name)

    def is_submodule(self, path: str) -> bool:
        # A checkout has an empty directory in its place.
        directories = (root / path for root in (self._base, self._head))
        return any(
            os.path.isdir(directory) and not os.listdir(directory) for directory in directories
        )

    def is_referenced(self, path: str) -> bool:
        for file in list_entries(self._head, ""):
            if os.path.islink(self._head / file):
                words = [os.readlink(self._head / file)]
            elif _REFERRING_FILE.fullmatch(file):
                words = _PATH_WORD.findall(_read_start(self._head, file))
            else:
                continue

            directory = posixpath.dirname(file)
            if any(_leads_into(word, directory, path) for word in set(words)):
                return True
        return False


def _leads_into(word: str, directory: str, path: str) -> bool:
    """Return whether a word names the path or a part of it, from a directory or from the root."""
    # Strip the slash that remains from `file://` or `${path.module}/`.
    relative = word.lstrip("/")
    if relative.startswith("*"):
        return False  # more likely a rule of RBAC, a host name or a filter

    names = path.split("/")
    for candidate in (relative, posixpath.join(directory, relative)):
        patterns = posixpath.normpath(candidate).split("/")
        if len(patterns) >= len(names) and all(map(fnmatchcase, names, patterns)):
            return True
    return False


def _read_start(root: Path, path: str) -> str:
    try:
        with safe_join(root, path).open("rb") as file:
            return file.read(_MAX_BYTES).decode(errors="replace")
    except (AgentRejected, OSError):
        return ""
