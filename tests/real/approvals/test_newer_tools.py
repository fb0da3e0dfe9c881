"""Terraform's ephemeral variables, and input that only a later OpenTofu knows."""

from tests.support.terraform.team import Team, resource

INVENTORY = """\
discovery:
  stacks: {paths: {live/dev/db: [dev]}}
  overrides: {db: {jobAgentConfig: {varFiles: [dev.tfvars]}}}
"""
TOKEN = 'variable "token" {\n  type = string\n  ephemeral = true\n}\n'


def test_an_ephemeral_variable_reaches_the_apply(team: Team, real_tool) -> None:
    team.shop.setenv("FORETELL_TERRAFORM", str(real_tool("terraform-new").resolve()))
    team.stacks.write("foretell.yaml", INVENTORY)
    team.github.push()
    team.write("db", TOKEN + resource("db"))
    team.stacks.write("live/dev/db/dev.tfvars", 'token = "canary-token"')

    team.merge()
    team.shop.run("apply")

    assert team.list_resources("db") == ["db"]


def test_an_older_tofu_names_its_version_for_an_unknown_block(team: Team) -> None:
    team.write("db", "language {}\n")

    assert "This is OpenTofu 1.11.5. To use another, install it" in team.propose(code=1)
