"""What `foretell diff` reports if the Kyverno CLI is missing, can't be confined, or crashes."""

import json
import os
from pathlib import Path

import pytest

from foretell.cli.app import run
from foretell.frozen import replace
from foretell.kubernetes.findings.policies import cli
from foretell.system.isolation import landlock
from tests.support.kubernetes.findings import join
from tests.support.kubernetes.policies import policy, web


@pytest.fixture(autouse=True)
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("FORETELL_DOWNLOAD_TOOLS", "false")
    monkeypatch.delenv("FORETELL_VALIDATE_OBJECTS")
    monkeypatch.setattr(cli, "can_isolate_network", lambda: True)  # Landlock allows no script
    Path("old").write_text(join([policy(), web()]))
    Path("new").write_text(join([policy(), web("1.0.1")]))


def install(script: str, version: str = "1.17.1") -> Path:
    """Install a fake CLI, and return the file in which it logs the environment of each run."""
    log = Path("runs").absolute()
    preamble = f'[ "$1" = version ] && echo "Version: {version}" && exit\nenv >>{log}'
    Path("kyverno").write_text(f"#!/bin/sh\n{preamble}\n{script}\n")
    Path("kyverno").chmod(0o700)
    return log


def diff(capsys: pytest.CaptureFixture[str]) -> tuple[int, str, str]:
    code = run(["diff", "old", "new", "-o", "json"])
    findings = json.loads(capsys.readouterr().out)["findings"]
    (finding,) = (item for item in findings if item["check"] != "restart")
    return code, finding["check"], finding["message"]


@pytest.mark.parametrize(
    "script", ["echo kiwi-7391 >&2; exit 2", "exit 1", "kill -9 $$", "echo '{\"a\": 1}'"]
)
def test_a_crash_blocks(capsys: pytest.CaptureFixture[str], script: str) -> None:
    log = install(script)

    code, check, message = diff(capsys)

    assert (code, check, log.read_text().count("HOME=")) == (3, "not-checked", 2)
    assert message.startswith("the Kyverno CLI failed twice")
    assert "kiwi" not in message


def test_an_exceeded_limit_blocks(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cli, "_LIMITS", replace(cli._LIMITS, output_bytes=1000))
    install("yes")

    assert diff(capsys)[:2] == (3, "not-checked")


def test_silence_is_no_pass(capsys: pytest.CaptureFixture[str]) -> None:
    install("exit 0")

    assert diff(capsys)[:2] == (0, "policy-not-evaluated")


def test_it_gets_no_credentials(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("KUBECONFIG", "GITHUB_TOKEN", "HOME"):
        monkeypatch.setenv(name, "/kiwi-7391")
    log = install("exit 0")

    diff(capsys)

    assert "kiwi" not in log.read_text()


def test_an_old_version_counts_as_missing(capsys: pytest.CaptureFixture[str]) -> None:
    log = install("exit 2", version="1.12.0")

    code, check, message = diff(capsys)

    assert (code, check, log.exists()) == (0, "policy-not-evaluated", False)
    assert "Install the Kyverno CLI 1.17 or newer" in message


def test_it_does_not_run_with_network_access(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cli, "can_isolate_network", lambda: False)
    monkeypatch.setattr(landlock, "can_confine", lambda: False)
    log = install("exit 2")

    code, check, message = diff(capsys)

    assert (code, check, log.exists()) == (0, "policy-not-evaluated", False)
    assert "off the network" in message
