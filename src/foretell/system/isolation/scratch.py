"""Clean up temporary directories and child processes when this process exits.

Each Foretell process has a *scratch directory* for its temporary files, and marks its children with
that path in `OWNER_ENV_VAR`. Cache entries are prepared in *staging directories* inside the cache.
Two mechanisms remove them, even if this process can't:

- A separate cleanup process (`process_tree.py`) waits for this one to exit, even by SIGKILL. It
  then kills the marked processes, and deletes the directories.
- If the whole machine goes down, `remove_leftovers` deletes the directories at the next start. Each
  has a lock file that its process keeps locked, so an unlocked one is abandoned.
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

from foretell.system.isolation import process_tree
from foretell.system.isolation.daemon import spawn

OWNER_ENV_VAR: Final = "FORETELL_OWNER"
"""The variable that marks this process's children. Its value is the scratch directory."""
_PREFIX: Final = "foretell-process-"
OWNER_LOCK_FILE: Final = "lock"
"""The file in a temporary directory that is locked for as long as its process lives."""
_STAGING_PARENTS: Final = (
    "*",
    "checkouts/mirrors",
    "checkouts/trees/*",
    "programs/*",
    "terraform/*",
)
"""Patterns for the cache directories that can contain staging directories (see `make_staging_dir`).

The search isn't recursive, because a directory in a checkout could be named like a staging
directory.
"""
_open_files: Final[list[int]] = []
"""File descriptors that we never close. The kernel closes them when this process exits."""


@cache
def get_scratch_directory() -> Path:
    """Return this process's private temporary directory, or the one inherited from its parent.

    Without an inherited directory, the first call creates one and starts the cleanup process.
    """
    if inherited := os.environ.get(OWNER_ENV_VAR):
        return Path(inherited)

    remove_leftovers()
    directory = Path(tempfile.mkdtemp(prefix=_PREFIX)).resolve()  # on macOS, /tmp is a link
    lock_fd = _lock_directory(directory)
    read_end, write_end = os.pipe()
    _open_files.extend((lock_fd, write_end))

    # This script cleans up when the pipe closes, which happens when this process exits. It shares
    # the lock, or `remove_leftovers` could delete the links to the staging directories first.
    argv = [sys.executable, "-I", "-S", process_tree.__file__, OWNER_ENV_VAR, str(directory)]
    spawn(argv, cwd=Path("/"), log=Path(os.devnull), env={}, stdin=read_end, pass_fds=[lock_fd])
    os.close(read_end)
    return directory


@contextmanager
def make_staging_dir(parent: Path, prefix: str = ".") -> Iterator[Path]:
    """Yield a temporary directory in `parent`, a cache directory. It contains `OWNER_LOCK_FILE`.

    It's on the cache's file system, so its content can be moved or hard-linked into the cache.
    """
    parent.mkdir(parents=True, exist_ok=True)
    staging_dir = Path(tempfile.mkdtemp(process_tree.STAGING_SUFFIX, prefix, parent))
    link = get_scratch_directory() / staging_dir.name
    lock_fd = None
    try:
        lock_fd = _lock_directory(staging_dir)
        # If this process is killed, the cleanup script finds the directory through this link.
        link.symlink_to(staging_dir.absolute())
        yield staging_dir
    finally:
        process_tree.remove_directory(staging_dir)
        link.unlink(missing_ok=True)
        if lock_fd is not None:
            os.close(lock_fd)


@contextmanager
def make_tool_tmp_dir() -> Iterator[Path]:
    """Yield a tool's TMPDIR. Its path is short, because sockets allow only 103 bytes."""
    directory = Path(tempfile.mkdtemp(prefix="", dir=get_scratch_directory()))
    try:
        yield directory
    finally:
        process_tree.remove_directory(directory)


def list_scratch_directories() -> list[Path]:
    """Return the scratch directories of this process and of the others."""
    directory = get_scratch_directory()
    return [directory, *directory.parent.glob(f"{_PREFIX}*")]


def remove_leftovers(cache_dir: Path | None = None) -> None:
    """Remove the temporary directories that this user's dead processes left behind."""
    _remove_abandoned_directories(Path(tempfile.gettempdir()), f"{_PREFIX}*")
    if cache_dir is not None:
        for parent in _STAGING_PARENTS:
            _remove_abandoned_directories(cache_dir, f"{parent}/*{process_tree.STAGING_SUFFIX}")


def _lock_directory(directory: Path) -> int:
    """Create and lock the directory's lock file, and return its descriptor.

    The file gets its final name only once it's locked. Otherwise `remove_leftovers` in another
    process could find it unlocked and delete the directory.
    """
    descriptor, name = tempfile.mkstemp(dir=directory)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    os.rename(name, directory / OWNER_LOCK_FILE)
    return descriptor


def _remove_abandoned_directories(root: Path, pattern: str) -> None:
    """Delete the directories that match `pattern` if no process holds their lock file."""
    for name in glob(f"{pattern}/{OWNER_LOCK_FILE}", root_dir=root, include_hidden=True):
        lock_file = root / name
        try:
            with open(lock_file) as file:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                process_tree.remove_directory(lock_file.parent)
        except OSError:
            continue  # the directory belongs to another user, or is still in use
