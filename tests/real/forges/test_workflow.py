"""On a real Gitea, the documented workflow starts the jobs that plan and apply a pull request."""

from collections.abc import Callable
from pathlib import Path

from tests.support.canary import assert_absent
from tests.support.forges.gitea_server import REVIEWER, Gitea
from tests.support.forges.workflows import read_documented_variables, read_documented_workflow

SECRETS = {
    "PLAN_KEY": "canary-plan-key-" + "k" * 16,
    "AWS_ACCESS_KEY_ID": "canary-Id83kQ",
    "AWS_SECRET_ACCESS_KEY": "canary-Zq81-secret",
}
INVENTORY = """\
discovery:
  stacks:
    env: [AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY]
    paths: {infra: [default]}
"""


def test_the_action_chooses_the_command_for_each_event(
    gitea: Gitea, real_tool: Callable[[str], Path], tmp_path: Path
) -> None:
    state = tmp_path / "infra.tfstate"
    saved = tmp_path / "saved plans"
    files = {
        ".gitea/workflows/plan.yml": read_documented_workflow("terraform-ci"),
        "foretell.yaml": INVENTORY,
        "infra/backend.tf": f'terraform {{\n backend "local" {{ path = "{state}" }}\n}}\n',
    }
    repository = gitea.create_repository(tmp_path, files)
    repository.add_writer(REVIEWER)
    repository.take_job()  # of the first commit

    def run_job(event: str) -> str:
        job = repository.take_job()
        assert job.context["event_name"] == event
        job.variables |= read_documented_variables(SECRETS)
        job.variables["FORETELL_TERRAFORM"] = str(real_tool("tofu"))
        process = job.run_action(**{"terraform-json": str(saved)})
        assert process.returncode == 0, process.stdout + process.stderr
        for secret in SECRETS.values():
            assert_absent(secret, process.stdout + str(pull.list_comments()))
        return process.stdout

    pull = repository.open_pull_request({"infra/main.tf": 'resource "terraform_data" "db" {}\n'})
    assert "`terraform_data.db` is added" in run_job("pull_request")
    (plan,) = saved.glob("*.json")
    assert "terraform_data.db" in plan.read_text()
    assert not state.exists()
    pull.approve(REVIEWER)
    assert pull.merge() == ""
    run_job("push")
    applied = state.read_text()
    assert '"name":"db"' in applied.replace(" ", "")
    pull.add_comment(REVIEWER, "foretell apply")
    run_job("issue_comment")
    assert state.read_text() == applied
