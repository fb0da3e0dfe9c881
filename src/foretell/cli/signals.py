"""Let long-running commands shut down gracefully."""

import asyncio
import signal


def stop_on_signal(*, on_hangup: bool = False) -> asyncio.Event:
    """Make SIGTERM and Ctrl-C set an event instead of ending the process, and return the event.

    With `on_hangup`, closing the terminal also sets the event, except under `nohup`.
    """
    stopping = asyncio.Event()
    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, stopping.set)
    if on_hangup and signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        loop.add_signal_handler(signal.SIGHUP, stopping.set)
    return stopping
