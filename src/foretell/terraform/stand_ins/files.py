"""Create the stand-ins in a stack's copy."""

import os
import posixpath
import stat
from collections.abc import Iterator, Set
from contextlib import suppress
from pathlib import Path
from typing import Final

from foretell.system.reads import resolve_path
from foretell.terraform.names import is_generated

_STATE_SUFFIXES: Final = (".tfstate", ".tfstate.backup")


def create_stand_ins(checkout: Path, copy: Path, skipped: Set[str]) -> set[str]:
    """Create a stand-in for each file of `checkout` that `copy` lacks, and return their paths.

    No tool may be running in `copy`. The `skipped` directories stay as they are.
    """
    created: set[str] = set()
    pending = [] if "" in skipped else [""]
    while pending:
        directory = pending.pop()
        for entry in _list_entries(checkout / directory):
            path = posixpath.join(directory, entry.name)
            destination = f"{copy}/{path}"
            with suppress(FileExistsError):
                if entry.is_dir(follow_symlinks=False):
                    if path not in skipped and _make_directory(destination):
                        pending.append(path)
                elif entry.is_symlink() and _leads_to_committed_path(checkout, path):
                    os.symlink(os.readlink(entry), destination)
                else:
                    _create_file(destination, entry.stat(follow_symlinks=False))
                    created.add(path)
    return created


def _leads_to_committed_path(checkout: Path, link: str) -> bool:
    """Return whether a link can stay one, because it leads to a stand-in or a file of the stack."""
    return resolve_path(checkout, link) is not None and os.path.exists(checkout / link)


def _list_entries(directory: Path) -> Iterator[os.DirEntry[str]]:
    """Leave out states, because Terraform treats a missing one as empty, and not as an error."""
    for entry in list(os.scandir(directory)):
        if not (is_generated(entry.name) or entry.name.endswith(_STATE_SUFFIXES)):
            yield entry


def _make_directory(path: str) -> bool:
    """Create a directory, and return False if the copy has a link or a file in its place."""
    with suppress(FileExistsError):
        os.mkdir(path, 0o755)
    return stat.S_ISDIR(os.lstat(path).st_mode)


def _create_file(path: str, original: os.stat_result) -> None:
    """Create a sparse file, which takes no space. Raises FileExistsError, also for a link."""
    mode = 0o755 if original.st_mode & stat.S_IXUSR else 0o644
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        os.ftruncate(descriptor, original.st_size)
    finally:
        os.close(descriptor)
