"""Messages while a plan computes."""

import pytest

from foretell.cli.progress import show_progress
from foretell.gate.planner import sum_progress


def test_each_reason_to_wait_is_printed_once(capsys: pytest.CaptureFixture[str]) -> None:
    with show_progress() as progress:
        for message in ("", "the host is away", "the host is away", ""):
            progress("Web", 0, 1, message)
        progress("Web", 1, 1, "")
    assert capsys.readouterr().err == "Web is waiting: the host is away\n"


@pytest.mark.parametrize(("seconds_per_step", "counts"), [(1, ()), (10, (60, 120, 180))])
def test_only_a_slow_plan_prints_lines_and_its_deployments_share_them(
    seconds_per_step: int,
    counts: tuple[int, ...],
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now = 0
    monkeypatch.setattr("foretell.cli.progress.monotonic", lambda: now)
    with show_progress() as shown:
        progress = sum_progress(shown, 20)
        for done in range(11):
            for number in range(20):
                progress(f"app-{number}", done, 10, "")
            now = done * seconds_per_step
            progress("app-0", done, 10, "")
    lines = capsys.readouterr().err.splitlines()
    assert lines == [f"The plan: {done} of 200 targets" for done in counts]
