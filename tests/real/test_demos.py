"""The three demos of the README work as their `make` targets run them."""

import json
import os
import re
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from tests.e2e.program import open_installation

ROOT = Path(__file__).parents[2]


@pytest.fixture
def env(real_program: Callable[[str], Path], cache_with_opa: Path) -> Iterator[dict[str, str]]:
    programs = (real_program(name).parent for name in ("helm4", "etcd", "kube-apiserver"))
    with open_installation() as installation:
        yield os.environ | {
            "PATH": os.pathsep.join([*map(str, programs), os.environ["PATH"]]),
            "FORETELL_CACHE_DIR": str(cache_with_opa),
            "FORETELL_DATA_DIR": str(installation.data_folder),
        }


@contextmanager
def start(target: str, env: dict[str, str]) -> Iterator[subprocess.Popen[str]]:
    """Run a target without `setup`, which would reinstall the environment of these tests."""
    command = ["make", "--silent", "--old-file=setup", target]
    with subprocess.Popen(
        command, cwd=ROOT, env=env, stdout=subprocess.PIPE, text=True, start_new_session=True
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


def test_the_plan_has_several_kinds_of_diffs(env: dict[str, str]) -> None:
    output = read_output("demo", env)
    assert "Denied on production by `two-replicas`" in output
    assert re.search(r"manifest +\+\d+ -\d+\n +values +\+\d+ -\d+", output)


def test_the_server_prints_a_page_and_a_request_that_work_at_each_start(
    env: dict[str, str],
) -> None:
    for _ in range(2):
        with start("demo-server", env) as server:
            output = ""
            for line in server.stdout or ():
                output += line
                if "Ctrl-C" in line:
                    break
            (link,) = re.findall(r"http://\S+/login\S+", output)
            with httpx.Client(follow_redirects=True, trust_env=False) as browser:
                assert "Storefront" in browser.get(link).raise_for_status().text
            (curl,) = re.findall(r"(?s)curl .*?\n\n", output)
            plan = json.loads(subprocess.check_output(["sh", "-c", curl]))
            assert plan["status"] == "computing" or plan["summary"]["violations"] == 4


def test_the_operator_refuses_one_approval_and_applies_the_other(
    env: dict[str, str], real_program: Callable[[str], Path]
) -> None:
    for name in ("kube-controller-manager", "kubectl", "tofu"):
        real_program(name)
    output = read_output("demo-operator", env)
    steps = r'Pending.*"bob".*must be your own username.*"alice".*patched.*Applied'
    assert re.search(steps, output, re.DOTALL), output
