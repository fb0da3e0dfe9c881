"""Foretell plans what Terraform would in a checkout, and shows what Terraform shows."""

import os
import re
from pathlib import Path

import pytest

from foretell.cli.app import run
from foretell.reasons import Reason
from tests.support.terraform.plan_text import list_missing
from tests.support.terraform.stack_plans import Plan, get_message, join_details, summarize
from tests.support.terraform.stack_repository import StackRepository

BACKEND = 'terraform {\n  backend "local" { path = "STATES/db.tfstate" }\n}\n'
LIST = "discovery:\n  stacks:\n    paths: {live/db: [prod]}\n"
MODES_WRAPPER = """\
#!/bin/sh
[ "$1" = plan ] || exec {tool} "$@"
touch generated
echo Error: modes $(ls -ld main.tf function function/run generated | cut -c2-10 | tr '\\n' ' ') >&2
exit 1
"""
BOTH_SIDES = """
resource "terraform_data" "queue" { input = { name = "jobs", delay = 1001 } }
resource "terraform_data" "cache" { triggers_replace = ["small-old", 1002] }
resource "terraform_data" "workers" {
  count = 14
  input = "pool-old"
}
resource "terraform_data" "labelled" {
  for_each = toset(["a", "b", "c", "d", "e"])
  input    = { tags = { team = "team-${each.key}-old" }, description = "about-${each.key}-old" }
}
resource "terraform_data" "task" {
  input = jsonencode([{ image = "shop/web:1.2.3", environment = { RELEASE = "1.2.3-old" } }])
}
resource "terraform_data" "release" { input = { version = "1.2.3" } }
resource "terraform_data" "script" { input = "first\\nline-old\\nlast\\n" }
output "address" { value = "host-old" }
"""
ONLY_BEFORE = """
resource "terraform_data" "gone" { count = 25 }
resource "terraform_data" "old_name" { input = "moves" }
resource "terraform_data" "released" { input = "stays" }
output "dropped" { value = "dropped-value" }
"""
ONLY_AFTER = """
resource "terraform_data" "added" {
  count = 6
  input = { size = "size-${count.index}", ports = [8443, 9443], public = true }
}
resource "terraform_data" "new_name" { input = "moves" }
moved {
  from = terraform_data.old_name
  to   = terraform_data.new_name
}
removed {
  from = terraform_data.released
  lifecycle { destroy = false }
}
data "terraform_remote_state" "late" {
  backend    = "local"
  config     = { path = "read-during-the-apply.tfstate" }
  depends_on = [terraform_data.queue]
}
output "fresh" { value = ["fresh-value"] }
"""


def write_stack(shop: StackRepository, code: str) -> None:
    shop.write("live/db/main.tf", BACKEND.replace("STATES", str(shop.states)) + code)


@pytest.mark.parametrize("tool", ["tofu", "terraform"], indirect=True)
def test_the_comment_has_each_address_and_value_that_terraform_prints(
    shop: StackRepository, tool: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    write_stack(shop, BOTH_SIDES + ONLY_BEFORE)
    shop.apply(tool, ".", ["db"])
    shop.commit()
    changed = BOTH_SIDES.replace("-old", "-new").replace("100", "200").replace("1.2.3", "1.2.4")
    write_stack(shop, changed + ONLY_AFTER)
    text = shop.run(tool, "db", "plan", "-no-color").decode()
    shop.commit()
    run(["plan", "--local", "--base", "HEAD~", "--head", "HEAD", "-o", "markdown"])
    comment = capsys.readouterr().out
    assert list_missing(text, comment) == []


def test_files_have_the_modes_of_a_checkout(shop: StackRepository, tool: Path, plan: Plan) -> None:
    """`archive_file` stores modes in a zip file. The wrapper shows them, as an error."""
    wrapper = shop.directory.parent / "tofu"
    wrapper.write_text(MODES_WRAPPER.format(tool=tool))
    wrapper.chmod(0o755)
    shop.write(
        "foretell.yaml", f"{LIST}  overrides: {{db: {{jobAgentConfig: {{bin: {wrapper}}}}}}}"
    )
    shop.commit()
    write_stack(shop, "")
    shop.write("live/db/function/run", "")
    (shop.directory / "live/db/function/run").chmod(0o700)
    old_umask = os.umask(0o077)  # as the tool sets it
    try:
        message = get_message(plan(), "prod/db")
    finally:
        os.umask(old_umask)
    assert "modes rwxr-xr-x rwxr-xr-x rw-r--r-- rw-r--r--" in message


def test_a_variable_that_only_the_job_has_makes_a_stack_unknown(
    shop: StackRepository, plan: Plan, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop.write("foretell.yaml", LIST)
    shop.commit()
    write_stack(shop, 'variable "stage" { default = "" }\nvariable "size" {}')
    shop.write("live/db/terraform.tfvars", "size = 1")
    for name in ("stage", "size", "other"):
        monkeypatch.setenv(f"TF_VAR_{name}", "canary-Zq81-new")
    targets = plan()
    assert summarize(targets) == {"prod/db": "completed None"}
    details = join_details(targets["prod/db"], Reason.MISSING_SETTING)
    assert re.findall(r"TF_VAR_\w+", details) == ["TF_VAR_stage"]


@pytest.mark.parametrize(
    "inventory",
    [
        LIST.replace("paths:", "vars: {env: prod}\n    paths:"),
        LIST + "  overrides: {db: {jobAgentConfig: {vars: {env: prod}}}}",
    ],
)
def test_a_variable_called_env_is_no_secret_reference(
    shop: StackRepository, tool: Path, plan: Plan, inventory: str
) -> None:
    shop.write("foretell.yaml", inventory)
    shop.commit()
    write_stack(shop, 'variable "env" {}\nresource "terraform_data" "a" { input = var.env }')
    assert 'input = "prod"' in plan()["prod/db"]["diff"]["raw"]


@pytest.mark.parametrize(
    ("name", "value"), [("TF_WORKSPACE", "a"), ("TF_CLI_ARGS_plan", "-var a=b")]
)
def test_options_that_only_the_job_has_make_a_stack_unknown(
    shop: StackRepository, plan: Plan, monkeypatch: pytest.MonkeyPatch, name: str, value: str
) -> None:
    shop.write("foretell.yaml", LIST)
    shop.commit()
    write_stack(shop, "")
    monkeypatch.setenv(name, value)
    assert name in join_details(plan()["prod/db"], Reason.MISSING_SETTING)


def test_a_new_stack_cannot_take_the_state_of_another_one(
    shop: StackRepository, plan: Plan
) -> None:
    shop.write("foretell.yaml", LIST)
    write_stack(shop, "")
    shop.commit()
    shop.write("foretell.yaml", LIST.replace("[prod]", "[prod], live/lab: [staging]"))
    shop.write("live/lab/main.tf", (shop.directory / "live/db/main.tf").read_text())
    targets = plan()
    assert summarize(targets) == {"staging/lab": "completed None"}
    assert "live/db in prod" in join_details(targets["staging/lab"], Reason.MISSING_SETTING)
