"""Clean up temporary folders and child processes when this process exits.

This works even if it's killed, because a separate process waits for its exit and cleans up. If the
whole machine stops, the next start removes the folders.
"""

import fcntl
import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from glob import glob
from pathlib import Path
from typing import Final

from foretell.kit import session
from foretell.kit.daemon import spawn

OWNER_ENV_VAR: Final = "FORETELL_OWNER"
"""The environment variable that marks this process's children. Its value is the scratch folder."""
_PREFIX: Final = "foretell-process-"
OWNER_LOCK_FILE: Final = "lock"
"""The file in a temporary folder that is locked for as long as its process lives."""
_DRAFT_PARENTS: Final = ("*", "checkouts/mirrors", "checkouts/trees/*", "terraform/*")
"""The cache folders that can contain drafts. Deeper ones hold repository files with any name."""
_open_files: Final[list[int]] = []
"""The system closes these when this process ends, however it ends."""


@cache
def get_scratch_folder() -> Path:
    """Return this process's private temporary folder. The first call creates it."""
    if inherited := os.environ.get(OWNER_ENV_VAR):
        return Path(inherited)
    remove_leftovers()
    folder = Path(tempfile.mkdtemp(prefix=_PREFIX))
    lock = _lock_folder(folder)
    read_end, write_end = os.pipe()
    _open_files.extend((lock, write_end))
    argv: list[str | Path] = [
        sys.executable,
        "-I",
        "-S",
        Path(session.__file__),
        OWNER_ENV_VAR,
        folder,
    ]
    spawn(argv, cwd=Path("/"), log=Path(os.devnull), env={}, stdin=read_end)
    os.close(read_end)
    return folder


@contextmanager
def make_staging_dir(parent: Path, prefix: str = ".") -> Iterator[Path]:
    """Create a temporary folder in the cache, with the file `OWNER_LOCK_FILE` in it.

    Unlike files in the scratch folder, its content can be moved or hard-linked to the rest of the
    cache.
    """
    parent.mkdir(parents=True, exist_ok=True)
    draft = Path(tempfile.mkdtemp(session.DRAFT_SUFFIX, prefix, parent))
    link = get_scratch_folder() / draft.name
    lock = _lock_folder(draft)
    try:
        link.symlink_to(draft.absolute())
        yield draft
    finally:
        session.remove_folder(draft)
        link.unlink(missing_ok=True)
        os.close(lock)


def remove_leftovers(cache_dir: Path | None = None) -> None:
    """Remove the folders of this user's processes that have ended, and their drafts in a cache."""
    _remove_unlocked(Path(tempfile.gettempdir()), f"{_PREFIX}*")
    if cache_dir is not None:
        for parent in _DRAFT_PARENTS:
            _remove_unlocked(cache_dir, f"{parent}/*{session.DRAFT_SUFFIX}")


def _lock_folder(folder: Path) -> int:
    """Create the lock file and return its descriptor. No other process ever sees it unlocked."""
    descriptor, name = tempfile.mkstemp(dir=folder)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    os.rename(name, folder / OWNER_LOCK_FILE)
    return descriptor


def _remove_unlocked(root: Path, pattern: str) -> None:
    """Delete the folders that match `pattern` if no process holds their lock file."""
    for name in glob(f"{pattern}/{OWNER_LOCK_FILE}", root_dir=root, include_hidden=True):
        lock = root / name
        try:
            with open(lock) as file:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                session.remove_folder(lock.parent)
        except OSError:
            continue  # another user's, or still in use
