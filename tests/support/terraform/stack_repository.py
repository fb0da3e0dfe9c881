"""A repository with three environments of four Terraform stacks each.

    network -> database -> app        dns

`network` calls the shared module `modules/network`. Its output `subnet` replaces the database.
`database` reads it by a variable and a local, and `app` reads the database in a child module.
"""

import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.support.git import GitRepository

STACKS = ("network", "database", "app", "dns")
"""In an order in which they can be applied."""
ENVIRONMENTS = ("dev", "staging", "prod")
PASSWORD = "canary-Zq81-old"
NETWORK_MODULE = "modules/network/main.tf"
_MODULES = {
    NETWORK_MODULE: f"""\
locals {{
  subnet = "10.0.1.0/24"
  owner  = "platform"
  phrase = "{PASSWORD}"
}}
resource "terraform_data" "vpc" {{
  triggers_replace = "first"
}}
output "id" {{ value = terraform_data.vpc.id }}
output "subnet" {{ value = local.subnet }}
output "owner" {{ value = local.owner }}
output "phrase" {{ value = local.phrase }}
""",
    "modules/app/main.tf": """\
variable "state" {}
data "terraform_remote_state" "database" {
  backend = "local"
  config  = { path = var.state }
}
resource "terraform_data" "app" {
  input = data.terraform_remote_state.database.outputs.endpoint
}
""",
}
_HEADER = """\
terraform {
  backend "local" {
    path = "STATES/ENVIRONMENT/STACK.tfstate"
  }
}
variable "environment" { default = "ENVIRONMENT" }
locals { states = "STATES/${var.environment}" }
"""
_BODIES = {
    "network": """\
module "network" { source = "../../../modules/network" }
output "id" { value = module.network.id }
output "subnet" { value = module.network.subnet }
output "owner" { value = module.network.owner }
output "phrase" {
  value     = module.network.phrase
  sensitive = true
}
""",
    "database": """\
data "terraform_remote_state" "network" {
  backend = "local"
  config  = { path = "${local.states}/network.tfstate" }
}
resource "terraform_data" "database" {
  triggers_replace = data.terraform_remote_state.network.outputs.subnet
  input            = data.terraform_remote_state.network.outputs.phrase
}
output "endpoint" { value = "db.${data.terraform_remote_state.network.outputs.subnet}" }
""",
    "app": """\
module "app" {
  source = "../../../modules/app"
  state  = "${local.states}/database.tfstate"
}
""",
    "dns": 'resource "terraform_data" "zone" { input = var.environment }\n',
}
_INVENTORY = """\
workspace: shop
jobAgents:
  - name: terraform
    type: terraform
    config:
      repository: {url: ., path: "live/{{ environment.name }}/{{ deployment.name }}"}
CONFIG
environments: [ENVIRONMENTS]
resources: [{identifier: main, name: main}]
deployments: [{name: network}, {name: database}, {name: app}, {name: dns}]
"""


@dataclass
class StackRepository(GitRepository):
    """The git repository `directory`. Its local states are in `states`, outside of it."""

    states: Path

    def create(self, environments: Sequence[str] = ENVIRONMENTS, config: str = "") -> None:
        """Commit the stacks on `main`. `config` is one more line of the agent's config."""
        self.write_stacks(environments)
        names = ", ".join(f"{{name: {name}}}" for name in environments)
        inventory = _INVENTORY.replace("ENVIRONMENTS", names).replace("CONFIG", f"      {config}")
        self.write("foretell.yaml", inventory)
        self.write(".gitignore", ".terraform/\n")
        self.commit()

    def write_stacks(self, environments: Sequence[str]) -> None:
        """Write the modules and the stacks, without git and an inventory."""
        for name, text in _MODULES.items():
            self.write(name, text)
        for environment in environments:
            self.add_environment(environment)

    def add_environment(self, environment: str) -> None:
        """Write the stacks of an environment, but don't add it to the inventory."""
        header = _HEADER.replace("ENVIRONMENT", environment).replace("STATES", str(self.states))
        for stack, body in _BODIES.items():
            self.write(f"live/{environment}/{stack}/main.tf", header.replace("STACK", stack) + body)

    def run(self, tool: Path, stack: str, *arguments: str) -> bytes:
        """Run Terraform or OpenTofu in the directory of a stack, such as `dev/network`."""
        env = {"PATH": "/usr/bin:/bin", "HOME": str(self.states), "CHECKPOINT_DISABLE": "1"}
        cwd = self.directory / "live" / stack
        return subprocess.check_output([tool, *arguments], cwd=cwd, env=env)

    def apply(self, tool: Path, environment: str, stacks: Sequence[str] = STACKS) -> None:
        """Apply stacks as they are in the work tree."""
        for stack in stacks:
            self.run(tool, f"{environment}/{stack}", "init", "-input=false")
            self.run(tool, f"{environment}/{stack}", "apply", "-input=false", "-auto-approve")
