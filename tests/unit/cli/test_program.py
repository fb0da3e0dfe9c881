"""The name of the program in suggested commands."""

from pathlib import Path

import pytest

from foretell.cli.shared.options import get_command_name


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Change to a directory with the program in .venv/bin, and with nothing on the PATH."""
    path = tmp_path / ".venv" / "bin" / "foretell"
    path.parent.mkdir(parents=True)
    path.write_text("")
    path.chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", "/nowhere")
    monkeypatch.setattr("sys.argv", [".venv/bin/foretell"])
    return tmp_path


def test_the_program_is_named_as_it_was_called(checkout: Path) -> None:
    assert get_command_name() == ".venv/bin/foretell"
    assert get_command_name(absolute=True) == f"{checkout}/.venv/bin/foretell"


def test_on_the_path_the_program_has_no_directory(
    checkout: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(checkout / ".venv" / "bin"))
    assert get_command_name(absolute=True) == "foretell"


def test_a_wrapper_program_is_not_named(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["/usr/bin/pytest"])
    assert get_command_name() == "foretell"
