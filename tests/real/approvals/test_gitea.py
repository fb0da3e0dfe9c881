"""A change of a shared module goes through Gitea to two environments of four stacks each."""

import os
import shutil
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.support.canary import assert_absent
from tests.support.forges.apply_workflow import KEY, WORKFLOW, start
from tests.support.forges.gitea_server import REVIEWER, VISITOR, Gitea, GiteaJob
from tests.support.terraform.stack_repository import NETWORK_MODULE, PASSWORD, StackRepository

NEW_PASSWORD = "canary-Zq81-new"
POLICY = """\
policies:
  - name: data
    selector: environment.name == "prod"
    rules:
      - planValidationOpa:
          name: keep-databases
          enforcement: mandatory
          rego: |
            package foretell
            deny contains {"msg": "the database would be replaced"} if {
              some change in input.plan.proposed.resource_changes
              change.name == "database"
              "delete" in change.change.actions
            }
"""
# It stops after each apply, where a kill hurts most: the state has changed, but not the comment.
WRAPPER = """\
#!/bin/sh
[ "$1" = apply ] || exec {tool} "$@"
# The next job applies the stack's empty plan, to confirm that it has succeeded.
grep -qsx "${{PWD##*/live/}}" {journal} && exec {tool} "$@"
{tool} "$@" || exit
echo "${{PWD##*/live/}}" >> {journal}
echo "applied.stack: Waiting..."
exec sleep 600
"""


def run_until_an_apply(process: subprocess.Popen[str]) -> tuple[int, str]:
    """Return the exit code and the output. Kill the process once it has applied a stack."""
    output = ""
    with process:
        for line in process.stdout or ():
            output += line
            if "applied.stack" in line:
                os.killpg(process.pid, signal.SIGKILL)
                break
    return process.returncode, output


def create_stacks(stacks: StackRepository, tools: dict[str, Path]) -> dict[str, str]:
    """Create the states and a tool for each environment, and return the repository's files."""
    wrappers = stacks.states.parent / "bin"
    wrappers.mkdir()
    stacks.create(list(tools), config=f'bin: "{wrappers}/{{{{ environment.name }}}}"')
    stacks.apply(tools["dev"], "dev", ["network", "database", "app"])
    shutil.copytree(stacks.states / "dev", stacks.states / "prod")
    for environment, tool in tools.items():
        journal = stacks.states / environment / "journal"  # an apply can write next to its state
        (wrappers / environment).write_text(WRAPPER.format(tool=tool, journal=journal))
        (wrappers / environment).chmod(0o755)
    files = {name: (stacks.directory / name).read_text() for name in stacks.git("ls-files").split()}
    files["foretell.yaml"] += POLICY
    return {**files, ".gitea/workflows/plan.yml": WORKFLOW}


def test_a_fixed_change_is_applied_once_although_the_job_is_killed_at_each_stack(
    gitea: Gitea,
    real_tool: Callable[[str], Path],
    run_step: Callable[..., str],
    cache_with_opa: Path,
    tmp_path: Path,
) -> None:
    stacks = StackRepository(tmp_path / "files", tmp_path / "states")
    tools = {"dev": real_tool("terraform"), "prod": real_tool("tofu")}
    files = create_stacks(stacks, tools)
    repository = gitea.create_repository(tmp_path, files)
    repository.add_writer(REVIEWER)
    repository.take_job()  # of the first commit
    outputs = []

    def run(job: GiteaJob, command: str, code: int) -> None:
        variables = {"FORETELL_CACHE_DIR": str(cache_with_opa), "FORETELL_PLAN_KEY": KEY}
        outputs.append(run_step(job, command, code, **variables))

    def take_job() -> GiteaJob:
        job = repository.take_job()
        job.check_out("0")
        return job

    module = files[NETWORK_MODULE].replace(PASSWORD, NEW_PASSWORD)
    pull = repository.open_pull_request({NETWORK_MODULE: module.replace("10.0.1.", "10.0.2.")})
    repository.require_check("foretell / plan")
    run(take_job(), "plan --local --comment", 3)
    [comment] = pull.list_comments()
    assert "# forces replacement" in comment["body"]
    assert "the database would be replaced" in comment["body"]
    assert "status checks" in pull.merge()

    repository.push("feature", {NETWORK_MODULE: module})
    run(take_job(), "plan --local --comment", 0)
    pull.approve(VISITOR)
    pull.approve(REVIEWER)
    assert pull.merge() == ""

    job = take_job()
    for _ in range(4):
        code, output = run_until_an_apply(start(job, cache_with_opa, "apply"))
        assert code == -signal.SIGKILL, output
        outputs.append(output)
    run(job, "apply", 0)

    applied = "".join(file.read_text() for file in stacks.states.glob("*/journal")).split()
    assert len(applied) == 4
    for environment in tools:
        assert applied.index(f"{environment}/network") < applied.index(f"{environment}/database")
        assert NEW_PASSWORD in (stacks.states / environment / "database.tfstate").read_text()
    plan, report = (comment["body"] for comment in pull.list_comments())
    assert "**4 stacks: 4 applied.**" in report
    assert "p2:" not in plan + report
    for secret in (KEY, PASSWORD, NEW_PASSWORD):
        assert_absent(secret, "".join([plan, report, *outputs]))
