"""Keep a plan from printing while Foretell runs inside another Python program.

structlog's configuration is global and belongs to that program, and its default is to print. So the
code that a local plan runs logs through `get_log`.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

LIBRARY_LOG: Final = logging.getLogger("foretell")
"""Gets the log of a quiet plan. It shows nothing unless the program has set up `logging`."""
_NULL_HANDLER: Final = logging.NullHandler()
IS_QUIET: Final = ContextVar("is_quiet", default=False)


@contextmanager
def keep_quiet() -> Iterator[None]:
    """Send the log of this block, and of the tasks that it starts, to `LIBRARY_LOG`."""
    # Added at import, it would also hide the warnings that a command logs while it reads settings.
    LIBRARY_LOG.addHandler(_NULL_HANDLER)
    token = IS_QUIET.set(True)
    try:
        yield
    finally:
        IS_QUIET.reset(token)


def get_log() -> Any:
    """Return the structlog logger for the current task. Don't keep it in a global."""
    import structlog  # slow to import, and each sandbox process imports this module

    if not IS_QUIET.get():
        return structlog.get_logger()
    renderer = structlog.processors.KeyValueRenderer(key_order=["event"])
    return structlog.wrap_logger(LIBRARY_LOG, [renderer], structlog.stdlib.BoundLogger)
