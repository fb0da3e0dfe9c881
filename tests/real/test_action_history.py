"""In a shallow clone, the action fetches enough history for a revert, and for earlier merges."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from foretell.planning.reverts import _RECENT_COMMITS
from tests.support.forges.act import CHECKOUT, Runner, make_workflow
from tests.support.forges.ci_jobs import (
    GITHUB_TOKEN,
    Branches,
    make_github,
    make_github_variables,
    write_event,
)
from tests.support.forges.workflows import ACTION_NAME, read_documented_workflow
from tests.support.server.installation import FORETELL
from tests.support.services.github import serve_github
from tests.support.terraform.team import backend, resource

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
    return await plan_after_other_commits(runner, workflow, branches, {path: CLAIM % storage_class})


async def plan_after_other_commits(
    runner: Runner, workflow: str, branches: Branches, edits: dict[str, str]
) -> subprocess.CompletedProcess[str]:
    for _ in range(_RECENT_COMMITS - 1):
        branches.git("commit", "--allow-empty", "--message=Change something else")
    branches.git("checkout", "-B", "feature")
    head = branches.commit(edits)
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


CHECKOUT_WITH_HISTORY = {**CHECKOUT, "with": {"fetch-depth": 0}}


@pytest.mark.parametrize(
    "workflow",
    [
        pytest.param(read_documented_workflow("github-actions"), id="documented"),
        pytest.param(
            make_workflow("pull_request", [CHECKOUT_WITH_HISTORY, {"uses": ACTION_NAME}]),
            id="all history",
        ),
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


async def test_without_the_action_a_short_history_gets_a_hint(runner: Runner) -> None:
    script = f"GITHUB_TOKEN={GITHUB_TOKEN} {FORETELL} plan --local --comment"
    steps = {**CHECKOUT, "with": {"fetch-depth": 2}}, {"shell": "bash", "run": script}
    process = await plan_claim(runner, make_workflow("pull_request", steps), "old")
    assert process.returncode == 3, process.stdout
    assert HINT in runner.summary.read_text()


async def test_a_plan_of_a_stack_gets_the_history_for_its_promise(
    runner: Runner, real_tool
) -> None:
    files = {
        "foretell.yaml": "discovery: {stacks: {paths: {db: [prod]}}}",
        "db/backend.tf": backend(runner.home / "state"),
    }
    branches = Branches(runner.home / "origin", files, {}, {"README.md": ""})
    branches.git("checkout", "main")
    for _ in range(2):
        branches.git("commit", "--allow-empty", "--message=Change something else")
    env = {"FORETELL_PLAN_KEY": "k" * 32, "FORETELL_TERRAFORM": str(real_tool("tofu"))}
    workflow = make_workflow("pull_request", [CHECKOUT, {"uses": ACTION_NAME, "env": env}])

    process = await plan_after_other_commits(
        runner, workflow, branches, {"db/main.tf": resource("db")}
    )

    assert process.returncode == 0, process.stdout
    assert "The merge applies" in runner.summary.read_text()
