"""Restrict a tool that runs untrusted code to listed files, and record which files it opens.

A helmfile can run commands, read any file and open connections. Landlock is a feature of Linux with
which a process gives up access to files, for itself and for its descendants. `confine` builds a
command that does so in `landlock_child.py`, and then starts the tool.

Unlike `confinement.py`, this denies everything that isn't listed, and needs no user namespaces.
"""

import ctypes
import json
import os
import posixpath
import struct
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from foretell.errors import Unavailable
from foretell.frozen import Frozen
from foretell.system.isolation import landlock_child

ELF_MAGIC = b"\x7fELF"
"""The first bytes of a Linux executable."""
_LOADERS = ("/lib64/ld-linux-x86-64.so.2", "/lib/ld-linux-aarch64.so.1")

# <linux/inotify.h>
_IN_CLOSE_WRITE = 0x8
_IN_OPEN = 0x20
_IN_Q_OVERFLOW = 0x4000
_IN_ISDIR = 0x40000000
_EVENT_HEADER = struct.Struct("iIII")
"""`struct inotify_event`: watch, mask, cookie, and the length of the name that follows."""
_FAILED = -1
_LIMIT_REACHED = "cannot watch more directories: raise the limits in fs.inotify"
_READ_BYTES = 65_536


def can_confine() -> bool:
    """Return whether `confine` works on this machine."""
    return (
        sys.platform == "linux"
        and os.uname().machine in landlock_child.SOCKET_CALLS
        and landlock_child.get_landlock_version() > 0
    )


def confine(
    argv: Sequence[str],
    *,
    read: Iterable[Path],
    scratch: Iterable[Path],
    execute: Iterable[Path],
    assignments: Iterable[str] = (),
) -> list[str]:
    """Wrap `argv` so that it can use only these directories and tools, and can open no socket.

    The command can't write files. Links don't lead out of the directories, but it can still find
    out whether a path exists.

    Args:
        read: Directories that it can read. They must have no file that starts with `ELF_MAGIC`.
            Some tools need the system's loader, which can start any executable that it can read.
        scratch: Directories in which it can list, create and remove directories.
        execute: Tools that it can start, in addition to `argv[0]`. No tool can use shared
            libraries.
        assignments: Environment variables, as `NAME=VALUE`, that only the confined command gets.
    """
    tools = [argv[0], *execute, *filter(os.path.exists, _LOADERS)]
    rules = {"read": [*read], "scratch": [*scratch], "execute": tools}
    script = landlock_child.__file__
    arguments = [json.dumps(rules, default=str), *assignments, "--", *argv]
    return [sys.executable, "-I", "-S", script, *arguments]


class FileEvent(Frozen):
    """A file was opened or, with `ends_write`, closed after it had been opened for writing."""

    path: str
    ends_write: bool


class OpenedFiles:
    """Records which files in some directories below `root` any process opens. Source: inotify(7).

    Raises Unavailable if the kernel can't record all of them.
    """

    def __init__(self, root: Path, directories: Iterable[str]) -> None:
        self._root = root
        self._libc = ctypes.CDLL(None)
        self._descriptor: int = self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        self._directory_by_watch: dict[int, str] = {}
        try:
            if self._descriptor == _FAILED:
                raise Unavailable(_LIMIT_REACHED)
            self.watch(directories)
        except Unavailable:
            self.close()
            raise

    def watch(self, directories: Iterable[str]) -> None:
        """Record the files in these directories too."""
        for directory in directories:
            path = bytes(self._root / directory)
            watch = self._libc.inotify_add_watch(self._descriptor, path, _IN_OPEN | _IN_CLOSE_WRITE)
            if watch == _FAILED:
                raise Unavailable(_LIMIT_REACHED)
            self._directory_by_watch[watch] = directory

    def fileno(self) -> int:
        """Return a file descriptor that is readable while `read_events` has any."""
        return self._descriptor

    def close(self) -> None:
        """Stop recording."""
        if self._descriptor >= 0:
            os.close(self._descriptor)

    def list_paths(self) -> set[str]:
        """Return the files that were opened since the last call, relative to the root."""
        return {event.path for event in self.read_events()}

    def read_events(self) -> Iterator[FileEvent]:
        """Yield the events since the last call."""
        with suppress(BlockingIOError):  # raised when no event is left
            while True:
                yield from self._parse_events(os.read(self._descriptor, _READ_BYTES))

    def _parse_events(self, events: bytes) -> Iterator[FileEvent]:
        position = 0
        while position < len(events):
            watch, mask, _cookie, name_length = _EVENT_HEADER.unpack_from(events, position)
            name_start = position + _EVENT_HEADER.size
            position = name_start + name_length

            if mask & _IN_Q_OVERFLOW:
                raise Unavailable("too many files were opened: raise the limits in fs.inotify")
            if mask & (_IN_OPEN | _IN_CLOSE_WRITE) and not mask & _IN_ISDIR:
                name = os.fsdecode(events[name_start:position].rstrip(b"\0"))
                path = posixpath.join(self._directory_by_watch[watch], name)
                yield FileEvent(path, ends_write=bool(mask & _IN_CLOSE_WRITE))
