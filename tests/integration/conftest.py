"""Fixtures for all integration tests."""

from pathlib import Path

import pytest

from tests.support.git import GitRepository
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


@pytest.fixture
def work_tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> GitRepository:
    """Enter an empty work tree, and give the commands that run there their own data and cache."""
    monkeypatch.setenv("FORETELL_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))

    directory = tmp_path / "shop"
    directory.mkdir()
    monkeypatch.chdir(directory)
    return GitRepository(directory)
