"""The GitHub Action and the GitLab component plan a chart on a clean system."""

import asyncio
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path

import pytest

from foretell.system.http_server import serve_app
from tests.canary import assert_absent
from tests.ci_jobs import (
    GITHUB_TOKEN,
    Branches,
    make_github,
    make_github_variables,
    make_gitlab_variables,
    read_component,
    write_event,
)
from tests.integration.kubernetes.helm.test_pull import serve
from tests.real.action_runner import HOME, Runner, publish_chart
from tests.real.image import Image
from tests.services.github import serve_github
from tests.services.gitlab import FakeGitlab
from tests.waiting import TIMEOUT

INVENTORY = """\
jobAgents: [{name: helm, type: helm, config: {chart: web}}]
environments: [{name: production}]
resources: [{identifier: eu-1}]
deployments: [{name: Web}]
"""
POLICY = """\
policies:
  - name: freeze
    rules:
      - planValidationOpa:
          name: freeze
          enforcement: mandatory
          rego: |
            package foretell
            deny contains {"msg": "production is frozen"}
"""
OBJECT = "apiVersion: v1\nkind: {}\nmetadata:\n  name: {}\n{}\n"
CANARY = "canary-of-the-chart"


def make_pull_request(folder: Path, more_files: Mapping[str, str]) -> Branches:
    files = {
        "inventory.yaml": INVENTORY,
        "web/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
        "web/templates/config.yaml": OBJECT.format("ConfigMap", "web", "data: {color: red}"),
        **more_files,
    }
    changes = {
        "web/templates/config.yaml": OBJECT.format("ConfigMap", "web", "data: {color: blue}"),
        "web/templates/secret.yaml": OBJECT.format("Secret", "web", f"stringData: {{a: {CANARY}}}"),
    }
    upstream = {"web/templates/other.yaml": OBJECT.format("ConfigMap", "upstream", "")}
    return Branches(folder, files, changes, upstream)


@pytest.fixture
def runner(debian_root: Path, real_program, tmp_path: Path) -> Iterator[Runner]:
    # Writing and deleting a whole system is slow on a disk.
    subprocess.run(["mount", "--types", "tmpfs", "tmpfs", tmp_path], check=True)
    try:
        runner = Runner(debian_root, tmp_path / "system")
        # GitHub's Ubuntu runners have helm.
        Path(shutil.copy(real_program("helm3"), runner.root / "usr/local/bin")).chmod(0o755)
        yield runner
    finally:
        subprocess.run(["umount", "--lazy", tmp_path], check=True)


async def test_after_a_push_the_first_job_of_a_pull_request_downloads_nothing(
    runner: Runner, capfd
) -> None:
    with serve() as charts:
        files = {**publish_chart(charts, "web"), "with rules.yaml": INVENTORY + POLICY}
        branches = make_pull_request(runner.home / "origin", files)
        write_event(runner.home / "event.json", branches.head)
        github = make_github(branches.head)
        run_job = partial(runner.run_job, command="plan", file="with rules.yaml")
        async with serve_github(github) as address:
            variables = make_github_variables(address, Path(HOME, "event.json"))
            variables["FORETELL_PRIVATE_HOSTS"] = "127.0.0.1"
            variables["GITHUB_STEP_SUMMARY"] = f"{HOME}/summary"
            branches.git("checkout", "main")
            push = {"GITHUB_EVENT_NAME": "push", "GITHUB_REF": "refs/heads/main"}
            await asyncio.to_thread(run_job, variables | push, github, checks_out=False)
            assert "Install Foretell" in runner.steps
            assert re.search("Charts in the cache: 1.*etcd.*kube-api.*opa", capfd.readouterr().out)
            charts.requests.clear()
            (branches.folder / ".git/HEAD").write_text("ref: refs/heads/merge")
            with pytest.raises(subprocess.CalledProcessError) as denial:
                await asyncio.to_thread(run_job, variables, github, checks_out=True)
    assert denial.value.returncode == 3
    log = "".join(capfd.readouterr())
    assert "Install Foretell" not in runner.steps
    assert "Downloading" not in log
    assert charts.requests == []
    assert len(github.caches) == 1

    (comment,) = github.comments.values()
    assert "color: blue" in comment.body
    assert "production is frozen" in comment.body
    assert "upstream" not in comment.body
    (check,) = github.list_checks("acme/shop", branches.head)
    assert check.conclusion == "failure"
    assert "web/templates/config.yaml" in [annotation["path"] for annotation in check.annotations]

    assert re.search(r"::stop-commands::(\w+)\n.*?color: blue.*?\n::\1::", log, re.S)
    summary = (runner.home / "summary").read_text()
    assert "Secret web (new)" in summary
    published = log + summary + str([call.body for call in github.calls])
    assert_absent(CANARY, published)
    assert GITHUB_TOKEN not in published


async def test_the_component_runs_in_the_image(image: Image) -> None:
    job = read_component()["foretell"]
    # As on GitLab's runners, the clone belongs to root.
    branches = make_pull_request(image.root / "builds", {})
    branches.git("checkout", "--detach", "feature")
    gitlab = FakeGitlab(branches.head)
    async with serve_app(gitlab.app, "127.0.0.1", 0) as address:
        variables = {name: value or "" for name, value in job["variables"].items()}
        variables |= make_gitlab_variables(address, branches)
        variables["FORETELL_DATA_DIR"] = "/tmp/data"  # unlike a job's root, this one is read-only
        script = "\n".join(["cd /builds", *job["script"]])
        command = image.make_command("sh", "-ec", script, **variables)
        await asyncio.to_thread(subprocess.run, command, check=True, timeout=TIMEOUT)
    [note] = gitlab.notes.values()
    assert "color: blue" in note["body"]
    assert_absent(CANARY, note["body"])
    assert gitlab.statuses["foretell / plan"].state == "success"
