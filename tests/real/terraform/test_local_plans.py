"""`foretell plan --local` with a real tool."""

import json
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import structlog

from foretell.cli.app import run
from tests.support.git import commit_files, run_git

SECRET = "S3cr3t-Value-42"
INVENTORY = """\
workspace: shop
jobAgents:
  - name: infra
    type: terraform
    config:
      repository: {url: ., path: "infra/{{ resource.name }}"}
      planKey: {env: PLAN_KEY}
      env: [TF_VAR_size, TF_VAR_password]
environments: [{name: production}]
resources: [{identifier: eu, name: eu}]
deployments: [{name: Web}]
"""
MAIN = """\
variable "size" {}
variable "password" {
  sensitive = true
}
resource "terraform_data" "web" {
  input = "%s"
}
resource "terraform_data" "password" {
  input = var.password
}
"""


OPENTOFU_ONLY = pytest.mark.parametrize("repository", ["tofu"], indirect=True)
"""For tests of Foretell's own logic, which the other tool would only repeat."""


@pytest.fixture(params=["tofu", "terraform"])
def repository(
    request: pytest.FixtureRequest,
    real_tool: Callable[[str], Path],
    tmp_path: Path,
    cache_with_opa: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[Path]:
    """Create a repository, and a data directory that PostgreSQL's user can access."""
    structlog.reset_defaults()
    directory = tmp_path / "shop"
    (directory / "infra" / "eu").mkdir(parents=True)
    run_git(directory, "init")
    with tempfile.TemporaryDirectory(prefix="foretell-test-") as directory_name:
        Path(directory_name).chmod(0o755)
        for name, value in {
            "FORETELL_DATA_DIR": directory_name,
            "FORETELL_CACHE_DIR": str(cache_with_opa),
            "FORETELL_TERRAFORM": str(real_tool(request.param)),
            "PLAN_KEY": "k" * 32,
            "TF_VAR_size": "3",
            "TF_VAR_password": SECRET,
        }.items():
            monkeypatch.setenv(name, value)
        monkeypatch.chdir(directory)
        yield directory
    structlog.reset_defaults()


def commit(directory: Path, inventory: str, main: str) -> None:
    commit_files(directory, {"foretell.yaml": inventory, "infra/eu/main.tf": main})


def add_stack(directory: Path, inventory: str, main: str) -> None:
    commit_files(directory, {"foretell.yaml": inventory})
    commit(directory, inventory, main)


POLICY = """\
policies:
  - name: guard
    rules:
      - planValidationOpa:
          name: keep the web
          rego: |
            package foretell
            deny contains {"msg": sprintf("%s is %v", [each.address, each.change.after.input])} if {
              some each in input.plan.proposed.resource_changes
              "create" in each.change.actions
            }
"""


def run_plan(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, Any]:
    capsys.readouterr()
    code = run(["plan", "--local", "--output", "json", *arguments])
    output = capsys.readouterr()
    assert SECRET not in output.out + output.err
    (deployment,) = json.loads(output.out)["plans"]
    return code, deployment


def test_a_local_plan_shows_the_changes_of_the_tool(
    repository: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    add_stack(repository, INVENTORY, MAIN % "one")
    code, plan = run_plan(capsys, "--base", "HEAD~")
    (target,) = plan["targets"]
    (result,) = target["agents"][0]["results"]
    assert code == 0
    assert result["kind"] == "plan"
    assert result["contentHash"].startswith("p2:")
    assert result["planKeyId"].isalnum()
    assert "Plan: 2 to add, 0 to change, 0 to destroy." in result["diff"]
    assert [(resource["name"], resource["action"]) for resource in target["diff"]["resources"]] == [
        ("terraform_data.password", "add"),
        ("terraform_data.web", "add"),
    ]
    assert "everything looks new" in target["message"]


@OPENTOFU_ONLY
def test_applied_resources_are_no_changes(
    repository: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    commit(repository, INVENTORY, MAIN % "one")
    tool, infra = os.environ["FORETELL_TERRAFORM"], repository / "infra" / "eu"
    subprocess.run([tool, "init"], cwd=infra, check=True, capture_output=True)
    subprocess.run([tool, "apply", "-auto-approve"], cwd=infra, check=True, capture_output=True)
    commit(repository, INVENTORY, MAIN % "two")
    code, plan = run_plan(capsys, "--base", "HEAD", "--head", "HEAD", "--detailed-exitcode")
    (target,) = plan["targets"]
    assert code == 2
    assert [(resource["name"], resource["action"]) for resource in target["diff"]["resources"]] == [
        ("terraform_data.web", "modify")
    ]
    (result,) = target["agents"][0]["results"]
    assert target["message"] is None
    assert result["approval"] == result["contentHash"]


@OPENTOFU_ONLY
def test_a_failed_plan_is_an_errored_target(
    repository: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    commit(repository, INVENTORY, MAIN % "one" + 'resource "terraform_data" "web" {}\n')
    code, plan = run_plan(capsys)
    (target,) = plan["targets"]
    assert code == 1
    assert target["status"] == "errored"
    assert "init failed" in target["message"]
    assert "terraform_data" in target["message"]


@OPENTOFU_ONLY
def test_a_rule_can_read_the_plan_and_its_messages_are_masked(
    repository: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    add_stack(repository, INVENTORY + POLICY, MAIN % "one")
    code, plan = run_plan(capsys, "--base", "HEAD~")
    (target,) = plan["targets"]
    (validation,) = target["agents"][0]["validations"]
    assert code == 3
    assert sorted(denial["message"] for denial in validation["denials"]) == [
        "terraform_data.password is ***",
        "terraform_data.web is one",
    ]
