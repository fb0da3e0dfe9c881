"""Read the state of the server from `postmaster.pid` in its data directory, `pgdata`.

A killed server leaves that file behind, so its pid is always checked against the running processes.

Source: PostgreSQL 18, `src/include/utils/pidfile.h`.
"""

from dataclasses import dataclass
from pathlib import Path

from foretell.server.store.embedded.reaper import is_server_process

STATUS_LINE = 7
"""The index of the line that has "starting" or "ready". The pid is at index 0."""


@dataclass(frozen=True, slots=True)
class PidFile:
    """The file's content at one moment, so that its pid and its status belong to the same server.

    Attributes:
        lines: Empty if the file doesn't exist.
    """

    path: Path
    lines: list[str]

    def find_running_pid(self) -> int | None:
        """Return the pid of the server, or None if the file is missing or stale."""
        if not self.lines or not self.lines[0].isdecimal():
            return None
        pid = int(self.lines[0])
        return pid if pid and is_server_process(pid, self.path.parent) else None

    def is_ready(self) -> bool:
        """Return whether the server is running and has finished starting."""
        status = self.lines[STATUS_LINE].strip() if len(self.lines) > STATUS_LINE else ""
        return status == "ready" and self.find_running_pid() is not None


def read_pid_file(pgdata: Path) -> PidFile:
    """Return the current content of the file."""
    path = pgdata / "postmaster.pid"
    try:
        return PidFile(path, path.read_text().split("\n"))
    except FileNotFoundError:
        return PidFile(path, [])
