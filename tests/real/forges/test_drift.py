"""`foretell drift` compares stacks with their real states, and keeps an issue on a real Gitea."""

import json
import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import structlog

from foretell.cli.app import run
from tests.support.canary import assert_absent
from tests.support.forges.gitea_server import VISITOR, Gitea, GiteaJob, GiteaRepository
from tests.support.forges.workflows import read_documented_workflow

CANARY = "canary-of-the-database"
PLAN_KEY = "canary-plan-key-" + "k" * 16
INVENTORY = """\
jobAgents:
  - name: terraform
    type: terraform
    config:
      repository: {url: ., path: "{{ resource.identifier }}"}
      planKey: {env: UNSET_KEY}
      env: [TF_VAR_password]
  - {name: manifests, type: manifests, config: {path: web}}
environments: [{name: production}]
resources: [{identifier: network}, {identifier: database}]
deployments:
  - {name: Infra, jobAgentSelector: jobAgent.type == "terraform"}
  - {name: Web, jobAgentSelector: jobAgent.type == "manifests"}
"""
NETWORK = """\
terraform {
  backend "local" { path = "STATES/network" }
}
variable "password" { sensitive = true }
variable "zone" { default = "zone-a" }
resource "terraform_data" "network" { input = { zone = var.zone, password = var.password } }
output "zone" { value = var.zone }
output "phrase" {
  value     = "${var.zone}-Xk82hQ0canary7fLw3Zp"
  sensitive = true
}
"""
DATABASE = """\
terraform {
  backend "local" { path = "STATES/database" }
}
data "terraform_remote_state" "network" {
  backend = "local"
  config  = { path = "STATES/network" }
}
resource "terraform_data" "database" { input = data.terraform_remote_state.network.outputs }
"""


@pytest.fixture
def started(
    gitea: Gitea, real_tool: Callable[[str], Path], tmp_path: Path, monkeypatch
) -> Iterator[tuple[GiteaRepository, GiteaJob]]:
    """Yield a repository and the job for its first push, whose variables this process has too."""
    stacks = {"network/main.tf": NETWORK, "database/main.tf": DATABASE}
    files = {name: text.replace("STATES", str(tmp_path)) for name, text in stacks.items()}
    workflow = {".gitea/workflows/plan.yml": read_documented_workflow("terraform-ci")}
    repository = gitea.create_repository(tmp_path, {"foretell.yaml": INVENTORY} | workflow | files)
    job, tofu = repository.take_job(), str(real_tool("tofu"))
    secrets = {"TF_VAR_password": CANARY, "FORETELL_PLAN_KEY": PLAN_KEY, "FORETELL_TERRAFORM": tofu}
    job.variables |= secrets
    for name, value in {**job.variables, "GITHUB_TOKEN": job.context["token"]}.items():
        monkeypatch.setenv(name, value)
    for name in ("CACHE", "DATA"):
        monkeypatch.setenv(f"FORETELL_{name}_DIR", str(tmp_path / name))
    monkeypatch.chdir(tmp_path / "copy")
    yield repository, job
    structlog.reset_defaults()


def test_drift_is_found_reported_and_resolved(
    gitea: Gitea, started: tuple[GiteaRepository, GiteaJob], monkeypatch, capfd
) -> None:
    repository, job = started
    tofu = job.variables["FORETELL_TERRAFORM"]

    def apply(stack: str, zone: str = "") -> None:
        options = [f"-var=zone={zone}"] if zone else []
        for command in (["init"], ["apply", "-auto-approve", *options]):
            subprocess.run([tofu, f"-chdir={stack}", *command], check=True, capture_output=True)

    def list_issues() -> list[dict[str, str]]:
        return list(gitea.call("GET", f"{repository.path}/issues?state=all"))[::-1]

    # Both stacks were applied by hand. With the network's planned output, both would change.
    apply("network", "zone-b")
    apply("database")
    process = job.run_action(command="drift")
    assert process.returncode == 0, process.stdout
    [issue] = list_issues()
    assert issue["title"] == "Drift in 1 of 2 targets"
    assert f"Opened {issue['html_url']}" in process.stdout
    assert "zone-b" in issue["body"]
    assert "foretell apply network --key-env FORETELL_PLAN_KEY --expect-plan" in issue["body"]
    assert "terraform_data.database" not in issue["body"].replace("\\", "")
    assert "Not checked: Web." in issue["body"]
    for secret in (CANARY, PLAN_KEY, job.context["token"]):
        assert_absent(secret, issue["body"] + process.stdout)
    assert not re.search("p2:[0-9a-f]", issue["body"] + process.stdout)

    gitea.call("POST", f"{repository.path}/issues", VISITOR, title="Mine", body=issue["body"])
    assert run(["drift", "--issue", "-o", "json"]) == 0
    assert len(json.loads(capfd.readouterr().out)["plans"][0]["targets"]) == 2
    assert list_issues()[0] == issue

    apply("network")
    assert run(["drift"]) == 2, "the database now differs from the network's real output"
    output = capfd.readouterr().out
    assert "terraform_data.database" in output
    assert_absent("zone-a-Xk82hQ0canary7fLw3Zp", output)
    assert_absent("zone-b-Xk82hQ0canary7fLw3Zp", output)
    apply("database")
    with monkeypatch.context() as without_password:
        without_password.delenv("TF_VAR_password")
        assert run(["drift", "--issue"]) == 1
    assert "TF_VAR_password" in list_issues()[0]["body"].replace("\\", "")
    assert list_issues()[0]["state"] == "open"
    assert run(["drift", "--issue"]) == 0
    assert "No drift in 2 targets. Not checked: Web." in capfd.readouterr().out
    own, strangers = list_issues()
    assert (own["state"], strangers["state"], strangers["title"]) == ("closed", "open", "Mine")

    assert run(["drift", "--deployment", "web"]) == 1
    assert "there is nothing to check" in capfd.readouterr().err
