"""`--terraform-json`, and the recipes of docs/guides/integrations.md."""

import json
import os
import subprocess
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
import yaml

from foretell.cli.app import run
from tests.real.aws.providers import format_requirements, install_providers
from tests.support.canary import assert_absent
from tests.support.server.live_server import read_code_block
from tests.support.terraform.stack_plans import NEW_PASSWORD, Plan
from tests.support.terraform.stack_repository import NETWORK_MODULE, PASSWORD, StackRepository

RealTool = Callable[[str], Path]
GUIDE = "guides/integrations.md"
LIST = "foretell-plans.txt"
STACKS = "discovery: {stacks: {env: [%s], paths: {infra: [%s]}}}"
SECRETS = """\
variable "from_job" {}
variable "with_default" {
  default   = "canary-Df71-default"
  sensitive = true
}
variable "from_file" { sensitive = true }
resource "terraform_data" "db" {
  input = {
    url      = "postgres://app:${var.from_file}@db"
    password = "canary-Lt52-literal"
    other    = [var.from_job, var.with_default]
  }
}
output "url" {
  value     = terraform_data.db.input.url
  sensitive = true
}
"""
WRITTEN_PROVIDER = """\
provider "aws" {
  alias                       = "other"
  retry_mode                  = "adaptive"
  region                      = "us-east-1"
  access_key                  = "canary-Ak27-access"
  secret_key                  = "canary-Sk93-secret"
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
}
"""
SECURITY_GROUP = """\
resource "aws_security_group" "bastion" {
  ingress {
    from_port   = 22
    to_port     = 22
    protocol    = "tcp"
    cidr_blocks = ["0.0.0.0/0"]
  }
}
"""


@pytest.fixture
def saved(tmp_path: Path) -> Path:
    return tmp_path / "json"


def run_step(script: str, cwd: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a step as GitHub's runner does."""
    command = ["bash", "-ec", script]
    env = os.environ | variables
    return subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True)


def scan(saved: Path, checkov: Path) -> subprocess.CompletedProcess[str]:
    job = yaml.safe_load(read_code_block(GUIDE, "pipx install"))["jobs"]["checkov"]
    return run_step(job["steps"][-1]["run"], saved, PATH=f"{checkov.parent}:{os.environ['PATH']}")


def list_files(directory: Path) -> set[str]:
    return {path.name for path in directory.iterdir()}


def format_backend(repository: StackRepository, name: str = "infra") -> str:
    return f'terraform {{\n backend "local" {{ path = "{repository.states}/{name}" }}\n}}\n'


def test_a_saved_plan_has_every_section_and_no_secret(
    shop: StackRepository, tool: Path, plan: Plan, saved: Path, monkeypatch
) -> None:
    monkeypatch.setenv("TF_VAR_from_job", "canary-Jb38-job")
    shop.write("foretell.yaml", STACKS % ("TF_VAR_from_job", "prod"))
    shop.write("infra/main.tf", format_backend(shop) + SECRETS)
    shop.write("infra/terraform.tfvars", f'from_file = "{PASSWORD}"')
    shop.commit()
    for arguments in (["init"], ["apply", "-auto-approve"]):
        subprocess.run([tool, *arguments], cwd=shop.directory / "infra", check=True)
    shop.write("infra/terraform.tfvars", f'from_file = "{NEW_PASSWORD}"')

    plan("--terraform-json", str(saved), secrets=["canary"])

    file = saved / "infra+prod+infra.foretell.json"
    assert_absent("canary", file.read_text())
    sections = {"variables", "configuration", "prior_state", "planned_values", "resource_changes"}
    assert sections < json.loads(file.read_text()).keys()
    assert file.stat().st_mode & 0o777 == 0o600


def test_only_a_planned_stack_has_a_file_and_the_recipe_fails_without_one(
    repository: StackRepository, tool: Path, plan: Plan, saved: Path, real_tool: RealTool
) -> None:
    network, database, app, dns = (
        f"{name}+dev+main.foretell.json" for name in ("network", "database", "app", "dns")
    )
    saved.mkdir()
    for name in (database, dns, "mine.json"):
        (saved / name).write_text("{}")
    repository.apply(tool, "dev", ["network"])
    repository.write("live/dev/database/broken.tf", "resource {")
    repository.replace(NETWORK_MODULE, '"first"', '"second"')

    plan("--terraform-json", str(saved))

    assert list_files(saved) == {network, LIST, "mine.json"}
    assert set((saved / LIST).read_text().split()) == {network, database, app}
    process = scan(saved, real_tool("checkov"))
    assert process.returncode
    assert database in process.stderr


def test_the_recipe_passes_if_no_stack_is_affected(
    repository: StackRepository, tool: Path, plan: Plan, saved: Path, real_tool: RealTool
) -> None:
    repository.replace("foretell.yaml", "{name: dns}", "{name: dns, plan: {enabled: false}}")
    repository.commit()
    repository.write("README.md", "Shop")

    plan("--terraform-json", str(saved))

    assert list_files(saved) == {LIST}
    assert scan(saved, real_tool("checkov")).returncode == 0


def test_neither_a_name_nor_a_link_leads_out_of_the_directory(
    repository: StackRepository, tool: Path, plan: Plan, saved: Path, tmp_path: Path
) -> None:
    name = "dns+dev+..%2F..%2Fa%2Bb.foretell.json"
    repository.replace("foretell.yaml", "name: main", "name: ../../a+b")
    repository.commit()
    outside = tmp_path / "outside"
    outside.write_text("kept")
    saved.mkdir()
    for link in (name, LIST):
        (saved / link).symlink_to(outside)
    repository.write("live/dev/dns/more.tf", 'resource "terraform_data" "more" {}')

    plan("--terraform-json", str(saved))

    assert list_files(saved) == {name, LIST}
    assert "terraform_data.more" in (saved / name).read_text()
    assert outside.read_text() == "kept"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("link", "link is a symbolic link in the repository"),
        ("link/json", "link is a symbolic link in the repository"),
        ("foretell.yaml", "cannot write foretell.yaml"),
        ("json --argocd argocd.example.com", "--terraform-json has no effect with --argocd"),
        ("json --workspace shop", "--terraform-json needs --local"),
        ("json --comment", "Use them in the job that comments"),
    ],
)
def test_the_option_is_refused_where_it_cannot_work(
    repository: StackRepository, saved: Path, arguments: str, message: str, monkeypatch, capsys
) -> None:
    monkeypatch.setenv("FORETELL_SAVE_TERRAFORM", "plans")
    saved.mkdir()
    (repository.directory / "link").symlink_to(saved)

    assert run(["plan", "--terraform-json", *arguments.split()]) == 1

    assert message in capsys.readouterr().err
    assert not list_files(saved)


def test_the_chat_gets_the_headline_without_a_mention_or_a_command(tmp_path: Path) -> None:
    messages: list[Any] = []

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

    (step,) = yaml.safe_load(read_code_block(GUIDE, "CHAT_WEBHOOK"))
    headline = 'ConfigMap `"$(exit 1)" & <!channel>` changes'
    with HTTPServer(("127.0.0.1", 0), Webhook) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        process = run_step(step["run"], tmp_path, HEADLINE=headline, LINK="link", WEBHOOK=url)

    assert process.returncode == 0, process.stderr
    assert messages == [{"text": 'ConfigMap `"$(exit 1)" &amp; &lt;!channel>` changes link'}]


def test_each_stack_is_planned_with_its_own_version(
    shop: StackRepository, tool: Path, plan: Plan, saved: Path, real_tool: RealTool, monkeypatch
) -> None:
    tools = saved.with_name("bin")
    tools.mkdir()
    (tools / "terraform-old").symlink_to(real_tool("tofu-old"))
    monkeypatch.setenv("PATH", f"{tools}:{os.environ['PATH']}")
    shop.write(
        "foretell.yaml",
        "discovery:\n  stacks: {paths: {billing: [prod], shop: [prod]}}\n"
        "  overrides: {billing: {jobAgentConfig: {bin: terraform-old}}}\n",
    )
    shop.commit()
    for name in ("billing", "shop"):
        resource = 'resource "terraform_data" "db" {}'
        shop.write(f"{name}/main.tf", format_backend(shop, name) + resource)

    plan("--terraform-json", str(saved))

    versions = {
        file.name.partition("+")[0]: json.loads(file.read_text())["terraform_version"]
        for file in saved.glob("*.json")
    }
    assert versions == {"billing": "1.9.1", "shop": "1.11.5"}


READER = """\
data "terraform_remote_state" "other" {
  backend = "local"
  config  = { path = "STATE" }
}
resource "terraform_data" "app" { input = data.terraform_remote_state.other.outputs.network }
"""
CHECK = """\
check "network" {
  data "terraform_remote_state" "checked" {
    backend = "local"
    config  = { path = "STATE" }
  }
  assert {
    condition     = data.terraform_remote_state.checked.outputs.network != ""
    error_message = "There is no network."
  }
}
"""


def test_a_saved_plan_lacks_the_outputs_of_other_states(
    shop: StackRepository, tool: Path, plan: Plan, saved: Path, tmp_path: Path
) -> None:
    outputs = {
        "network": {"value": "the-shared-network", "type": "string"},
        "unused": {"value": "canary plain words", "type": "string", "sensitive": True},
        "users": {
            "value": {"canary": ["a"]},
            "type": ["map", ["list", "string"]],
            "sensitive": True,
        },
    }
    state = tmp_path / "other.tfstate"
    state.write_text(json.dumps({"version": 4, "serial": 1, "lineage": "a", "outputs": outputs}))
    shop.write("foretell.yaml", STACKS % ("", "prod"))
    shop.write("infra/setup.tf", format_backend(shop))
    shop.commit()
    reader = READER.replace("STATE", str(state))
    shop.write("infra/main.tf", reader + 'module "child" { source = "./child" }')
    shop.write("infra/child/main.tf", reader)
    shop.write("infra/check.tf", CHECK.replace("STATE", str(state)))

    plan("--terraform-json", str(saved), secrets=["canary"])

    text = (saved / "infra+prod+infra.foretell.json").read_text()
    assert_absent("canary", text)
    assert "the-shared-network" in text


GENERATE_BLOCK = """\
generate "NAME" {
  path      = "PATH"
  if_exists = "overwrite"
  contents  = <<EOF
provider "aws" {
  region                      = "us-east-1"
  access_key                  = "a"
  secret_key                  = "b"
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  endpoints { sqs = "http://localhost/${replace(local.NAME, " ", "")}" }
  ignore_tags { keys = ["${local.NAME}", "0.0.0.0/0"] }
  MORE
}
EOF
}
"""
REGION = {"constant_value": "us-east-1"}
PlanUnit = Callable[[dict[str, str]], Any]


def read_secrets(*names: str) -> str:
    """Return locals with different secrets, so that masking one of them can't hide another."""
    command = 'run_cmd("--terragrunt-quiet", "printf", "%s%s", "can", "ary for the NAME")'
    lines = "".join(f"{name} = {command.replace('NAME', name)}\n" for name in names)
    return f"locals {{\n{lines}}}\n"


def generate_provider(name: str, path: str, more: str = "") -> str:
    """Return a `generate` block that fills in the local `name`."""
    return GENERATE_BLOCK.replace("NAME", name).replace("PATH", path).replace("MORE", more)


@pytest.fixture
def plan_unit(
    shop: StackRepository, tool: Path, plan: Plan, saved: Path, real_tool: RealTool, monkeypatch
) -> PlanUnit:
    """Return a function that plans a new unit, and returns its saved plan, checked for secrets."""
    monkeypatch.setenv("PATH", str(real_tool("terragrunt").parent), prepend=":")
    monkeypatch.setenv("TF_CLI_CONFIG_FILE", str(install_providers(["aws"])))
    shop.commit({"foretell.yaml": STACKS % ("TF_CLI_CONFIG_FILE", "prod")})

    def plan_unit(files: dict[str, str]) -> Any:
        shop.write("infra/setup.tf", format_requirements(["aws"]) + format_backend(shop))
        for name, content in files.items():
            shop.write(name, content)

        plan("--terraform-json", str(saved))

        text = (saved / "infra+prod+infra.foretell.json").read_text()
        assert_absent("canary", text)
        document = json.loads(text)
        written = document["configuration"]["provider_config"]["aws.other"]
        assert written["expressions"]["retry_mode"] == {"constant_value": "adaptive"}
        return document

    return plan_unit


def test_generated_providers_are_masked_and_checkov_finds_an_open_security_group(
    plan_unit: PlanUnit, saved: Path, real_tool: RealTool
) -> None:
    secret_key = 'default_tags { tags = { "${local.child}" = 1 } }'
    blocks = (
        read_secrets("role", "absolute", "child"),
        generate_provider("role", "role.tf", 'alias = "role"'),
        generate_provider("absolute", "${get_terragrunt_dir()}/absolute.tf", 'alias = "absolute"'),
        generate_provider("child", "child/provider.tf", secret_key),
    )
    group = SECURITY_GROUP.replace("{", "{\n  provider = aws.role", 1)

    document = plan_unit(
        {
            "infra/terragrunt.hcl": "".join(blocks),
            "infra/main.tf": WRITTEN_PROVIDER + group + 'module "child" { source = "./child" }',
            "infra/child/main.tf": format_requirements(["aws"]) + 'data "aws_partition" "a" {}',
        }
    )

    providers = document["configuration"]["provider_config"]
    for name in ("aws.role", "aws.absolute", "module.child:aws"):
        assert providers[name]["expressions"]["region"] == REGION
    process = scan(saved, real_tool("checkov"))
    assert process.returncode
    assert "CKV_AWS_24" in process.stdout  # SSH is open to the internet
    assert "FAILED for resource: aws_security_group.bastion" in process.stdout


def test_a_provider_from_the_attribute_generate_is_masked_without_hiding_an_open_range(
    plan_unit: PlanUnit,
) -> None:
    config = 'locals { common = read_terragrunt_config("../common.hcl") }\n'

    document = plan_unit(
        {
            "common.hcl": read_secrets("role") + generate_provider("role", "role.tf"),
            "infra/terragrunt.hcl": config + "generate = local.common.generate\n",
            "infra/main.tf": WRITTEN_PROVIDER + SECURITY_GROUP,
        }
    )

    assert document["configuration"]["provider_config"]["aws"]["expressions"]["region"] == REGION
    (group,) = document["planned_values"]["root_module"]["resources"]
    (rule,) = group["values"]["ingress"]
    assert (rule["cidr_blocks"], rule["from_port"], rule["to_port"]) == (["0.0.0.0/0"], 22, 22)


GENERATED_PROVIDER = """\
locals { id = run_cmd("--terragrunt-quiet", "printf", "%s%s", "can", "ary for the role") }
generate "provider" {
  path      = "provider.tf"
  if_exists = "overwrite"
  contents  = <<EOF
provider "aws" {
  region                      = "us-east-1"
  access_key                  = "a"
  secret_key                  = "b"
  skip_credentials_validation = true
  skip_requesting_account_id  = true
  endpoints { sqs = "http://localhost/${replace(local.id, " ", "")}" }
  ignore_tags { keys = ["${local.id}", "0.0.0.0/0"] }
}
EOF
}
"""


@pytest.mark.usefixtures("tool")
def test_a_provider_that_is_generated_into_a_child_module_is_masked_with_its_keys(
    shop: StackRepository, plan: Plan, saved: Path, real_tool: RealTool, monkeypatch
) -> None:
    monkeypatch.setenv("PATH", str(real_tool("terragrunt").parent), prepend=":")
    monkeypatch.setenv("TF_CLI_CONFIG_FILE", str(install_providers(["aws"])))
    config = GENERATED_PROVIDER.replace('"provider.tf"', '"child/provider.tf"')
    tags = 'default_tags { tags = { "${local.id}" = 1 } }\n  ignore_tags'
    shop.write("foretell.yaml", STACKS % ("TF_CLI_CONFIG_FILE", "prod"))
    shop.write("infra/terragrunt.hcl", config.replace("ignore_tags", tags))
    shop.write("infra/setup.tf", format_backend(shop) + 'module "child" { source = "./child" }')
    shop.write("infra/child/main.tf", format_requirements(["aws"]) + 'data "aws_partition" "a" {}')
    shop.commit()
    shop.write("infra/main.tf", 'resource "terraform_data" "a" {}')

    plan("--terraform-json", str(saved))

    text = (saved / "infra+prod+infra.foretell.json").read_text()
    assert_absent("canary", text)
    (provider,) = (
        provider
        for key, provider in json.loads(text)["configuration"]["provider_config"].items()
        if "aws" in key
    )
    assert provider["expressions"]["region"] == {"constant_value": "us-east-1"}
