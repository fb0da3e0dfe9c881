"""The hashes that the releases 0f7568eb3 and e59dd4387 printed still approve the same plans."""

import json
from pathlib import Path

import pytest

from foretell.cli.app import run
from tests.support.git import commit_files

INVENTORY = """\
discovery:
  stacks:
    env: [{name: TF_VAR_owner, value: shop}]
    paths:
      plain:
        environments: [prod]
        varFiles: [/vars/prod.tfvars]
        vars: {size: "3"}
        backendConfig: {path: prod.tfstate}
      unit: [prod]
"""
CODE = """\
variable "size" { default = 1 }
variable "zone" { default = "" }
variable "owner" {}
resource "terraform_data" "db" { input = [var.size, var.zone, var.owner, path.module] }
"""
UNIT = """\
terraform { source = "../modules/db" }
remote_state {
  backend  = "local"
  generate = { path = "backend.tf", if_exists = "overwrite" }
  config   = { path = "${get_terragrunt_dir()}/terraform.tfstate" }
}
inputs = { size = 2 }
"""
EMPTY_STATE = json.dumps({"version": 4, "serial": 1, "lineage": "1", "resources": []})
FILES = {
    "foretell.yaml": INVENTORY,
    ".opentofu-version": "latest\n",
    ".tool-versions": "terraform 1.5.7\n",
    "vars/prod.tfvars": 'zone = "eu"\n',
    "plain/main.tf": 'terraform {\n  backend "local" {}\n}\n' + CODE,
    "plain/prod.tfstate": EMPTY_STATE,
    "modules/db/main.tf": CODE,
    "unit/terragrunt.hcl": UNIT,
    "unit/terraform.tfstate": EMPTY_STATE,
}
HASHES = {
    "plain": "p2:8840b0d14f9108af2b322934145bc013eee3177e6ba9412e9e703c51ffb7c178",
    "unit": "p2:f531386b590eeafd212f1efb5b9f335b498d78d5993d8ae21ea8fea064f071f1",
}
OPTIONS = {"plain": "--var-file ../vars/prod.tfvars --backend-config path=prod.tfstate", "unit": ""}


@pytest.mark.usefixtures("tool")
def test_an_apply_accepts_the_released_hashes(repository, real_tool, monkeypatch) -> None:
    monkeypatch.setenv("PATH", str(real_tool("terragrunt").parent), prepend=":")
    monkeypatch.setenv("FORETELL_PLAN_KEY", "k" * 32)
    repository.git("rm", "-rq", ".")
    commit_files(Path.cwd(), FILES)
    repository.write("README.md", "Stacks")

    for name, plan_hash in HASHES.items():
        command = f"apply {name} --key-env PLAN_KEY --expect-plan {plan_hash} {OPTIONS[name]}"
        assert run(command.split()) == 0
