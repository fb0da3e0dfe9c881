"""In a shallow clone, the action fetches enough history to recognize a revert."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from foretell.planning.reverts import _RECENT_COMMITS
from tests.support.forges.act import Runner, make_workflow
from tests.support.forges.ci_jobs import Branches, make_github, make_github_variables, write_event
from tests.support.forges.workflows import ACTION_NAME, read_documented_workflow
from tests.support.services.github import serve_github

HINT = "fetch the history"
CLAIM = """\
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {storageClassName: %s}
"""


@pytest.fixture
def runner(real_tool, tmp_path: Path) -> Runner:
    return Runner(real_tool("act"), tmp_path)


async def plan_claim(
    runner: Runner, workflow: str, storage_class: str
) -> subprocess.CompletedProcess[str]:
    """Plan a storage class. The oldest commit that can be reverted changed `old` to `refused`."""
    path = "k8s/claim.yaml"
    branches = Branches(runner.home / "origin", {path: CLAIM % "old"}, {}, {"README.md": ""})
    branches.git("checkout", "main")
    branches.commit({path: CLAIM % "refused"})
    for _ in range(_RECENT_COMMITS - 1):
        branches.git("commit", "--allow-empty", "--message=Change something else")
    branches.git("checkout", "-B", "feature")
    head = branches.commit({path: CLAIM % storage_class})
    branches.git("checkout", "-B", "merge", "main")
    branches.git("merge", "--no-ff", "--no-edit", "feature")
    write_event(runner.home / "event.json", head)
    async with serve_github(make_github(head)) as address:
        variables = make_github_variables(address, runner.home / "event.json") | {
            "FORETELL_VALIDATE_OBJECTS": "false",
            "GITHUB_REF": "refs/pull/7/merge",
            "GITHUB_SHA": branches.git("rev-parse", "HEAD"),
            "ORIGIN_URL": branches.directory.as_uri(),
        }
        return await asyncio.to_thread(runner.run_workflow, workflow, variables)


def make_workflow_with_checkout(depth: int, *, keeps_credentials: bool) -> str:
    inputs = {"fetch-depth": depth, "persist-credentials": keeps_credentials}
    steps = [{"uses": "actions/checkout@v6", "with": inputs}, {"uses": ACTION_NAME, "with": {}}]
    return make_workflow("pull_request", steps)


@pytest.mark.parametrize(
    "workflow",
    [
        pytest.param(read_documented_workflow("github-actions"), id="no checkout"),
        pytest.param(make_workflow_with_checkout(1, keeps_credentials=True), id="depth 1"),
        pytest.param(make_workflow_with_checkout(2, keeps_credentials=True), id="depth 2"),
    ],
)
async def test_a_revert_passes(runner: Runner, workflow: str) -> None:
    process = await plan_claim(runner, workflow, "old")
    assert process.returncode == 0, process.stdout
    assert "restores the value" in runner.summary.read_text()


async def test_another_value_is_blocked_without_a_hint(runner: Runner) -> None:
    process = await plan_claim(runner, read_documented_workflow("terraform-ci"), "new")
    assert process.returncode == 3, process.stdout
    assert HINT not in runner.summary.read_text()


async def test_without_credentials_the_base_is_enough_to_plan(runner: Runner) -> None:
    workflow = make_workflow_with_checkout(2, keeps_credentials=False)
    process = await plan_claim(runner, workflow, "old")
    assert process.returncode == 3, process.stdout
    assert HINT in runner.summary.read_text()


async def test_without_credentials_a_missing_base_is_an_error(runner: Runner) -> None:
    workflow = make_workflow_with_checkout(1, keeps_credentials=False)
    process = await plan_claim(runner, workflow, "old")
    assert process.returncode == 1
    assert "Run actions/checkout first, with fetch-depth: 22" in process.stdout
