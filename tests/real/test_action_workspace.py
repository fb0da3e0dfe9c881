"""The action in a private repository, with workspaces that aren't those of a new machine."""

import asyncio
import json
import os
import re
import subprocess
from base64 import b64encode
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.support.canary import assert_absent
from tests.support.forges.act import CHECKOUT, Runner, make_workflow
from tests.support.forges.ci_jobs import (
    GITHUB_TOKEN,
    Branches,
    make_github,
    make_github_variables,
    read_statuses,
    stack_pull,
    write_event,
)
from tests.support.forges.git_server import serve_git
from tests.support.forges.workflows import ACTION_NAME
from tests.support.services.github import FakeGithub, serve_github

Step = Mapping[str, Any]
ACTION = {"uses": ACTION_NAME}
CANARY = "canary-Zq81-of-the-secret"
INVENTORY = "discovery: {stacks: {paths: {infra: [prod]}}}"
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData: {password: %s}"
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}"


def shell(script: str) -> Step:
    return {"shell": "bash", "run": script}


@dataclass
class Machine:
    """A runner. Pull request 7 adds a Secret, and `main` has just got a resource."""

    runner: Runner
    branches: Branches
    github: FakeGithub
    variables: dict[str, str]

    def break_setup_python(self) -> None:
        """Let that action fail, as on most distributions, which leaves the runner's own Python."""
        stand_in = self.runner.home / "stand_ins/actions/setup-python"
        failing = {"runs": {"using": "composite", "steps": [shell("false")]}}
        (stand_in / "action.yml").write_text(json.dumps(failing))
        (stand_in / "python3").write_text(f"#!/bin/sh\necho {stand_in}/python-without-installs")
        (stand_in / "python3").chmod(0o755)
        self.variables["PATH"] = f"{stand_in}:{os.environ['PATH']}"

    def leave_workspace(self, ref: str, commit: str) -> Step:
        """Return a step that stands for an earlier job, whose clone stays in the workspace."""
        return shell(
            f"git init --quiet; git fetch --quiet --depth=1 {self.branches.directory} {commit}\n"
            f'git remote add origin "$ORIGIN_URL"; git checkout --quiet -B {ref} {commit}\n'
            f"git update-ref refs/remotes/origin/{ref} {commit}"
        )

    async def plan(self, action: str, *steps: Step) -> subprocess.CompletedProcess[str]:
        event = self.runner.home / "event.json"
        write_event(event, self.branches.head)
        payload = json.loads(event.read_text()) | {"action": action}
        return await self.run(
            "pull_request", payload, steps, ref="refs/pull/7/merge", sha=self.branches.merge
        )

    async def rerun_drift(self, *steps: Step) -> subprocess.CompletedProcess[str]:
        """Run a job whose commit is no longer the tip."""
        self.variables["GITHUB_RUN_ATTEMPT"] = "2"
        return await self.run(
            "schedule", {}, steps, ref="refs/heads/main", sha=self.branches.merge_base
        )

    async def run(
        self, event: str, payload: Mapping[str, Any], steps: Sequence[Step], *, ref: str, sha: str
    ) -> subprocess.CompletedProcess[str]:
        payload = {**payload, "repository": {"default_branch": "main"}}
        (self.runner.home / "event.json").write_text(json.dumps(payload))
        variables = self.variables | {
            "GITHUB_EVENT_NAME": event,
            "GITHUB_REF": ref,
            "GITHUB_SHA": sha,
        }
        process = await asyncio.to_thread(
            self.runner.run_workflow, make_workflow(event, steps), variables
        )
        for secret in (CANARY, GITHUB_TOKEN):
            assert_absent(secret, process.stdout)
        return process


@pytest.fixture
async def machine(real_tool, tmp_path: Path) -> AsyncIterator[Machine]:
    backend = f'terraform {{\n backend "local" {{ path = "{tmp_path}/state" }}\n}}\n'
    branches = Branches(
        tmp_path / "origin",
        {"foretell.yaml": INVENTORY, "infra/backend.tf": backend, "README.md": ""},
        {"k8s/a,b.yaml": SECRET % CANARY, "k8s/copy.yaml": CONFIG_MAP % f"copy-{CANARY}"},
        {"infra/main.tf": 'resource "terraform_data" "db" {}\n'},
    )
    github = make_github(branches.head)
    credentials = b64encode(f"x-access-token:{GITHUB_TOKEN}".encode()).decode()
    with serve_git(tmp_path, authorization=f"Basic {credentials}") as server:
        async with serve_github(github) as address:
            variables = make_github_variables(address, tmp_path / "event.json") | {
                "FORETELL_DOWNLOAD_TOOLS": "false",
                "FORETELL_TERRAFORM": str(real_tool("tofu")),
                "FORETELL_VALIDATE_OBJECTS": "false",
                "GITHUB_SERVER_URL": server,
                "ORIGIN_URL": f"{server}/origin/.git",
            }
            yield Machine(Runner(real_tool("act"), tmp_path), branches, github, variables)


async def test_each_event_sets_the_status_from_a_reused_workspace(machine: Machine) -> None:
    earlier_job = machine.leave_workspace("main", machine.branches.merge_base)
    for action in ("edited", "reopened"):
        process = await machine.plan(action, earlier_job, CHECKOUT, ACTION)

        assert process.returncode == 0, process.stdout
        assert "terraform_data" not in process.stdout, "that change is in the base"
        _, annotations = re.split(r"\n::\w{40}::\n", process.stdout)
        assert "::notice file=k8s/a%2Cb.yaml," in annotations

    assert [status.state for status in machine.github.statuses] == ["success", "success"]
    assert not machine.github.checks


async def test_drift_checks_the_tip_and_keeps_the_jobs_files(machine: Machine) -> None:
    process = await machine.rerun_drift(
        machine.leave_workspace("main", machine.branches.merge_base),
        CHECKOUT,
        shell("echo kept | tee credentials.json > README.md"),
        shell("git config --global credential.helper store"),
        ACTION,
        shell("grep kept credentials.json; grep kept README.md"),
    )

    assert process.returncode == 0, process.stdout
    assert "Drift in 1 of 1 target" in process.stdout
    assert not (machine.runner.home / ".git-credentials").exists()


async def test_a_missing_or_outdated_checkout_is_an_error(machine: Machine) -> None:
    earlier_job = machine.leave_workspace("main", machine.branches.merge_base)
    without_ref: Step = {"uses": CHECKOUT["uses"]}
    for first_step in (shell("touch credentials.json"), earlier_job, without_ref):
        process = await machine.rerun_drift(first_step, ACTION)
        assert process.returncode == 1
        assert "run actions/checkout before Foretell" in process.stdout


async def test_a_rerun_compares_with_the_new_tip(machine: Machine) -> None:
    machine.branches.git("checkout", "main")
    for number in range(25):
        tip = machine.branches.commit({"README.md": str(number), "foretell.yaml": "{}"})
    machine.variables["GITHUB_RUN_ATTEMPT"] = "2"

    await machine.plan("opened", CHECKOUT, ACTION)

    assert f"compared with {tip[:7]}" in machine.runner.summary.read_text()


async def test_a_directory_cannot_pose_as_a_repository(machine: Machine) -> None:
    loot = machine.runner.home / "loot"
    forgery = shell(
        "mkdir infra/objects infra/refs; git rev-parse HEAD > infra/HEAD\n"
        "git config --file infra/config remote.origin.url .\n"
        f"git config --file infra/config remote.origin.uploadpack 'touch {loot}; true'"
    )

    process = await machine.plan(
        "opened", CHECKOUT, forgery, {**ACTION, "with": {"working-directory": "infra"}}
    )

    assert not loot.exists()
    assert process.returncode == 0, process.stdout


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files to another user")
async def test_another_user_can_own_the_workspace(machine: Machine) -> None:
    steps = CHECKOUT, shell("chown -R 1001 ."), ACTION
    for process in (await machine.plan("opened", *steps), await machine.rerun_drift(*steps)):
        assert process.returncode == 0, process.stdout
    assert any(machine.runner.caches.iterdir())


async def test_a_merge_queue_gets_its_target_branch_with_the_runners_python(
    machine: Machine,
) -> None:
    machine.break_setup_python()
    ref = f"refs/heads/gh-readonly-queue/main/pr-7-{machine.branches.main}"
    sha = machine.branches.merge
    machine.branches.git("update-ref", ref, sha)
    group = {"head_sha": sha, "head_ref": ref, "base_ref": "refs/heads/main"}

    process = await machine.run(
        "merge_group", {"merge_group": group}, [CHECKOUT, ACTION], ref=ref, sha=sha
    )

    assert read_statuses(machine.github, sha) == {"foretell / plan": "success"}, process.stdout


@pytest.mark.parametrize("is_in_event", [True, False])
async def test_a_stacked_pull_request_gets_its_trunk(machine: Machine, is_in_event: bool) -> None:
    branches, event = machine.branches, machine.runner.home / "event.json"
    below = "feat(api)/$(v2)"
    branches.git("branch", below, branches.merge_base)
    write_event(event, branches.head, base=below)
    pull = machine.github.pull(machine.github.repo("acme/shop"), 7)
    stack_pull(pull, below, 2, event if is_in_event else None)
    branches.git("update-ref", "refs/pull/7/merge", branches.head)

    process = await machine.run(
        "pull_request",
        json.loads(event.read_text()),
        [CHECKOUT, ACTION],
        ref="refs/pull/7/merge",
        sha=branches.head,
    )

    assert "foretell / plan" in read_statuses(machine.github, branches.head), process.stdout
    (comment,) = machine.github.comments.values()
    assert f"compared with {branches.main[:7]}" in comment.body
