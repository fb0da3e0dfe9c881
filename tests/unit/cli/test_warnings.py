"""A command prints warnings, and no log lines."""

from collections.abc import Iterator

import pytest
import structlog

from foretell.cli.shared.log import show_warnings
from foretell.system.settings import Settings


@pytest.fixture(autouse=True)
def reset_logging() -> Iterator[None]:
    yield
    structlog.reset_defaults()


def test_log_events_become_masked_sentences(capsys: pytest.CaptureFixture[str]) -> None:
    show_warnings(Settings.model_validate({"github_token": "canary-71"}))
    log = structlog.get_logger()
    log.info("argocd.swept", removed=1)
    log.warning("argocd.not_deleted", application="web", error="canary-71 has expired")
    log.warning("network.not_restricted", reason="Landlock is unavailable")
    log.warning("other.event", error="no such host")
    assert capsys.readouterr().err.splitlines() == [
        "warning: cannot delete the temporary Application web: *** has expired",
        "warning: Landlock is unavailable",
        "warning: no such host. For details, set FORETELL_LOG_LEVEL=debug",
    ]


def test_the_debug_level_keeps_the_log(capsys: pytest.CaptureFixture[str]) -> None:
    show_warnings(Settings(log_level="debug"))
    structlog.get_logger().info("argocd.swept", removed=1)
    assert "argocd.swept removed=1" in capsys.readouterr().err
