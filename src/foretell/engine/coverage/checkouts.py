"""Read the checkouts of two revisions, to account for the files that differ."""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.system.tree import safe_join

_MAX_BYTES = 256 * 1024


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


def _read_start(root: Path, path: str) -> str:
    try:
        with safe_join(root, path).open("rb") as file:
            return file.read(_MAX_BYTES).decode(errors="replace")
    except (AgentRejected, OSError):
        return ""
