"""Reporters for the settings, and errors in them."""

from pathlib import Path
from typing import Any

import pytest

from foretell import forges as reporters
from foretell.errors import InvalidRequest
from foretell.forges.github.connection import open_github
from foretell.forges.registry import open_pull_request
from foretell.system.clock import SystemClock
from foretell.system.settings import Settings, make_settings
from foretell.testing.agents import FakeRateLimiter
from tests.support.forges.github_clients import make_fake_github
from tests.support.services.github import app_key, serve_github


async def connect(**settings: Any) -> Any:
    async with open_github(Settings(**settings), FakeRateLimiter(), SystemClock()) as github:
        return github


async def test_without_credentials_there_is_no_github() -> None:
    assert await connect() is None


async def test_a_token_makes_no_checks_and_an_app_does(tmp_path: Path) -> None:
    file = tmp_path / "app.pem"
    file.write_text(app_key())
    assert not (await connect(github_token="ghp_1")).app
    assert (await connect(github_app_id="7", github_private_key=app_key())).app
    assert (await connect(github_app_id="7", github_private_key_file=file)).app


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"github_token": "t", "github_app_id": "7"}, "set one of them"),
        ({"github_app_id": "7"}, "needs the App's key"),
        ({"github_private_key": "x"}, "not FORETELL_GITHUB_APP_ID"),
        (
            {"github_app_id": "7", "github_private_key": "x", "github_private_key_file": "f"},
            "set one of",
        ),
        (
            {"github_app_id": "7", "github_private_key": "canary"},
            "cannot use the GitHub App's private key",
        ),
        (
            {"github_app_id": "7", "github_private_key_file": "/nowhere/x.pem"},
            "cannot read .*x.pem",
        ),
        ({"github_token": "t", "github_api_url": "github.acme"}, "expected a URL"),
    ],
)
async def test_invalid_credentials_are_an_error_at_the_start(
    settings: dict[str, Any], message: str
) -> None:
    with pytest.raises(InvalidRequest, match=message) as caught:
        await connect(**settings)
    assert "canary" not in str(caught.value)


@pytest.mark.slow
async def test_the_settings_can_name_an_enterprise_server() -> None:
    fake = make_fake_github()
    fake.prefix = "/api/v3"
    fake.add_token("ghp_1", "octocat", {"pull_requests": "read"})
    async with serve_github(fake) as address:
        settings = Settings(github_token="ghp_1", github_api_url=address)  # type: ignore[arg-type]
        async with open_github(settings, FakeRateLimiter(), SystemClock()) as github:
            assert github is not None
            assert (await github.get_author()).login == "octocat"


async def test_a_new_forge_needs_only_its_directory(tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "acme").mkdir()
    (tmp_path / "acme/__init__.py").touch()
    (tmp_path / "acme/ci.py").write_text(
        "from contextlib import nullcontext\n"
        "from foretell.forges.pipeline import CiSystem\n"
        "CI_SYSTEM = CiSystem('Acme CI', 'ACME_CI', lambda *_: nullcontext('client of Acme'), None)"
    )
    monkeypatch.setattr(reporters, "__path__", [*reporters.__path__, str(tmp_path)])
    async with open_pull_request(make_settings(), {"ACME_CI": "true"}) as client:
        assert str(client) == "client of Acme"
