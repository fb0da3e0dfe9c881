"""A missing tool is downloaded or reported."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from tests.support.tools import build


@pytest.fixture
def empty_machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Simulate an empty cache and an empty PATH, and require only one Go program."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(build, "list_required", lambda: ["clusterctl"])
    monkeypatch.setattr("shutil.which", lambda name: None)


@pytest.mark.usefixtures("empty_machine")
def test_the_error_for_a_missing_tool_names_the_build_command() -> None:
    with pytest.raises(
        build.MissingTool, match=r"clusterctl 1\.14\.2 is not built: make real-tools"
    ):
        build.find("clusterctl")


@pytest.mark.usefixtures("empty_machine")
def test_a_missing_go_is_downloaded_with_its_standard_library(tmp_path: Path) -> None:
    go = build.find_go()
    environment = {"HOME": str(tmp_path)}
    directory = subprocess.check_output([go, "list", "-f", "{{.Dir}}", "fmt"], env=environment)
    assert Path(directory.decode().strip()).is_relative_to(tmp_path)


@pytest.mark.usefixtures("empty_machine")
@pytest.mark.parametrize(("ci", "exit_code"), [("true", 1), ("", 0)])
def test_if_go_cannot_be_downloaded_the_build_fails_only_in_ci(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], ci: str, exit_code: int
) -> None:
    monkeypatch.setenv("CI", ci)
    monkeypatch.setenv("FORETELL_TOOL_CHANNEL", "not a channel")
    assert build.main() == exit_code
    assert "clusterctl: skipped, Go is not installed" in capsys.readouterr().out


def test_only_tools_that_a_test_needs_are_built(monkeypatch, tmp_path: Path) -> None:
    required = build.list_required()
    assert {"git", "postgres", "helm3", "helm4"} <= set(required)
    (tmp_path / "test_a.py").write_text('real_tool("git")')
    monkeypatch.setattr(build, "TESTS_DIRECTORY", tmp_path)
    assert build.list_required() == ["git"]


@pytest.mark.parametrize(("options", "outcome"), [([], "skipped"), (["--install-tools"], "passed")])
def test_a_missing_tool_is_installed_on_request(
    tmp_path: Path, options: list[str], outcome: str
) -> None:
    test = "tests/real/test_tools.py::test_kubectl_prints_its_version_as_json"
    output = subprocess.check_output(
        [sys.executable, "-m", "pytest", "-q", f"--basetemp={tmp_path / 'inner'}", *options, test],
        cwd=ROOT,
        env=os.environ | {"XDG_CACHE_HOME": str(tmp_path), "CI": ""},
        text=True,
    )

    assert output.splitlines()[-1].startswith(f"1 {outcome}")
