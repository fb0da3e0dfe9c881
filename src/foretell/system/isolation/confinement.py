"""Hide other processes, and some files, from a tool that runs untrusted code, such as Terraform.

This module translates the access to each path into a list of mounts, and `confinement_child.py`
creates them in new namespaces. That needs Linux 5.12 with user namespaces. For example:

    read_only   /                         read_only:/
    hidden      /cache               ->   hidden:/cache            looks empty, except for:
    visible     /cache/terraform          read_only:/cache/terraform
    writable    /cache/work               writable:/cache/work

The invariant: the tool can't move a mounted path, neither by renaming it nor by renaming a parent.
Otherwise it could put its own files in the place of a read-only directory. See ADR 16.
"""

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from typing import Final

from foretell.frozen import Frozen

_SCRIPT: Final = str(Path(__file__).with_name("confinement_child.py"))

type _Parts = tuple[str, ...]
"""The parts of a path. Each command looks up hundreds of parents, which is slow with `Path`."""


class _Access(StrEnum):
    """The access to a path. `confinement_child.py` parses these values, except for `VISIBLE`."""

    VISIBLE = "visible"
    WRITABLE = "writable"
    READ_ONLY = "read_only"
    HIDDEN = "hidden"


class Confinement(Frozen):
    """A tool's access to files. The tool also sees no other processes, and has no privileges.

    A file gets the access of its nearest listed parent. Without one, it's writable, as far as its
    permissions allow. For a path in several lists, the first of these applies: `replaced`,
    `hidden`, `read_only`, `writable`, `visible`.

    All paths must be real paths: the tool doesn't start if a mounted path contains a link.

    Attributes:
        hidden: Files and directories that look empty.
        visible: Paths that stay readable in a hidden or replaced directory. Elsewhere, an entry
            has no effect.
        replaced: Pairs of a directory and its substitute. In the directory, the tool reads and
            writes the content of the substitute.
        work: The directory that Foretell also uses between the tool's runs. `process.run` makes it
            safe after each run, see `links.py`. This doesn't grant any access to it.
    """

    hidden: tuple[Path, ...] = ()
    read_only: tuple[Path, ...] = ()
    writable: tuple[Path, ...] = ()
    visible: tuple[Path, ...] = ()
    replaced: tuple[tuple[Path, Path], ...] = ()
    work: Path | None = None

    def wrap(self, argv: Sequence[str]) -> list[str]:
        """Return a command that runs `argv` confined. It fails if the system can't confine it."""
        return [sys.executable, "-I", "-S", _SCRIPT, *self._list_mount_arguments(), "--", *argv]

    def _list_mount_arguments(self) -> Iterator[str]:
        """Yield the mounts as arguments for `confinement_child.py`, with parents first."""
        substitutes = {path.parts: substitute for path, substitute in self.replaced}
        mounts = self._choose_mounts(substitutes)
        mounts |= _pin_writable_parents(mounts)

        for parts, access in sorted(mounts.items()):
            path = os.path.join(*parts)
            if parts in substitutes:
                yield f"from:{substitutes[parts]}"
                yield f"{_Access.WRITABLE}:{path}"
            else:
                yield f"{access}:{path}"

    def _choose_mounts(self, substitutes: Mapping[_Parts, Path]) -> dict[_Parts, _Access]:
        """Return the listed paths that need a mount of their own."""
        # For the paths below it, a replaced directory is like a hidden one: the originals are gone.
        requested = self._map_existing_paths() | dict.fromkeys(substitutes, _Access.HIDDEN)

        mounts: dict[_Parts, _Access] = {}
        for path, access in sorted(requested.items()):  # parents first
            inherited = _get_access(path, mounts)
            if access is _Access.VISIBLE:
                if inherited is _Access.HIDDEN:
                    mounts[path] = _Access.READ_ONLY
            elif access is _Access.WRITABLE or path in substitutes:
                # Mount it whatever it inherits. A mount point can't be renamed, and a hard link
                # can't cross it.
                mounts[path] = access
            elif access is not inherited:
                mounts[path] = access
        return mounts

    def _map_existing_paths(self) -> dict[_Parts, _Access]:
        """Return the access of each listed path that exists. A later list overrides an earlier."""
        paths_by_access = {
            _Access.VISIBLE: self.visible,
            _Access.WRITABLE: self.writable,
            _Access.READ_ONLY: self.read_only,
            _Access.HIDDEN: self.hidden,
        }
        return {
            path.parts: access
            for access, paths in paths_by_access.items()
            for path in paths
            if os.path.exists(path)
        }


def _pin_writable_parents(mounts: Mapping[_Parts, _Access]) -> dict[_Parts, _Access]:
    """Return a mount for each writable parent of a mount, so that it can't be renamed either."""
    parents = {path[:length] for path in mounts for length in range(2, len(path))}  # not the root
    return {
        parent: _Access.WRITABLE
        for parent in parents
        if _get_access(parent, mounts) is _Access.WRITABLE
    }


def _get_access(path: _Parts, mounts: Mapping[_Parts, _Access]) -> _Access:
    """Return the access of the nearest mount at or above `path`."""
    for length in range(len(path), 0, -1):
        if access := mounts.get(path[:length]):
            return access
    return _Access.WRITABLE
