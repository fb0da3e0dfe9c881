"""Read the checkouts of two revisions, to account for the files that differ."""

import os
import posixpath
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.system.tree import list_entries, safe_join

_MAX_BYTES = 256 * 1024
_REFERRING_FILE = re.compile(
    r"(?!\.|docs?/).*\.(?:ya?ml|gotmpl|tf|tofu|tf\.json|hcl|jsonnet|libsonnet|cue)"
)
_PATH_WORD = re.compile(r"(?<![\w./-])[\w./-]++(?!:)")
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

    def list_names(self, folder: str) -> Sequence[str]:
        if folder not in self._names:
            names = set[str]()
            for root in (self._base, self._head):
                with suppress(AgentRejected, OSError):
                    names.update(os.listdir(safe_join(root, folder)))
            self._names[folder] = sorted(names)
        return self._names[folder]

    def name_renderer(self, file_name: str) -> str:
        return self._name_renderer(file_name)

    def is_submodule(self, path: str) -> bool:
        # A checkout has an empty folder in its place.
        folders = (root / path for root in (self._base, self._head))
        return any(os.path.isdir(folder) and not os.listdir(folder) for folder in folders)

    def is_referenced(self, path: str) -> bool:
        name = posixpath.basename(path)
        for file in filter(_REFERRING_FILE.fullmatch, list_entries(self._head, "")):
            text = _read_start(self._head, file)
            if name in text and _names_path(text, posixpath.dirname(file), path):
                return True
        return False


def _names_path(text: str, directory: str, path: str) -> bool:
    """Return whether a word leads to the path, from the file's directory or from the root."""
    for word in _PATH_WORD.findall(text):
        # Strip the slash that remains from `file://` or `${path.module}/`.
        relative = word.lstrip("/")
        for candidate in (relative, posixpath.join(directory, relative)):
            if f"{posixpath.normpath(candidate)}/".startswith(f"{path}/"):
                return True
    return False


def _read_start(root: Path, path: str) -> str:
    try:
        with safe_join(root, path).open("rb") as file:
            return file.read(_MAX_BYTES).decode(errors="replace")
    except (AgentRejected, OSError):
        return ""
