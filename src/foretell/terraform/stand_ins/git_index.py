"""Make a stack's copy a git repository, for `git ls-files` and `git rev-parse --show-toplevel`.

The index is written here, because git would obey a config that the stack's code has left in the
copy. Source: gitformat-index(5).
"""

import hashlib
import os
import stat
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from foretell.system.tree import join_without_links, list_entries

_HEADER: Final = struct.Struct(">4sII")
"""The signature, the version, and the number of entries."""
_ENTRY: Final = struct.Struct(">24xI12x20sH")
"""The mode, the object's id, and the path's length. The other results of `stat` stay zero."""
_VERSION: Final = 2
_MAX_LENGTH: Final = 0xFFF
_ALIGNMENT: Final = 8
_EMPTY_BLOB: Final = bytes.fromhex("e69de29bb2d1d6434b8b29ae775ad8c2e48c5391")


def create_git_index(checkout: Path, copy: Path) -> None:
    """List the files of `checkout` in the index of `copy`. No tool may be running there."""
    names = ("objects", "refs", "HEAD", "index")
    objects, refs, head, index = (join_without_links(copy, f".git/{name}") for name in names)
    if not (objects and refs and head and index):
        return

    for directory in (objects, refs):
        directory.mkdir(parents=True, exist_ok=True)
    if not head.exists():
        head.write_text("ref: refs/heads/main\n")

    entries = list(_format_entries(checkout))
    content = _HEADER.pack(b"DIRC", _VERSION, len(entries)) + b"".join(entries)
    index.unlink(missing_ok=True)
    index.write_bytes(content + hashlib.sha1(content, usedforsecurity=False).digest())


def _format_entries(checkout: Path) -> Iterator[bytes]:
    for path in sorted(map(os.fsencode, list_entries(checkout, ""))):
        mode = os.lstat(bytes(checkout) + b"/" + path).st_mode
        if not stat.S_ISDIR(mode):
            entry = (
                _ENTRY.pack(_get_git_mode(mode), _EMPTY_BLOB, min(len(path), _MAX_LENGTH)) + path
            )
            yield entry + bytes(_ALIGNMENT - len(entry) % _ALIGNMENT)


def _get_git_mode(mode: int) -> int:
    if stat.S_ISLNK(mode):
        return stat.S_IFLNK
    return stat.S_IFREG | (0o755 if mode & stat.S_IXUSR else 0o644)
