"""Features of the newest Terraform and Terragrunt, from a plan to its apply."""

from tests.support.terraform.team import Team, resource

MODULE_BY_VARIABLE = """\
variable "flavor" {
  type  = string
  const = true
}
module "db" { source = "./${var.flavor}" }
"""
INVENTORY = """\
discovery:
  stacks: {paths: {live/dev/db: [dev]}}
  overrides: {db: {jobAgentConfig: {varFiles: [dev.tfvars]}}}
"""


def test_a_constant_variable_selects_a_module(team: Team, real_tool) -> None:
    team.shop.setenv("FORETELL_TERRAFORM", str(real_tool("terraform-new").resolve()))
    team.stacks.write("foretell.yaml", INVENTORY)
    team.github.push()
    team.write("db", MODULE_BY_VARIABLE)
    team.stacks.write("live/dev/db/dev.tfvars", 'flavor = "small"')
    team.stacks.write("live/dev/db/small/main.tf", resource("small"))

    assert "module.db.terraform_data.small" in team.propose()
    team.github.merge(team.number)
    team.shop.run("apply")

    assert team.list_resources("db") == ["small"]


def test_dependencies_that_are_only_guessed_close_no_cycle(team: Team) -> None:
    config = "dependencies {\n paths = slice(get_terraform_cli_args(), 0, 0)\n}\n"
    for name in ("app", "web"):
        team.write_unit(name, config=config)

    comment = team.propose()

    assert "terraform_data.app" in comment
    assert "cycle" not in comment
