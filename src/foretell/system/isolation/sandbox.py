"""Run one of our functions on untrusted content, in a child process that can be killed.

A crafted file can make a parser or a template run forever or use up all memory, and a thread can't
be stopped. There are two ways to move such a call to a pool of child processes:

    await isolation.run(load_documents, text)               # any function, with pickled data
    await Sandbox("package.module:f", limits).call(value)   # one fixed function, with JSON

Most code takes an `Isolation`. That is a `FunctionSandbox` on a server, and only a thread in a
local plan, whose files are trusted.

`sandbox_pool.py` starts and limits the children. This module encodes the calls. Its invariant: a
response is only data. Malicious input may have compromised the child, so a pickle from it can name
only data classes (`_DataUnpickler`).
"""

import asyncio
import io
import json
import os
import pickle
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import is_dataclass
from datetime import timedelta
from enum import Enum
from functools import partial
from importlib import import_module
from pathlib import PurePath
from typing import Any, Final, Protocol

from msgspec import Struct

from foretell.bugs import SandboxBug
from foretell.errors import ForetellError, InvalidRequest, Unavailable
from foretell.system.cache_keys import Service
from foretell.system.isolation.limit_factor import advise_higher_limit
from foretell.system.isolation.process import Limits, OutputTooLarge, ProcessError
from foretell.system.isolation.sandbox_child import RESPONSE_TOO_LARGE, handle_pickled_call
from foretell.system.isolation.sandbox_pool import ChildDied, SandboxPool, make_memory_error

FUNCTION_LIMITS: Final = Limits(
    timeout=timedelta(seconds=60),
    memory_bytes=1536 * 1024**2,
    output_bytes=256 * 1024**2,
    network=False,
    file_bytes=128 * 1024**2,
)
"""Limits for one call in `FunctionSandbox`. Comparing two renders of 20 MB takes about 1 GB."""

_LOADED_ON_USE: Final = ("foretell.discovery.", "foretell.kubernetes.", "foretell.terraform.")
"""Importing one of their modules must have no side effect."""


class Isolation(Protocol):
    """Runs functions that parse untrusted content, such as charts and plans.

    On a server, they run in child processes with limits on time, memory and output. So a function
    has to be defined at module level, and its arguments and result are copies.
    """

    async def run[T](self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Return the function's result, or raise its ForetellError."""


class ThreadIsolation(Service):
    """The `Isolation` for local plans, whose content is trusted. Runs functions in a thread."""

    async def run[T](self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Return the function's result."""
        return await asyncio.to_thread(function, *args, **kwargs)


class CopyingIsolation(Service):
    """The `Isolation` for tests. It runs functions in a thread, but passes data as a sandbox does.

    So an argument or a result that a sandbox would refuse fails here too.
    """

    async def run[T](self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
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


class Sandbox(SandboxPool):
    """Calls `entry_point` ("package.module:function"), which takes and returns one JSON value."""

    async def call(self, payload: Any, timeout: timedelta | None = None, name: str = "") -> Any:
        """Call the function in a child process. `timeout` can only shorten the time limit.

        `name` replaces the entry point in messages.

        Raises FunctionFailed if the function raises. Raises TimedOut, MemoryExceeded or
        OutputTooLarge if the call exceeds a limit, and ChildDied if the child ends unexpectedly.
        """
        request = json.dumps(payload, default=_encode_mapping).encode()
        name = name or self._entry_point
        response = json.loads(await self._send_request(request, name, timeout))
        if "failure" in response:
            failure = response["failure"]
            _raise_if_over_limit(failure, name, self._limits)
            raise FunctionFailed(failure["type"], failure["message"])
        return response["value"]


class FunctionSandbox(SandboxPool):
    """A sandbox that gets the function to run with each call. Servers use it as `Isolation`.

    Arguments and results are pickled, so a function has to be defined at module level. A child
    imports the module `preload` when it starts, and other modules when a call needs them. The
    default imports nothing in advance.
    """

    def __init__(
        self,
        limits: Limits = FUNCTION_LIMITS,
        *,
        max_processes: int | None = None,
        preload: str = "foretell",
    ) -> None:
        super().__init__(preload, limits, max_processes=max_processes or os.cpu_count() or 1)

    async def run[T](self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Run the function in a child process. Return its result, or raise its ForetellError.

        Raises OSError as the function does, SandboxBug for any other exception, and ProcessError if
        it exceeds a limit.
        """
        step = function.__name__.strip("_").replace("_", " ")  # _load_chart -> load chart
        task_name = f"the step {step!r}"
        call = pickle.dumps(partial(function, *args, **kwargs))
        response = await self._send_request(call, task_name)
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
        raise make_memory_error(task_name, limits)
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
            f"{subject} takes too much time or memory. The limits are "
            f"{FUNCTION_LIMITS.describe()}: make it smaller or simpler, or {advise_higher_limit()}"
        ) from error


class _DataUnpickler(pickle.Unpickler):
    """Unpickles data but no functions, because malicious input may have compromised the child."""

    def find_class(self, module: str, name: str) -> Any:
        """Allow only data types in a pickle. Any other callable could run arbitrary code.

        A pickle can call an allowed class with any arguments. So none of them may have side effects
        in `__post_init__`. A child may have loaded a tool's package that this process hasn't, so
        those are imported. No other module is.
        """
        if module.startswith(_LOADED_ON_USE):  # this also waits for an import in another thread
            with suppress(ImportError):
                import_module(module)
        value = getattr(sys.modules.get(module), name, None)
        is_data_type = isinstance(value, type) and (
            is_dataclass(value)
            or (issubclass(value, tuple) and hasattr(value, "_fields"))  # a named tuple
            or issubclass(value, Struct | Enum | ForetellError | PurePath | timedelta)
        )
        if not is_data_type:
            raise pickle.UnpicklingError(f"{module}.{name} isn't data")
        return value


def _encode_mapping(value: object) -> object:
    """Encode read-only mappings as JSON objects."""
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"{type(value).__name__} isn't a JSON value")
