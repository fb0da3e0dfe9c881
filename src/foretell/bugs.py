"""Describe an unexpected exception without leaking its message.

The message of such an exception can quote a secret, as a `KeyError` does. So only its type and its
stack are logged.
"""

import traceback

BUG_NOTICE = "This is a bug in Foretell. Please report it with the stack trace from the log"


class SandboxBug(Exception):
    """An unexpected exception in a sandbox process, reduced to its type's name and its stack."""

    def __init__(self, type_name: str, stack: str) -> None:
        super().__init__(type_name)
        self.type_name = type_name
        self.stack = stack


def unwrap(error: BaseException) -> BaseException:
    """Return the first exception of a group, at any depth, or else the exception itself."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


def name_type(error: BaseException) -> str:
    """Return the name of the exception's type, such as `KeyError`."""
    error = unwrap(error)
    return error.type_name if isinstance(error, SandboxBug) else type(error).__name__


def format_stack(error: BaseException) -> str:
    """Return the files, lines and code that led to the exception, and then its type."""
    error = unwrap(error)
    frames = "".join(traceback.format_tb(error.__traceback__))
    if isinstance(error, SandboxBug):
        return f"{frames}  In the sandbox:\n{error.stack}"
    return f"{frames}  {type(error).__name__}"
