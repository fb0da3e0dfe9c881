"""Start and reuse the child processes of `sandbox.py`, and exchange messages with them.

A child (`sandbox_child.py`) has no inherited environment variables, no network (if the system
supports that, see `process.describe_network_isolation`) and writes no files unless
`Limits.file_bytes` allows it. It limits its own memory, unless it runs Go. This module limits its
time, and the child's own limit on CPU time ends a loop if this process is gone.

The invariant: a child whose call was interrupted is never reused, or the next call would get its
late response.
"""

import asyncio
import json
import math
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Final, Self

from foretell.frozen import replace
from foretell.system.cache_keys import Service
from foretell.system.isolation import process_tree
from foretell.system.isolation.child_process import ChildProcess
from foretell.system.isolation.cpu_time import OutOfTime, limit_cpu_time
from foretell.system.isolation.limit_factor import advise_higher_limit
from foretell.system.isolation.process import (
    EMPTY_ENV,
    Killed,
    Limits,
    MemoryExceeded,
    ProcessError,
    choose_address_space,
    isolate_network,
    make_time_error,
    watch_memory,
)
from foretell.system.isolation.sandbox_child import LENGTH_BYTES, ChildLimits
from foretell.system.isolation.scratch import OWNER_ENV_VAR, get_scratch_directory

_START_TIMEOUT: Final = timedelta(seconds=30)
"""The time limit for importing the function. A call's own limit starts afterward."""
_WAIT_BEFORE_NEW_CHILD_SECONDS: Final = 1.5
"""About what a new child needs for its imports. Most calls are much shorter."""
_MAX_IDLE_MEMORY_RATIO: Final = 0.25
"""A child isn't reused if it still holds over a quarter of its memory limit after a call."""
_CHILD_SCRIPT: Final = "from foretell.system.isolation.sandbox_child import main; main()"


class ChildDied(Killed):
    """The child ended unexpectedly during a call."""


class SandboxPool(Service):
    """The child processes of a sandbox. Subclasses define the content of the messages.

    The pool starts with one child, and grows up to `max_processes` when calls have to wait. Use it
    in one event loop, and close it there.

    `limits.timeout` applies to a call, `limits.memory_bytes` to the child's address space (Python
    alone needs about 30 MB), and `limits.output_bytes` to a result. `limits.network` is ignored.

    A child that loads a Go library needs `go_env`, the variables for its runtime. Go reserves far
    more address space than it uses, so this process then watches the child's memory instead.
    """

    def __init__(
        self,
        entry_point: str,
        limits: Limits,
        *,
        max_processes: int = 1,
        go_env: Mapping[str, str] = EMPTY_ENV,
    ) -> None:
        self._go_env = go_env
        self._entry_point = entry_point
        self._limits = replace(limits, network=False).apply_factor()
        self._slots = asyncio.Semaphore(1)  # a running call holds one; `_add_slot` adds more
        self._addable_slots = max_processes - 1
        self._idle: list[_Child] = []
        self._closed = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def start(self) -> None:
        """Start a child now, so that it imports its modules while this process does other work."""
        self._idle.append(self._start_child())

    async def aclose(self) -> None:
        """Kill the idle child processes. Busy processes are killed when their call ends."""
        self._closed = True
        while self._idle:
            await self._idle.pop().kill()

    async def _send_request(
        self, request: bytes, task_name: str, timeout: timedelta | None = None
    ) -> bytes:
        """Return a child's response. `task_name` is the subject of error messages."""
        call_timeout = min(timeout or self._limits.timeout, self._limits.timeout)
        async with self._hold_slot(), self._borrow_child(task_name) as child:
            return await child.exchange(request, task_name, call_timeout)

    @asynccontextmanager
    async def _borrow_child(self, task_name: str) -> AsyncIterator[_Child]:
        """Yield an idle or a new child that is ready. It's killed if the block raises."""
        child = self._take_idle_child() or self._start_child()
        try:
            if not child.is_ready:
                await child.wait_until_ready(task_name)
            yield child
        except BaseException:
            await child.kill()
            raise

        if self._closed or child.uses_too_much_memory():
            await child.kill()
        else:
            self._idle.append(child)

    def _start_child(self) -> _Child:
        return _Child(self._entry_point, self._limits, self._go_env)

    def _take_idle_child(self) -> _Child | None:
        """Return the most recently used child, or None if there is none or it has exited."""
        child = self._idle.pop() if self._idle else None
        if child is not None and child.process.has_exited:
            child.close_pipes()
            return None
        return child

    @asynccontextmanager
    async def _hold_slot(self) -> AsyncIterator[None]:
        """Wait for a free slot. If that takes longer than starting a child, grow the pool."""
        loop = asyncio.get_running_loop()
        timer = loop.call_later(_WAIT_BEFORE_NEW_CHILD_SECONDS, self._add_slot)
        try:
            await self._slots.acquire()
        finally:
            timer.cancel()

        try:
            yield
        finally:
            self._slots.release()

    def _add_slot(self) -> None:
        if self._addable_slots:
            self._addable_slots -= 1
            self._slots.release()


class _Child:
    """One running child process and its pipes.

    The constructor starts the process without an `await`, so that a canceled caller can kill it.
    """

    def __init__(self, entry_point: str, limits: Limits, go_env: Mapping[str, str]) -> None:
        self.process = _start_process(entry_point, limits, go_env)
        self._needs_watching = bool(go_env)
        self.is_ready = False
        self._entry_point = entry_point
        self._limits = limits
        self._responses = asyncio.StreamReader()
        self._read_pipe: asyncio.ReadTransport | None = None
        self._write_pipe: asyncio.WriteTransport | None = None

    async def wait_until_ready(self, task_name: str) -> None:
        """Wait for the child's first message, which it sends after importing the entry point."""
        await self._connect_pipes()
        message = json.loads(await self._receive(task_name, _START_TIMEOUT))
        if "failure" in message:
            reason = "{type}: {message}".format_map(message["failure"])
            raise ChildDied(f"{self._entry_point} could not be loaded: {reason}")
        self.is_ready = True

    async def exchange(self, request: bytes, task_name: str, timeout: timedelta) -> bytes:
        """Send a length-prefixed request, and return the response."""
        assert self._write_pipe is not None
        self._write_pipe.write(len(request).to_bytes(LENGTH_BYTES, "big") + request)
        if not self._needs_watching:
            return await self._receive(task_name, timeout)

        watcher = asyncio.create_task(watch_memory(task_name, self.process.pid, self._limits))
        try:
            return await self._receive(task_name, timeout)
        finally:
            if not watcher.cancel():
                watcher.result()  # raises MemoryExceeded, which explains the child's end

    def uses_too_much_memory(self) -> bool:
        """Return whether the child process holds so much memory that it should be replaced."""
        used_bytes = process_tree.measure_own_memory(self.process.pid)
        return used_bytes > self._limits.memory_bytes * _MAX_IDLE_MEMORY_RATIO

    async def kill(self) -> None:
        """Kill the child and its descendants at once. They need no time to clean up."""
        process_tree.kill_session(self.process.pid)
        self.close_pipes()
        await self.process.wait()

    def close_pipes(self) -> None:
        """Close both pipes, even if they still have data."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        # Until `_connect_pipes` has run, no transport owns the files.
        (self._read_pipe or self.process.stdout).close()
        if self._write_pipe is None:
            self.process.stdin.close()
        elif not self._write_pipe.is_closing():
            self._write_pipe.abort()

    async def _connect_pipes(self) -> None:
        loop = asyncio.get_running_loop()
        self._read_pipe, _ = await loop.connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(self._responses), self.process.stdout
        )
        self._write_pipe, _ = await loop.connect_write_pipe(asyncio.Protocol, self.process.stdin)

    async def _receive(self, task_name: str, timeout: timedelta) -> bytes:
        try:
            async with limit_cpu_time([self.process.pid], timeout):
                return await self._read_message(task_name)
        except OutOfTime as error:
            raise make_time_error(task_name, str(error)) from error

    async def _read_message(self, task_name: str) -> bytes:
        try:
            header = await self._responses.readexactly(LENGTH_BYTES)
            return await self._responses.readexactly(int.from_bytes(header, "big"))
        except asyncio.IncompleteReadError as error:
            returncode = await self.process.wait()
            # This is how native code exits when it reaches the limit of its address space.
            if returncode in (-signal.SIGABRT, -signal.SIGSEGV) and not self._needs_watching:
                raise make_memory_error(task_name, self._limits) from error
            raise _make_exit_error(returncode, task_name, self._limits) from error


def _start_process(entry_point: str, limits: Limits, go_env: Mapping[str, str]) -> ChildProcess:
    child_limits = ChildLimits(
        memory_bytes=(choose_address_space(limits) or 0) if go_env else limits.memory_bytes,
        cpu_seconds=math.ceil(limits.timeout.total_seconds()),
        response_bytes=limits.output_bytes,
        file_bytes=limits.file_bytes or 0,
    )
    python = [sys.executable, "-I", "-c", _CHILD_SCRIPT]
    return ChildProcess(
        isolate_network([*python, entry_point, *map(str, child_limits)]),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        cwd=get_scratch_directory(),
        env={**go_env, OWNER_ENV_VAR: str(get_scratch_directory())},
    )


def _make_exit_error(returncode: int, task_name: str, limits: Limits) -> ProcessError:
    if returncode == -signal.SIGXCPU:
        return make_time_error(task_name, f"{limits.timeout.total_seconds():g} s of CPU time")
    return ChildDied(f"the child process that runs {task_name} ended with status {returncode}")


def make_memory_error(task_name: str, limits: Limits) -> MemoryExceeded:
    """Return the error for a call that has run out of memory."""
    return MemoryExceeded(
        f"{task_name} needed more than {limits.memory_bytes:,} bytes of memory and was stopped: "
        f"reduce its input, or {advise_higher_limit()}"
    )
