"""Secrets of plain words from each origin, in every output of a plan and an apply."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.support.terraform.team import Team, resource

LIST = """\
discovery:
  stacks:
    paths: {live/dev/*: [dev]}
    prepared: {live/dev/db/secret*: []}
"""
TOKENS = ["canaryQ8z1VnR4kLw", "canaryX3m9TpW7bNc"]
VARIABLES = "live/dev/db/secret.auto.tfvars"
DATABASE = """\
variable "seat" { default = "none" }
variable "tokens" {}
variable "roles" {}
locals { vault = yamldecode(file("secrets.yaml")) }
output "seat" { value = var.seat }
output "motto" { value = local.vault.motto }
output "river" { value = "wide canal" }
resource "terraform_data" "db" { input = [var.seat, var.roles, "say ${local.vault.motto}"] }
resource "terraform_data" "each" { for_each = toset(var.tokens) }
"""


def read_state(team: Team, name: str) -> str:
    return f"""
    data "terraform_remote_state" "{name}" {{
      backend = "local"
      config  = {{ path = "{team.states / name}" }}
    }}
    locals {{ read = data.terraform_remote_state.{name}.outputs }}
    output "all" {{ value = local.read }}
    """


def show(team: Team, command: str = "plan") -> str:
    """Return a command's JSON and log, with the plans that it saves."""
    output = team.shop.run(f"{command} -o json --terraform-json ../plans", None)
    saved = [
        *Path("../plans").glob("*"),
        *Path(os.environ["FORETELL_CACHE_DIR"]).glob("fingerprints/*"),
    ]
    return output + "".join(file.read_text() for file in saved)


def find_canaries(team: Team, *outputs: str) -> list[str]:
    comments = (text for number in range(team.number) for text in team.github.read(number + 1))
    return re.findall(r".{0,60}canary.{0,20}", "\n".join([*outputs, *comments]))


@pytest.fixture
def encrypted(team: Team, real_tool) -> Team:
    """`edge` reads `app`, which reads `db`, which has the encrypted files."""
    subprocess.run([real_tool("git-crypt"), "init"], check=True, capture_output=True)
    team.stacks.write(".gitattributes", "secret* filter=git-crypt\n")
    team.stacks.write("foretell.yaml", LIST)
    values = f'tokens = {json.dumps(TOKENS)}\nroles = {{ canaryB7v2KqZ9dHs = "admin" }}\n'
    team.stacks.write(VARIABLES, f'seat = "canary window"\n{values}')
    team.stacks.write("live/dev/db/secrets.yaml", "motto: canary in the mine # rotate\n")
    team.write("db", DATABASE)
    team.write("app", read_state(team, "db") + resource("app", "input = local.read"))
    team.write("edge", read_state(team, "app"))
    team.deploy()
    return team


def test_decrypted_strings_stay_masked_downstream_and_after_their_removal(encrypted: Team) -> None:
    team = encrypted
    team.shop.append("live/dev/edge/main.tf", resource("edge", "input = local.read"))
    downstream = show(team)
    assert "terraform_data.edge" in downstream
    assert "wide canal" in downstream

    team.stacks.write(VARIABLES, f"tokens = {json.dumps(TOKENS[:1])}\nroles = {{}}\n")
    team.stacks.write("live/dev/db/secrets.yaml", "motto: canary on the roof\n")
    team.merge_unchecked()
    comment = "".join(team.github.read(team.number))
    # The states still have the old strings, and no file does.
    later = show(team, "drift")
    log = team.approve_all()

    assert 'terraform_data.each["***"]' in comment
    assert '"none"' in comment
    assert "canary on the roof" in (team.states / "edge").read_text()
    assert find_canaries(team, downstream, later, log) == []


QUIET = """\
locals { motto = run_cmd("--terragrunt-quiet", "printf", "%s%s", "can", "ary input of words") }
terraform {
  extra_arguments "seat" {
    commands = ["plan", "apply"]
    env_vars = { TF_VAR_seat = run_cmd("--terragrunt-quiet", "printf", "%s%s", "can", "ary row") }
  }
}
generate "db" {
  path      = "db.tf"
  if_exists = "overwrite"
  contents  = <<-EOT
    resource "terraform_data" "db" { input = "say ${local.motto}" }
    output "motto" { value = "${local.motto}" }
    variable "seat" {}
    output "seat" { value = var.seat }
  EOT
}
"""
DEPENDENCY = """\
dependency "db" { config_path = "../db" }
inputs = { read = dependency.db.outputs }
"""


def test_a_quiet_command_stays_masked_downstream_and_after_its_removal(team: Team) -> None:
    team.write_unit("db", 'output "river" { value = "wide canal" }\n', QUIET)
    team.deploy()
    assert '"say ***"' in "".join(team.github.read(team.number))

    team.write_unit("app", 'variable "read" {}\n' + resource("app", "input = var.read"), DEPENDENCY)
    downstream = show(team)
    assert "wide canal" in downstream

    team.write_unit("db", 'output "river" { value = "wide canal" }\n')
    team.merge_unchecked()
    log = team.approve_all()

    assert team.list_resources("db") == []
    assert find_canaries(team, downstream, log) == []
