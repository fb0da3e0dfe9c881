"""Stacks that read each other's outputs, with real tools."""

import json
from pathlib import Path
from typing import Any

import pytest

from foretell.cli.app import run
from foretell.terraform.graph.configuration import parse_module
from foretell.terraform.graph.states import format_override, make_address
from foretell.terraform.plan.plan import REMOTE_STATE
from tests.support.terraform.stack_plans import NEW_PASSWORD, Plan, summarize
from tests.support.terraform.stack_repository import NETWORK_MODULE, PASSWORD, StackRepository


def get_approval(target: dict[str, Any]) -> str:
    approval: str = target["agents"][0]["results"][0]["approval"]
    assert approval.startswith("p2:")
    return approval


def test_readers_get_the_same_approvals_if_named_and_after_their_upstreams_are_applied(
    repository: StackRepository, tool: Path, plan: Plan
) -> None:
    outputs = 'output "zones" { value = toset(["b", "a"]) }\noutput "spare" { value = null }\n'
    reader = """
    data "terraform_remote_state" "both" {
      for_each = { old = "dns", new = "network" }
      backend  = "local"
      config   = { path = "${local.states}/${strrev(strrev(each.value))}.tfstate" }
    }
    resource "terraform_data" "zone" {
      for_each = data.terraform_remote_state.both["new"].outputs.zones
      input    = try(data.terraform_remote_state.both["new"].outputs.spare, "none")
    }
    """
    repository.apply(tool, "dev")
    repository.replace(NETWORK_MODULE, "10.0.1.0", "10.0.2.0")
    repository.replace(NETWORK_MODULE, PASSWORD, NEW_PASSWORD)
    repository.write("live/dev/network/zones.tf", outputs)
    repository.write("live/dev/app/zones.tf", reader)
    before = plan()
    assert summarize(before) == {
        "dev/network": "no-op no-op no-op",
        "dev/database": "replace no-op",
        "dev/app": "modify add add",
    }
    assert before["dev/database"]["message"] == (
        "reads the outputs `phrase`, `subnet` of live/dev/network, which will change"
    )

    repository.git("reset", "-q", "--soft", "HEAD~")
    named = plan("database/dev")  # its upstream is outside of that name
    assert summarize(named) == {"dev/database": "replace no-op"}
    assert get_approval(named["dev/database"]) == get_approval(before["dev/database"])
    assert named["dev/database"]["message"] == before["dev/database"]["message"]

    repository.apply(tool, "dev", ["network"])
    after = plan("--deployment", "database", "--all")
    assert after["dev/database"]["message"].startswith("also planned on the base")
    assert get_approval(after["dev/database"]) == get_approval(before["dev/database"])
    repository.apply(tool, "dev", ["database"])
    after = plan("--deployment", "app", "--all")
    assert get_approval(after["dev/app"]) == get_approval(before["dev/app"])


def test_a_discovered_new_environment_is_planned_as_far_as_its_outputs_are_known(
    repository: StackRepository, tool: Path, plan: Plan
) -> None:
    inventory = 'discovery: {overrides: {"*": {plan: {enabled: true}}}}'
    repository.write("foretell.yaml", inventory)
    repository.commit()
    repository.add_environment("prod")
    repository.replace("live/prod/database/main.tf", "outputs.subnet}", "outputs.owner}")
    repository.write(
        "live/prod/database/id.tf", 'output "id" { value = terraform_data.database.id }'
    )
    repository.write(
        "live/prod/dns/read.tf",
        'data "terraform_remote_state" "db" {\nbackend = "local"\n'
        'config = { path = "${local.states}/database.tfstate" }\n}\n'
        'output "id" { value = data.terraform_remote_state.db.outputs.id }',
    )
    targets = plan()
    assert summarize(targets) == {
        "prod/network": "add no-op no-op no-op no-op",
        "prod/database": "add no-op no-op",
        "prod/app": "add",
        "prod/dns": "completed None",
    }
    assert "db.platform" in json.dumps(targets["prod/app"])
    assert "the output `id` of live/prod/database, known only" in targets["prod/dns"]["message"]
    assert not repository.states.exists()


@pytest.mark.parametrize("tool", ["tofu", "terraform"], indirect=True)
def test_terraform_computes_the_same_address_for_each_backend(tool: Path, tmp_path: Path) -> None:
    configs: dict[str, dict[str, Any]] = {
        "local": {"workspace_dir": "../network"},
        "s3": {"bucket": "b", "key": "k", "region": None, "secret_key": "${var.secret}"},
        "gcs": {"bucket": "b", "prefix": "p/"},
        "azurerm": {"storage_account_name": "a", "container_name": "c", "key": "k"},
        "consul": {"path": "p"},
        "http": {"address": "https://state.example.com/a"},
        "remote": {"organization": "o", "workspaces": {"prefix": "p-"}},
    }
    blocks = {key: {"backend": key, "config": configs[key], "workspace": "eu"} for key in configs}
    names = ", ".join(f"data.{REMOTE_STATE}.{key}.outputs.name" for key in configs)
    document = {
        "variable": {"secret": {"default": "x", "sensitive": True}},
        "data": {REMOTE_STATE: blocks},
        "output": {"names": {"value": f"${{[{names}]}}"}},
    }
    repository = StackRepository(tmp_path, tmp_path)
    repository.write("live/app/main.tf.json", json.dumps(document))
    for key in configs:
        state = {"version": 4, "outputs": {"name": {"value": key, "type": "string"}}}
        repository.write(f"live/app/{key}", json.dumps(state))
    files = {make_address(key, configs[key], "eu", "live/app"): key for key in configs}
    reads = parse_module({"main.tf.json": json.dumps(document)}).select("data", REMOTE_STATE)
    repository.write("live/app/override.tf", format_override(reads, files, str(tmp_path)))
    repository.run(tool, "app", "plan", "-out=plan")
    plan = json.loads(repository.run(tool, "app", "show", "-json", "plan"))
    assert plan["output_changes"]["names"]["after"] == list(configs)


def test_neither_an_error_nor_a_removed_remote_state_reveals_a_sensitive_output(
    repository: StackRepository, tool: Path, plan: Plan, capsys: pytest.CaptureFixture[str]
) -> None:
    repository.apply(tool, "dev", ["network", "database"])
    name, phrase = "live/dev/database/main.tf", "data.terraform_remote_state.network.outputs.phrase"
    repository.replace(name, phrase, f"tonumber({phrase})")
    assert "cannot convert" in plan("--deployment", "database")["dev/database"]["message"]
    repository.write(name, (repository.directory / name).read_text().partition('data "')[0])

    target = plan("--deployment", "database")["dev/database"]

    assert "delete" in summarize({"": target})[""]
    assert run(["drift", "--deployment", "database", "-o", "markdown"]) == 2
    output = capsys.readouterr().out
    assert "terraform_data.database" in output
    assert PASSWORD not in output
