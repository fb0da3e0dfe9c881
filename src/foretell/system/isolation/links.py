"""Make a directory safe to use after untrusted code has written to it.

While no such code runs, the directory has only plain files, directories, and links that stay inside
of it. So whatever Foretell opens there is in the directory, and doesn't block.
"""

import os
from collections.abc import Iterator
from itertools import dropwhile
from pathlib import Path
from typing import Final

_DEAD_END: Final = "/dev/null/"
"""No path below this one can be opened or created."""


def disable_links(root: Path) -> None:
    """Turn the links that may lead out of `root` into dead ends, and delete pipes and sockets.

    `root` must be a real path. Raises OSError if a part of the directory can't be checked.
    """
    for path in _list_special_files(root):
        if not path.is_symlink():
            path.unlink()
        elif not _stays_inside(path, root):
            _redirect(path, _DEAD_END + os.readlink(bytes(path)).hex())


def restore_links(root: Path) -> None:
    """Give the dead ends of `disable_links` their targets back. Raises OSError and ValueError."""
    for path in filter(Path.is_symlink, _list_special_files(root)):
        if (target := os.readlink(path)).startswith(_DEAD_END):
            _redirect(path, os.fsdecode(bytes.fromhex(target.removeprefix(_DEAD_END))))


def _stays_inside(link: Path, root: Path) -> bool:
    """Decide only by the link's text. A `..` after a name is refused: that name may be a link."""
    target = link.readlink()
    descends = ".." not in dropwhile(lambda part: part == "..", target.parts)
    return descends and Path(os.path.normpath(link.parent / target)).is_relative_to(root)


def _redirect(link: Path, target: str) -> None:
    link.unlink()
    link.symlink_to(target)


def _list_special_files(root: Path) -> Iterator[Path]:
    """Yield everything below `root` that is neither a plain file nor a directory."""
    pending = [str(root)]
    while pending:
        directory = pending.pop()
        if not os.access(directory, os.R_OK | os.W_OK | os.X_OK):
            os.chmod(directory, 0o700)
        for entry in list(os.scandir(directory)):
            if entry.is_dir(follow_symlinks=False):
                pending.append(entry.path)
            elif not entry.is_file(follow_symlinks=False):
                yield Path(entry)
