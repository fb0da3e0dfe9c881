"""The GitHub Action and the GitLab component plan a chart on a clean system."""

import asyncio
import json
import re
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from foretell.system.net.http_server import serve_app
from tests.support.canary import assert_absent
from tests.support.forges.act import DebianRunner, Runner
from tests.support.forges.cached_chart import MAIN, publish_chart
from tests.support.forges.ci_jobs import (
    GITHUB_TOKEN,
    Branches,
    make_github,
    make_github_variables,
    make_gitlab_variables,
    read_component,
    read_statuses,
    write_event,
)
from tests.support.forges.workflows import read_documented_workflow
from tests.support.helm.chart_server import serve
from tests.support.services.github import serve_github
from tests.support.services.gitlab import FakeGitlab
from tests.support.tools.image import Image
from tests.support.waiting import TIMEOUT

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


def make_pull_request(directory: Path, more_files: Mapping[str, str]) -> Branches:
    files = {
        "foretell.yaml": INVENTORY,
        "web/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
        "web/templates/config.yaml": OBJECT.format("ConfigMap", "web", "data: {color: red}"),
        **more_files,
    }
    changes = {
        "web/templates/config.yaml": OBJECT.format("ConfigMap", "web", "data: {color: blue}"),
        "web/templates/secret.yaml": OBJECT.format("Secret", "web", f"stringData: {{a: {CANARY}}}"),
    }
    upstream = {"web/templates/other.yaml": OBJECT.format("ConfigMap", "upstream", "")}
    return Branches(directory, files, changes, upstream)


@pytest.fixture
def runner(debian_root: Path, real_tool, tmp_path: Path) -> Iterator[Runner]:
    # Writing and deleting a whole system is slow on a disk.
    subprocess.run(["mount", "--types", "tmpfs", "tmpfs", tmp_path], check=True)
    try:
        runner = DebianRunner(real_tool("act"), tmp_path, debian_root)
        # GitHub's Ubuntu runners have helm.
        runner.install_tool(real_tool("helm3"))
        yield runner
    finally:
        subprocess.run(["umount", "--lazy", tmp_path], check=True)


async def test_after_a_push_the_first_job_of_a_pull_request_downloads_nothing(
    runner: Runner,
) -> None:
    with serve() as charts:
        files = {**publish_chart(charts, "web"), "with rules.yaml": INVENTORY + POLICY}
        branches = make_pull_request(runner.home / "origin", files)
        event = runner.home / "event.json"
        github = make_github(branches.head)
        workflow = read_documented_workflow("github-actions") + "          file: with rules.yaml\n"
        async with serve_github(github) as address:
            variables = make_github_variables(address, event)
            variables["FORETELL_PRIVATE_HOSTS"] = "127.0.0.1"
            variables["ORIGIN_URL"] = branches.directory.as_uri()

            repository = {"repository": {"default_branch": "main"}}
            event.write_text(json.dumps(repository))
            push = {"GITHUB_EVENT_NAME": "push", "GITHUB_REF": MAIN, "GITHUB_SHA": branches.main}
            process = await asyncio.to_thread(runner.run_workflow, workflow, variables | push)
            assert process.returncode == 0, process.stdout
            assert "Install Foretell" in process.stderr
            assert "/tool-cache/" in (runner.home / "job/temp/foretell/pyvenv.cfg").read_text()
            assert re.search("Charts in the cache: 1.*etcd.*kube-api.*opa", process.stdout)
            (cache,) = runner.caches.iterdir()
            github.add_cache(MAIN, cache.name)
            charts.requests.clear()

            write_event(event, branches.head)
            event.write_text(json.dumps(json.loads(event.read_text()) | repository))
            pull = {"GITHUB_REF": "refs/pull/7/merge", "GITHUB_SHA": branches.merge}
            process = await asyncio.to_thread(runner.run_workflow, workflow, variables | pull)
    log = process.stdout
    assert process.returncode == 3, log
    assert "Install Foretell" not in process.stderr
    assert "Downloading" not in log
    assert charts.requests == []
    assert list(runner.caches.iterdir()) == [cache]

    (comment,) = github.comments.values()
    assert "color: blue" in comment.body
    assert "production is frozen" in comment.body
    assert "upstream" not in comment.body
    assert read_statuses(github, branches.head) == {"foretell / plan (with rules.yaml)": "failure"}

    stopped = re.search(r"::stop-commands::(\w+)\n.*?color: blue.*?\n::\1::", log, re.S)
    assert stopped
    assert "\n::notice file=web/templates/config.yaml," in log[stopped.end() :]
    summary = runner.summary.read_text()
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
