"""`foretell token` on a real database."""

import pytest
from typer.testing import CliRunner

from foretell.cli.token import app
from foretell.errors import InvalidRequest, NotFound

pytestmark = pytest.mark.usefixtures("settings")


@pytest.fixture
def settings(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORETELL_DATABASE_URL", database)


def run(*arguments: str) -> str:
    result = CliRunner().invoke(app, arguments)
    if result.exception is not None:
        raise result.exception
    return result.stdout


@pytest.mark.slow
def test_tokens_can_be_created_listed_and_revoked() -> None:
    text = run("create", "ci", "--role", "admin", "--expires-in", "7d").strip()
    assert text.startswith("ft_")
    listed = run("list")
    assert "ci" in listed
    assert text not in listed
    assert text.strip().split("_", 2)[2] not in listed
    id = next(word for word in listed.split() if word.replace("-", "") == text.split("_")[1])
    assert "revoked" in run("revoke", id)
    assert "revoked" in run("list")
    with pytest.raises(NotFound):
        run("revoke", id)


@pytest.mark.slow
def test_a_token_without_expiry_does_not_look_revoked() -> None:
    run("create", "ci", "--role", "admin")
    assert "never" in run("list")
    assert "revoked" not in run("list")


def test_a_token_for_all_workspaces_must_be_an_admins() -> None:
    with pytest.raises(InvalidRequest, match="--workspace"):
        run("create", "ci")


def test_an_unknown_workspace_lists_the_existing_ones() -> None:
    with pytest.raises(NotFound, match="'nope' \\(existing: none\\)"):
        run("create", "ci", "--workspace", "nope")


def test_an_invalid_token_id_names_the_command_that_lists_them() -> None:
    with pytest.raises(InvalidRequest, match="foretell token list"):
        run("revoke", "nope")


@pytest.mark.slow
def test_a_token_can_have_an_expiry() -> None:
    run("create", "ci", "--role=admin", "--expires-in=30m")

    assert "never" not in run("list")
