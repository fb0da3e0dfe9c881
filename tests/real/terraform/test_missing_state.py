"""A local state that isn't in git, with real tools."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from foretell.cli.app import run
from foretell.reasons import Reason
from tests.support.terraform.stack_plans import Plan, join_details, summarize
from tests.support.terraform.stack_repository import StackRepository

INVENTORY = """\
discovery:
  stacks: {paths: {db: [prod]}}
  overrides: {"*": {jobAgentConfig: {planKey: {env: PLAN_KEY}}}}
"""
MAIN = "db/main.tf"
KEPT = 'resource "terraform_data" "kept" {}\n'
DROPPED = 'resource "terraform_data" "dropped" {}\n'
UNIT = """\
remote_state {
  backend  = "local"
  generate = { path = "backend.tf", if_exists = "overwrite" }
  config   = { path = "${get_terragrunt_dir()}/terraform.tfstate" }
}
"""


def deploy(
    shop: StackRepository, tool: Path, backend: str = "", ignored: str = "*.tfstate"
) -> None:
    shop.write("foretell.yaml", INVENTORY)
    shop.write(".gitignore", f".terraform/\n.terragrunt-cache/\n{ignored}\n")
    shop.write("db/backend.tf", f"terraform {{\n{backend}\n}}\n")
    shop.write(MAIN, KEPT + DROPPED)
    for arguments in (["init"], ["apply", "-auto-approve"]):
        subprocess.run([tool, *arguments], cwd="db", check=True, capture_output=True)
    shop.commit()


def assert_unknown(targets: dict[str, Any]) -> None:
    assert summarize(targets) == {"prod/db": "completed None"}
    assert "remote backend" in join_details(targets["prod/db"], Reason.MISSING_STATE)
    assert "p2:" not in json.dumps(targets)


@pytest.mark.parametrize(
    ("backend", "code"),
    [("", KEPT), ("", "locals {}"), ('backend "local" { path = "../db.tfstate" }', KEPT)],
    ids=["one deletion", "no resource is left", "relative path"],
)
def test_an_ignored_state_is_unknown(
    shop: StackRepository, tool: Path, plan: Plan, backend: str, code: str
) -> None:
    deploy(shop, tool, backend)
    shop.write(MAIN, code)

    assert_unknown(plan())


def test_a_committed_state_and_a_new_stack_are_planned(
    shop: StackRepository, tool: Path, plan: Plan
) -> None:
    deploy(shop, tool, ignored="")
    shop.write(MAIN, KEPT)
    shop.write("dns/main.tf", KEPT)
    shop.replace("foretell.yaml", "db: [prod]", "db: [prod], dns: [prod]")

    assert summarize(plan()) == {"prod/db": "delete", "prod/dns": "add"}


def test_an_ignored_state_is_no_drift(shop: StackRepository, tool: Path, capsys) -> None:
    deploy(shop, tool)

    code = run(["drift", "-o", "markdown"])

    output = "".join(capsys.readouterr())
    assert code == 1
    assert "isn't in git" in output
    assert "terraform_data" not in output


def test_a_removed_stack_with_an_ignored_state_is_not_called_empty(
    shop: StackRepository, tool: Path, plan: Plan
) -> None:
    deploy(shop, tool)
    shop.git("rm", "-rq", "db")
    shop.replace("foretell.yaml", "db: [prod]", "")
    assert "can't read" in join_details(plan()["prod/db"], Reason.UNMANAGED)

    shop.git("reset", "-q", "--soft", "HEAD~")
    shop.write("foretell.yaml", INVENTORY.replace("db: [prod]", "") + "destroy: [db]\n")
    assert_unknown(plan())


def test_a_unit_is_planned_only_if_the_checkout_has_its_ignored_state(
    shop: StackRepository, tool: Path, plan: Plan, real_tool, monkeypatch
) -> None:
    for path in (real_tool("terragrunt"), tool):
        monkeypatch.setenv("PATH", str(path.parent), prepend=":")
    deploy(shop, tool)
    shop.git("rm", "-q", "db/backend.tf")
    shop.write("db/terragrunt.hcl", UNIT)
    shop.commit()
    shop.write(MAIN, KEPT)
    assert summarize(plan()) == {"prod/db": "delete"}

    (shop.directory / "db/terraform.tfstate").unlink()
    shop.write(MAIN, DROPPED)
    assert_unknown(plan())


def test_an_existing_stack_that_is_newly_listed_is_unknown(
    shop: StackRepository, tool: Path, plan: Plan
) -> None:
    deploy(shop, tool)
    shop.replace("foretell.yaml", "db: [prod]", "")
    shop.commit()
    shop.write("foretell.yaml", INVENTORY)

    assert_unknown(plan())
