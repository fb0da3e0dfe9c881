"""gitlab-ci-local runs the component's pipelines, against a stand-in for GitLab's API.

It has no Docker here, so the jobs use the Foretell of the tests instead of the image.
"""

import asyncio
import json
import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

from foretell.system.net.http_server import serve_app
from tests.support.forges.ci_jobs import Branches, make_gitlab_variables
from tests.support.paths import ROOT
from tests.support.server.installation import FORETELL
from tests.support.server.live_server import read_code_block
from tests.support.services.gitlab import TOKEN, FakeGitlab
from tests.support.waiting import TIMEOUT

PLAN_KEY = "canary-plan-key-" + "k" * 16
PIPELINE = """\
include:
  - local: templates/pipeline.yml
    inputs: {image: foretell, terraform: true}
"""
# The environment scopes that the guide recommends.
PROJECT_VARIABLES = {
    "FORETELL_TRANSFER_KEY": "canary-transfer-" + "t" * 16,
    "FORETELL_GITLAB_TOKEN": {"values": {"foretell/*": TOKEN}},
    "FORETELL_PLAN_KEY": {"values": {"foretell/*": PLAN_KEY}},
}


async def test_a_merge_request_is_planned_applied_and_checked_for_drift(
    real_tool, tmp_path: Path
) -> None:
    real_tool("rsync")
    state = tmp_path / "states/infra"
    files = {
        ".gitlab-ci.yml": PIPELINE + read_code_block("guides/integrations.md", "GIT_STRATEGY"),
        ".gitlab-ci-local-variables.yml": json.dumps(PROJECT_VARIABLES),
        "templates/pipeline.yml": (ROOT / "templates/pipeline.yml").read_text(),
        "foretell.yaml": "discovery: {stacks: {paths: {infra: [prod]}}}",
        "infra/backend.tf": f'terraform {{\n backend "local" {{ path = "{state}" }}\n}}\n',
    }
    change = {"infra/main.tf": 'resource "terraform_data" "db" {}\n'}
    branches = Branches(tmp_path / "shop", files, change, {"README.md": ""})
    branches.git("remote", "add", "origin", "https://gitlab.example.com/acme/web/shop.git")
    gitlab = FakeGitlab(branches.head)
    gitlab.head_parent = branches.merge_base

    async def run_pipeline(source: str, commit: str) -> str:
        branches.git("checkout", "--detach", commit)
        env = {
            "PATH": f"{FORETELL.parent}:{real_tool('checkov').parent}:{os.environ['PATH']}",
            "HOME": str(tmp_path / "home"),
            "FORETELL_TERRAFORM": str(real_tool("tofu")),
        }
        async with serve_app(gitlab.app, "127.0.0.1", 0) as address:
            variables = select_variables(make_gitlab_variables(address, branches), source, commit)
            command = [real_tool("gitlab-ci-local"), "--force-shell-executor", "--shell-isolation"]
            command += ["--no-artifacts-to-source", "--no-color"]
            command += [f"--variable={name}={value}" for name, value in variables.items()]
            process = await asyncio.to_thread(
                subprocess.run,
                command,
                cwd=branches.directory,
                env=env,
                capture_output=True,
                text=True,
                timeout=TIMEOUT,
            )
        log = process.stdout + process.stderr
        assert process.returncode == 0, log
        assert "canary" not in log + str(gitlab.notes)
        return log

    log = await run_pipeline("merge_request_event", branches.head)
    assert "Saved 1 Terraform target" in log
    assert re.search(r"checkov +> infra\+prod\+infra\.foretell\.json", log)
    (note,) = gitlab.notes.values()
    assert "`terraform_data.db` is added" in note["body"]
    assert gitlab.statuses["foretell / plan"].state == "success"
    assert not state.exists()

    gitlab.access_levels["reviewer"] = 40
    gitlab.approve("reviewer")
    gitlab.main = branches.merge
    gitlab.merge = {"merge_commit_sha": branches.merge, "squash_commit_sha": None}
    branches.git("update-ref", "refs/remotes/origin/main", branches.merge)
    # A retried job has an old commit, but must check the tip.
    assert "Drift in 1 of 1 target" in await run_pipeline("schedule", branches.main)
    assert [issue["state"] for issue in gitlab.issues] == ["opened"]

    await run_pipeline("push", branches.merge)
    assert '"db"' in state.read_text()


def select_variables(
    of_merge_request: Mapping[str, str], source: str, commit: str
) -> dict[str, str]:
    """Return GitLab's predefined variables for a pipeline."""
    variables = {**of_merge_request, "CI_PIPELINE_SOURCE": source, "CI_COMMIT_SHA": commit}
    variables["CI_DEFAULT_BRANCH"] = "main"
    del variables["FORETELL_GITLAB_TOKEN"]
    if source == "merge_request_event":
        return variables | {"CI_MERGE_REQUEST_TARGET_BRANCH_PROTECTED": "true"}

    variables["CI_COMMIT_BRANCH"] = "main"
    return {name: value for name, value in variables.items() if "MERGE_REQUEST" not in name}
