"""Make a directory safe to use after untrusted code has written to it.

Foretell reads and writes Terraform's working directory between two commands, without confinement.
Code from a pull request could leave a link there that points to a secret, or a named pipe that
blocks its reader.

The invariant: while no such code runs, the directory has only plain files, directories, and links
that stay inside of it. So `process.run` disables the other links after each command, and restores
them for the next one. A disabled link is a dead end that stores its target in hexadecimal:

    key -> /etc    becomes    key -> /dev/null/2f657463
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

    `root` must be a real path. All untrusted processes must have ended, or they could add a link
    after the check. Raises OSError if a part of the directory can't be checked.
    """
    for path in _list_special_files(root):
        if not path.is_symlink():
            path.unlink()
        elif not _stays_inside(path, root):
            _redirect(path, _DEAD_END + os.readlink(bytes(path)).hex())


def restore_links(root: Path) -> None:
    """Give the dead ends of `disable_links` their targets back.

    Raises OSError if a link can't be changed, and ValueError for a malformed dead end.
    """
    for link in filter(Path.is_symlink, _list_special_files(root)):
        target = os.readlink(link)
        if target.startswith(_DEAD_END):
            original_target = bytes.fromhex(target.removeprefix(_DEAD_END))
            _redirect(link, os.fsdecode(original_target))


def _stays_inside(link: Path, root: Path) -> bool:
    """Return whether the text of a link proves that it stays in `root`. Follows no links.

    `..` is accepted only at the start, as in `../file`. In `a/top/../../key`, `top` could be a link
    to `root`, and then the path leads out although its normalized text doesn't.
    """
    target = link.readlink()
    parts_from_first_name = dropwhile(lambda part: part == "..", target.parts)
    if ".." in parts_from_first_name:
        return False
    return Path(os.path.normpath(link.parent / target)).is_relative_to(root)


def _redirect(link: Path, target: str) -> None:
    link.unlink()
    link.symlink_to(target)


def _list_special_files(root: Path) -> Iterator[Path]:
    """Yield everything below `root` that is neither a plain file nor a directory."""
    pending = [str(root)]
    while pending:
        directory = pending.pop()
        # The untrusted code may have removed permissions to keep us out of a directory.
        if not os.access(directory, os.R_OK | os.W_OK | os.X_OK):
            os.chmod(directory, 0o700)

        # Read all entries first, because the caller changes the directory.
        for entry in list(os.scandir(directory)):
            if entry.is_dir(follow_symlinks=False):
                pending.append(entry.path)
            elif not entry.is_file(follow_symlinks=False):
                yield Path(entry)
