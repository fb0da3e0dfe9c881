"""Run one of our functions on untrusted content, in a child process that can be killed.

A crafted file can make a parser or a template run forever or use up all memory, and a thread can't
be stopped. There are two ways to move such a call to a pool of child processes:

    await isolation.run(load_documents, text)               # any function, with pickled data
    await Sandbox("package.module:f", limits).call(value)   # one fixed function, with JSON

Most code takes an `Isolation`. That is a `FunctionSandbox` on a server, and only a thread in a
local plan, whose files are trusted.

A child (`sandbox_child.py`) has no inherited environment variables, no network (if the system
supports that, see `process.describe_network_isolation`) and writes no files unless
`Limits.file_bytes` allows it. It limits its own memory and CPU time; this module limits the
duration. There are two invariants:

- A response is only data. Malicious input may have compromised the child, so a pickle from it can
  name only data classes (`_DataUnpickler`).
- A child whose call was interrupted is never reused, or the next call would get its late response.
"""

import asyncio
import io
import json
import math
import os
import pickle
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from dataclasses import is_dataclass
from datetime import timedelta
from enum import Enum
from functools import partial
from pathlib import PurePath
from typing import Any, Final, Protocol, Self, TypeVar

from msgspec import Struct

from foretell.bugs import SandboxBug
from foretell.errors import ForetellError, InvalidRequest, Unavailable
from foretell.system.isolation import process_tree
from foretell.system.isolation.child_process import ChildProcess
from foretell.system.isolation.process import (
    Killed,
    Limits,
    MemoryExceeded,
    OutputTooLarge,
    ProcessError,
    TimedOut,
    isolate_network,
)
from foretell.system.isolation.sandbox_child import (
    LENGTH_BYTES,
    NO_ENTRY_POINT,
    RESPONSE_TOO_LARGE,
    handle_pickled_call,
)
from foretell.system.isolation.scratch import OWNER_ENV_VAR, get_scratch_directory

_START_TIMEOUT: Final = timedelta(seconds=30)
"""The time limit for importing the function. A call's own limit starts afterward."""
_WAIT_BEFORE_NEW_CHILD_SECONDS: Final = 1.5
"""About what a new child needs for its imports. Most calls are much shorter."""
_MAX_IDLE_MEMORY_RATIO: Final = 0.25
"""A child isn't reused if it still holds over a quarter of its memory limit after a call."""
FUNCTION_LIMITS: Final = Limits(
    timeout=timedelta(seconds=60),
    memory_bytes=1536 * 1024**2,
    output_bytes=256 * 1024**2,
    network=False,
    file_bytes=128 * 1024**2,
)
"""Limits for one call in `FunctionSandbox`. Comparing two renders of 20 MB takes about 1 GB."""
_CHILD_SCRIPT: Final = "from foretell.system.isolation.sandbox_child import main; main()"

T = TypeVar("T")


class Isolation(Protocol):
    """Runs functions that parse untrusted content, such as charts and plans.

    On a server, they run in child processes with limits on time, memory and output. So a function
    has to be defined at module level, and its arguments and result are copies.
    """

    async def run(self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Return the function's result, or raise its ForetellError."""


class ThreadIsolation:
    """The `Isolation` for local plans, whose content is trusted. Runs functions in a thread."""

    async def run(self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Return the function's result."""
        return await asyncio.to_thread(function, *args, **kwargs)


class CopyingIsolation:
    """The `Isolation` for tests. It runs functions in a thread, but passes data as a sandbox does.

    So an argument or a result that a sandbox would refuse fails here too.
    """

    async def run(self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Return a copy of the function's result. Raises as `FunctionSandbox.run` does."""
        call = pickle.dumps(partial(function, *args, **kwargs))
        response = await asyncio.to_thread(handle_pickled_call, call)
        result: T = _read_pickled_response(response, function.__name__, FUNCTION_LIMITS)
        return result


class FunctionFailed(ForetellError):
    """The function raised an exception. `error_type` is the name of its type."""

    def __init__(self, error_type: str, message: str) -> None:
        super().__init__(message or error_type)
        self.error_type = error_type


class ChildDied(Killed):
    """The child ended unexpectedly during a call."""


class Sandbox:
    """A pool of child processes that call `entry_point` ("package.module:function").

    The function takes and returns one JSON value. The pool starts with one child, and grows up to
    `max_processes` when calls have to wait. Use the sandbox in one event loop, and close it there.

    `limits.timeout` applies to a call, `limits.memory_bytes` to the child's address space (Python
    alone needs about 30 MB), and `limits.output_bytes` to a result. `limits.network` is ignored.
    """

    def __init__(self, entry_point: str, limits: Limits, *, max_processes: int = 1) -> None:
        self._entry_point = entry_point
        self._limits = limits
        self._slots = asyncio.Semaphore(1)  # a running call holds one; `_add_slot` adds more
        self._addable_slots = max_processes - 1
        self._idle: list[_Child] = []
        self._closed = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def call(self, payload: Any, timeout: timedelta | None = None) -> Any:
        """Call the function in a child process. `timeout` can only shorten the time limit.

        Raises FunctionFailed if the function raises. Raises TimedOut, MemoryExceeded or
        OutputTooLarge if the call exceeds a limit, and ChildDied if the child ends unexpectedly.
        """
        request = json.dumps(payload, default=_encode_mapping).encode()
        response = json.loads(await self._send_request(request, self._entry_point, timeout))
        if "failure" in response:
            failure = response["failure"]
            _raise_if_over_limit(failure, self._entry_point, self._limits)
            raise FunctionFailed(failure["type"], failure["message"])
        return response["value"]

    async def _send_request(
        self, request: bytes, task_name: str, timeout: timedelta | None = None
    ) -> bytes:
        """Return a child's response. `task_name` is the subject of error messages."""
        call_timeout = min(timeout or self._limits.timeout, self._limits.timeout)
        async with self._acquire_child() as child:
            return await child.send_request(request, task_name, call_timeout)

    async def aclose(self) -> None:
        """Kill the idle child processes. Busy processes are killed when their call ends."""
        self._closed = True
        while self._idle:
            await self._idle.pop().kill()

    @asynccontextmanager
    async def _acquire_child(self) -> AsyncIterator["_Child"]:
        """Yield an idle or a new child process. It's killed, not reused, if the block raises."""
        async with self._hold_slot():
            child = self._idle.pop() if self._idle else _Child(self._entry_point, self._limits)
            try:
                yield child
            except BaseException:
                await child.kill()
                raise
            if self._closed or child.uses_too_much_memory():
                await child.kill()
            else:
                self._idle.append(child)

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


class FunctionSandbox(Sandbox):
    """A sandbox that gets the function to run with each call. Servers use it as `Isolation`.

    Arguments and results are pickled, so a function has to be defined at module level.
    """

    def __init__(
        self, limits: Limits = FUNCTION_LIMITS, *, max_processes: int | None = None
    ) -> None:
        super().__init__(NO_ENTRY_POINT, limits, max_processes=max_processes or os.cpu_count() or 1)

    async def run(self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Run the function in a child process. Return its result, or raise its ForetellError.

        Raises OSError as the function does, SandboxBug for any other exception, and ProcessError if
        it exceeds a limit.
        """
        step = function.__name__.strip("_").replace("_", " ")  # _load_chart -> load chart
        task_name = f"the step {step!r}"
        call = pickle.dumps(partial(function, *args, **kwargs))
        try:
            response = await self._send_request(call, task_name)
        except (TimedOut, MemoryExceeded) as error:
            raise type(error)(f"{error.message}: its input is too large") from error
        result: T = _read_pickled_response(response, task_name, self._limits)
        return result


def _read_pickled_response(response: bytes, task_name: str, limits: Limits) -> Any:
    """Return the result of a pickled call, or raise its error."""
    if response.startswith(b"{"):  # a failure is JSON, a result is a pickle
        failure = json.loads(response)["failure"]
        _raise_if_over_limit(failure, task_name, limits)
        if failure["errno"]:
            raise OSError(failure["errno"], os.strerror(failure["errno"]))
        raise SandboxBug(failure["type"], failure["message"])

    result = _DataUnpickler(io.BytesIO(response)).load()
    if isinstance(result, ForetellError):
        raise result
    return result


def _raise_if_over_limit(failure: Mapping[str, Any], task_name: str, limits: Limits) -> None:
    if failure["type"] == "MemoryError":
        raise _make_memory_error(task_name, limits)
    if failure["type"] == RESPONSE_TOO_LARGE:
        raise OutputTooLarge(
            f"{task_name} returned more than {limits.output_bytes:,} bytes: reduce its output"
        )


@contextmanager
def reject_expensive_input(subject: str) -> Iterator[None]:
    """Raise InvalidRequest if a sandbox process exceeds a limit, and Unavailable if it crashes.

    `subject` names the input in the message, such as "the selector".
    """
    try:
        yield
    except ChildDied as error:
        raise Unavailable(error.message) from error
    except ProcessError as error:
        raise InvalidRequest(
            f"{subject} takes too much time or memory: make it smaller or simpler"
        ) from error


class _DataUnpickler(pickle.Unpickler):
    """Unpickles data but no functions, because malicious input may have compromised the child."""

    def find_class(self, module: str, name: str) -> Any:
        """Allow only data types in a pickle. Any other callable could run arbitrary code."""
        value = getattr(sys.modules.get(module), name, None)
        is_data_type = isinstance(value, type) and (
            is_dataclass(value)
            or (issubclass(value, tuple) and hasattr(value, "_fields"))  # a named tuple
            or issubclass(value, Struct | Enum | ForetellError | PurePath | timedelta)
        )
        if not is_data_type:
            raise pickle.UnpicklingError(f"{module}.{name} isn't data")
        return value


class _Child:
    """One child process and its pipes. It starts with the first request, or if it has exited."""

    def __init__(self, entry_point: str, limits: Limits) -> None:
        self._entry_point = entry_point
        self._limits = limits
        self._task_name = entry_point  # names the current call in error messages
        self._process: ChildProcess | None = None
        self._responses = asyncio.StreamReader()
        self._read_pipe: asyncio.ReadTransport | None = None
        self._write_pipe: asyncio.WriteTransport | None = None

    async def send_request(self, request: bytes, task_name: str, timeout: timedelta) -> bytes:
        """Return the response. If this raises, the caller has to kill the child."""
        self._task_name = task_name
        if self._process is None or self._process.has_exited:
            self._close_pipes()
            # Store the process before the first `await`, so that `kill` finds it if we're canceled.
            self._process = self._start()
            await self._connect_pipes(self._process)
            await self._wait_until_ready(self._process)
        return await self._with_timeout(timeout, self._exchange(self._process, request))

    def uses_too_much_memory(self) -> bool:
        """Return whether the child process holds so much memory that it should be replaced."""
        if self._process is None:
            return False
        used_bytes = process_tree.measure_own_memory(self._process.pid)
        return used_bytes > self._limits.memory_bytes * _MAX_IDLE_MEMORY_RATIO

    async def kill(self) -> None:
        """Kill the child and its descendants at once. They need no time to clean up."""
        if self._process is None:
            return
        process_tree.kill_session(self._process.pid)
        self._close_pipes()
        await self._process.wait()

    def _start(self) -> ChildProcess:
        limits = self._limits
        cpu_seconds = math.ceil(limits.timeout.total_seconds())
        # `sandbox_child.main` reads them in this order.
        limit_args = (
            limits.memory_bytes,
            cpu_seconds,
            limits.output_bytes,
            limits.file_bytes or 0,
        )
        python = [sys.executable, "-I", "-B", "-c", _CHILD_SCRIPT]
        return ChildProcess(
            isolate_network([*python, self._entry_point, *map(str, limit_args)]),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            cwd=get_scratch_directory(),
            env={OWNER_ENV_VAR: str(get_scratch_directory())},
        )

    async def _connect_pipes(self, process: ChildProcess) -> None:
        loop = asyncio.get_running_loop()
        self._responses = asyncio.StreamReader()
        try:
            self._read_pipe, _ = await loop.connect_read_pipe(
                lambda: asyncio.StreamReaderProtocol(self._responses), process.stdout
            )
        except asyncio.CancelledError:
            # No transport owns stdin yet, so `_close_pipes` wouldn't close it.
            assert process.stdin is not None
            process.stdin.close()
            raise
        self._write_pipe, _ = await loop.connect_write_pipe(asyncio.Protocol, process.stdin)

    async def _wait_until_ready(self, process: ChildProcess) -> None:
        """Wait for the child's first message, which it sends after importing the entry point."""
        message = json.loads(await self._with_timeout(_START_TIMEOUT, self._receive(process)))
        if "failure" in message:
            reason = "{type}: {message}".format_map(message["failure"])
            raise ChildDied(f"{self._entry_point} could not be loaded: {reason}")

    def _close_pipes(self) -> None:
        """Close both pipes, even if they still have data."""
        if self._read_pipe is not None:
            self._read_pipe.close()
        if self._write_pipe is not None and not self._write_pipe.is_closing():
            self._write_pipe.abort()

    async def _with_timeout(self, timeout: timedelta, awaitable: Awaitable[bytes]) -> bytes:
        try:
            async with asyncio.timeout(timeout.total_seconds()):
                return await awaitable
        except TimeoutError as error:
            raise TimedOut(
                f"{self._task_name} did not finish within {timeout.total_seconds():g} s "
                "and was killed"
            ) from error

    async def _exchange(self, process: ChildProcess, request: bytes) -> bytes:
        """Send a length-prefixed request to the child process, and return its response."""
        assert self._write_pipe is not None
        self._write_pipe.write(len(request).to_bytes(LENGTH_BYTES, "big") + request)
        return await self._receive(process)

    async def _receive(self, process: ChildProcess) -> bytes:
        try:
            header = await self._responses.readexactly(LENGTH_BYTES)
            return await self._responses.readexactly(int.from_bytes(header, "big"))
        except asyncio.IncompleteReadError as error:
            raise self._make_exit_error(await process.wait()) from error

    def _make_exit_error(self, returncode: int) -> ProcessError:
        if returncode == -signal.SIGXCPU:
            return TimedOut(f"{self._task_name} used up its CPU time and was killed")
        if returncode in (-signal.SIGABRT, -signal.SIGSEGV):
            # This is how native code exits when it runs out of memory.
            return _make_memory_error(self._task_name, self._limits)
        return ChildDied(
            f"the child process that runs {self._task_name} ended with status {returncode}"
        )


def _make_memory_error(task_name: str, limits: Limits) -> MemoryExceeded:
    return MemoryExceeded(
        f"{task_name} needed more than {limits.memory_bytes:,} bytes of memory and was stopped"
    )


def _encode_mapping(value: object) -> object:
    """Encode read-only mappings as JSON objects."""
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"{type(value).__name__} isn't a JSON value")
