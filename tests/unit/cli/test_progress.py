"""Messages while a plan computes."""

import io
import time

import pytest

from foretell.cli.shared.progress import run_with_progress, show_progress
from foretell.planning.planner import sum_progress
from foretell.system.tool_log import describe_activity, report_activity


def test_each_reason_to_wait_is_printed_once(capsys: pytest.CaptureFixture[str]) -> None:
    with show_progress() as progress:
        for message in ("", "the host is away", "the host is away", ""):
            progress("Web", 0, 1, message)
        progress("Web", 1, 1, "")
    assert capsys.readouterr().err == "Web is waiting: the host is away\n"


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def show_a_slow_plan(monkeypatch: pytest.MonkeyPatch) -> str:
    terminal, now = Terminal(), 0
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr("sys.stderr", terminal)
    monkeypatch.setattr("foretell.cli.shared.progress.monotonic", lambda: now)
    monkeypatch.setattr("foretell.cli.shared.progress._PAUSES_SECONDS", (0.01,))
    with show_progress() as shown, report_activity("##dns/prod"), report_activity("tofu plan"):
        progress = sum_progress(shown, 2)
        progress("web", 3, 4, "")
        progress("dns", 0, 1, "")
        now = 75
        while "1:15" not in terminal.getvalue():
            time.sleep(0.01)
    return terminal.getvalue()


def test_a_log_gets_plain_lines_while_nothing_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CI", "true")
    output = show_a_slow_plan(monkeypatch)
    assert "[1:15] The plan: 3 of 5 targets. Now: dns/prod, tofu plan\n" in output
    assert "\x1b" not in output
    assert "tofu" not in describe_activity()


@pytest.mark.slow
def test_a_terminal_gets_one_line_that_is_erased(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("CI", "GITHUB_ACTIONS", "TF_BUILD"):
        monkeypatch.delenv(name, raising=False)
    output = show_a_slow_plan(monkeypatch)
    assert "Now: dns/prod, tofu plan" in output
    assert output.endswith("\x1b[2K")


def test_the_result_of_a_plan_isnt_formatted() -> None:
    class LargeReport:
        is_formatted = False

        def __repr__(self) -> str:
            self.is_formatted = True
            return "…"

    async def plan(_progress: object) -> LargeReport:
        return LargeReport()

    assert not run_with_progress(plan).is_formatted
