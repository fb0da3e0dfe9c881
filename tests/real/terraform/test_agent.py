"""The agent `terraform` with the real tools, without providers or network."""

import asyncio
import fcntl
import platform
import zipfile
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.inventory.secrets import SecretResolver
from foretell.model.digest import Key
from foretell.model.results.result import Done
from foretell.reasons import Reason
from foretell.system.settings import make_settings
from foretell.system.tree import remove_read_only
from foretell.terraform.cli_agent.agent import TerraformAgent
from foretell.terraform.plan.hash import EMPTY_HASH, hash_plan
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.result import make_plan_result
from foretell.testing.agents import AgentCase, AgentContract, agent_tools, make_context, make_side
from tests.support.cache_damage import damage_files
from tests.support.terraform.harness import (
    BACKEND,
    TerraformHarness,
    get_result,
    list_changes,
    resource_block,
)

CANARY = "canary-8d1f-secret"
KEY = "k" * 32
SECRET = "S3cr3t-Value-42"
OPENTOFU_ONLY = pytest.mark.parametrize("harness", ["tofu"], indirect=True)
"""For tests of Foretell's own logic, and for changes that test_tfplan.py plans with Terraform."""


@pytest.fixture(params=["tofu", "terraform"])
async def harness(
    request: pytest.FixtureRequest, real_tool: Callable[[str], Path], tmp_path: Path
) -> AsyncIterator[TerraformHarness]:
    tool = real_tool(request.param)
    settings = make_settings(terraform=tool, cache_dir=tmp_path / "cache")
    environ = {"TOKEN": CANARY, "PLAN_KEY": KEY, "TF_VAR_password": SECRET}
    async with agent_tools(settings, trusted=True, environ=environ) as tools:
        yield TerraformHarness(tool, tmp_path, tools)


@OPENTOFU_ONLY
class TestContract(AgentContract):
    @pytest.fixture
    def case(self, harness: TerraformHarness) -> AgentCase:
        harness.write('variable "password" {}\n' + resource_block(body="input = var.password"))
        tag = harness.commit()
        config = {**harness.config, "env": ["TF_VAR_password"], "planKey": {"env": "PLAN_KEY"}}
        invalid_config = {**config, "env": [], "workspace": "{{ version.config.name }}"}
        context = make_context("terraform", current=None, proposed=make_side(config, tag=tag))
        invalid_side = make_side(invalid_config, tag=tag, version_config={"name": "gone"})
        return AgentCase(
            TerraformAgent(harness.tools),
            context,
            make_context("terraform", current=None, proposed=invalid_side),
            (SECRET, KEY),
        )


# Compare the agent's results with Terraform's own, on real configurations.


@OPENTOFU_ONLY
async def test_a_move_alone_is_a_change(harness: TerraformHarness) -> None:
    harness.apply(resource_block())
    moved = "moved {\n  from = terraform_data.a\n  to   = terraform_data.b\n}\n"
    outcome = await harness.plan(resource_block("b") + moved)
    assert get_result(outcome).has_changes is True
    assert list_changes(outcome) == [
        ("terraform_data.b", "no-op", ("moved from terraform_data.a",))
    ]
    assert "0 to add, 0 to change, 0 to destroy, 1 to move" in str(get_result(outcome).diff)


@OPENTOFU_ONLY
async def test_a_forgotten_object_differs_from_a_deleted_one(harness: TerraformHarness) -> None:
    harness.apply(resource_block())
    block = "removed {\n  from = terraform_data.a\n  lifecycle {\n    destroy = false\n  }\n}\n"
    outcome = await harness.plan(block)
    assert get_result(outcome).has_changes is True
    ((name, action, tags),) = list_changes(outcome)
    assert (name, action) == ("terraform_data.a", "no-op")
    assert any("forget" in tag for tag in tags)
    assert "0 to destroy" in str(get_result(outcome).diff)


@OPENTOFU_ONLY
async def test_an_import_alone_is_a_change(harness: TerraformHarness) -> None:
    block = 'import {\n  to = terraform_data.a\n  id = "x"\n}\n'
    outcome = await harness.plan(resource_block() + block)
    assert get_result(outcome).has_changes is True
    ((name, action, tags),) = list_changes(outcome)
    assert (name, action) == ("terraform_data.a", "no-op")
    assert any("import" in tag for tag in tags)


@OPENTOFU_ONLY
async def test_an_output_alone_is_a_change(harness: TerraformHarness) -> None:
    harness.apply('output "o" {\n  value = 1\n}\n')
    outcome = await harness.plan('output "o" {\n  value = 2\n}\n')
    assert get_result(outcome).has_changes is True
    assert [(resource.kind, resource.name) for resource in get_result(outcome).resources] == [
        ("output", "o")
    ]


async def test_an_unmarked_copy_of_a_secret_is_hidden(harness: TerraformHarness) -> None:
    variable = 'variable "p" {\n  sensitive = true\n}\n'
    harness.apply(variable + resource_block(body="input = var.p"), f"-var=p={SECRET}")
    assert SECRET in harness.state.read_text()
    harness.write(f'p = "{SECRET}"\n', "infra/p.tfvars")
    outcome = await harness.plan(variable, varFiles=["p.tfvars"])
    assert [resource.action.value for resource in get_result(outcome).resources] == ["delete"]
    assert SECRET not in repr(outcome)


@OPENTOFU_ONLY
async def test_the_old_output_of_an_unknown_stack_is_hidden(harness: TerraformHarness) -> None:
    other = harness.directory / "state" / "other.tfstate"
    other.parent.mkdir(exist_ok=True)
    outputs = '{"a": {"value": "canary7-harbor", "type": "string", "sensitive": true}}'
    other.write_text(f'{{"version": 4, "serial": 1, "lineage": "a", "outputs": {outputs}}}')
    config = f'backend = "local"\nconfig = {{ path = "{other}" }}'
    reader = resource_block(body="input = data.terraform_remote_state.a.outputs.a")
    harness.apply(f'data "terraform_remote_state" "a" {{\n{config}\n}}\n{reader}')

    outcome = await harness.plan("")

    assert [resource.action.value for resource in get_result(outcome).resources] == ["delete"]
    assert "canary" not in repr(outcome)


async def test_a_change_of_sensitivity_alone_is_a_change_without_values(
    harness: TerraformHarness,
) -> None:
    harness.apply(resource_block(body=f'input = sensitive("{SECRET}")'))
    outcome = await harness.plan(resource_block(body=f'input = "{SECRET}"'))
    assert [resource.action.value for resource in get_result(outcome).resources] == ["modify"]
    assert "sensitiv" in str(get_result(outcome).diff)
    assert SECRET not in repr(outcome)


PRECONDITION = """
  lifecycle {
    precondition {
      condition     = var.n == 2
      error_message = "n must be two"
    }
  }
"""
NUMBER = 'variable "n" {\n  default = 1\n}\n'


async def test_a_failed_plan_is_an_error(harness: TerraformHarness) -> None:
    harness.apply(resource_block("old"))
    error = await harness.get_plan_error(NUMBER + resource_block("a", PRECONDITION))
    assert f"{harness.tool.name} plan failed" in error.message
    assert "n must be two" in error.message
    assert isinstance(error, AgentRejected)


async def test_the_error_of_a_failed_plan_has_no_sensitive_value(harness: TerraformHarness) -> None:
    variable = 'variable "p" {\n  sensitive = true\n}\n'
    leaking_check = PRECONDITION.replace("n must be two", "not ${nonsensitive(var.p)}")
    harness.write(f'p = "{SECRET}"\n', "infra/p.tfvars")
    error = await harness.get_plan_error(
        variable + NUMBER + resource_block("a", leaking_check), varFiles=["p.tfvars"]
    )
    assert "not ***" in error.message
    assert SECRET not in error.message


@OPENTOFU_ONLY
async def test_a_broken_configuration_does_not_reuse_an_older_plan(
    harness: TerraformHarness,
) -> None:
    await harness.plan(resource_block())
    error = await harness.get_plan_error(resource_block(body="input = ["))
    assert "failed" in error.message
    assert "main.tf" in error.message
    assert str(harness.directory) not in error.message


@OPENTOFU_ONLY
async def test_a_replacement_shows_its_order(harness: TerraformHarness) -> None:
    body = "triggers_replace = %d\n  lifecycle {\n    create_before_destroy = %s\n  }"
    harness.apply(
        resource_block("a", body % (1, "true")) + resource_block("b", body % (1, "false"))
    )
    outcome = await harness.plan(
        resource_block("a", body % (2, "true")) + resource_block("b", body % (2, "false"))
    )
    assert {action for _, action, _ in list_changes(outcome)} == {"replace"}
    tags = {name: tags for name, _, tags in list_changes(outcome)}
    assert tags["terraform_data.a"] != tags["terraform_data.b"], "the tags must show the order"
    assert "2 to add, 0 to change, 2 to destroy" in str(get_result(outcome).diff)


@OPENTOFU_ONLY
async def test_a_volatile_value_has_another_hash_each_time(harness: TerraformHarness) -> None:
    text = resource_block(body="input = plantimestamp()")
    first = await harness.plan(text)
    await asyncio.sleep(1.1)  # Terraform's timestamps have whole seconds
    second = await harness.plan(text)
    assert get_result(first).content_hash != get_result(second).content_hash


async def test_a_failing_check_is_noted_without_changes(harness: TerraformHarness) -> None:
    harness.apply(NUMBER + resource_block())
    check = """
check "c" {
  assert {
    condition     = var.n == 2
    error_message = "n is not two"
  }
}
"""
    outcome = await harness.plan(NUMBER + resource_block() + check)
    assert get_result(outcome).has_changes is False
    assert "failed checks: 1\ncheck.c: n is not two" in outcome.message
    assert "n is not two" in str(get_result(outcome).diff)


@pytest.mark.parametrize("harness", ["terraform"], indirect=True)
async def test_two_thousand_resources_are_planned(harness: TerraformHarness) -> None:
    outcome = await harness.plan(resource_block(body="count = 2000\n  input = count.index"))
    assert len(get_result(outcome).resources) == 2000
    assert "Plan: 2000 to add" in str(get_result(outcome).diff)


async def test_a_targeted_plan_is_incomplete(harness: TerraformHarness) -> None:
    directory = harness.directory / "applied"
    harness.apply("")
    (directory / "main.tf").write_text(
        BACKEND
        + resource_block()
        + resource_block("b")
        + 'output "o" {\n  value = terraform_data.b.id\n}\n'
    )
    assert harness.run_tool("plan", "-target=terraform_data.a", "-out=p", cwd=directory) == 0
    plan_json = harness.read_output("show", "-json", "p", cwd=directory)
    converted = make_plan_result(parse(plan_json), key=Key(KEY.encode()))
    assert [resource.name for resource in converted.result.resources] == ["terraform_data.a"]
    (diagnostic,) = converted.diagnostics
    assert diagnostic.reason is Reason.INCOMPLETE_PLAN
    assert "`-target`" in diagnostic.detail


# Workspaces, backends and files.


async def test_a_new_workspace_is_planned_but_not_created(harness: TerraformHarness) -> None:
    outcome = await harness.plan(resource_block(body="input = terraform.workspace"), workspace="eu")
    assert '"eu"' in get_result(outcome).resources[0].after
    assert "the state of workspace eu is empty" in outcome.message
    assert not (harness.directory / "state").exists()


async def test_a_plan_ignores_locks_and_creates_none(harness: TerraformHarness) -> None:
    harness.apply(resource_block())
    lock = harness.state.with_name(f".{harness.state.name}.lock.info")
    lock.write_text("{}")
    before = (
        harness.state.read_bytes(),
        sorted(path.name for path in harness.state.parent.iterdir()),
    )
    with harness.state.open("r+b") as state_file:
        fcntl.lockf(state_file, fcntl.LOCK_EX)
        outcome = await harness.plan(resource_block(body="input = 1"))
    assert get_result(outcome).has_changes is True
    after = harness.state.read_bytes(), sorted(path.name for path in harness.state.parent.iterdir())
    assert after == before


@OPENTOFU_ONLY
async def test_each_backend_and_workspace_has_its_own_state(harness: TerraformHarness) -> None:
    text = resource_block(body='input = "x"')
    harness.apply(text)
    assert harness.run_tool("workspace", "new", "eu", cwd=harness.directory / "applied") == 0

    outcome = await harness.plan(text)
    assert get_result(outcome).has_changes is False
    assert get_result(outcome).resources == ()
    assert outcome.message == ""
    assert get_result(outcome).content_hash == EMPTY_HASH

    ((_, action, _),) = list_changes(await harness.plan(text, workspace="eu"))
    assert action == "add"
    other = {"path": str(harness.directory / "other.tfstate")}  # needs no reconfiguring
    assert get_result(await harness.plan(text, backendConfig=other)).has_changes is True
    assert get_result(await harness.plan(text)).has_changes is False


async def test_values_of_a_backend_config_are_literal(harness: TerraformHarness) -> None:
    harness.apply(resource_block())
    state_copy = harness.directory / 'odd ${x} "q" é.tfstate'
    state_copy.write_bytes(harness.state.read_bytes())
    assert state_copy.exists()
    outcome = await harness.plan(resource_block(), backendConfig={"path": str(state_copy)})
    assert get_result(outcome).has_changes is False


@OPENTOFU_ONLY
async def test_a_backend_config_without_a_backend_is_an_error(harness: TerraformHarness) -> None:
    harness.write(resource_block())
    main = harness.repository / "infra" / "main.tf"
    main.write_text(resource_block())
    error = await harness.get_plan_error()
    assert "no backend block" in error.message


@pytest.mark.parametrize("block", ["cloud {", 'backend "remote" {'])
@OPENTOFU_ONLY
async def test_a_configuration_with_remote_execution_is_an_error(
    harness: TerraformHarness, block: str
) -> None:
    settings = f'{block}\n    organization = "a"\n    workspaces {{\n      name = "w"\n    }}\n  }}'
    harness.write(f"terraform {{\n  {settings}\n}}\n", "infra/settings.tf")
    (harness.repository / "infra" / "main.tf").write_text(resource_block())
    error = await harness.get_plan_error(backendConfig={})
    assert "use an agent of type terraform-cloud" in error.message


@OPENTOFU_ONLY
async def test_a_configuration_without_a_backend_has_a_note(harness: TerraformHarness) -> None:
    harness.write(resource_block())
    (harness.repository / "infra" / "main.tf").write_text(resource_block())
    outcome = await harness.plan(backendConfig={})
    assert "no backend" in outcome.message


@OPENTOFU_ONLY
async def test_modules_next_to_the_root_module_are_found(harness: TerraformHarness) -> None:
    harness.write(resource_block(), "modules/m/m.tf")
    outcome = await harness.plan('module "m" {\n  source = "../modules/m"\n}\n')
    assert list_changes(outcome)[0][0] == "module.m.terraform_data.a"


@OPENTOFU_ONLY
async def test_the_checkout_is_not_changed(harness: TerraformHarness) -> None:
    harness.write(resource_block())
    commit = harness.commit()
    await harness.plan_commit(commit, harness.config)
    trees = harness.directory / "cache" / "checkouts" / "trees"
    files = sorted(path.name for path in trees.rglob("[!.]*") if path.is_file())
    assert files == ["main.tf"]
    assert harness.list_leftovers() == []


@OPENTOFU_ONLY
async def test_var_files_are_read_only_inside_the_repository(harness: TerraformHarness) -> None:
    text = 'variable "v" {}\n' + resource_block(body="input = var.v")
    harness.write('v = "from-the-file"\n', "infra/env/prod.tfvars")
    outcome = await harness.plan(text, varFiles=["env/prod.tfvars"])
    assert "from-the-file" in get_result(outcome).proposed
    error = await harness.get_plan_error(text, varFiles=["gone.tfvars"])
    assert "gone.tfvars not found" in error.message
    assert "outside" in (await harness.get_plan_error(text, varFiles=["../../x.tfvars"])).message


async def test_a_missing_variable_is_an_error(harness: TerraformHarness) -> None:
    error = await harness.get_plan_error(
        'variable "wanted" {}\n' + resource_block(body="input = var.wanted")
    )
    assert "wanted" in error.message
    assert "varFiles" in error.message


async def test_a_missing_provider_is_an_error_that_names_it(harness: TerraformHarness) -> None:
    provider = (
        "terraform {\n  required_providers {\n    gone = {\n"
        '      source = "registry.invalid/acme/gone"\n    }\n  }\n}\n'
    )
    error = await harness.get_plan_error(provider + 'resource "gone_thing" "a" {}\n')
    assert f"{harness.tool.name} init failed" in error.message
    assert "registry.invalid" in error.message


@OPENTOFU_ONLY
@pytest.mark.parametrize(("destroys", "actions"), [(True, ["delete"]), (False, [])])
async def test_a_removed_target_is_destroyed_on_request(
    harness: TerraformHarness, destroys: bool, actions: list[str]
) -> None:
    harness.apply(resource_block())
    harness.write(resource_block())
    side = make_side(harness.config, tag=harness.commit())
    context = replace(make_context("terraform", current=side, proposed=None), destroys=destroys)
    outcome = await TerraformAgent(harness.tools).plan_masked(context, None)
    assert isinstance(outcome, Done)
    assert [action for _, action, _ in list_changes(outcome)] == actions


# The tool's input and output.


@OPENTOFU_ONLY
async def test_only_named_variables_reach_the_tool(
    harness: TerraformHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FORETELL_SECRET_KEY", CANARY)
    monkeypatch.setenv("TF_VAR_unnamed", CANARY)
    monkeypatch.setenv("TF_CLI_ARGS_plan", "-destroy")
    text = 'variable "unnamed" {\n  default = "unset"\n}\n' + resource_block(
        body="input = var.unnamed"
    )
    outcome = await harness.plan(text)
    assert '"unset"' in get_result(outcome).proposed
    assert CANARY not in repr(outcome)


async def test_a_secret_from_the_environment_is_masked(harness: TerraformHarness) -> None:
    text = 'variable "password" {}\n' + resource_block(body="input = var.password")
    outcome = await harness.plan(text, env=["TF_VAR_password"])
    assert SECRET not in repr(outcome)
    broken = text + 'locals {\n  x = var.password.y\n}\noutput "o" {\n  value = local.x\n}\n'
    error = await harness.get_plan_error(broken, env=["TF_VAR_password"])
    assert SECRET not in error.message


@OPENTOFU_ONLY
async def test_hashes_of_two_targets_are_equal_only_with_a_shared_key(
    harness: TerraformHarness,
) -> None:
    harness.write(resource_block())
    commit = harness.commit()
    first = get_result(await harness.plan_commit(commit, harness.config))
    second = get_result(await harness.plan_commit(commit, harness.config, resource={"id": "r-2"}))
    assert first.content_hash != second.content_hash
    assert first.plan_key_id != second.plan_key_id
    keyed = {**harness.config, "planKey": {"env": "PLAN_KEY"}}
    third = get_result(await harness.plan_commit(commit, keyed))
    fourth = get_result(await harness.plan_commit(commit, keyed, resource={"id": "r-2"}))
    assert (third.content_hash, third.plan_key_id) == (fourth.content_hash, fourth.plan_key_id)
    assert KEY not in repr(third)


@OPENTOFU_ONLY
async def test_the_hash_can_be_computed_with_the_key(harness: TerraformHarness) -> None:
    harness.apply(resource_block())
    directory = harness.directory / "applied"
    (directory / "main.tf").write_text(BACKEND + resource_block(body="input = 1.50"))
    assert harness.run_tool("plan", "-out=p", cwd=directory) == 0
    expected = hash_plan(
        parse(harness.read_output("show", "-json", "p", cwd=directory)), KEY.encode()
    )
    result = get_result(
        await harness.plan(resource_block(body="input = 1.50"), planKey={"env": "PLAN_KEY"})
    )
    assert result.content_hash == expected


# Providers, installed from a filesystem mirror.


def write_provider(directory: Path) -> str:
    """Write a mirror with a provider that can't start. Return a configuration that needs it."""
    packed = directory / "registry.test" / "acme" / "nothing"
    packed.mkdir(parents=True)
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    name = f"terraform-provider-nothing_1.0.0_{platform.system().lower()}_{machine}.zip"
    member = zipfile.ZipInfo("terraform-provider-nothing_v1.0.0")
    member.external_attr = 0o755 << 16
    with zipfile.ZipFile(packed / name, "w") as archive:
        archive.writestr(member, "#!/bin/sh\nexit 1\n")
    settings = (
        f'provider_installation {{\n  filesystem_mirror {{\n    path = "{directory}"\n  }}\n}}\n'
    )
    (directory / "users-cache").mkdir()
    cache = f'plugin_cache_dir = "{directory}/users-cache"\n'
    (directory / "cli.tfrc").write_text(settings + cache)
    return (
        "terraform {\n  required_providers {\n    nothing = {\n"
        '      source = "registry.test/acme/nothing"\n    }\n  }\n}\n'
    )


@pytest.fixture
def mirror_harness(harness: TerraformHarness, tmp_path: Path) -> TerraformHarness:
    environ = {"TF_CLI_CONFIG_FILE": str(tmp_path / "registry" / "cli.tfrc")}
    tools = replace(harness.tools, secrets=SecretResolver(environ, None))
    return TerraformHarness(harness.tool, tmp_path, tools)


async def test_locked_providers_are_shared_and_never_changed(
    mirror_harness: TerraformHarness,
) -> None:
    harness, registry = mirror_harness, mirror_harness.directory / "registry"
    text = write_provider(registry) + resource_block()
    providers = harness.directory / "cache" / "terraform" / "providers"

    async def plan_until_provider_fails() -> None:
        """Check that `init` finds the provider, which then fails to start."""
        error = await harness.get_plan_error(text, env=["TF_CLI_CONFIG_FILE"])
        assert "plan failed" in error.message
        assert "terraform-provider-nothing" in error.message

    await plan_until_provider_fails()
    assert not providers.exists(), "providers are shared only if a lock file pins them"
    module = harness.repository / "infra"
    mirror = f"-fs-mirror={registry}"
    assert harness.run_tool("providers", "lock", mirror, cwd=module) == 0
    await plan_until_provider_fails()
    (shared,) = providers.glob("[!.]*")
    for damage in ("emptied", "all deleted"):
        damage_files(shared, damage)
        await plan_until_provider_fails()
        (provider,) = shared.rglob("terraform-provider-nothing_v1.0.0")
        assert provider.read_bytes()
    files = {path: path.stat() for path in shared.rglob("*")}
    assert any(path.name == "terraform-provider-nothing_v1.0.0" for path in files)
    assert not any(
        status.st_mode & 0o222 for path, status in files.items() if not path.is_symlink()
    )
    for archive in registry.rglob("*.zip"):
        archive.write_bytes(b"nobody unpacks this")
    await plan_until_provider_fails()
    assert {path: path.stat().st_mtime_ns for path in shared.rglob("*")} == {
        path: status.st_mtime_ns for path, status in files.items()
    }
    assert list((registry / "users-cache").iterdir()) == [], "several plans would write to it"
    remove_read_only(shared)
