"""Run a tool that follows hostile instructions, and see which files it opens. Linux only.

Unlike `confinement.py`, this allows only what is listed, and needs no user namespaces.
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
from foretell.system.isolation import landlock_child

ELF_MAGIC = b"\x7fELF"
_LOADERS = ("/lib64/ld-linux-x86-64.so.2", "/lib/ld-linux-aarch64.so.1")
_IN_OPEN, _IN_QUEUE_OVERFLOW, _IN_IS_DIRECTORY = 0x20, 0x4000, 0x40000000
_EVENT = struct.Struct("iIII")


def can_confine() -> bool:
    """Return whether `confine` works on this machine."""
    return (
        sys.platform == "linux"
        and os.uname().machine in landlock_child.SOCKET_CALLS
        and landlock_child.get_landlock_version() > 0
    )


def confine(
    argv: Sequence[str], *, read: Iterable[Path], scratch: Iterable[Path], execute: Iterable[Path]
) -> list[str]:
    """Wrap `argv` so that it can use only these directories and tools, and can open no socket.

    It can't write files. In `scratch`, it can create and remove directories. Links don't lead out
    of the directories, but it can still find out whether a path exists.

    The tools can't use shared libraries. Even so, some need the system's loader, which can start
    any executable that it can read. So `read` must have no file that starts with `ELF_MAGIC`.
    """
    tools = [argv[0], *execute, *filter(os.path.exists, _LOADERS)]
    rules = {"read": [*read], "scratch": [*scratch], "execute": tools}
    script = landlock_child.__file__
    return [sys.executable, "-I", "-S", script, json.dumps(rules, default=str), *argv]


class OpenedFiles:
    """Records which files in some directories below `root` any process opens. Source: inotify(7).

    Raises Unavailable if the kernel can't record all of them.
    """

    def __init__(self, root: Path, directories: Iterable[str]) -> None:
        libc = ctypes.CDLL(None)
        self._descriptor = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        self._directories = {
            libc.inotify_add_watch(self._descriptor, bytes(root / directory), _IN_OPEN): directory
            for directory in directories
        }
        if -1 in self._directories:
            self.close()
            raise Unavailable("cannot watch more directories: raise the limits in fs.inotify")

    def close(self) -> None:
        """Stop recording."""
        if self._descriptor >= 0:
            os.close(self._descriptor)

    def list_paths(self) -> set[str]:
        """Return the files that were opened since the last call, relative to the root."""
        paths = set[str]()
        with suppress(BlockingIOError):
            while True:
                paths.update(self._parse_events(os.read(self._descriptor, 65_536)))
        return paths

    def _parse_events(self, events: bytes) -> Iterator[str]:
        position = 0
        while position < len(events):
            watch, mask, _, length = _EVENT.unpack_from(events, position)
            position += _EVENT.size + length
            if mask & _IN_QUEUE_OVERFLOW:
                raise Unavailable("too many files were opened: raise the limits in fs.inotify")
            if mask & _IN_OPEN and not mask & _IN_IS_DIRECTORY:
                name = os.fsdecode(events[position - length : position].rstrip(b"\0"))
                yield posixpath.join(self._directories[watch], name)
