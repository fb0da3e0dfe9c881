"""The command works without /proc, memory limits and confinement, and with a linked /tmp."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.git import commit_files, write_files
from tests.support.kubernetes.gitops import CHART, OVERLAY, SCALED
from tests.support.tools import like_macos

Run = Callable[..., str]


@pytest.fixture
def run(real_tool: Callable[[str], Path], tmp_path: Path) -> Run:
    for name in ("private", "shop"):
        (tmp_path / name).mkdir()
    (tmp_path / "tmp").symlink_to("private")
    tools = ("helm4", "helmfile", "kustomize", "opa", "tofu", "git", "etcd", "kube-apiserver")
    directories = [str(real_tool(name).parent) for name in tools]

    def run_foretell(*arguments: str, **variables: str) -> str:
        command = ["unshare", "-Urm", sys.executable, like_macos.__file__]
        # The command sees itself as root, whose data directory is /var/lib/foretell by default.
        env = dict.fromkeys(("HOME", "TMPDIR", "XDG_DATA_HOME"), str(tmp_path / "tmp"))
        env |= {"PATH": os.pathsep.join([*directories, os.defpath]), "COLUMNS": "300", **variables}
        process = subprocess.run(
            [*command, Path(sys.executable).with_name("foretell"), *arguments],
            cwd=tmp_path / "shop",
            env=env,
            capture_output=True,
            text=True,
        )
        assert process.returncode == 0, process.stdout + process.stderr
        return process.stdout

    return run_foretell


def test_the_demo_works(run: Run) -> None:
    output = run("demo")
    assert "will fail on staging" in output
    assert "`terraform_data.database` changes" in output


def test_a_plan_renders_and_runs_helmfile_only_on_request(run: Run, tmp_path: Path) -> None:
    helmfile = "releases: [{name: web, chart: charts/web, values: [web.yaml]}]"
    files = {**OVERLAY, **CHART, "helmfile.yaml": helmfile, "web.yaml": "a: small"}
    commit_files(tmp_path / "shop", files, tag="v1")
    write_files(tmp_path / "shop", {**SCALED, "web.yaml": "a: large"})
    plan = ("plan", "--base", "HEAD", "--no-validate")
    output = run(*plan)
    assert "Deployment `web` changes" in output
    assert "FORETELL_UNCONFINED_HELMFILE=true" in output
    assert "ConfigMap `web` changes" not in output
    assert "ConfigMap `web` changes" in run(*plan, FORETELL_UNCONFINED_HELMFILE="true")
