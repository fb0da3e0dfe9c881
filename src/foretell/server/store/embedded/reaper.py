"""Stop the embedded server after all its clients were killed.

`Cluster` starts this file as a script, with the open lock file as its standard input:

    python reaper.py SERVER_PID DATA_DIR < users.lock

Each client holds a shared lock, which the kernel frees when it dies. The reaper waits for the
exclusive lock. It only imports the standard library, to use little memory while it waits.
"""

import fcntl
import os
import signal
import sys
import time
from pathlib import Path

POLL_SECONDS = 0.02


def is_server_process(pid: int, data_dir: Path) -> bool:
    """Return whether `pid` is the server in `data_dir`, not another process that reuses the pid."""
    try:
        # PostgreSQL makes the data directory its working directory.
        return Path(f"/proc/{pid}/cwd").samefile(data_dir)
    except PermissionError:
        return False
    except FileNotFoundError:
        # Without /proc, as on macOS, we can only check that the process exists.
        return not Path("/proc/self").exists() and _is_alive(pid)


def stop_when_unused(lock_fd: int, pid: int, data_dir: Path) -> None:
    """Wait until no client holds the lock, take it, then stop PostgreSQL and wait for its exit."""
    fcntl.flock(lock_fd, fcntl.LOCK_EX)
    if is_server_process(pid, data_dir):
        os.kill(pid, signal.SIGINT)  # PostgreSQL's "fast shutdown"
    while is_server_process(pid, data_dir):
        time.sleep(POLL_SECONDS)


def _is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except OSError:
        return False
    return True


if __name__ == "__main__":
    stop_when_unused(sys.stdin.fileno(), int(sys.argv[1]), Path(sys.argv[2]))
