"""Show the progress of plans on standard error: a live line in a terminal, a few in a log."""

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import chain, repeat
from time import monotonic

from rich.console import Console
from rich.text import Text

from foretell.report.terminal import make_console
from foretell.system.tool_log import describe_activity
from foretell.text.invisible import escape_invisible
from foretell.text.wording import pluralize

ProgressCallback = Callable[[str, int, int, str], None]
"""Called with (deployment name, settled invocations, total invocations, wait reason).

The total is 0 if it's unknown. The wait reason says what an agent is waiting for. It's "" if
there is nothing to report.
"""
_CI_VARIABLES = ("CI", "GITHUB_ACTIONS", "TF_BUILD")
_PAUSES_SECONDS = (15, 15, 30, 60, 60, 120, 300)
"""The time between the lines of a log. The last one is repeated."""


@contextmanager
def show_progress() -> Iterator[ProgressCallback]:
    """Yield the callback that shows the progress."""
    console = make_console(stderr=True)
    status = _Status(console)
    # CI systems give a job a terminal, or force colors, but their logs keep each redrawn line.
    if console.is_interactive and console.file.isatty() and not any(map(os.getenv, _CI_VARIABLES)):
        from rich.live import Live  # slow to import

        with Live(console=console, transient=True, get_renderable=status.draw):
            yield status.update
        return
    has_ended = threading.Event()
    printer = threading.Thread(target=status.print_lines, args=(has_ended,), daemon=True)
    printer.start()
    try:
        yield status.update
    finally:
        has_ended.set()
        printer.join()


class _Status:
    """How far the plan is. Another thread shows it, because one step can take minutes."""

    def __init__(self, console: Console) -> None:
        self._console, self._started = console, monotonic()
        self._count = "Planning"
        self._wait_reasons: set[str] = set()

    def update(self, deployment_name: str, done: int, total: int, wait_reason: str) -> None:
        if total:
            self._count = f"{deployment_name}: {done} of {pluralize(total, 'target')}"
        elif done:
            self._count = f"{deployment_name}: {pluralize(done, 'target')} planned"
        if wait_reason and wait_reason not in self._wait_reasons:  # every poll repeats it
            self._wait_reasons.add(wait_reason)
            self._console.print(f"{deployment_name} is waiting: {escape_invisible(wait_reason)}")

    def describe(self) -> str:
        minutes, seconds = divmod(int(monotonic() - self._started), 60)
        line = f"[{minutes}:{seconds:02}] {self._count}"
        if activity := describe_activity():
            line = f"{line}. Now: {activity}"
        # A pull request chooses these names, and runners take `##[` and `##vso[` for a command.
        return escape_invisible(" ".join(line.replace("#", "").split()))

    def draw(self) -> Text:
        text = Text(self.describe(), style="dim")
        text.truncate(self._console.width, overflow="ellipsis")
        return text

    def print_lines(self, has_ended: threading.Event) -> None:
        for pause in chain(_PAUSES_SECONDS, repeat(_PAUSES_SECONDS[-1])):
            if has_ended.wait(pause):
                return
            self._console.print(self.describe())
