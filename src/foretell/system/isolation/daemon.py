"""Start a server as a child process that can outlive this program.

Use `foretell.system.isolation.process` for tools that run to completion, under limits.
"""

import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from threading import Thread

from foretell.frozen import Frozen
from foretell.system.isolation.python_library import add_python_library

_LOG_TAIL_BYTES = 4_000


class Account(Frozen):
    """The user that a child runs as. Numeric ids need no entry in the password file."""

    uid: int
    gid: int


class Daemon:
    """A started server."""

    def __init__(self, child: subprocess.Popen[bytes], log: Path, log_start: int) -> None:
        self._child = child
        self._log = log
        self._log_start = log_start
        # Without `wait`, the process stays a zombie after it exits, and looks alive to others.
        # Wait in a thread, because an asyncio task would end when the caller's event loop closes.
        Thread(target=child.wait, name=f"reap-{child.pid}", daemon=True).start()

    @property
    def pid(self) -> int:
        return self._child.pid

    def read_exit_code(self) -> int | None:
        """Return the exit code, or None while it's running. A negative code is a signal."""
        return self._child.poll()

    def read_log_tail(self) -> str:
        """Return the end of the daemon's output, at most 4,000 bytes."""
        with self._log.open("rb") as log:
            end = log.seek(0, os.SEEK_END)
            log.seek(max(self._log_start, end - _LOG_TAIL_BYTES))
            return log.read().decode(errors="replace")


def spawn(  # noqa: PLR0913 - the options of `Popen`
    argv: Sequence[str | Path],
    *,
    cwd: Path,
    log: Path,
    env: Mapping[str, str],
    account: Account | None = None,
    stdin: int = subprocess.DEVNULL,
    pass_fds: Sequence[int] = (),
) -> Daemon:
    """Start a server, and append its output to `log`.

    The server gets only the environment variables in `env`. It runs in its own session, so Ctrl-C
    in the terminal doesn't stop it. Raises OSError if the server can't be started, or can't run as
    `account`.
    """
    with log.open("ab") as out:
        log_start = out.tell()
        child = subprocess.Popen(
            [str(arg) for arg in argv],
            cwd=cwd,
            env=add_python_library(env),
            stdin=stdin,
            stdout=out,
            stderr=subprocess.STDOUT,
            pass_fds=pass_fds,
            start_new_session=True,
            user=account.uid if account else None,
            group=account.gid if account else None,
            extra_groups=[] if account else None,
        )
    return Daemon(child, log, log_start)
