"""The result of `make dist` installs with the documented commands."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import zipfile
from importlib.metadata import version
from pathlib import Path

import pytest

from tests.support.paths import ROOT

UV = shutil.which("uv") or str(ROOT / ".uv" / "bin" / "uv")
NAME = f"foretell-{version('foretell')}"
WHEEL, SOURCE_ARCHIVE = f"{NAME}-py3-none-any.whl", f"{NAME}.tar.gz"
NEED_EXTRA = tuple(
    f"foretell.{name}" for name in ("server", "operator.setup", "system.net.http_server", "testing")
)


@pytest.fixture(scope="module")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("dist")
    subprocess.run(["make", "dist", f"DIST={directory}"], cwd=ROOT, check=True)
    return directory


def test_the_wheel_has_every_file_of_the_package(dist: Path) -> None:
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
    files = subprocess.check_output(command, cwd=ROOT / "src", text=True).splitlines()
    with zipfile.ZipFile(dist / WHEEL) as wheel:
        assert {name for name in wheel.namelist() if ".dist-info/" not in name} == set(files)


@pytest.mark.parametrize(("installer", "file"), [("uv tool", SOURCE_ARCHIVE), ("pipx", WHEEL)])
def test_the_documented_command_installs_foretell_with_bytecode(
    dist: Path, tmp_path: Path, installer: str, file: str
) -> None:
    page = (ROOT / "docs/guides/install.md").read_text()
    (command,) = re.findall(rf"([^`\n]*{installer} install[^`\n]*) \.[`\n]", page)
    env = os.environ | {
        "PATH": f"{os.environ['PATH']}:{Path(UV).parent}",
        "UV_PYTHON": sys.executable,
        "UV_SYSTEM_CERTS": "1",
        "UV_TOOL_DIR": str(tmp_path / "venvs"),
        "UV_TOOL_BIN_DIR": str(tmp_path / "bin"),
        "PIPX_HOME": str(tmp_path),
        "PIPX_BIN_DIR": str(tmp_path / "bin"),
    }
    pipx = 'pipx() { uv tool run pipx==1.18.4 "$@"; }'
    script = f"{pipx}; {command} {shlex.quote(str(dist / file))}"
    subprocess.run(["bash", "-c", script], cwd=tmp_path, env=env, check=True)

    (packages,) = tmp_path.glob("venvs/foretell/lib/*/site-packages")
    assert list(packages.glob("foretell/cli/__pycache__/app.*.pyc"))
    assert list(packages.glob("pydantic/__pycache__/main.*.pyc"))
    foretell = tmp_path / "bin" / "foretell"
    assert version("foretell") in subprocess.check_output([foretell, "--version"], text=True)
    assert "argo-cd" in subprocess.check_output([foretell, "agents"], text=True)
    if installer == "uv tool":
        check_commands_without_extra(foretell)


def check_commands_without_extra(foretell: Path) -> None:
    """Only the server and the operator need the extra, and they say so."""
    script = f"""
import importlib, pkgutil, foretell
for module in pkgutil.walk_packages(foretell.__path__, "foretell.", onerror=lambda name: None):
    if not module.name.startswith({NEED_EXTRA}) and not module.name.endswith(("__", "child")):
        importlib.import_module(module.name)
"""
    subprocess.run([foretell.resolve().with_name("python"), "-c", script], check=True)
    env = os.environ | {"FORETELL_DATABASE_URL": "postgresql:///none"}
    for command in ("serve", "worker", "migrate", "token list", "operator --runner-image x"):
        process = subprocess.run([foretell, *command.split()], env=env, capture_output=True)
        assert process.returncode == 1
        assert b"uv tool install --compile-bytecode --python 3.14 '.[server]'" in process.stderr


@pytest.mark.parametrize("platform", ["aarch64-apple-darwin", "aarch64-manylinux_2_28"])
def test_the_dependencies_need_no_compiler_on_other_platforms(platform: str) -> None:
    options = [f"--python-platform={platform}", "--only-binary=:all:", "--system-certs"]
    options.append("--extra=server")
    command = [UV, "pip", "compile", "pyproject.toml", "--constraints=requirements.lock", *options]
    subprocess.run(command, cwd=ROOT, check=True)
