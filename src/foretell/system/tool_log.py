"""Help users find out why a plan is slow. There are three independent mechanisms.

Code inside `report_activity` blocks is listed by `describe_activity` while it runs:

>>> with report_activity("prod"), report_activity("helm template"):
...     describe_activity()
'prod, helm template'

`log_tool` writes each finished tool to the debug log, with the reasons from the enclosing
`explain_tools` blocks.

`track_git_waits` shows a server whether one job is inside a `wait_for_git` block.
"""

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
"""The nested subjects of each open `report_activity` block in any task, oldest first."""
_GIT_WAITS: Final = ContextVar[set[object]]("git waits")
_SUBCOMMAND: Final = re.compile(r"[a-z][a-z-]{1,20}")


@contextmanager
def explain_tools(reason: str) -> Iterator[None]:
    """Add a reason to the log entry of each tool that this block starts.

    Reasons aren't masked, so they must not contain values from a manifest, other than names.
    """
    token = _REASONS.set((*_REASONS.get(), reason))
    try:
        yield
    finally:
        _REASONS.reset(token)


@contextmanager
def report_activity(subject: str) -> Iterator[None]:
    """Register what this block works on, such as a target or a tool. Blocks can be nested.

    Subjects aren't masked, so they must not contain values from a manifest, other than names.
    """
    subjects = (*_SUBJECTS.get(), subject)
    key = object()
    token = _SUBJECTS.set(subjects)
    _ACTIVITIES[key] = subjects
    try:
        yield
    finally:
        del _ACTIVITIES[key]
        _SUBJECTS.reset(token)


def describe_activity() -> str:
    """Return the most deeply nested activity (the oldest in a tie), or "". Safe in any thread."""
    subjects: tuple[str, ...] = max(_ACTIVITIES.copy().values(), key=len, default=())
    return ", ".join(subjects)


@contextmanager
def track_git_waits() -> Iterator[set[object]]:
    """Yield a set that is empty unless this block, or a task that it starts, waits for git."""
    waits = set[object]()
    token = _GIT_WAITS.set(waits)
    try:
        yield waits
    finally:
        _GIT_WAITS.reset(token)


@contextmanager
def wait_for_git() -> Iterator[None]:
    """Mark a block that waits for the git host, or for another target's fetch from it."""
    waits = _GIT_WAITS.get(set())
    key = object()
    waits.add(key)
    try:
        yield
    finally:
        waits.remove(key)


def describe_command(argv: Sequence[str]) -> str:
    """Return a tool with its command, such as `helm template`. Other arguments may be secret.

    >>> describe_command(["/usr/bin/helm", "template", "--set", "password=hunter2"])
    'helm template'
    >>> describe_command(["curl", "https://user:token@example.com"])
    'curl'
    """
    tool = os.path.basename(argv[0])
    first_word = next((word for word in argv[1:] if not word.startswith(("-", "/"))), "")
    return f"{tool} {first_word}" if _SUBCOMMAND.fullmatch(first_word) else tool


def log_tool(name: str, seconds: float) -> None:
    """Log a tool that has ended."""
    fields = {"tool": name, "seconds": round(seconds, 2), "reason": ": ".join(_REASONS.get())}
    LOGGER.debug("tool.ran", extra={"fields": fields})
