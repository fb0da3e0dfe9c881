"""Show the progress of plans on standard error: bars in a terminal, lines for a slow plan."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import monotonic
from typing import TYPE_CHECKING

from rich.console import Console

from foretell.report.terminal import make_console
from foretell.text.invisible import escape_invisible
from foretell.text.wording import pluralize

if TYPE_CHECKING:
    from rich.progress import Progress, TaskID

ProgressCallback = Callable[[str, int, int, str], None]
"""Called with (deployment name, settled invocations, total invocations, wait reason).

The total is 0 if it's unknown. The wait reason says what an agent is waiting for. It's "" if
there is nothing to report.
"""
_SECONDS_BETWEEN_LINES = 30
"""Outside a terminal, a line only shows that a slow plan is still running."""


@contextmanager
def show_progress() -> Iterator[ProgressCallback]:
    """Yield the callback that shows the progress."""
    console = make_console(stderr=True)
    if not console.is_terminal:
        yield _PlainProgress(console).update
        return
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn

    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn())
    with Progress(*columns, console=console, transient=True) as progress:
        yield _TerminalProgress(progress).update


class _TerminalProgress:
    def __init__(self, progress: "Progress") -> None:
        self._progress = progress
        self._tasks: dict[str, TaskID] = {}
        self._wait_reasons = _WaitReasons(progress.console)

    def update(self, deployment_name: str, done: int, total: int, wait_reason: str) -> None:
        if deployment_name not in self._tasks:
            self._tasks[deployment_name] = self._progress.add_task(
                deployment_name, total=total or None
            )
        self._progress.update(self._tasks[deployment_name], completed=done, total=total or None)
        self._wait_reasons.print(deployment_name, wait_reason)


class _PlainProgress:
    def __init__(self, console: Console) -> None:
        self._console = console
        self._line, self._printed_at = "", monotonic()
        self._wait_reasons = _WaitReasons(console)

    def update(self, deployment_name: str, done: int, total: int, wait_reason: str) -> None:
        count = f"{done} of {total} targets" if total else f"{pluralize(done, 'target')} planned"
        line = f"{deployment_name}: {count}"
        is_due = monotonic() - self._printed_at >= _SECONDS_BETWEEN_LINES
        if is_due and done != total and line != self._line:
            self._line, self._printed_at = line, monotonic()
            self._console.print(line)
        self._wait_reasons.print(deployment_name, wait_reason)


class _WaitReasons:
    """Prints each wait reason only once, even though every poll repeats it."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._printed: set[str] = set()

    def print(self, deployment_name: str, wait_reason: str) -> None:
        if wait_reason and wait_reason not in self._printed:
            self._printed.add(wait_reason)
            self._console.print(f"{deployment_name} is waiting: {escape_invisible(wait_reason)}")
