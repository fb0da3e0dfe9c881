"""Let long-running commands shut down gracefully."""

import asyncio
import signal


def make_stop_event(*, on_hangup: bool = False) -> asyncio.Event:
    """Return an event that SIGTERM and Ctrl-C set. These signals no longer end the process.

    With `on_hangup`, closing the terminal also sets the event, except under `nohup`.
    """
    stopping = asyncio.Event()
    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, stopping.set)
    if on_hangup and signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        loop.add_signal_handler(signal.SIGHUP, stopping.set)
    return stopping
