"""Turn a failure to write to the cache into one message, which names the setting that moves it."""

import errno
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from foretell.errors import MachineFailure

_FULL: Final = (errno.ENOSPC, errno.EDQUOT)
_NOT_WRITABLE: Final = (
    errno.EROFS,
    errno.EACCES,
    errno.EPERM,
    errno.ENOTDIR,
    errno.EEXIST,
    errno.EISDIR,
)
_PROBE_BYTES: Final = 1024**2


@contextmanager
def explain_write_errors(directory: Path) -> Iterator[None]:
    """Raise MachineFailure if the block fails because this directory of the cache is unusable."""
    try:
        yield
    except OSError as error:
        if not _is_caused_by(directory, error):
            raise
        fix = "Free some space there" if error.errno in _FULL else "Make it a writable directory"
        raise MachineFailure(
            f"cannot write to the cache at {directory}: {error.strerror}. {fix}, or set "
            "FORETELL_CACHE_DIR to another directory"
        ) from error


def _is_caused_by(directory: Path, error: OSError) -> bool:
    destination = error.filename2 or error.filename
    if not isinstance(destination, str | Path):  # a write to an open file
        return error.errno in _FULL

    path = Path(os.path.realpath(destination))
    directory = Path(os.path.realpath(directory))
    if directory.is_relative_to(path):  # the directory can't be created
        return True
    return path.is_relative_to(directory) and error.errno in (*_FULL, *_NOT_WRITABLE)


def probe_space(directory: Path, extra_bytes: int = 0) -> None:
    """Raise OSError unless a file fits into `directory`. Call it after a tool has failed there.

    A tool's message doesn't always have the cause: git may only report "unable to write file".

    Args:
        extra_bytes: The size of the files that the tool deletes when it fails.
    """
    with tempfile.TemporaryFile(dir=directory) as file:
        file.write(os.urandom(_PROBE_BYTES + extra_bytes))  # zeros could be compressed
