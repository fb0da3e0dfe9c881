"""Fixtures for all integration tests."""

from datetime import timedelta

import pytest

from tests.support.waiting import TIMEOUT


@pytest.fixture(autouse=True)
def _extend_time_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Extend Foretell's own limits that a busy machine could reach. A test can shorten them."""
    for name in (
        "approvals._TIMEOUT_SECONDS",
        "routes.health.READINESS_TIMEOUT_SECONDS",
        "routes.plans.READ_TIMEOUT_SECONDS",
    ):
        monkeypatch.setattr(f"foretell.server.api.{name}", TIMEOUT)
    monkeypatch.setattr("foretell.system.sandbox._START_TIMEOUT", timedelta(seconds=TIMEOUT))
