"""Find, measure and kill a child process together with all processes that it started.

Each child of Foretell leads its own session, so its pid (`leader_pid`) is also the id of its
session and of its process group. The processes that it starts are in that session, or are its
descendants. A daemon in a new session whose parent has ended isn't found.

`scratch` also runs this file as a cleanup script: `process_tree.py VARIABLE DIRECTORY`. The script
waits until standard input closes. Then it kills all processes whose environment has
VARIABLE=DIRECTORY, and deletes DIRECTORY and the staging directories that symlinks in DIRECTORY
point to (see `scratch.make_staging_dir`). To start fast, this file imports only the standard
library.
"""

import os
import shutil
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

STAGING_SUFFIX: Final = ".draft"
_PROC: Final = Path("/proc")
_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
_TICKS_PER_SECOND: Final = os.sysconf("SC_CLK_TCK")
_CLEANUP_PASSES: Final = 10
"""Clean up repeatedly: a process that is still starting doesn't have its environment yet."""
_CLEANUP_INTERVAL_SECONDS: Final = 0.1

# Positions in /proc/PID/stat, counted from the field after the name. See proc_pid_stat(5).
_STAT_STATE: Final = 0
_STAT_PARENT: Final = 1
_STAT_SESSION: Final = 3
_STAT_CPU_TICKS: Final = slice(11, 15)  # its user and system time, and those of ended children
_STAT_RESIDENT_PAGES: Final = 21
_RUNNABLE_STATE: Final = b"R"
_ENDED_STATES: Final = (b"Z", b"X")  # zombie, dead


class _Process(NamedTuple):
    parent: int
    session: int
    memory_bytes: int
    cpu_ticks: int
    state: bytes


class Activity(NamedTuple):
    """The CPU time of some processes, and whether one of them runs or waits for a processor."""

    cpu_seconds: float
    is_runnable: bool


def can_measure() -> bool:
    """Return whether the system has /proc. macOS doesn't."""
    return _PROC.joinpath("self/stat").exists()


def measure_session_memory(leader_pid: int) -> dict[int, int]:
    """Return the memory in bytes, by pid, of the processes in a session and their descendants.

    Shared pages count for each process that maps them. Returns {} if the system has no /proc.
    """
    return {pid: process.memory_bytes for pid, process in _read_session(leader_pid).items()}


def measure_tree_memory(leader_pid: int) -> dict[int, int]:
    """Return the memory in bytes of `leader_pid` and each of its descendants.

    This is faster than `measure_session_memory`, but misses orphaned processes.
    """
    return {pid: process.memory_bytes for pid, process in _read_tree(leader_pid).items()}


def measure_activity(leader_pid: int) -> Activity:
    """Measure `leader_pid` and its descendants. The CPU time includes those that have ended."""
    processes = _read_tree(leader_pid)
    ticks = sum(process.cpu_ticks for process in processes.values())
    return Activity(ticks / _TICKS_PER_SECOND, any(map(_has_runnable_thread, processes)))


def _has_runnable_thread(pid: int) -> bool:
    """A process has the state of its first thread, which sleeps while a Go program works."""
    try:
        threads = os.listdir(_PROC / str(pid) / "task")
    except OSError:
        return False
    stats = (_read_process(f"{pid}/task/{thread}") for thread in threads)
    return any(stat and stat.state == _RUNNABLE_STATE for stat in stats)


def _read_session(leader_pid: int) -> dict[int, _Process]:
    # This usually runs after a tool has exited. Detect an empty session without reading any file.
    if not any(_is_in_session(pid, leader_pid) for pid in _list_pids()):
        return {}

    processes = _read_processes()
    pids = {pid for pid, process in processes.items() if process.session == leader_pid}

    # Add descendants that have left the session, one generation at a time.
    newly_found = pids
    while newly_found:
        newly_found = {pid for pid, process in processes.items() if process.parent in pids} - pids
        pids |= newly_found
    return {pid: processes[pid] for pid in pids}


def _read_tree(leader_pid: int) -> dict[int, _Process]:
    """Read a process and its descendants, or its session if the kernel lists no children."""
    processes: dict[int, _Process] = {}
    pending = [leader_pid]
    while pending:
        pid = pending.pop()
        process = _read_process(pid)
        children = _read_children(pid)
        if process is None:  # it has just ended
            continue
        if children is None:  # no CONFIG_PROC_CHILDREN
            return _read_session(leader_pid)

        processes[pid] = process
        pending += children
    return processes


def measure_own_memory(pid: int) -> int:
    """Return the memory in bytes of one process, or 0 if it's unknown."""
    process = _read_process(pid)
    return process.memory_bytes if process else 0


def _read_children(pid: int) -> list[int] | None:
    """Return the pids of a process's children, or None if the kernel doesn't list them."""
    children: list[int] = []
    try:
        for thread in os.listdir(_PROC / str(pid) / "task"):
            with open(_PROC / str(pid) / "task" / thread / "children", "rb", 0) as file:
                children += map(int, file.read().split())
    except FileNotFoundError:
        # Either the process has ended, or the kernel has no `children` files.
        return None if _read_process(pid) else []
    except OSError:
        return []
    return children


def kill_session(leader_pid: int) -> None:
    """Send SIGKILL to all processes of the session. Ignores processes that have ended."""
    # List them first: once a parent is dead, its children in other sessions can't be found.
    pids = measure_session_memory(leader_pid).keys()
    send_signal(leader_pid, signal.SIGKILL)
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, signal.SIGKILL)


def is_session_running(leader_pid: int) -> bool:
    """Return whether a process of the session hasn't ended yet."""
    processes = (_read_process(pid) for pid in _list_pids() if _is_in_session(pid, leader_pid))
    return any(process and process.state not in _ENDED_STATES for process in processes)


def kill_by_env_var(variable: str, value: str) -> None:
    """Send SIGKILL to all processes whose environment has `variable=value`, and their descendants.

    Use it to end the processes that a killed worker left behind.
    """
    assignment = f"{variable}={value}".encode()
    for pid in _list_pids():
        try:
            environment = (_PROC / str(pid) / "environ").read_bytes()
        except OSError:
            continue
        if assignment in environment.split(b"\0"):
            kill_session(pid)
            with suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)


def send_signal(leader_pid: int, signum: signal.Signals) -> None:
    """Send a signal to the process group of `leader_pid`."""
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(leader_pid, signum)


def _list_pids() -> list[int]:
    try:
        return [int(name) for name in os.listdir(_PROC) if name.isdecimal()]
    except OSError:
        return []


def _is_in_session(pid: int, leader_pid: int) -> bool:
    try:
        return os.getsid(pid) == leader_pid
    except OSError:
        return False


def _read_processes() -> dict[int, _Process]:
    processes = ((pid, _read_process(pid)) for pid in _list_pids())
    return {pid: process for pid, process in processes if process is not None}


def _read_process(pid: int | str) -> _Process | None:
    """Read /proc/PID/stat. Return None if the process is gone, or the system has no /proc."""
    try:
        with open(f"/proc/{pid}/stat", "rb", 0) as file:
            text = file.read(1024)
    except OSError:
        return None

    # The line starts with "PID (NAME)", and the name can contain spaces and parentheses.
    fields = text.rpartition(b")")[2].split()
    return _Process(
        parent=int(fields[_STAT_PARENT]),
        session=int(fields[_STAT_SESSION]),
        memory_bytes=int(fields[_STAT_RESIDENT_PAGES]) * _PAGE_BYTES,
        cpu_ticks=sum(map(int, fields[_STAT_CPU_TICKS])),
        state=fields[_STAT_STATE],
    )


def remove_directory(directory: Path) -> None:
    """Delete a directory, even a read-only one. Follows no links, and ignores errors."""
    with suppress(OSError, RecursionError):
        shutil.rmtree(directory, ignore_errors=True)
        # If anything is left, it's in read-only directories.
        for _, _, _, descriptor in os.fwalk(directory):
            os.chmod(descriptor, 0o700)
        shutil.rmtree(directory, ignore_errors=True)


def _clean_up(variable: str, directory: str) -> None:
    """Wait until the parent closes stdin, then kill its children and delete its temporary files."""
    sys.stdin.buffer.read()
    staging_dirs: set[Path] = set()
    for _ in range(_CLEANUP_PASSES):
        kill_by_env_var(variable, directory)
        staging_dirs |= {link.resolve() for link in Path(directory).glob(f"*{STAGING_SUFFIX}")}
        for path in (*staging_dirs, Path(directory)):
            remove_directory(path)
        time.sleep(_CLEANUP_INTERVAL_SECONDS)


if __name__ == "__main__":
    _clean_up(*sys.argv[1:])
