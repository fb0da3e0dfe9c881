"""Tell why a plan is slow: what it's working on, and in the debug log each tool that has run."""

import logging
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

LOGGER: Final = logging.getLogger("foretell.tools")
"""`configure_logging` forwards it to structlog, which a Job's runner doesn't have."""
_REASONS: Final = ContextVar[tuple[str, ...]]("reasons", default=())
_SUBJECTS: Final = ContextVar[tuple[str, ...]]("subjects", default=())
_ACTIVITIES: Final[dict[object, tuple[str, ...]]] = {}
_SUBCOMMAND: Final = re.compile(r"[a-z][a-z-]{1,20}")


@contextmanager
def explain_tools(reason: str) -> Iterator[None]:
    """Give the tools that this block starts a reason, after those of the blocks around it.

    A reason is logged as it is, so it must not have a value from a manifest, other than a name.
    """
    token = _REASONS.set((*_REASONS.get(), reason))
    try:
        yield
    finally:
        _REASONS.reset(token)


@contextmanager
def report_activity(subject: str) -> Iterator[None]:
    """Say what this block works on, such as a target, and inside of that a source or a tool.

    A subject is printed as it is, like a reason.
    """
    subjects, key = (*_SUBJECTS.get(), subject), object()
    token = _SUBJECTS.set(subjects)
    _ACTIVITIES[key] = subjects
    try:
        yield
    finally:
        del _ACTIVITIES[key]
        _SUBJECTS.reset(token)


def describe_activity() -> str:
    """Return the oldest of the most specific activities, or "". Any thread may call this."""
    subjects: tuple[str, ...] = max(_ACTIVITIES.copy().values(), key=len, default=())
    return ", ".join(subjects)


def describe_command(argv: Sequence[str]) -> str:
    """Return a tool with its command, such as `helm template`. Other arguments may be secret."""
    tool = os.path.basename(argv[0])
    first_word = next((word for word in argv[1:] if not word.startswith(("-", "/"))), "")
    return f"{tool} {first_word}" if _SUBCOMMAND.fullmatch(first_word) else tool


def log_tool(name: str, seconds: float) -> None:
    """Log a tool that has ended."""
    fields = {"tool": name, "seconds": round(seconds, 2), "reason": ": ".join(_REASONS.get())}
    LOGGER.debug("tool.ran", extra={"fields": fields})
