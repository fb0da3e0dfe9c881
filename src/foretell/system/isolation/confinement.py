"""Hide other processes, and some files, from a tool that runs untrusted code.

This needs Linux 5.12 with user namespaces. `confinement_child.py` sets them up.
"""

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

_SCRIPT: Final = str(Path(__file__).with_name("confinement_child.py"))


@dataclass(frozen=True, slots=True)
class Confinement:
    """What a tool can do with files. It sees no process but its own, and has no privileges.

    The entry for the nearest parent of a file applies, and a path in two lists gets the stricter
    access. Without an entry, a file is `writable`, as far as its permissions allow. `hidden` files
    and directories look empty. `visible` ones are exceptions to that, and read-only. In each
    pair of `replaced`, the first directory shows the content of the second one.

    All paths must be real paths: the tool doesn't start if one has a link. It can't rename any
    of them, nor their parents. `work` is the directory that Foretell uses too, see `links.py`.
    """

    hidden: tuple[Path, ...] = ()
    read_only: tuple[Path, ...] = ()
    writable: tuple[Path, ...] = ()
    visible: tuple[Path, ...] = ()
    replaced: tuple[tuple[Path, Path], ...] = ()
    work: Path | None = None

    def wrap(self, argv: Sequence[str]) -> list[str]:
        """Return the command that runs `argv` confined, or fails if the system can't do that."""
        return [sys.executable, "-I", "-S", _SCRIPT, *self.list_mounts(), "--", *argv]

    def list_mounts(self) -> Iterator[str]:
        """Yield `ACCESS:PATH` for each mount, top down.

        A replaced directory is `from:OTHER`, followed by `writable:PATH`.
        """
        replaced = dict(self.replaced)
        wanted = {
            path: access
            for access in ("visible", "writable", "read_only", "hidden")
            for path in getattr(self, access)
            if os.path.exists(path)
        }
        mounts: dict[Path, str] = {}
        for path, access in sorted((wanted | dict.fromkeys(replaced, "hidden")).items()):
            inherited = _get_access(path, mounts)
            if access == "visible":
                mounts |= {path: "read_only"} if inherited == "hidden" else {}
            elif access != inherited or access == "writable" or path in replaced:
                mounts[path] = access
        # A mount point can't be renamed, but its parents can, unless they are mount points too.
        parents = {parent for path in mounts for parent in path.parents[:-1]}
        mounts |= {up: "writable" for up in parents if _get_access(up, mounts) == "writable"}
        for path, access in sorted(mounts.items()):
            if path in replaced:
                yield from (f"from:{replaced[path]}", f"writable:{path}")
            else:
                yield f"{access}:{path}"


def _get_access(path: Path, mounts: Mapping[Path, str]) -> str:
    return next((mounts[up] for up in (path, *path.parents) if up in mounts), "writable")
