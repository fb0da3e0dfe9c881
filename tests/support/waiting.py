"""Wait in ways that don't depend on the machine's speed."""

import asyncio
from datetime import timedelta

TIMEOUT = 300
"""The seconds to wait for something that must happen. Only a test that fails waits that long."""


def skip_time(duration: timedelta) -> None:
    """Move the event loop's clock forward.

    To test a timeout, make it long, wait until the work has begun, and then skip that time.
    """
    loop = asyncio.get_running_loop()
    read_clock = loop.time
    loop.time = lambda: read_clock() + duration.total_seconds()  # type: ignore[method-assign]
