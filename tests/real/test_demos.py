"""The demos of the README work as their `make` targets run them, also with missing parts.

cli/test_demo_picture.py runs `make demo`, and server/test_request_guide.py `foretell serve --demo`.
"""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib.metadata import entry_points
from pathlib import Path

import httpx
import pytest

from foretell.cli.demo.command import _prepare_opentofu
from foretell.system.settings import make_settings
from tests.support.paths import ROOT
from tests.support.server.installation import open_installation
from tests.support.waiting import TIMEOUT


@pytest.fixture
def env(real_tool: Callable[[str], Path], cache_with_opa: Path) -> Iterator[dict[str, str]]:
    tools = (real_tool(name).parent for name in ("helm4", "tofu", "etcd", "kube-apiserver"))
    with open_installation() as installation:
        yield os.environ | {
            "PATH": os.pathsep.join([*map(str, tools), os.environ["PATH"]]),
            "FORETELL_CACHE_DIR": str(cache_with_opa),
            "FORETELL_DATA_DIR": str(installation.data_directory),
        }


@contextmanager
def start(target: str, env: dict[str, str]) -> Iterator[subprocess.Popen[str]]:
    """Run a target without `setup`, which would reinstall the environment of these tests."""
    with subprocess.Popen(
        ["make", "--silent", "--old-file=setup", target],
        cwd=ROOT,
        env=env,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGINT)
            process.communicate()


def read_output(target: str, env: dict[str, str]) -> str:
    with start(target, env) as process:
        assert process.stdout
        output = process.stdout.read()
        assert process.wait() == 0, output
    return output


def test_without_opentofu_the_demo_shows_the_clusters(
    real_tool: Callable[[str], Path], tmp_path: Path
) -> None:
    for name in ("git", "helm4", "opa"):
        (tmp_path / real_tool(name).name).symlink_to(real_tool(name))
    env = {
        "PATH": str(tmp_path),
        "HOME": str(tmp_path),
        "FORETELL_DOWNLOAD_TOOLS": "false",
        "FORETELL_VALIDATE_OBJECTS": "false",
    }

    command = [str(Path(sys.executable).with_name("foretell")), "demo"]
    process = subprocess.run(command, env=env, capture_output=True, text=True, check=True)

    assert process.stderr.startswith("The example upgrades a Helm chart")
    assert "The demo leaves out the Terraform stack: " in process.stderr
    assert "Denied on production by `two-replicas`" in process.stdout
    assert "database" not in process.stdout


async def test_the_demo_leaves_out_an_opentofu_that_does_not_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "tofu").symlink_to("/bin/false")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    assert not await _prepare_opentofu(make_settings(download_tools=False, cache_dir=tmp_path))
    assert "The demo leaves out the Terraform stack: " in capsys.readouterr().err


def test_the_demo_fails_if_its_agent_fails_to_load(env: dict[str, str]) -> None:
    (helm,) = entry_points(group="foretell.agents", name="helm")
    break_import = f"import sys; sys.modules[{helm.module!r}] = None"
    script = f"{break_import}; from foretell.cli.app import main; main(['demo'])"

    command = [sys.executable, "-c", script]
    process = subprocess.run(command, env=env, capture_output=True, text=True, check=False)

    assert process.returncode == 1
    assert "ModuleNotFoundError" in process.stdout
    assert "plug-in" not in process.stdout


def read_until_started(server: subprocess.Popen[str]) -> str:
    output = ""
    for line in server.stdout or ():
        output += line
        if "Ctrl-C" in line:
            break
    return output


def test_each_request_and_link_of_the_server_works(env: dict[str, str]) -> None:
    with (
        start("demo-server", env) as server,
        httpx.Client(follow_redirects=True, trust_env=False, timeout=TIMEOUT) as browser,
    ):
        output = read_until_started(server)
        assert re.findall(r"total (\d+), changed (\d+)", output) == [
            ("20", "4"),
            ("3", "1"),
            ("5", "0"),
            ("1", "1"),
            ("9", "8"),
        ]
        assert "The rule prune-separately denies" in output

        (link,) = re.findall(r"http://\S+/login\S+", output)
        home = browser.get(link)
        assert "myorg/checkout#13" in home.text
        assert "1 blocked" in home.text
        matrix = browser.get(home.url.join("/w/demo")).text
        # Each mark is in one cell, and for phones also in the first column.
        assert (matrix.count("Mixed"), matrix.count("Not recorded")) == (2, 2)
        for workspace in ("argo-cd", "terraform-cloud"):
            assert "Not recorded" not in browser.get(home.url.join(f"/w/{workspace}")).text
        pages = [browser.get(url).text for url in re.findall(r"Page: +(\S+)", output)]
        assert [len(re.findall("(The check|This plan) <b>", page)) for page in pages] == [1] * 5
        comments = [browser.get(url).text for url in re.findall(r"Comment: (\S+)", output)]
        assert ["Deployment Plan" in comment for comment in comments] == [True] * 4

        for curl in re.findall(r"(?s)curl .*?\n\n", output):
            plan = json.loads(subprocess.check_output(["sh", "-c", curl]))
            assert plan["status"] == "computing" or plan["summary"]["errored"] == 0


def test_the_operator_refuses_one_approval_and_applies_the_other(
    env: dict[str, str], real_tool: Callable[[str], Path]
) -> None:
    for name in ("kube-controller-manager", "kubectl", "tofu"):
        real_tool(name)
    output = read_output("demo-operator", env)
    steps = r'Pending.*"bob".*must be your own username.*"alice".*patched.*Applied'
    assert re.search(steps, output, re.DOTALL), output
