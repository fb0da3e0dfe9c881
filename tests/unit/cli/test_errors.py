"""Errors of commands."""

import subprocess
from importlib.metadata import version
from pathlib import Path

import pytest

from foretell.cli import app


def test_control_characters_in_a_file_name_are_escaped(capsys: pytest.CaptureFixture[str]) -> None:
    code = app.run(["inventory", "validate", "no\x1b]0;owned\x07\nsuch.yaml"])
    output = capsys.readouterr()
    assert code == 1
    assert "no\\u001b]0;owned\\u0007" in output.err
    assert "\x1b" not in output.err + output.out


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["plan", "--tag", "1"], "add --local"),
        (["show", "3b1f"], "--workspace, --deployment\n"),
        (["plna"], "Did you mean 'plan'"),
    ],
)
def test_a_usage_error_exits_with_1_and_says_what_to_do(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert app.run(arguments) == 1
    assert message in capsys.readouterr().err


def test_the_version_is_that_of_the_package(capsys: pytest.CaptureFixture[str]) -> None:
    assert app.run(["--version"]) == 0
    assert capsys.readouterr().out == f"foretell {version('foretell')}\n"


def test_command_summaries_are_not_truncated(capsys: pytest.CaptureFixture[str]) -> None:
    """Typer truncates summaries that don't fit in 80 columns."""
    for group in ([], ["inventory"], ["policy"], ["tfplan"], ["token"]):
        assert app.run([*group, "--help"]) == 0
        commands = capsys.readouterr().out.partition("Commands:" if group else "Start:")[2]
        assert commands
        assert "..." not in commands


def test_a_bug_is_reported_with_its_stack_and_without_its_message(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail() -> None:
        raise RuntimeError(password)

    password = "hunter2"
    monkeypatch.setattr("foretell.cli.service.read_settings", fail)
    assert app.run(["migrate"]) == 1
    message = capsys.readouterr().err
    assert message.startswith("foretell: internal error (RuntimeError). This is a bug in Foretell")
    assert 'cli/service.py", line' in message
    assert "hunter2" not in message


def test_init_outside_a_repository_says_what_to_do(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert app.run(["init", "--file", str(tmp_path / "foretell.yaml")]) == 1
    error = capsys.readouterr().err
    assert f"{tmp_path} is not in a git repository" in error
    assert "`git init`" in error


@pytest.mark.slow
def test_a_newcomers_mistakes_get_a_next_step(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def run(*arguments: str) -> str:
        app.run(arguments)
        return "".join(capsys.readouterr())

    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))
    for name in ("network", "database"):
        (tmp_path / "shop" / name).mkdir(parents=True)
        (tmp_path / "shop" / name / "main.tf").write_text('terraform {\n  backend "s3" {}\n}\n')
    monkeypatch.chdir(tmp_path / "shop")
    assert "run `git init`" in run("plan")
    author = ("-c", "user.name=Tester", "-c", "user.email=tester@example.com")
    for arguments in (["init", "-q"], ["add", "."], [*author, "commit", "-qm", "stacks"]):
        subprocess.run(["git", *arguments], check=True)
    assert "check the name with `git branch --all`" in run("plan", "--base", "mian")
    text = run("inventory", "discover")
    assert (text.count("terraform (off)"), text.count("list your stacks")) == (2, 1)
    Path("foretell.yaml").write_text("discovery: {overrides: {netwrok: {plan: {enabled: true}}}}")
    warning = "discovery.overrides.netwrok matches no deployment; did you mean 'network'?"
    assert warning in run("inventory", "discover")
    assert warning in run("plan", "--local")
