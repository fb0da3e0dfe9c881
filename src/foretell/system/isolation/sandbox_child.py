"""The child process of `sandbox`: set limits, import the entry point, and handle calls.

Parent and child exchange messages over stdin and stdout. Each message starts with its length
(4 bytes, big-endian). The child first sends `{}` when it's ready, and then answers each request:

    entry point          request                 response
    "module:function"    the argument as JSON    {"value": ...}
    "module"             a pickled call          the pickled result, or the pickled ForetellError

After an error, the child instead sends `{"failure": {"type": ..., "message": ..., "errno": ...}}`.

The child starts often, so it imports few modules.
"""

import gc
import importlib
import json
import os
import pickle
import resource
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, BinaryIO, NamedTuple

from foretell.bugs import format_stack, name_type
from foretell.errors import ForetellError

RESPONSE_TOO_LARGE = "ResponseTooLarge"
"""The failure type that replaces a response which exceeds the limit."""
LENGTH_BYTES = 4
_READY_MESSAGE = b"{}"
_MAX_OPEN_FILES = 32
"""Enough for imports."""
_MAX_ERROR_CHARS = 4000


class ChildLimits(NamedTuple):
    """The command-line arguments after the entry point. CPU time is limited for each call."""

    memory_bytes: int
    cpu_seconds: int
    response_bytes: int
    file_bytes: int


def main() -> None:
    """Set the limits, import the entry point, and handle calls."""
    entry_point = sys.argv[1]
    limits = ChildLimits(*map(int, sys.argv[2:]))

    # Copy the pipes to other descriptors before stdin and stdout are redirected.
    requests = os.fdopen(os.dup(0), "rb")
    responses = os.fdopen(os.dup(1), "wb")
    _silence_standard_streams()

    gc.set_threshold(300_000, 20, 20)  # with the defaults, collecting takes a tenth of the time
    _set_fixed_limits(limits.memory_bytes)
    extend_cpu_limit(limits.cpu_seconds)

    try:
        handle = _load_handler(entry_point)
    except BaseException as error:
        _send(responses, _encode_failure(type(error).__name__, str(error)))
        return
    # Up to here, there was no untrusted input, and imports saved their bytecode for the next child.
    _limit_files(limits.file_bytes)
    _send(responses, _READY_MESSAGE)

    while (request := _receive(requests)) is not None:
        extend_cpu_limit(limits.cpu_seconds)
        _send(responses, _reject_if_too_large(handle(request), limits.response_bytes))


def _set_fixed_limits(memory_bytes: int) -> None:
    """Set the limits that last for all calls. They are hard limits, which a call can't raise."""
    if memory_bytes:  # otherwise, the parent watches the memory
        with suppress(OSError, ValueError):  # macOS refuses it
            resource.setrlimit(resource.RLIMIT_AS, (memory_bytes, memory_bytes))
    resource.setrlimit(resource.RLIMIT_NOFILE, (_MAX_OPEN_FILES, _MAX_OPEN_FILES))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


def _limit_files(max_bytes: int) -> None:
    sys.dont_write_bytecode = True  # at the limit, Python would leave a truncated file
    resource.setrlimit(resource.RLIMIT_FSIZE, (max_bytes, max_bytes))


def extend_cpu_limit(seconds: int) -> None:
    """Allow `seconds` more of CPU time. The kernel counts from the start of the process."""
    used = resource.getrusage(resource.RUSAGE_SELF)
    limit = int(used.ru_utime + used.ru_stime) + seconds + 1
    resource.setrlimit(resource.RLIMIT_CPU, (limit, resource.getrlimit(resource.RLIMIT_CPU)[1]))


def _silence_standard_streams() -> None:
    """Redirect stdin, stdout and stderr to /dev/null, so that `print` can't corrupt a response."""
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(null, descriptor)
    os.close(null)


def _load_handler(entry_point: str) -> Callable[[bytes], bytes]:
    """Return the function that turns a request into a response."""
    module_name, _, function_name = entry_point.partition(":")
    module = importlib.import_module(module_name)
    if not function_name:
        return handle_pickled_call
    return partial(_handle_json_call, getattr(module, function_name))


def _handle_json_call(function: Callable[[Any], Any], request: bytes) -> bytes:
    try:
        return json.dumps({"value": function(json.loads(request))}).encode()
    except BaseException as error:
        return _encode_failure(type(error).__name__, str(error)[:_MAX_ERROR_CHARS])


def handle_pickled_call(request: bytes) -> bytes:
    """Call the function in `request` and return a pickle of its result, or of its ForetellError.

    Any other exception is returned as a failure in JSON, with its stack in place of its message.
    """
    try:
        return pickle.dumps(pickle.loads(request)())
    except ForetellError as error:
        return pickle.dumps(error)
    except BaseException as error:
        errno = error.errno if isinstance(error, OSError) else None
        return _encode_failure(name_type(error), format_stack(error), errno)


def _encode_failure(error_type: str, message: str, errno: int | None = None) -> bytes:
    failure = {"type": error_type, "message": message, "errno": errno}
    return json.dumps({"failure": failure}).encode()


def _reject_if_too_large(response: bytes, limit: int) -> bytes:
    return response if len(response) <= limit else _encode_failure(RESPONSE_TOO_LARGE, "")


def _receive(stream: BinaryIO) -> bytes | None:
    """Read one length-prefixed message. Return None at the end of the stream."""
    header = stream.read(LENGTH_BYTES)
    return stream.read(int.from_bytes(header, "big")) if len(header) == LENGTH_BYTES else None


def _send(stream: BinaryIO, body: bytes) -> None:
    stream.write(len(body).to_bytes(LENGTH_BYTES, "big") + body)
    stream.flush()
