"""Secrets that Terraform doesn't mark as sensitive, in every output, with real tools."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from foretell.cli import drift
from foretell.cli.app import run
from foretell.cli.shared import output as reports
from foretell.cli.shared.options import Output
from tests.support.terraform.stack_repository import StackRepository

SECRET = "canaryQ8z1VnR4kLw"
INVENTORY = """\
discovery:
  stacks: {paths: {%s}}
  overrides: {"*": {jobAgentConfig: {env: [{name: TF_VAR_seat, optional: true}]}}}
"""
Show = Callable[..., str]


@pytest.fixture
def show(shop: StackRepository, tool: Path, real_tool, monkeypatch, capsys) -> Show:
    """Return a function that commits, checks all outputs for secrets, and returns the Markdown."""
    for path in (real_tool("terragrunt"), tool):
        monkeypatch.setenv("PATH", str(path.parent), prepend=":")
    monkeypatch.setenv("FORETELL_LOG_LEVEL", "debug")
    shop.write(".gitignore", ".terraform/\n.terragrunt-cache/\n")

    def show(*command: str) -> str:
        shop.commit()
        module, name = (drift, "_print_result") if command else (reports, "write_report")
        write = getattr(module, name)
        log: list[str] = []
        printed: dict[Output, str] = {}

        def write_all_formats(report: Any, _: Output) -> None:
            log.extend(capsys.readouterr())
            for output in Output:
                write(report, output)
                printed[output], errors = capsys.readouterr()
                log.append(errors)

        capsys.readouterr()
        with monkeypatch.context() as patch:
            patch.setattr(module, name, write_all_formats)
            run(list(command or ("plan", "--local", "--base", "HEAD~")))
        assert list(printed) == list(Output)
        assert "canary" not in "".join((*log, *printed.values(), *capsys.readouterr()))
        return printed[Output.MARKDOWN]

    return show


def write_stack(shop: StackRepository, name: str, code: str) -> None:
    backend = f'backend "local" {{ path = "{shop.states}/{name}.tfstate" }}'
    shop.write(f"{name}/main.tf", f"terraform {{\n{backend}\n}}\n{code}")


def apply(name: str) -> None:
    for arguments in (["init"], ["apply", "-auto-approve"]):
        subprocess.run(["tofu", *arguments], cwd=name, check=True, capture_output=True)


def apply_unit(name: str) -> None:
    command = ["terragrunt", "apply", "-auto-approve"]  # it runs `init` itself
    subprocess.run(command, cwd=name, check=True, capture_output=True)


def format_reader(shop: StackRepository, name: str) -> str:
    return f"""
    data "terraform_remote_state" "{name}" {{
      backend = "local"
      config  = {{ path = "{shop.states}/{name}.tfstate" }}
    }}
    resource "terraform_data" "{name}" {{ input = data.terraform_remote_state.{name}.outputs }}
    """


def test_only_an_output_that_its_own_stack_declares_public_stays_readable(
    shop: StackRepository, show: Show
) -> None:
    outputs = {
        "label": {"value": "canary7-harbor", "type": "string", "sensitive": True},
        "network": {"value": "vpc-0a1b2c3d", "type": "string"},
    }
    shop.states.mkdir()
    state = {"version": 4, "serial": 1, "lineage": "a", "outputs": outputs}
    (shop.states / "foreign.tfstate").write_text(json.dumps(state))
    shop.write("foretell.yaml", INVENTORY % "app: [prod], db: [prod]")
    write_stack(shop, "db", 'output "label" { value = "prod-db-01" }')
    write_stack(shop, "app", "")
    apply("db")
    shop.commit()

    write_stack(shop, "app", format_reader(shop, "foreign") + format_reader(shop, "db"))
    comment = show()
    assert "vpc-0a1b2c3d" in comment
    assert "prod-db-01" in comment

    apply("app")
    shop.replace("db/main.tf", "prod-db-01", "prod-db-02")
    assert show().count("prod-db-02") > 1  # the output, and its use


@pytest.mark.parametrize(
    "code",
    ["", 'resource "terraform_data" "app" { input = "${var.seat} ${timestamp()}" }'],
    ids=["deleted", "unknown"],
)
def test_the_old_value_of_a_rotated_variable_is_masked(
    shop: StackRepository, show: Show, monkeypatch, code: str
) -> None:
    variable = 'variable "seat" {}\n'
    shop.write("foretell.yaml", INVENTORY % "app: [prod]")
    write_stack(shop, "app", variable + 'resource "terraform_data" "app" { input = var.seat }')
    monkeypatch.setenv("TF_VAR_seat", SECRET)
    apply("app")
    shop.commit()
    monkeypatch.setenv("TF_VAR_seat", "canaryX3m9TpW7bNc")
    write_stack(shop, "app", variable + code)

    assert "terraform_data.app" in show()


def test_the_secret_of_a_removed_dependency_stays_masked(shop: StackRepository, show: Show) -> None:
    shop.write("foretell.yaml", INVENTORY % "app: [prod], db: [prod]")
    write_stack(shop, "db", f'output "a" {{\nvalue = "{SECRET}"\nsensitive = true\n}}')
    resource = 'resource "terraform_data" "app" { input = var.note }\n'
    write_stack(shop, "app", 'variable "note" { default = "none" }\n' + resource)
    shop.write("db/terragrunt.hcl", "")
    dependency = 'dependency "db" { config_path = "../db" }\n'
    shop.write("app/terragrunt.hcl", dependency + "inputs = { note = dependency.db.outputs.a }")
    apply("db")
    apply_unit("app")
    shop.commit()
    shop.write("app/terragrunt.hcl", "")

    assert '"none"' in show("drift")
    shop.write("app/more.tf", 'resource "terraform_data" "more" {}')
    assert '"none"' in show()


GENERATE = """\
generate "app" {
  path      = "app.tf"
  if_exists = "overwrite"
  contents  = <<-EOT
    resource "terraform_data" "app" { input = ["prod-db-01 ${local.seat}", "${local.zone}"] }
  EOT
}
generate "dns" {
  path      = "dns.tf"
  if_exists = "overwrite"
  contents  = "resource \\"terraform_data\\" \\"dns\\" { input = \\"${trimspace(file("zone"))}\\" }"
}
"""


@pytest.mark.parametrize(
    ("source", "is_shared"),
    [
        ('run_cmd("--terragrunt-quiet", "printf", "%s%s", "can", "ary 4 two")', False),
        ('run_cmd("sh", "-c", "printf %s%s can ary-$$-x")', False),  # differs in each run
        ('run_cmd("--terragrunt-quiet", "printf", "%s%s", "can", "ary7-harbor")', True),
    ],
    ids=["phrase", "new token", "attribute"],
)
def test_a_secret_in_a_generated_resource_is_masked(
    shop: StackRepository, show: Show, source: str, is_shared: bool
) -> None:
    shop.write("foretell.yaml", INVENTORY % "app: [prod]")
    write_stack(shop, "app", "")
    shop.write("app/zone", "edge-zone-02")
    shop.write("app/terragrunt.hcl", "")
    shop.commit()
    config = f'locals {{\nseat = {source}\nzone = "edge-zone-01"\n}}\n{GENERATE}'
    if is_shared:
        shop.write("app/common.hcl", config)
        config = 'generate = read_terragrunt_config("common.hcl").generate'
    shop.write("app/terragrunt.hcl", config)

    comment = show()

    assert "terraform_data.app" in comment
    if not is_shared:
        assert all(text in comment for text in ("prod-db-01 ***", "edge-zone-01", "edge-zone-02"))


def test_the_secret_of_a_removed_generate_block_is_masked(
    shop: StackRepository, show: Show
) -> None:
    shop.write("foretell.yaml", INVENTORY % "app: [prod]")
    write_stack(shop, "app", "")
    shop.write("app/zone", "edge-zone-02")
    seat = 'run_cmd("--terragrunt-quiet", "printf", "%s%s", "can", "ary7-harbor")'
    shop.write("app/terragrunt.hcl", f'locals {{\nseat = {seat}\nzone = "a"\n}}\n{GENERATE}')
    apply_unit("app")
    shop.commit()
    shop.write("app/terragrunt.hcl", "")

    assert "terraform_data.app" in show()
