"""The container image works without root permissions, and with a read-only root."""

import subprocess

from tests.real.image import Image
from tests.real.programs.build import PROGRAMS


def run(image: Image, *argv: str, **env: str) -> str:
    command = image.make_command(*argv, **env)
    process = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert process.returncode == 0, process.stdout + process.stderr
    return process.stdout


def test_the_user_is_not_root_and_can_only_write_to_tmp(image: Image) -> None:
    script = "id -un; find /tmp /opt /usr /var/lib/foretell -type d -writable"
    assert run(image, "sh", "-ec", script).split() == ["foretell", "/tmp"]


def test_it_plans_a_chart_and_evaluates_rules_without_downloads(image: Image) -> None:
    # The image has no package installer, so it can't download helm or OPA.
    assert "denied by two-replicas" in run(image, *image.config["Entrypoint"], "demo")


def test_it_has_kustomize_and_ssh(image: Image) -> None:
    assert run(image, "kustomize", "version").strip() == f"v{PROGRAMS['kustomize'].version}"
    assert "user foretell" in run(image, "ssh", "-G", "localhost")


def test_it_has_no_tools_for_development(image: Image) -> None:
    folders = ("opt/foretell/bin", "usr/local/bin", "usr/bin")
    programs = {path.name for folder in folders for path in (image.root / folder).iterdir()}
    assert programs & {"foretell", "pip", "uv", "gcc", "pytest", "mypy"} == {"foretell"}


def test_python_compiles_no_module_at_startup(image: Image) -> None:
    log = run(image, "sh", "-c", "foretell plan --help 2>&1", PYTHONVERBOSE="1")
    loaded = [line for line in log.splitlines() if line.startswith("# code object from")]
    assert any("/foretell/cli/" in line for line in loaded)
    assert [line for line in loaded if ".pyc" not in line] == []


def test_it_stays_small(image: Image) -> None:
    usage = subprocess.check_output(["du", "--summarize", "--bytes", image.root], text=True)
    assert int(usage.split()[0]) < 450_000_000
