"""Run a tool as a child process: an argument list, limits, no shell, no inherited secrets.

The tool's input can come from a pull request, so it may hang, or use up memory or disk space. Each
tool runs in its own session (setsid). If it exceeds a limit, or the call is canceled or fails, we
can therefore kill it together with the processes that it started (see `process_tree.py`).

This process enforces the limits on time (`cpu_time.py`), output and memory. Where /proc exists, it
polls the memory usage instead of setting RLIMIT_AS, because that limit crashes Go programs at
start. macOS has neither, so memory isn't limited there.

The kernel enforces the other limits. Wrapper commands set them up, each only if it's needed:

    unshare -Urn -- limits_child.py FSIZE=4096 confinement_child.py hidden:/cache -- TOOL ...
    (no network)    (file size, TCP port)      (files, other processes)
"""

import asyncio
import itertools
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import cache
from pathlib import Path
from time import monotonic
from types import MappingProxyType
from typing import Any, Final, Self

import msgspec

from foretell.errors import ForetellError, MachineFailure
from foretell.frozen import Frozen, replace
from foretell.system.isolation import process_tree
from foretell.system.isolation.child_process import ChildProcess
from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.cpu_time import wait_until_out_of_time
from foretell.system.isolation.limit_factor import advise_higher_limit, read_limit_factor
from foretell.system.isolation.links import disable_links, restore_links
from foretell.system.isolation.pipes import OutputPipes, open_input
from foretell.system.isolation.scratch import OWNER_ENV_VAR, get_scratch_directory
from foretell.system.tool_log import describe_command, log_tool, report_activity

EMPTY_ENV: Final[Mapping[str, str]] = MappingProxyType({})

_MEMORY_POLL_SECONDS: Final = 0.1
_POLLS_PER_FULL_SCAN: Final = 10
"""Every tenth memory poll scans all processes of the machine. That's slower, but finds orphans."""
_MIN_ADDRESS_SPACE_BYTES: Final = 2 * 1024**3
"""`helm` needs that much to start: Go reserves far more than it uses."""
_SIGNAL_BY_RETURNCODE: Final = {
    returncode: name
    for name in ("SIGKILL", "SIGTERM", "SIGABRT", "SIGBUS", "SIGSEGV", "SIGXCPU")
    for returncode in (-signal.Signals[name], 128 + signal.Signals[name])
}
"""The signals that raise Killed. A wrapper script reports a signal as 128 plus its number."""
_OUT_OF_RESOURCES: Final = re.compile(
    rb"(?m)^fatal error: (?:runtime: )?(?:out of memory|cannot allocate|failed to reserve)"
    rb"|^fatal error: newosproc"
    rb"|^runtime/cgo: pthread_create failed|: (?:no space left on device|too many open files)$"
)
_LIMITS_SCRIPT: Final = str(Path(__file__).with_name("limits_child.py"))


class ProcessError(ForetellError):
    """A child was stopped, or never started. The message names the tool, not its arguments."""


class LimitExceeded(ProcessError, MachineFailure):
    """The child's input needs more time or memory than it may have, in each run."""


class TimedOut(ProcessError, MachineFailure):
    """The child has reached `Limits.timeout`."""

    reason = "timeout"


class TimeExceeded(TimedOut, LimitExceeded):
    """A child without network has timed out, so no slow host is to blame."""


class Killed(ProcessError, MachineFailure):
    """The child ended for lack of memory or disk space, or by a signal that we didn't send."""


class MemoryExceeded(LimitExceeded):
    """The child and its children used more than `Limits.memory_bytes`."""


class OutputTooLarge(ProcessError):
    """stdout or stderr is longer than `Limits.output_bytes`. All output is discarded."""


class ExecutableNotFound(ProcessError, MachineFailure):
    """The tool isn't on PATH, or can't be executed."""


@dataclass(frozen=True, slots=True)
class Limits:
    """Resource limits for one child process.

    A child without `network` only computes. Its `timeout` counts CPU time, or time without
    progress, and `FORETELL_LIMIT_FACTOR` multiplies its limits on time and memory. A child with
    `network` can wait for a host, so its `timeout` counts the wall clock.

    Attributes:
        memory_bytes: The limit for the child and its descendants together.
        output_bytes: The limit for stdout, and separately for stderr.
        network: False disconnects the child from the network, but only if the system supports
            that. See `describe_network_isolation`.
        stop_signal: The signal that stops the child. For example, Terraform gets SIGINT, so that
            it releases its state lock.
        grace_period: The time between `stop_signal` and SIGKILL.
        file_bytes: The limit for each file that the child writes. None is no limit.
        allowed_port: The only port to which it can open TCP connections. The child fails if the
            system can't enforce it, so check `network.can_restrict_ports` first.
        confinement: The files that it can access. The child fails if the system can't enforce it.
        umask: None keeps our own umask, which makes the child's files private.
        may_be_killed: Return the result of a child that was killed or ran out of resources,
            instead of raising Killed.
    """

    timeout: timedelta
    memory_bytes: int
    output_bytes: int
    network: bool
    stop_signal: signal.Signals = signal.SIGTERM
    grace_period: timedelta = timedelta(seconds=5)
    file_bytes: int | None = None
    allowed_port: int | None = None
    confinement: Confinement | None = None
    umask: int | None = None
    may_be_killed: bool = False

    def apply_factor(self) -> Self:
        """Return the limits that are enforced on this machine."""
        if self.network:
            return self
        factor = read_limit_factor()
        memory_bytes = round(self.memory_bytes * factor)
        return replace(self, timeout=self.timeout * factor, memory_bytes=memory_bytes)

    def describe(self) -> str:
        """Describe the enforced limits of a child without network, for a message."""
        limits = self.apply_factor()
        seconds = limits.timeout.total_seconds()
        return f"{seconds:g} s of CPU time and {limits.memory_bytes:,} bytes of memory"


@dataclass(frozen=True, slots=True)
class CompletedProcess:
    """A child that ended within its limits. A negative `returncode` is the signal that ended it."""

    returncode: int
    stdout: bytes
    stderr: bytes
    seconds: float


class Supervisor(Frozen):
    """Lets the caller of `run` read a child's output while it runs, and stop it early.

    `on_start` is called with the child's pid, and `on_line` with each complete line of stdout.
    Setting `stopping` sends the child `Limits.stop_signal`, and `run` then returns without an
    error. The child's own children don't get that signal, because Terraform needs its providers to
    finish what they started.
    """

    stopping: asyncio.Event = msgspec.field(default_factory=asyncio.Event)
    on_line: Callable[[bytes], None] | None = None
    on_start: Callable[[int], None] | None = None


async def run(  # noqa: PLR0913 - all but two have defaults
    argv: Sequence[str],
    *,
    limits: Limits,
    cwd: Path | None = None,
    env: Mapping[str, str] = EMPTY_ENV,
    stdin: bytes | None = None,
    supervisor: Supervisor | None = None,
    name: str = "",
) -> CompletedProcess:
    """Run a tool to completion. Its environment is only `env`, PATH, LANG and OWNER_ENV_VAR.

    Without `cwd`, it starts in the scratch directory, so paths in `argv` must be absolute. Our own
    working directory can be the checkout of a pull request, and tools load code and
    configuration from theirs. If `argv` starts with a wrapper, `name` is the tool for the log.

    Raises ExecutableNotFound, TimedOut, Killed, MemoryExceeded and OutputTooLarge. A nonzero exit
    code doesn't raise: check `returncode`. When it exits, the rest of its session is killed.
    """
    limits = limits.apply_factor()
    environment = _make_environment(env)
    executable = _find_executable(argv[0], environment)
    command = _wrap_with_limits([executable, *argv[1:]], limits)
    tool_name = name.partition(" ")[0] or argv[0]  # "helm template" -> "helm"
    child = _Child(tool_name, limits, supervisor or Supervisor())

    # Links that leave a confined tool's directory may exist only while that tool runs.
    work_dir = limits.confinement.work if limits.confinement else None
    await _change_links(restore_links, work_dir)

    log_name = name or describe_command(argv)
    started = monotonic()
    try:
        with report_activity(log_name):
            return await child.run(command, stdin, cwd or get_scratch_directory(), environment)
    finally:
        log_tool(log_name, monotonic() - started)
        # `child.run` has waited for all confined processes to end, so none can add a link later.
        await _change_links(disable_links, work_dir)


def _make_environment(env: Mapping[str, str]) -> dict[str, str]:
    """Return a tool's variables. Of our own, it gets only PATH: others may hold credentials."""
    environment = {"PATH": os.environ.get("PATH", os.defpath), "LANG": "C.UTF-8", **env}
    environment["PATH"] = _get_absolute_search_path(environment)
    environment[OWNER_ENV_VAR] = str(get_scratch_directory())
    return environment


async def _change_links(change: Callable[[Path], None], work_dir: Path | None) -> None:
    """Disable or restore the links in a confined tool's directory, see `links.py`.

    If that fails, the directory may still have unsafe links. It's then renamed, so that no caller
    can use it.
    """
    if work_dir is None:
        return

    try:
        await asyncio.to_thread(change, work_dir)
    except (OSError, ValueError) as error:
        with suppress(FileNotFoundError):
            work_dir.rename(work_dir.with_suffix(".rejected"))
        message = "the working directory has a path or a link that is too long, or invalid"
        raise ProcessError(message) from error


def search_path(name: str, environ: Mapping[str, str] = os.environ) -> Path | None:
    """Return the absolute path of an executable, given by its name or its path."""
    executable = shutil.which(name, path=_get_absolute_search_path(environ))
    return Path(os.path.abspath(executable)) if executable else None


def _get_absolute_search_path(environ: Mapping[str, str]) -> str:
    """Return PATH without empty and relative entries, which would find tools in a checkout."""
    return os.pathsep.join(filter(os.path.isabs, os.get_exec_path(environ)))


def _find_executable(name: str, environ: Mapping[str, str]) -> str:
    executable = search_path(name, environ)
    if executable is None:
        raise ExecutableNotFound(
            f"{os.path.basename(name)} was not found, or isn't executable: "
            "install it, put it on PATH, or set its full path in the settings"
        )
    return str(executable)


def _wrap_with_limits(argv: list[str], limits: Limits) -> list[str]:
    """Wrap `argv` in the commands that set up the limits which the kernel enforces.

    The confinement has to be the innermost wrapper. It forbids new namespaces, so `unshare` would
    fail inside of it.
    """
    command = limits.confinement.wrap(argv) if limits.confinement else argv
    command = _wrap_with_resource_limits(command, limits)
    return command if limits.network else isolate_network(command)


def _wrap_with_resource_limits(argv: list[str], limits: Limits) -> list[str]:
    """Wrap `argv` in `limits_child.py`, if any of that script's limits apply."""
    assignments = []
    if address_space := choose_address_space(limits):
        assignments.append(f"AS={address_space}")
    if limits.file_bytes is not None:
        assignments.append(f"FSIZE={limits.file_bytes}")
    if limits.allowed_port is not None:
        assignments.append(f"PORT={limits.allowed_port}")

    if not assignments:
        return argv
    if assignments == ["FSIZE=0"]:
        # A shortcut for OPA, which runs once per target: sh starts 20 ms faster than Python.
        return ["/bin/sh", "-c", 'ulimit -f 0 && exec "$0" "$@"', *argv]
    return [sys.executable, "-I", "-S", _LIMITS_SCRIPT, ",".join(assignments), *argv]


@cache
def _find_unshare_prefix() -> tuple[str, ...]:
    """Return the `unshare` command that disables networking, or () if it doesn't work here."""
    executable = search_path("unshare")
    if executable is None:
        return ()

    # New user (-U) and network (-n) namespaces, with our user mapped to root (-r).
    prefix = (str(executable), "-Urn", "--")
    try:
        completed = subprocess.run(
            [*prefix, "true"], cwd="/", capture_output=True, timeout=60, check=False
        )
    except OSError, subprocess.TimeoutExpired:
        return ()
    return prefix if completed.returncode == 0 else ()


def can_isolate_network() -> bool:
    """Return whether `Limits.network` can disconnect a tool on this machine."""
    return bool(_find_unshare_prefix())


def isolate_network(argv: Sequence[str]) -> list[str]:
    """Wrap `argv` so that it runs in an empty network namespace, if the system supports that."""
    return [*_find_unshare_prefix(), *argv]


def describe_network_isolation() -> str:
    """Describe how child processes are isolated from the network, for messages."""
    if can_isolate_network():
        return "unshare (user and network namespaces)"
    return "none (unshare -Urn doesn't work here, so tools can access the network)"


class _Child:
    """One run of a tool: start it, wait for its exit or an exceeded limit, and always clean up.

    Attributes:
        name: The tool's name for error messages. They omit the arguments, which may be secret.
    """

    def __init__(self, executable: str, limits: Limits, supervisor: Supervisor) -> None:
        self.name = os.path.basename(executable)
        self.limits = limits
        self.supervisor = supervisor
        self.pipes = OutputPipes(limits.output_bytes, supervisor.on_line)

    async def run(
        self, argv: Sequence[str], stdin: bytes | None, cwd: Path, env: Mapping[str, str]
    ) -> CompletedProcess:
        started = monotonic()
        with closing(self.pipes):
            process = await self._start(argv, stdin, cwd, env)
            try:
                if self.supervisor.on_start:
                    self.supervisor.on_start(process.pid)
                returncode = await self._wait_within_limits(process)
                stdout = bytes(self.pipes.stdout.data)
                stderr = bytes(self.pipes.stderr.data)
                if returncode and not self.limits.may_be_killed:
                    self._raise_if_killed(returncode, stderr)
                return CompletedProcess(returncode, stdout, stderr, monotonic() - started)
            finally:
                await self._ensure_ended(process)

    def _raise_if_killed(self, returncode: int, stderr: bytes) -> None:
        """Raise Killed if the machine caused the failure, rather than the tool's input."""
        advice = "check that the machine has enough memory and disk space, and try again"
        if returncode in _SIGNAL_BY_RETURNCODE:
            raise Killed(f"{self.name} was killed by {_SIGNAL_BY_RETURNCODE[returncode]}: {advice}")
        if _reports_lack_of_resources(stderr):
            raise Killed(f"{self.name} ran out of resources: {advice}")

    async def _start(
        self, argv: Sequence[str], stdin: bytes | None, cwd: Path, env: Mapping[str, str]
    ) -> ChildProcess:
        with open_input(stdin) as stdin_fd:
            async with self.pipes.connect() as (stdout_fd, stderr_fd):
                try:
                    return ChildProcess(
                        argv,
                        stdin=stdin_fd,
                        stdout=stdout_fd,
                        stderr=stderr_fd,
                        cwd=cwd,
                        env=env,
                        umask=self.limits.umask,
                    )
                except OSError as error:
                    reason = error.strerror or type(error).__name__
                    message = f"{self.name} could not be started: {reason}"
                    raise ExecutableNotFound(message) from error

    async def _wait_within_limits(self, process: ChildProcess) -> int:
        """Return the exit code, or raise OutputTooLarge, MemoryExceeded or TimedOut."""
        exit_task = asyncio.ensure_future(self._wait_for_exit(process))
        memory_task = asyncio.ensure_future(watch_memory(self.name, process.pid, self.limits))
        time_task = asyncio.ensure_future(self._watch_time(process.pid))
        stop_task = asyncio.ensure_future(self._stop_on_request(process))
        tasks: set[asyncio.Future[Any]] = {exit_task, memory_task, time_task}

        try:
            await asyncio.wait({*tasks, self.pipes.overflow}, return_when=asyncio.FIRST_COMPLETED)

            # Check the limits first: a tool that has exceeded one may also have exited by now.
            if self.pipes.overflow.done():
                raise OutputTooLarge(
                    f"{self.name} printed more than {self.limits.output_bytes:,} bytes on "
                    f"{self.pipes.overflow.result()} and was stopped: reduce its output"
                )
            if memory_task.done():
                memory_task.result()  # raises MemoryExceeded
            if not exit_task.done():
                raise time_task.result()
            return exit_task.result()
        finally:
            for task in (*tasks, stop_task):
                task.cancel()

    async def _watch_time(self, leader_pid: int) -> TimedOut:
        """Return the error once the child has reached its time limit."""
        if not self.limits.network:
            excess = await wait_until_out_of_time([leader_pid], self.limits.timeout)
            return make_time_error(self.name, excess)

        seconds = self.limits.timeout.total_seconds()
        await asyncio.sleep(seconds)
        return TimedOut(
            f"{self.name} did not finish within {seconds:g} s and was stopped: "
            "raise its timeout, or find out what it's waiting for"
        )

    async def _stop_on_request(self, process: ChildProcess) -> None:
        """Once a stop is requested, signal the process, and kill it after the grace period."""
        await self.supervisor.stopping.wait()
        with suppress(ProcessLookupError):
            os.kill(process.pid, self.limits.stop_signal)
        await asyncio.sleep(self.limits.grace_period.total_seconds())
        process_tree.kill_session(process.pid)

    async def _wait_for_exit(self, process: ChildProcess) -> int:
        """Wait for the exit code, kill leftover processes, and let the output pipes drain."""
        returncode = await process.wait()
        process_tree.kill_session(process.pid)
        await self.pipes.drain()
        return returncode

    async def _ensure_ended(self, process: ChildProcess) -> None:
        """Stop the child if it's still running."""
        if not process.has_exited:
            await self._terminate(process)
        if self.limits.confinement:
            # `disable_links` needs all confined processes to have ended. Some may have left the
            # session, but PID 1 of their namespace is in it, and is the last to end.
            while process_tree.is_session_running(process.pid):
                await asyncio.sleep(_MEMORY_POLL_SECONDS)

    async def _terminate(self, process: ChildProcess) -> None:
        """Send the stop signal, then SIGKILL. A second cancellation kills at once."""
        process_tree.send_signal(process.pid, self.limits.stop_signal)
        exit_task = asyncio.ensure_future(process.wait())
        try:
            await asyncio.wait([exit_task], timeout=self.limits.grace_period.total_seconds())
        finally:
            process_tree.kill_session(process.pid)
        await exit_task


async def watch_memory(name: str, leader_pid: int, limits: Limits) -> None:
    """Kill the session and raise MemoryExceeded if its total memory exceeds the limit."""
    for poll in itertools.count(1):
        await asyncio.sleep(_MEMORY_POLL_SECONDS)
        if poll % _POLLS_PER_FULL_SCAN == 0:
            memory_by_pid = process_tree.measure_session_memory(leader_pid)
        else:
            memory_by_pid = process_tree.measure_tree_memory(leader_pid)
        if sum(memory_by_pid.values()) > limits.memory_bytes:
            process_tree.kill_session(leader_pid)
            advice = "" if limits.network else f", or {advise_higher_limit()}"
            raise MemoryExceeded(
                f"{name} used more than {limits.memory_bytes:,} bytes of memory and "
                f"was killed: reduce its input{advice}"
            )


def choose_address_space(limits: Limits) -> int | None:
    """Return the limit for a Go program's address space, if `watch_memory` can't replace it."""
    if process_tree.can_measure() or sys.platform == "darwin":
        return None
    return max(limits.memory_bytes, _MIN_ADDRESS_SPACE_BYTES)


def make_time_error(name: str, excess: str) -> TimeExceeded:
    """Return the error for a child without network. `excess` is like `60 s of CPU time`."""
    return TimeExceeded(
        f"{name} did not finish within {excess} and was stopped: "
        f"simplify its input, or {advise_higher_limit()}"
    )


def _reports_lack_of_resources(stderr: bytes) -> bool:
    """Return whether a Go program ran out of memory, threads, disk space or file descriptors.

    Only the message shows this, because the exit code is an ordinary one.

    >>> _reports_lack_of_resources(b"fatal error: runtime: out of memory")
    True
    >>> _reports_lack_of_resources(b"Error: write chart.tgz: no space left on device")
    True
    >>> _reports_lack_of_resources(b"Error: invalid value 'fatal error: out of memory'")
    False
    """
    return _OUT_OF_RESOURCES.search(stderr) is not None
