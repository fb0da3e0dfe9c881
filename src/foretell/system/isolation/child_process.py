"""Start a child process in its own session, and wait for it in an event loop.

`asyncio.create_subprocess_exec` finishes its start in a task of its own. If the event loop cancels
all tasks at that moment, as it does when a command ends with an error, the start waits forever.
Here, the start is synchronous, so a cancellation comes either before or after it.
"""

import asyncio
import subprocess
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from foretell.system.isolation.python_library import add_python_library


class ChildProcess:
    """A process that is the leader of a new session. Create it in a running event loop.

    `stdin`, `stdout` and `stderr` are file descriptors, or constants of `subprocess`. If `stdin` or
    `stdout` is `PIPE`, the attribute of that name is our end of the pipe, which the caller has to
    close. Raises OSError if the tool can't be started.
    """

    def __init__(  # noqa: PLR0913 - mirrors the parameters of Popen
        self,
        argv: Sequence[str],
        *,
        stdin: int,
        stdout: int,
        stderr: int,
        cwd: Path,
        env: Mapping[str, str],
        umask: int | None = None,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._exited = asyncio.Event()
        self._popen = subprocess.Popen(
            argv,
            bufsize=0,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            cwd=cwd,
            env=add_python_library(env),
            start_new_session=True,
            umask=-1 if umask is None else umask,
        )
        self.pid = self._popen.pid
        self.stdin = self._popen.stdin
        self.stdout = self._popen.stdout
        threading.Thread(target=self._wait_in_thread, daemon=True).start()

    @property
    def has_exited(self) -> bool:
        """Return whether `wait` would return at once."""
        return self._exited.is_set()

    async def wait(self) -> int:
        """Return the exit code, or the negated signal. It doesn't wait for pipes to close."""
        await self._exited.wait()
        return self._popen.returncode

    def _wait_in_thread(self) -> None:
        self._popen.wait()
        with suppress(RuntimeError):  # the loop is closed, so nobody waits
            self._loop.call_soon_threadsafe(self._exited.set)
