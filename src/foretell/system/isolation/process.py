"""Run a tool as a child process: an argument list, limits, no shell, no inherited secrets.

Each child runs in its own session (setsid). If it exceeds a limit, or the call is canceled or
fails, we can therefore kill it together with all processes that it started. Where /proc exists, we
poll the memory usage instead of setting RLIMIT_AS, because that limit crashes Go programs at start.
macOS has neither, so memory isn't limited there.
"""

import asyncio
import itertools
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import cache
from pathlib import Path
from time import monotonic
from types import MappingProxyType
from typing import Any, Final

from foretell.errors import ForetellError, MachineFailure
from foretell.system.isolation import process_tree
from foretell.system.isolation.child_process import ChildProcess
from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.links import disable_links, restore_links
from foretell.system.isolation.scratch import OWNER_ENV_VAR, get_scratch_directory
from foretell.system.tool_log import describe_command, log_tool, report_activity

EMPTY_ENV: Final[Mapping[str, str]] = MappingProxyType({})

_MEMORY_POLL_SECONDS: Final = 0.1
_POLLS_PER_FULL_SCAN: Final = 10
"""Every tenth memory poll scans all processes of the machine. That's slower, but finds orphans."""
_DRAIN_SECONDS: Final = 2.0
"""How long to wait for the end of the output after the tool has ended."""
_MIN_ADDRESS_SPACE_BYTES: Final = 2 * 1024**3
"""`helm` needs that much to start: Go reserves far more than it uses."""
_FATAL_SIGNALS: Final = {
    returncode: name
    for name in ("SIGKILL", "SIGTERM", "SIGABRT", "SIGBUS", "SIGSEGV", "SIGXCPU")
    for returncode in (-signal.Signals[name], 128 + signal.Signals[name])
}
"""The names of signals by return code. A wrapper script exits with 128 plus the signal."""
_EXHAUSTED: Final = re.compile(
    rb"(?m)^fatal error: (?:runtime: )?(?:out of memory|cannot allocate|failed to reserve)"
    rb"|^fatal error: newosproc"
    rb"|^runtime/cgo: pthread_create failed|: (?:no space left on device|too many open files)$"
)
"""A Go program ends with such a message, and with an ordinary exit code."""
# The system calls 444 to 446 are landlock_create_ruleset, landlock_add_rule and
# landlock_restrict_self. Option 38 of prctl is PR_SET_NO_NEW_PRIVS.
_SET_LIMITS_AND_EXEC: Final = """
import os, resource, sys
for limit in sys.argv[1].split(','):
    name, _, value = limit.partition('=')
    if name == 'PORT':
        # Landlock (landlock(7)): deny all TCP connections, and then allow those to one port. Before
        # Linux 6.7, the first call fails and nothing is denied.
        import ctypes, struct
        call = ctypes.CDLL(None).syscall
        ruleset = call(444, struct.pack('QQ', 0, 2), 16, 0)
        if ruleset >= 0:
            call(445, ruleset, 2, struct.pack('QQ', 2, int(value)), 0)
            ctypes.CDLL(None).prctl(38, 1, 0, 0, 0)
            call(446, ruleset, 0)
            os.close(ruleset)
    else:
        try:
            resource.setrlimit(getattr(resource, 'RLIMIT_' + name), (int(value),) * 2)
        except (OSError, ValueError):
            if name != 'AS':  # macOS refuses that one
                raise
os.execv(sys.argv[2], sys.argv[2:])
"""


class ProcessError(ForetellError):
    """A child was stopped, or never started. The message names the tool, not its arguments."""


class TimedOut(ProcessError, MachineFailure):
    """The child ran longer than `Limits.timeout`."""

    reason = "timeout"


class Killed(ProcessError, MachineFailure):
    """The child ended for lack of memory or disk space, or by a signal that we didn't send."""


class MemoryExceeded(ProcessError, MachineFailure):
    """The child and its children used more than `Limits.memory_bytes`."""


class OutputTooLarge(ProcessError):
    """stdout or stderr is longer than `Limits.output_bytes`. All output is discarded."""


class ExecutableNotFound(ProcessError, MachineFailure):
    """The tool isn't on PATH, or can't be executed."""


@dataclass(frozen=True, slots=True)
class Limits:
    """Resource limits for one child process.

    `output_bytes` limits stdout and stderr separately. `file_bytes` limits each file that the child
    writes. Without a `umask`, it gets ours, which keeps its files private.

    `network=False` disconnects the child from the network, see `describe_network_isolation`.
    `allowed_port` restricts its TCP connections to that port. Both have no effect on a system that
    doesn't support them.

    To stop a child, we send `stop_signal`, and then SIGKILL after `grace_period`. For example,
    Terraform gets SIGINT, so that it releases its state lock.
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
    """Whether to return the output of a child that a signal has ended, and not to raise Killed."""


@dataclass(frozen=True, slots=True)
class CompletedProcess:
    """A child that ended within its limits. A negative `returncode` is the signal that ended it."""

    returncode: int
    stdout: bytes
    stderr: bytes
    seconds: float


@dataclass(frozen=True, slots=True)
class Supervisor:
    """Lets the caller of `run` read a child's output while it runs, and stop it early.

    `on_line` is called with each complete line of stdout. Setting `stopping` sends the child
    `Limits.stop_signal`, and `run` then returns without an error. The child's own children don't
    get that signal, because Terraform needs its providers to finish what they started.
    """

    stopping: asyncio.Event
    on_line: Callable[[bytes], None]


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
    environment = {"PATH": os.environ.get("PATH", os.defpath), "LANG": "C.UTF-8", **env}
    environment["PATH"] = _get_absolute_search_path(environment)
    environment[OWNER_ENV_VAR] = str(get_scratch_directory())
    executable = _find_executable(argv[0], environment)
    command = _add_limits([executable, *argv[1:]], limits)
    child = _Child(name.partition(" ")[0] or argv[0], limits, supervisor)
    work = limits.confinement.work if limits.confinement else None
    await _change_links(restore_links, work)
    name, started = name or describe_command(argv), monotonic()
    try:
        with report_activity(name):
            return await child.run(command, stdin, cwd or get_scratch_directory(), environment)
    finally:
        log_tool(name, monotonic() - started)
        await _change_links(disable_links, work)


async def _change_links(change: Callable[[Path], None], work: Path | None) -> None:
    """Change the links in a confined tool's directory. If that fails, take the directory away."""
    if work is None:
        return
    try:
        await asyncio.to_thread(change, work)
    except (OSError, ValueError) as error:
        with suppress(FileNotFoundError):
            work.rename(work.with_suffix(".rejected"))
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


def _add_limits(argv: list[str], limits: Limits) -> list[str]:
    """Wrap `argv` in the commands that set its resource limits and restrict its network."""
    argv = limits.confinement.wrap(argv) if limits.confinement else argv
    limit_args = []
    if not process_tree.can_measure_memory() and sys.platform != "darwin":
        limit_args.append(f"AS={max(limits.memory_bytes, _MIN_ADDRESS_SPACE_BYTES)}")
    if limits.file_bytes is not None:
        limit_args.append(f"FSIZE={limits.file_bytes}")
    if limits.allowed_port is not None and sys.platform == "linux":
        limit_args.append(f"PORT={limits.allowed_port}")
    if limit_args == ["FSIZE=0"]:  # OPA runs once per target, and sh starts 20 ms faster
        argv = ["/bin/sh", "-c", 'ulimit -f 0 && exec "$0" "$@"', *argv]
    elif limit_args:
        python = [sys.executable, "-I", "-S", "-c", _SET_LIMITS_AND_EXEC]
        argv = [*python, ",".join(limit_args), *argv]
    return argv if limits.network else isolate_network(argv)


@cache
def _find_unshare_prefix() -> tuple[str, ...]:
    """Return the `unshare` command that disables networking, or () if it doesn't work here."""
    executable = search_path("unshare")
    if executable is None:
        return ()
    prefix = (str(executable), "-Urn", "--")
    try:
        completed = subprocess.run(
            [*prefix, "true"], cwd="/", capture_output=True, timeout=5, check=False
        )
    except (OSError, subprocess.TimeoutExpired):
        return ()
    return prefix if completed.returncode == 0 else ()


def isolate_network(argv: Sequence[str]) -> list[str]:
    """Wrap `argv` so that it runs in an empty network namespace, if the system supports that."""
    return [*_find_unshare_prefix(), *argv]


def describe_network_isolation() -> str:
    """Describe how child processes are isolated from the network, for messages."""
    if _find_unshare_prefix():
        return "unshare (user and network namespaces)"
    return "none (unshare -Urn doesn't work here, so tools can access the network)"


class _Child:
    """One run of a tool."""

    def __init__(self, executable: str, limits: Limits, supervisor: Supervisor | None) -> None:
        self.name = os.path.basename(executable)
        self.limits = limits
        self.supervisor = supervisor
        self.process: ChildProcess | None = None
        self.output_too_large: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.outputs: list[_Output] = []
        self.transports: list[asyncio.ReadTransport] = []

    async def run(
        self, argv: Sequence[str], stdin: bytes | None, cwd: Path, env: Mapping[str, str]
    ) -> CompletedProcess:
        try:
            started = monotonic()
            with _open_input(stdin) as stdin_fd:
                self.process = await self._start(argv, stdin_fd, cwd, env)
            returncode = await self._wait_within_limits(self.process)
            stdout, stderr = (bytes(output.data) for output in self.outputs)
            if returncode and not self.limits.may_be_killed:
                self._raise_if_killed(returncode, stderr)
            return CompletedProcess(returncode, stdout, stderr, monotonic() - started)
        finally:
            await self._stop()

    def _raise_if_killed(self, returncode: int, stderr: bytes) -> None:
        advice = "check that the machine has enough memory and disk space, and try again"
        if returncode in _FATAL_SIGNALS:
            raise Killed(f"{self.name} was killed by {_FATAL_SIGNALS[returncode]}: {advice}")
        if _EXHAUSTED.search(stderr):
            raise Killed(f"{self.name} ran out of resources: {advice}")

    async def _start(
        self, argv: Sequence[str], stdin_fd: int, cwd: Path, env: Mapping[str, str]
    ) -> ChildProcess:
        with ExitStack() as write_ends:
            stdout = await self._open_output("stdout", write_ends)
            stderr = await self._open_output("stderr", write_ends)
            try:
                return ChildProcess(
                    argv,
                    stdin=stdin_fd,
                    stdout=stdout,
                    stderr=stderr,
                    cwd=cwd,
                    env=env,
                    umask=self.limits.umask,
                )
            except OSError as error:
                reason = error.strerror or type(error).__name__
                raise ExecutableNotFound(f"{self.name} could not be started: {reason}") from error

    async def _open_output(self, stream: str, write_ends: ExitStack) -> int:
        """Start reading from a new pipe, and return its write end, which `write_ends` closes."""
        max_bytes = self.limits.output_bytes
        error = OutputTooLarge(
            f"{self.name} printed more than {max_bytes:,} bytes on {stream} and was stopped: "
            "reduce its output"
        )
        read_end, write_end = os.pipe()
        write_ends.callback(os.close, write_end)
        transport, output = await asyncio.get_running_loop().connect_read_pipe(
            lambda: _Output(max_bytes, self.output_too_large, error), os.fdopen(read_end, "rb", 0)
        )
        if self.supervisor is not None and stream == "stdout":
            output.on_line = self.supervisor.on_line
        self.transports.append(transport)
        self.outputs.append(output)
        return write_end

    async def _wait_within_limits(self, process: ChildProcess) -> int:
        exit_task = asyncio.ensure_future(self._wait(process))
        memory_task = asyncio.ensure_future(self._watch_memory(process.pid))
        stop_task = asyncio.ensure_future(self._stop_on_request(process))
        timeout = self.limits.timeout.total_seconds()
        try:
            events: set[asyncio.Future[Any]] = {exit_task, memory_task, self.output_too_large}
            await asyncio.wait(events, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            for failure in (self.output_too_large, memory_task):
                if failure.done():
                    failure.result()
            if not exit_task.done():
                raise TimedOut(
                    f"{self.name} did not finish within {timeout:g} s and was stopped: "
                    "raise its timeout, or find out what it's waiting for"
                )
            return exit_task.result()
        finally:
            exit_task.cancel()
            memory_task.cancel()
            stop_task.cancel()

    async def _stop_on_request(self, process: ChildProcess) -> None:
        """Once a stop is requested, signal the process, and kill it after the grace period."""
        if self.supervisor is None:
            return
        await self.supervisor.stopping.wait()
        with suppress(ProcessLookupError):
            os.kill(process.pid, self.limits.stop_signal)
        await asyncio.sleep(self.limits.grace_period.total_seconds())
        process_tree.kill_session(process.pid)

    async def _wait(self, process: ChildProcess) -> int:
        """Wait for the exit code, kill leftover processes, and let the output pipes drain."""
        returncode = await process.wait()
        process_tree.kill_session(process.pid)
        await asyncio.wait([output.closed for output in self.outputs], timeout=_DRAIN_SECONDS)
        return returncode

    async def _watch_memory(self, leader_pid: int) -> None:
        """Kill the session and raise MemoryExceeded if its total memory exceeds the limit."""
        for poll in itertools.count(1):
            await asyncio.sleep(_MEMORY_POLL_SECONDS)
            if poll % _POLLS_PER_FULL_SCAN == 0:
                memory_by_pid = process_tree.measure_session_memory(leader_pid)
            else:
                memory_by_pid = process_tree.measure_tree_memory(leader_pid)
            if sum(memory_by_pid.values()) > self.limits.memory_bytes:
                process_tree.kill_session(leader_pid)
                raise MemoryExceeded(
                    f"{self.name} used more than {self.limits.memory_bytes:,} bytes of memory and "
                    "was killed: reduce its input"
                )

    async def _stop(self) -> None:
        """Stop the child if it's still running."""
        try:
            if self.process is not None and not self.process.has_exited:
                await self._terminate(self.process)
            if self.process is not None and self.limits.confinement:
                # The first process of a PID namespace is in the session, and is the last to end.
                while process_tree.is_session_running(self.process.pid):
                    await asyncio.sleep(_MEMORY_POLL_SECONDS)
        finally:
            for transport in self.transports:
                transport.close()
            if self.output_too_large.done():
                self.output_too_large.exception()  # read it, so that asyncio doesn't log it
            self.output_too_large.cancel()

    async def _terminate(self, process: ChildProcess) -> None:
        """Send the stop signal, then SIGKILL. A second cancellation kills at once."""
        process_tree.send_signal(process.pid, self.limits.stop_signal)
        exit_task = asyncio.ensure_future(process.wait())
        try:
            # In a canceled task, `asyncio.timeout` of Python 3.11.2 raises CancelledError.
            await asyncio.wait([exit_task], timeout=self.limits.grace_period.total_seconds())
        finally:
            process_tree.kill_session(process.pid)
        await exit_task


class _Output(asyncio.Protocol):
    """Read a pipe to its end, so that no child blocks on it, and keep up to `max_bytes`."""

    def __init__(self, max_bytes: int, too_large: asyncio.Future[None], error: Exception) -> None:
        self.data = bytearray()
        self.on_line: Callable[[bytes], None] | None = None
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._max_bytes, self._too_large, self._error = max_bytes, too_large, error

    def data_received(self, data: bytes) -> None:
        if len(self.data) + len(data) <= self._max_bytes:
            self.data += data
            if self.on_line is not None and b"\n" in data:
                line_start = self.data.rfind(b"\n", 0, -len(data)) + 1
                for line in bytes(self.data[line_start:]).split(b"\n")[:-1]:
                    self.on_line(line)
        elif not self._too_large.done():
            self._too_large.set_exception(self._error)

    def connection_lost(self, exc: Exception | None) -> None:
        if not self.closed.done():
            self.closed.set_result(None)


@contextmanager
def _open_input(data: bytes | None) -> Iterator[int]:
    """Yield a file descriptor for stdin with `data`, which never touches the disk."""
    if data is None:
        yield subprocess.DEVNULL
    elif memfd_create := getattr(os, "memfd_create", None):  # Linux only
        with os.fdopen(memfd_create("stdin"), "w+b") as file:
            file.write(data)
            file.seek(0)
            yield file.fileno()
    else:
        read_end, write_end = os.pipe()
        threading.Thread(target=_write_and_close, args=(write_end, data), daemon=True).start()
        try:
            yield read_end
        finally:
            os.close(read_end)


def _write_and_close(descriptor: int, data: bytes) -> None:
    with suppress(BrokenPipeError), os.fdopen(descriptor, "wb") as pipe:
        pipe.write(data)
