"""List each program that runs, with the reason, in the debug log. It shows why a plan was slow."""

import logging
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

LOGGER: Final = logging.getLogger("foretell.programs")
"""`configure_logging` forwards it to structlog, which a Job's runner doesn't have."""
_REASONS: Final = ContextVar[tuple[str, ...]]("reasons", default=())
_SUBCOMMAND: Final = re.compile(r"[a-z][a-z-]{1,20}")


@contextmanager
def explain_programs(reason: str) -> Iterator[None]:
    """Give the programs that this block starts a reason, after those of the blocks around it.

    A reason is logged as it is, so it must not have a value from a manifest, other than a name.
    """
    token = _REASONS.set((*_REASONS.get(), reason))
    try:
        yield
    finally:
        _REASONS.reset(token)


def describe_command(argv: Sequence[str]) -> str:
    """Return a program with its command, such as `helm template`. Other arguments may be secret."""
    program = os.path.basename(argv[0])
    first_word = next((word for word in argv[1:] if not word.startswith(("-", "/"))), "")
    return f"{program} {first_word}" if _SUBCOMMAND.fullmatch(first_word) else program


def log_program(name: str, seconds: float) -> None:
    """Log a program that has ended."""
    fields = {"program": name, "seconds": round(seconds, 2), "reason": ": ".join(_REASONS.get())}
    LOGGER.debug("program.ran", extra={"fields": fields})
