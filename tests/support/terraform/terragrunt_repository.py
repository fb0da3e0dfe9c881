"""A repository with three Terragrunt units in each environment.

    network -> database        dns

`database` reads the outputs `subnet` and `phrase` of `network`, and has mocks for them.
"""

from tests.support.terraform.stack_repository import PASSWORD, StackRepository

NETWORK = "modules/network/main.tf"
DATABASE = "live/dev/database/terragrunt.hcl"
DNS = "live/dev/dns/terragrunt.hcl"
INCLUDE = 'include "root" {\n  path = find_in_parent_folders("root.hcl")\n}\n'
_SHARED = {
    "foretell.yaml": """\
discovery:
  overrides:
    "*":
      plan: {enabled: true}
      jobAgentConfig: {planKey: {env: PLAN_KEY}}
""",
    ".gitignore": ".terragrunt-cache/\n*.tfstate\n",
    "live/root.hcl": """\
locals {
  env = read_terragrunt_config(find_in_parent_folders("env.hcl")).locals
}
remote_state {
  backend  = "local"
  generate = { path = "backend.tf", if_exists = "overwrite" }
  config = {
    path = "STATES/${basename(get_repo_root())}/${path_relative_to_include()}.tfstate"
  }
}
generate "environment" {
  path      = "environment.tf"
  if_exists = "overwrite"
  contents  = <<EOF
locals { environment = "${local.env.name}" }
EOF
}
""",
    "live/common/database.hcl": """\
terraform {
  source = "${get_repo_root()}/modules//database"
}
dependency "network" {
  config_path  = "${get_terragrunt_dir()}/../network"
  mock_outputs = { subnet = "mock", phrase = "mock" }
  mock_outputs_merge_strategy_with_state = "shallow"
}
inputs = {
  subnet = dependency.network.outputs.subnet
  label  = dependency.network.outputs.phrase
}
""",
    NETWORK: f"""\
variable "subnet" {{ type = string }}
resource "terraform_data" "vpc" {{
  triggers_replace = "first"
}}
output "id" {{ value = terraform_data.vpc.id }}
output "subnet" {{ value = var.subnet }}
output "phrase" {{
  value     = "{PASSWORD}"
  sensitive = true
}}
""",
    "modules/database/main.tf": """\
variable "subnet" { type = string }
variable "label" { type = string }
variable "note" { default = "none" }
resource "terraform_data" "database" {
  triggers_replace = var.subnet
  input            = [var.label, var.note, local.environment]
}
""",
}
_ENVIRONMENT = {
    "env.hcl": 'locals {\n  name = "ENVIRONMENT"\n}\n',
    "subnets.yaml": "main: 10.0.1.0/24\n",
    "network/terragrunt.hcl": INCLUDE
    + """\
terraform {
  source = "../../../modules//network"
}
inputs = {
  subnet = yamldecode(file(find_in_parent_folders("subnets.yaml"))).main
}
""",
    "database/terragrunt.hcl": INCLUDE
    + """\
include "common" {
  path = "${dirname(find_in_parent_folders("root.hcl"))}/common/database.hcl"
}
""",
    "dns/terragrunt.hcl": INCLUDE,
    "dns/main.tf": """\
variable "note" { default = "none" }
resource "terraform_data" "zone" { input = var.note }
""",
}


def create_units(repository: StackRepository, *environments: str) -> None:
    """Commit the units on `main`."""
    for name, text in _SHARED.items():
        repository.write(name, text.replace("STATES", str(repository.states)))
    for environment in environments:
        for name, text in _ENVIRONMENT.items():
            repository.write(f"live/{environment}/{name}", text.replace("ENVIRONMENT", environment))
    repository.git("init", "-qb", "main")
    repository.commit()


def list_units(repository: StackRepository) -> None:
    """Commit a list of all units, so that those without a state are planned as new."""
    stacks = "discovery:\n  stacks: {paths: {live/*/*: [default]}}\n"
    repository.replace("foretell.yaml", "discovery:\n", stacks)
    repository.commit()
