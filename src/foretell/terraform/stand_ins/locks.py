"""Keep the tools of an apply from reading stand-ins, whose null bytes they could deploy."""

import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from foretell.system.tree import join_without_links
from foretell.terraform.installation import LOCK_FILE
from foretell.terraform.names import DATA_DIR, UNIT_CACHE

_READ_PERMISSIONS: Final = stat.S_IRUSR | stat.S_IRGRP | stat.S_IROTH


def make_unreadable(tree: Path, paths: Iterable[str]) -> None:
    """Remove only the permission to read, so that listings and `test -x` keep their results."""
    for file in _select_files(tree, paths):
        file.chmod(file.stat().st_mode & ~_READ_PERMISSIONS)


def delete_with_directories(tree: Path, paths: Iterable[str]) -> None:
    """Delete files, and the directories that become empty, which a tool could sync to a bucket."""
    for file in _select_files(tree, paths):
        file.unlink()
        with suppress(OSError):  # the directory has other entries
            os.removedirs(file.parent)


def is_source_modified(source: Path, since_ns: int) -> bool:
    """Return whether Terragrunt will copy a local source again. Source: `EncodeSourceVersion`."""
    for directory, directories, files in source.walk():
        directories[:] = set(directories) - {".git", DATA_DIR, UNIT_CACHE}
        times = ((directory / name).lstat().st_mtime_ns for name in files if name != LOCK_FILE)
        if any(time >= since_ns for time in times):
            return True
    return False


def _select_files(tree: Path, paths: Iterable[str]) -> list[Path]:
    """Skip the paths that a tool has deleted, or has redirected with a link."""
    files = (join_without_links(tree, path) for path in paths)
    return [file for file in files if file and file.is_file()]
