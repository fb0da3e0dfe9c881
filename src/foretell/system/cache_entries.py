"""Publish the entries of the cache directory, and use them only while they're whole.

A power cut can empty an entry's files, and a cleaner of old files can delete some. Two emptied
checkouts would look like "No changes". So each entry, a file or a directory, has a *seal*:

    trees/HASH/COMMIT          the entry
    trees/HASH/.COMMIT.seal    a digest of its names, kinds, sizes, link targets and content

An entry that doesn't match its seal, or has none, counts as missing, and its owner makes it again.
Reading a tool of 100 MB would slow down each plan. So a seal covers only the start of a large
executable, which is instead flushed to the disk before it's sealed.

A checkout's seal is made of the hashes that git has already: see `git/extraction.py`.

A seal detects accidents. It doesn't stop anybody who can write to the cache.
"""

import fcntl
import hashlib
import os
import stat
import threading
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple

from foretell.system import tree
from foretell.system.isolation.process_tree import remove_directory

_SEAL_SUFFIX: Final = ".seal"
_LARGE_FILE_BYTES: Final = 1024**2
_START_BYTES: Final = 4096
_RUN: Final = ContextVar[object]("run", default=None)


type _SealReader = Callable[[Path], bytes]


class KnownSeal(NamedTuple):
    """The seal of a new entry, and the function that computes it from an entry's files."""

    value: bytes
    read: _SealReader


class _Check:
    """Whether a run has found an entry whole. Concurrent targets wait for the first one's check."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.has_passed = False


@contextmanager
def check_entries_once(plan_id: str | None = None) -> Iterator[None]:
    """Let `find` read each directory only once in this block, instead of once for each target.

    Blocks with the same `plan_id` count as one. A nested block belongs to the outer one.
    """
    token = _RUN.set(_RUN.get() or plan_id or object())
    try:
        yield
    finally:
        _RUN.reset(token)


@lru_cache(maxsize=4096)
def _get_shared_check(_run: object, _entry: Path) -> _Check:
    return _Check()


def _get_check(entry: Path) -> _Check:
    run = _RUN.get()
    return _get_shared_check(run, entry) if run else _Check()


def find(entry: Path, read_seal: _SealReader | None = None) -> bool:
    """Return whether an entry can be used. If it's a directory, protect it from pruning."""
    if not os.path.isdir(entry):
        return is_whole(entry, read_seal)

    check = _get_check(entry)
    with check.lock:
        check.has_passed = check.has_passed or is_whole(entry, read_seal)
        try:
            os.utime(entry)
        except FileNotFoundError:  # another process has just pruned it
            check.has_passed = False
        except OSError as error:
            error.filename = str(entry)  # `os.utime` omits it, and `explain_write_errors` needs it
            raise
        return check.has_passed


def is_whole(entry: Path, read_seal: _SealReader | None = None) -> bool:
    """Return whether an entry matches its seal now."""
    try:
        return _get_seal_path(entry).read_bytes() == (read_seal or _compute_seal)(entry)
    except OSError:
        return False


def publish(
    staged: Path, entry: Path, *, read_only: bool = False, seal: KnownSeal | None = None
) -> None:
    """Seal a file or directory from `make_staging_dir`, and move it to `entry`.

    It replaces a damaged directory. An equal one stays, because another process may be reading it.
    With `read_only`, the directory becomes read-only, as its content must be already.
    """
    seal = seal or KnownSeal(_compute_seal(staged, flushes=True), _compute_seal)
    with _write_seal(entry, seal.value):
        if not staged.is_dir():
            staged.replace(entry)
        elif _has_content(entry, seal):
            os.utime(entry)
        else:
            _remove_content(entry)
            if read_only:
                tree.publish_read_only(staged, entry)
            else:
                staged.rename(entry)
    _get_check(entry).has_passed = True


def reseal(entry: Path) -> None:
    """Seal an entry that was changed in place. The caller must keep other writers out."""
    with _write_seal(entry, _compute_seal(entry, flushes=True)):
        pass


def remove(entry: Path) -> None:
    """Delete an entry and its seal, if they exist."""
    _get_seal_path(entry).unlink(missing_ok=True)
    _remove_content(entry)


def is_seal(path: Path) -> bool:
    """Return whether a path in the cache is a seal, and not an entry."""
    return path.name.startswith(".") and path.name.endswith(_SEAL_SUFFIX)


def _get_seal_path(entry: Path) -> Path:
    return entry.with_name(f".{entry.name}{_SEAL_SUFFIX}")


@contextmanager
def _write_seal(entry: Path, seal: bytes) -> Iterator[None]:
    """Write the seal after the block. Meanwhile, its file is the lock for replacing the entry."""
    descriptor = os.open(_get_seal_path(entry), os.O_RDWR | os.O_CREAT, 0o600)
    with open(descriptor, "r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
        file.write(seal)
        file.truncate()


def _remove_content(entry: Path) -> None:
    if entry.is_symlink() or not entry.is_dir():
        entry.unlink(missing_ok=True)
        return
    try:
        tree.remove_read_only(entry)
    except OSError:  # a full disk has no room for its temporary directory
        remove_directory(entry)


def _has_content(entry: Path, seal: KnownSeal) -> bool:
    with suppress(OSError):
        return seal.read(entry) == seal.value
    return False


def _compute_seal(entry: Path, *, flushes: bool = False) -> bytes:
    """Return the digest of an entry. It has no times or owners, so a copy by tar still matches."""
    top = str(entry)
    if not entry.is_dir():
        return digest_lines([_describe_file(top, flushes=flushes)])

    lines = []
    pending = [top]
    while pending:
        for child in list(os.scandir(pending.pop())):
            if child.is_symlink():
                description = f"link {os.readlink(child)}"
            elif child.is_dir():
                description = "directory"
                pending.append(child.path)
            else:
                description = _describe_file(child.path, flushes=flushes)
            lines.append(f"{child.path.removeprefix(top)}\0{description}")
    return digest_lines(lines)


def _describe_file(path: str, *, flushes: bool) -> str:
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        status = os.fstat(descriptor)
        is_executable = status.st_mode & stat.S_IXUSR
        if is_executable and status.st_size > _LARGE_FILE_BYTES:
            checksum = zlib.crc32(os.read(descriptor, _START_BYTES))
            if flushes:
                os.fsync(descriptor)
        else:
            checksum = 0
            for offset in range(0, status.st_size, _LARGE_FILE_BYTES):
                size = min(status.st_size - offset, _LARGE_FILE_BYTES)
                checksum = zlib.crc32(os.read(descriptor, size), checksum)
    finally:
        os.close(descriptor)
    return f"file {is_executable} {status.st_size} {checksum}"


def digest_lines(lines: Iterable[str]) -> bytes:
    """Return the seal for these descriptions of files, in any order."""
    return hashlib.sha256(os.fsencode("\0".join(sorted(lines)))).hexdigest().encode()
