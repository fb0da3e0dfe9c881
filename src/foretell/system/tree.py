"""Work with untrusted directories: no path and no symlink may lead out of them.

A pull request can commit a symlink such as `values.yaml -> /etc/passwd`, or refer to `../../x`.
So pass each path from a checkout through one of these before you open it:

    safe_join            one path
    safe_join_tree       a directory and all symlinks below it, before a tool reads it
    join_without_links   a fast path for `safe_join`, which gives up at the first symlink

These checks hold only while the directory doesn't change, as in a read-only checkout. The
functions that list and copy entries don't check the paths that they are given. They treat a symlink
that they find as an entry, and don't descend into it.
"""

import os
import posixpath
import shutil
import stat
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache, partial
from pathlib import Path

from foretell.errors import AgentRejected, InvalidRequest
from foretell.system.cache_errors import explain_write_errors
from foretell.system.isolation.scratch import make_staging_dir

WORKTREE = "WORKTREE"
"""The revision that stands for the files as they are now, committed or not."""


def find_work_tree(path: Path) -> Path:
    """Return the git work tree that contains `path`. The path doesn't have to exist.

    Links are not followed. Raises InvalidRequest if the path isn't in a work tree.
    """
    for directory in (path, *path.parents):
        if (directory / ".git").exists():
            return directory
    raise InvalidRequest(
        f"{path} is not in a git repository: change to your repository, or run `git init`"
    )


def is_inside_any(path: Path, directories: Iterable[Path]) -> bool:
    """Return whether `path` is one of the directories or inside one, with all links resolved."""
    resolved = path.resolve()
    return any(resolved.is_relative_to(directory.resolve()) for directory in directories)


def safe_join(root: Path, relative: str) -> Path:
    """Return the real path of `relative` in `root`. The path doesn't have to exist.

    Raises AgentRejected if `..`, an absolute path or a symlink leads outside `root`.
    """
    try:
        path = _resolve(os.path.join(root, relative))
    except (OSError, RuntimeError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise AgentRejected(f"cannot follow path {relative!r}: {reason}") from error

    # Both strings end with a slash, so that `/repo-evil` doesn't count as inside `/repo`.
    root_prefix = os.path.join(os.path.realpath(root), "")
    if not f"{path}/".startswith(root_prefix):
        raise AgentRejected(f"path {relative!r} leads outside the repository: use a path inside it")
    return path


def join_without_links(root: Path, relative: str) -> Path | None:
    """Return the same as `safe_join`, faster, if the path has no link and stays in `root`.

    Otherwise, return None. `root` must be a real path.
    """
    if relative.startswith("/"):
        return None

    names: list[str] = []
    for name in relative.split("/"):
        if name == "..":
            if not names:
                return None
            names.pop()  # correct only because the previous name isn't a symlink
        elif name not in ("", "."):
            names.append(name)
            if _may_be_link("/".join((str(root), *names))):
                return None
    return root.joinpath("/".join(names))


def _may_be_link(path: str) -> bool:
    """Return whether the path is a symlink, or can't be inspected."""
    try:
        return stat.S_ISLNK(os.lstat(path).st_mode)
    except FileNotFoundError:
        return False
    except OSError, ValueError:
        return True


def _resolve(path: str) -> Path:
    """Resolve symlinks in the existing part of a path. Raises OSError for an unreadable symlink.

    Without `strict`, Python would leave such a symlink unresolved (for example, if its path is too
    long), although the operating system still follows it.
    """
    try:
        return Path(os.path.realpath(path, strict=True))
    except FileNotFoundError, NotADirectoryError:
        resolved = Path(path).resolve()
        # `missing/../name` can lead to something that exists, which must be resolved strictly.
        return resolved.resolve(strict=os.path.lexists(resolved))


def safe_join_tree(root: Path, relative: str) -> Path:
    """Like `safe_join`, but also reject symlinks below the path that lead outside `root`.

    Call it before you pass a directory to a tool that follows symlinks, such as Helm.
    """
    top = safe_join(root, relative)

    pending = [top]
    checked: set[Path] = set()  # symlinks can form cycles
    while pending:
        directory = pending.pop()
        if directory in checked or not directory.is_dir():
            continue
        checked.add(directory)

        for entry in list(os.scandir(directory)):
            if entry.is_symlink():
                # A link to a directory inside `root` is fine, but its links need checking too.
                pending.append(safe_join(root, os.path.relpath(entry, root.resolve())))
            elif entry.is_dir():
                pending.append(Path(entry).resolve(strict=True))
    return top


def make_private_directory(directory: Path) -> None:
    """Create the cache directory, or restrict an existing one, so that only this user can enter.

    A directory of another user, or a shared one such as /tmp, isn't changed. Raises MachineFailure.
    """
    with explain_write_errors(directory):
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        status = directory.stat()
        is_shared = bool(status.st_mode & stat.S_ISVTX)  # the sticky bit
        if status.st_uid == os.geteuid() and not is_shared:
            directory.chmod(0o700)


def protect_content(directory: Path) -> None:
    """Make everything below a directory read-only and private."""
    for entry in list(_walk(str(directory))):
        os.chmod(entry, stat.S_IMODE(entry.stat().st_mode) & 0o500)


def publish_read_only(staging_dir: Path, directory: Path) -> Path:
    """Rename `staging_dir`, whose content is read-only, and make it so too. Return `directory`.

    If another process has created `directory` meanwhile, that process's files are kept.
    """
    try:
        staging_dir.rename(directory)
    except OSError:
        if not directory.is_dir():
            raise
        return directory

    # A read-only directory cannot be moved, so this comes last.
    directory.chmod(0o500)
    return directory


def remove_read_only(directory: Path) -> None:
    """Delete a read-only directory, if it exists. Other processes never see it partly deleted."""
    # The staging directory is deleted with its content at the end of the block.
    with make_staging_dir(directory.parent) as trash, suppress(FileNotFoundError):
        directory.chmod(0o700)
        directory.rename(trash / "tree")


def is_empty_directory(path: Path) -> bool:
    """Return whether a path is an empty directory, which in a checkout is a submodule."""
    return os.path.isdir(path) and not os.listdir(path)


def list_submodules(checkout: Path, top: str) -> list[str]:
    """Return the submodules at or below `top`, relative to the checkout."""
    others = (path for path, is_file in scan_entries(checkout, top) if not is_file)
    return [path for path in others if is_empty_directory(checkout / path)]


def list_entries(root: Path, top: str) -> Iterator[str]:
    """Yield the files, links and empty directories below `top`. A submodule counts as empty.

    `top` and the results are relative to `root`. Pass "" for all of `root`.
    """
    return (path for path, _ in scan_entries(root, top))


def scan_entries(root: Path, top: str) -> Iterator[tuple[str, bool]]:
    """Like `list_entries`, but also yield whether each one is a regular file."""
    pending = [top] if os.path.isdir(root / top) else []
    while pending:
        directory = pending.pop()
        entries = list(os.scandir(os.path.join(root, directory)))
        if directory and not entries:
            yield directory, False
        prefix = posixpath.join(directory, "")
        for entry in entries:
            if entry.is_dir(follow_symlinks=False):
                pending.append(prefix + entry.name)
            else:
                yield prefix + entry.name, entry.is_file(follow_symlinks=False)


def copy_entries(
    source: Path,
    names: Iterable[str],
    destination: Path,
    copy_file: Callable[[str, str], object] = shutil.copy2,
) -> None:
    """Copy files and links, and directories without their content. Skip names that don't exist."""
    make_directory = cache(partial(os.makedirs, exist_ok=True))
    for name in names:
        path = f"{source}/{name}"
        copy = f"{destination}/{name}"
        if os.path.islink(path):
            make_directory(os.path.dirname(copy))
            os.symlink(os.readlink(path), copy)
        elif os.path.isfile(path):
            make_directory(os.path.dirname(copy))
            with suppress(FileNotFoundError):  # on macOS, `A` may be here as a hard link named `a`
                os.unlink(copy)
            copy_file(path, copy)
        elif os.path.isdir(path):
            make_directory(copy)


def link_tree(source: Path, destination: Path) -> None:
    """Create a writable directory with a `link_or_copy` of each file below `source`.

    `shutil.copytree` would raise an error without an `errno`, which hides that a disk is full.
    """
    destination.mkdir(parents=True)
    for entry in list(os.scandir(source)):
        copy = destination / entry.name
        if entry.is_symlink():
            copy.symlink_to(os.readlink(entry))
        elif entry.is_dir():
            link_tree(Path(entry), copy)
        else:
            link_or_copy(entry.path, str(copy))


def link_or_copy(source: str, destination: str) -> None:
    """Create a hard link, or a copy if that fails. Never modify the new file in place."""
    try:
        os.link(source, destination)
    except OSError:
        shutil.copy2(source, destination)


def _walk(directory: str) -> Iterator[os.DirEntry[str]]:
    """Yield everything below `directory` except links."""
    pending = [directory]
    while pending:
        for entry in list(os.scandir(pending.pop())):
            if entry.is_dir(follow_symlinks=False):
                pending.append(entry.path)
            if not entry.is_symlink():
                yield entry
