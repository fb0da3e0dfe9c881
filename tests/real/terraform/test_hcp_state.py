"""HCP Terraform workspaces that only store the state, with the real tools and a fake server."""

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.support.services.terraform_cloud.server import FakeTerraformCloud
from tests.support.services.terraform_cloud.state import Workspace
from tests.support.terraform.hcp_server import serve_hcp
from tests.support.terraform.units import RESOURCE, Units

INVENTORY = """\
discovery:
  stacks: {paths: {live/*/*: [default]}}
  overrides:
    "*":
      plan: {enabled: true}
      jobAgentConfig: {planKey: {env: PLAN_KEY}, env: [SSL_CERT_FILE, TF_CLI_CONFIG_FILE], MORE}
"""
NAMED = 'organization = "acme"\nworkspaces { name = "app-dev" }'
REMOTE_RUNS = "the execution mode local: use an agent of type terraform-cloud"


@dataclass
class Hcp:
    """A repository without stacks, and the workspace `acme/app-dev` in local execution mode."""

    units: Units
    server: FakeTerraformCloud
    host: str
    workspace: Workspace

    def add_workspace(self, organization: str, name: str) -> Workspace:
        workspace = self.server.add(organization, name)
        workspace.execution_mode = "local"
        return workspace

    def format_backend(self, block: str = "cloud", settings: str = NAMED) -> str:
        return f'terraform {{\n{block} {{\nhostname = "{self.host}"\n{settings}\n}}\n}}\n'

    def write(self, block: str = "cloud", settings: str = NAMED, name: str = "app") -> None:
        self.units.write(
            f"live/dev/{name}/main.tf", self.format_backend(block, settings) + RESOURCE
        )

    def configure(self, config: str = "") -> None:
        self.units.commit({"foretell.yaml": INVENTORY.replace("MORE", config)})

    def plan(self) -> dict[str, Any]:
        self.server.calls.clear()
        targets = self.units.plan()
        assert {call.method for call in self.server.calls} <= {"GET"}
        return targets

    def apply(self, targets: dict[str, Any], *options: str) -> str:
        assert targets["dev/app"]["hasChanges"], targets["dev/app"]["message"]
        return self.units.apply_target("dev/app", targets, *options)


@pytest.fixture
def hcp(units: Units, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hcp]:
    with serve_hcp(tmp_path, monkeypatch) as (server, host):
        workspace = server.add("acme", "app-dev")
        workspace.execution_mode = "local"
        units.git("rm", "-rq", "live", "modules")
        hcp = Hcp(units, server, host, workspace)
        hcp.configure()
        yield hcp


# Other tests of this file have the two other pairs.
@pytest.mark.parametrize(
    ("tool", "block"), [("terraform", "cloud"), ("tofu", 'backend "remote"')], indirect=["tool"]
)
def test_a_local_workspace_is_planned_applied_and_then_detected(
    tool: Path, hcp: Hcp, block: str
) -> None:
    hcp.write(block)

    assert "1 added" in hcp.apply(hcp.plan(), "--bin", str(tool))

    assert json.loads(hcp.workspace.state)["resources"]
    hcp.units.replace("foretell.yaml", "  stacks: {paths: {live/*/*: [default]}}\n", "")
    hcp.units.commit()
    hcp.units.replace("live/dev/app/main.tf", 'default = ""', 'default = "new"')
    assert "1 changed" in hcp.apply(hcp.plan(), "--bin", str(tool))


@pytest.mark.parametrize(
    ("block", "settings", "workspace"),
    [
        ('backend "remote"', 'workspaces { prefix = "app-" }', "dev"),
        ("cloud", 'workspaces { tags = ["app"] }', "app-dev"),
        ("cloud", "", "app-dev"),
    ],
)
def test_the_config_selects_a_workspace(
    hcp: Hcp, monkeypatch: pytest.MonkeyPatch, block: str, settings: str, workspace: str
) -> None:
    hcp.workspace.tags = ["app"]
    hcp.configure(f"workspace: {workspace}")
    hcp.write(block, f'organization = "acme"\n{settings}')
    targets = hcp.plan()
    monkeypatch.setenv("TF_WORKSPACE", workspace)

    assert "1 added" in hcp.apply(targets)


def test_the_config_can_repeat_the_name_of_the_workspace(
    hcp: Hcp, monkeypatch: pytest.MonkeyPatch
) -> None:
    hcp.configure("workspace: app-dev")
    hcp.write()
    targets = hcp.plan()
    monkeypatch.setenv("TF_WORKSPACE", "app-dev")

    assert "1 added" in hcp.apply(targets)


@pytest.mark.parametrize("tool", ["terraform"], indirect=True)
def test_a_backend_file_can_name_the_workspace(tool: Path, hcp: Hcp) -> None:
    hcp.configure("backendFiles: [dev.tfbackend]")
    hcp.write('backend "remote"', settings="")
    hcp.units.write("live/dev/app/dev.tfbackend", NAMED)

    options = "--bin", str(tool), "--backend-config", "dev.tfbackend"
    assert "1 added" in hcp.apply(hcp.plan(), *options)


def write_unit(hcp: Hcp) -> None:
    contents = f"contents = <<EOF\n{hcp.format_backend()}EOF"
    config = f'generate "state" {{\npath = "state.tf"\nif_exists = "overwrite"\n{contents}\n}}\n'
    hcp.units.add_unit("app", config)


def test_a_unit_can_generate_the_cloud_block(hcp: Hcp) -> None:
    write_unit(hcp)

    assert "1 added" in hcp.apply(hcp.plan())


@pytest.mark.parametrize("write", [Hcp.write, write_unit])
def test_a_missing_workspace_is_not_created(hcp: Hcp, write: Callable[[Hcp], None]) -> None:
    hcp.server.state.organizations["acme"].workspaces.clear()
    write(hcp)

    assert "acme/app-dev doesn't exist" in (hcp.plan())["dev/app"]["message"]


def test_an_approval_is_for_one_organization_and_remote_runs_are_refused(
    hcp: Hcp, monkeypatch: pytest.MonkeyPatch
) -> None:
    hcp.add_workspace("other", "app-dev")
    hcp.units.replace("foretell.yaml", "env: [", "env: [TF_CLOUD_ORGANIZATION, ")
    hcp.units.commit()
    hcp.write(settings='workspaces { name = "app-dev" }')
    monkeypatch.setenv("TF_CLOUD_ORGANIZATION", "acme")
    targets = hcp.plan()

    monkeypatch.setenv("TF_CLOUD_ORGANIZATION", "other")
    assert "Nothing was applied" in hcp.apply(targets)
    monkeypatch.setenv("TF_CLOUD_ORGANIZATION", "acme")

    for mode in ("remote", "agent"):
        hcp.workspace.execution_mode = mode
        assert REMOTE_RUNS in hcp.apply(targets)
        hcp.units.git("reset", "-q", "--soft", "HEAD~")
        assert REMOTE_RUNS in hcp.plan()["dev/app"]["message"]
    hcp.workspace.execution_mode = "local"
    assert "1 added" in hcp.apply(targets)


def test_a_reader_is_planned_with_the_new_outputs(hcp: Hcp) -> None:
    hcp.write()
    hcp.units.write("live/dev/app/out.tf", 'output "v" { value = "first" }\n')
    state = {"version": 4, "serial": 1, "lineage": "a", "terraform_version": "1.6.0"}
    outputs = {"v": {"value": "first", "type": "string"}}
    hcp.workspace.state = json.dumps({**state, "outputs": outputs}).encode()
    hcp.add_workspace("acme", "reader")
    hcp.write(settings=NAMED.replace("app-dev", "reader"), name="reader")
    config = f'hostname = "{hcp.host}", organization = "acme", workspaces = {{ name = "app-dev" }}'
    hcp.units.write(
        "live/dev/reader/read.tf",
        f'data "terraform_remote_state" "a" {{\nbackend = "remote"\nconfig = {{ {config} }}\n}}\n'
        'output "v" { value = data.terraform_remote_state.a.outputs.v }\n',
    )
    hcp.units.commit()
    hcp.units.replace("live/dev/app/out.tf", "first", "second")

    reader = (hcp.plan())["dev/reader"]

    assert "second" in str(reader["diff"]), reader["message"]


def test_a_token_is_not_sent_to_another_host(hcp: Hcp, tmp_path: Path) -> None:
    config = tmp_path / "cli.tfrc"
    config.write_text(config.read_text().replace(hcp.host, "localhost"))
    hcp.write()

    assert "has no valid token" in hcp.plan()["dev/app"]["message"]
    assert not hcp.server.calls
