"""The agent `terraform` with the real programs, without providers or network."""

import asyncio
import fcntl
import platform
import zipfile
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from pathlib import Path

import pytest

from foretell.agents.terraform.agent import TerraformAgent
from foretell.domain.digest import Key
from foretell.domain.errors import AgentRejected
from foretell.domain.result import Done
from foretell.formats.tfplan.hash import EMPTY_HASH, hash_plan
from foretell.formats.tfplan.parse import parse
from foretell.formats.tfplan.result import make_plan_result
from foretell.inventory.secrets import SecretResolver
from foretell.kit.tree import remove
from foretell.settings import make_settings
from foretell.testing.agents import (
    AgentCase,
    AgentContract,
    agent_tools,
    make_context,
    make_side,
)
from tests.real.terraform_world import BACKEND, World, changed, only

CANARY = "canary-8d1f-secret"
KEY = "k" * 32
SECRET = "S3cr3t-Value-42"


@pytest.fixture(params=["tofu", "terraform"])
async def world(
    request: pytest.FixtureRequest, real_program: Callable[[str], Path], tmp_path: Path
) -> AsyncIterator[World]:
    program = real_program(request.param)
    settings = make_settings(terraform=program, cache_dir=tmp_path / "cache")
    environ = {"TOKEN": CANARY, "PLAN_KEY": KEY, "TF_VAR_password": SECRET}
    async with agent_tools(settings, trusted=True, environ=environ) as tools:
        yield World(program, tmp_path, tools)


def thing(name: str = "a", body: str = "") -> str:
    return f'resource "terraform_data" "{name}" {{\n{body}\n}}\n'


class TestContract(AgentContract):
    @pytest.fixture
    def case(self, world: World) -> AgentCase:
        world.write('variable "password" {}\n' + thing(body="input = var.password"))
        tag = world.commit()
        config = {**world.config, "env": ["TF_VAR_password"], "planKey": {"env": "PLAN_KEY"}}
        refused = {**config, "env": [], "workspace": "{{ version.config.name }}"}
        answered = make_context("terraform", current=None, proposed=make_side(config, tag=tag))
        wrong = make_side(refused, tag=tag, version_config={"name": "gone"})
        return AgentCase(
            TerraformAgent(world.tools),
            answered,
            make_context("terraform", current=None, proposed=wrong),
            (SECRET, KEY),
        )


# Compare the agent's results with Terraform's own, on real configurations.


async def test_a_move_alone_is_a_change(world: World) -> None:
    world.apply(thing())
    moved = "moved {\n  from = terraform_data.a\n  to   = terraform_data.b\n}\n"
    outcome = await world.plan(thing("b") + moved)
    assert only(outcome).has_changes is True
    assert changed(outcome) == [("terraform_data.b", "no-op", ("moved from terraform_data.a",))]
    assert "0 to add, 0 to change, 0 to destroy, 1 to move" in str(only(outcome).diff)


async def test_a_forgotten_object_differs_from_a_deleted_one(world: World) -> None:
    world.apply(thing())
    block = "removed {\n  from = terraform_data.a\n  lifecycle {\n    destroy = false\n  }\n}\n"
    outcome = await world.plan(block)
    assert only(outcome).has_changes is True
    ((name, action, tags),) = changed(outcome)
    assert (name, action) == ("terraform_data.a", "no-op")
    assert any("forget" in tag for tag in tags)
    assert "0 to destroy" in str(only(outcome).diff)


async def test_an_import_alone_is_a_change(world: World) -> None:
    block = 'import {\n  to = terraform_data.a\n  id = "x"\n}\n'
    outcome = await world.plan(thing() + block)
    assert only(outcome).has_changes is True
    ((name, action, tags),) = changed(outcome)
    assert (name, action) == ("terraform_data.a", "no-op")
    assert any("import" in tag for tag in tags)


async def test_an_output_alone_is_a_change(world: World) -> None:
    world.apply('output "o" {\n  value = 1\n}\n')
    outcome = await world.plan('output "o" {\n  value = 2\n}\n')
    assert only(outcome).has_changes is True
    assert [(resource.kind, resource.name) for resource in only(outcome).resources] == [
        ("output", "o")
    ]


async def test_an_unmarked_copy_of_a_secret_is_hidden(world: World) -> None:
    variable = 'variable "p" {\n  sensitive = true\n}\n'
    world.apply(variable + thing(body="input = var.p"), f"-var=p={SECRET}")
    assert SECRET in world.state.read_text()
    world.write(f'p = "{SECRET}"\n', "infra/p.tfvars")
    outcome = await world.plan(variable, varFiles=["p.tfvars"])
    assert [resource.action.value for resource in only(outcome).resources] == ["delete"]
    assert SECRET not in repr(outcome)


async def test_a_change_of_sensitivity_alone_is_a_change_without_values(world: World) -> None:
    world.apply(thing(body=f'input = sensitive("{SECRET}")'))
    outcome = await world.plan(thing(body=f'input = "{SECRET}"'))
    assert [resource.action.value for resource in only(outcome).resources] == ["modify"]
    assert "sensitiv" in str(only(outcome).diff)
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


async def test_a_failed_plan_is_an_error(world: World) -> None:
    world.apply(thing("old"))
    error = await world.refused(NUMBER + thing("a", PRECONDITION))
    assert f"{world.program.name} plan failed" in error.message
    assert "n must be two" in error.message
    assert isinstance(error, AgentRejected)


async def test_the_error_of_a_failed_plan_has_no_sensitive_value(world: World) -> None:
    variable = 'variable "p" {\n  sensitive = true\n}\n'
    says_it = PRECONDITION.replace("n must be two", "not ${nonsensitive(var.p)}")
    world.write(f'p = "{SECRET}"\n', "infra/p.tfvars")
    error = await world.refused(variable + NUMBER + thing("a", says_it), varFiles=["p.tfvars"])
    assert "not ***" in error.message
    assert SECRET not in error.message


async def test_a_broken_configuration_is_an_error_and_no_older_plan(world: World) -> None:
    await world.plan(thing())
    error = await world.refused(thing(body="input = ["))
    assert "failed" in error.message
    assert "main.tf" in error.message
    assert str(world.folder) not in error.message


async def test_a_replacement_shows_its_order(world: World) -> None:
    first = "create_before_destroy"
    body = "triggers_replace = %d\n  lifecycle {\n    create_before_destroy = %s\n  }"
    world.apply(thing("a", body % (1, "true")) + thing("b", body % (1, "false")))
    outcome = await world.plan(thing("a", body % (2, "true")) + thing("b", body % (2, "false")))
    assert {action for _, action, _ in changed(outcome)} == {"replace"}
    tags = {name: tags for name, _, tags in changed(outcome)}
    assert tags["terraform_data.a"] != tags["terraform_data.b"], first
    assert "2 to add, 0 to change, 2 to destroy" in str(only(outcome).diff)


async def test_a_volatile_value_has_another_hash_each_time(world: World) -> None:
    text = thing(body="input = plantimestamp()")
    first = await world.plan(text)
    await asyncio.sleep(1.1)  # Terraform's timestamps have whole seconds
    second = await world.plan(text)
    assert only(first).content_hash != only(second).content_hash


async def test_a_failing_check_is_noted_without_changes(world: World) -> None:
    world.apply(NUMBER + thing())
    check = """
check "c" {
  assert {
    condition     = var.n == 2
    error_message = "n is not two"
  }
}
"""
    outcome = await world.plan(NUMBER + thing() + check)
    assert only(outcome).has_changes is False
    assert "failed checks: 1\ncheck.c: n is not two" in outcome.message
    assert "n is not two" in str(only(outcome).diff)


async def test_no_changes_agrees_with_the_program(world: World) -> None:
    world.apply(thing(body='input = "x"'))
    outcome = await world.plan(thing(body='input = "x"'))
    assert only(outcome).has_changes is False
    assert only(outcome).resources == ()
    assert outcome.message == ""
    assert only(outcome).content_hash == EMPTY_HASH


@pytest.mark.parametrize("world", ["terraform"], indirect=True)
async def test_ten_thousand_resources_are_planned(world: World) -> None:
    outcome = await world.plan(thing(body="count = 10000\n  input = count.index"))
    assert len(only(outcome).resources) == 10_000
    assert "Plan: 10000 to add" in str(only(outcome).diff)


async def test_a_targeted_plan_is_incomplete(world: World) -> None:
    own = world.folder / "applied"
    world.apply("")
    (own / "main.tf").write_text(
        BACKEND + thing() + thing("b") + 'output "o" {\n  value = terraform_data.b.id\n}\n'
    )
    assert world.call("plan", "-target=terraform_data.a", "-out=p", cwd=own) == 0
    plan_json = world.read_output("show", "-json", "p", cwd=own)
    converted = make_plan_result(parse(plan_json), key=Key(KEY.encode()))
    assert [resource.name for resource in converted.result.resources] == ["terraform_data.a"]
    assert "incomplete: targeted" in str(converted.notes)


# Where the configuration and its state are.


async def test_a_workspace_is_selected_and_never_created(world: World) -> None:
    error = await world.refused(thing(), workspace="eu")
    assert "workspace eu does not exist" in error.message
    assert not (world.folder / "state").exists()


async def test_each_workspace_has_its_own_state(world: World) -> None:
    world.apply(thing())
    own = world.folder / "applied"
    assert world.call("workspace", "new", "eu", cwd=own) == 0
    assert only(await world.plan(thing())).has_changes is False
    ((_, action, _),) = changed(await world.plan(thing(), workspace="eu"))
    assert action == "add"


async def test_a_plan_ignores_locks_and_creates_none(world: World) -> None:
    world.apply(thing())
    lock = world.state.with_name(f".{world.state.name}.lock.info")
    lock.write_text("{}")
    before = world.state.read_bytes(), sorted(path.name for path in world.state.parent.iterdir())
    with world.state.open("r+b") as state_file:
        fcntl.lockf(state_file, fcntl.LOCK_EX)
        outcome = await world.plan(thing(body="input = 1"))
    assert only(outcome).has_changes is True
    after = world.state.read_bytes(), sorted(path.name for path in world.state.parent.iterdir())
    assert after == before


async def test_another_backend_needs_no_reconfiguring(world: World) -> None:
    world.apply(thing())
    assert only(await world.plan(thing())).has_changes is False
    other = {"path": str(world.folder / "other.tfstate")}
    assert only(await world.plan(thing(), backendConfig=other)).has_changes is True
    assert only(await world.plan(thing())).has_changes is False


async def test_values_of_a_backend_config_are_literal(world: World) -> None:
    world.apply(thing())
    odd = world.folder / 'odd ${x} "q" é.tfstate'
    odd.write_bytes(world.state.read_bytes())
    assert odd.exists()
    assert only(await world.plan(thing(), backendConfig={"path": str(odd)})).has_changes is False


async def test_a_backend_config_without_a_backend_is_an_error(world: World) -> None:
    world.write(thing())
    main = world.repository / "infra" / "main.tf"
    main.write_text(thing())
    error = await world.refused()
    assert "no backend block" in error.message


@pytest.mark.parametrize("block", ["cloud {", 'backend "remote" {'])
async def test_a_configuration_with_remote_execution_is_an_error(world: World, block: str) -> None:
    elsewhere = (
        f'{block}\n    organization = "a"\n    workspaces {{\n      name = "w"\n    }}\n  }}'
    )
    world.write(f"terraform {{\n  {elsewhere}\n}}\n", "infra/settings.tf")
    (world.repository / "infra" / "main.tf").write_text(thing())
    error = await world.refused(backendConfig={})
    assert "use an agent of type terraform-cloud" in error.message


async def test_a_configuration_without_a_backend_has_a_note(world: World) -> None:
    world.write(thing())
    (world.repository / "infra" / "main.tf").write_text(thing())
    outcome = await world.plan(backendConfig={})
    assert "no backend" in outcome.message


async def test_modules_next_to_the_root_module_are_found(world: World) -> None:
    world.write(thing(), "modules/m/m.tf")
    outcome = await world.plan('module "m" {\n  source = "../modules/m"\n}\n')
    assert changed(outcome)[0][0] == "module.m.terraform_data.a"


async def test_the_checkout_is_not_changed(world: World) -> None:
    world.write(thing())
    commit = world.commit()
    await world.planned(commit, world.config)
    trees = world.folder / "cache" / "checkouts" / "trees"
    files = sorted(path.name for path in trees.rglob("*") if path.is_file())
    assert files == ["main.tf"]
    assert world.leftovers() == []


async def test_var_files_are_read_only_inside_the_repository(world: World) -> None:
    text = 'variable "v" {}\n' + thing(body="input = var.v")
    world.write('v = "from-the-file"\n', "infra/env/prod.tfvars")
    outcome = await world.plan(text, varFiles=["env/prod.tfvars"])
    assert "from-the-file" in only(outcome).proposed
    assert "gone.tfvars not found" in (await world.refused(text, varFiles=["gone.tfvars"])).message
    assert "outside" in (await world.refused(text, varFiles=["../../x.tfvars"])).message


async def test_a_missing_variable_is_an_error(world: World) -> None:
    error = await world.refused('variable "wanted" {}\n' + thing(body="input = var.wanted"))
    assert "wanted" in error.message
    assert "varFiles" in error.message


async def test_a_missing_provider_is_an_error_that_names_it(world: World) -> None:
    provider = (
        "terraform {\n  required_providers {\n    gone = {\n"
        '      source = "registry.invalid/acme/gone"\n    }\n  }\n}\n'
    )
    error = await world.refused(provider + 'resource "gone_thing" "a" {}\n')
    assert f"{world.program.name} init failed" in error.message
    assert "registry.invalid" in error.message


async def test_a_removed_target_shows_what_would_be_destroyed(world: World) -> None:
    world.apply(thing())
    world.write(thing())
    side = make_side(world.config, tag=world.commit())
    context = make_context("terraform", current=side, proposed=None)
    outcome = await TerraformAgent(world.tools).plan(context, None)
    assert isinstance(outcome, Done)
    assert [action for _, action, _ in changed(outcome)] == ["delete"]


# The program's input and output.


async def test_only_named_variables_reach_the_program(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FORETELL_SECRET_KEY", CANARY)
    monkeypatch.setenv("TF_VAR_unnamed", CANARY)
    monkeypatch.setenv("TF_CLI_ARGS_plan", "-destroy")
    text = 'variable "unnamed" {\n  default = "unset"\n}\n' + thing(body="input = var.unnamed")
    outcome = await world.plan(text)
    assert '"unset"' in only(outcome).proposed
    assert CANARY not in repr(outcome)


async def test_a_secret_from_the_environment_is_masked(world: World) -> None:
    text = 'variable "password" {}\n' + thing(body="input = var.password")
    outcome = await world.plan(text, env=["TF_VAR_password"])
    assert SECRET not in repr(outcome)
    broken = text + 'locals {\n  x = var.password.y\n}\noutput "o" {\n  value = local.x\n}\n'
    error = await world.refused(broken, env=["TF_VAR_password"])
    assert SECRET not in error.message


async def test_hashes_of_two_targets_are_equal_only_with_a_shared_key(
    world: World,
) -> None:
    world.write(thing())
    commit = world.commit()
    first = only(await world.planned(commit, world.config))
    second = only(await world.planned(commit, world.config, resource={"id": "r-2"}))
    assert first.content_hash != second.content_hash
    assert first.plan_key_id != second.plan_key_id
    keyed = {**world.config, "planKey": {"env": "PLAN_KEY"}}
    three = only(await world.planned(commit, keyed))
    four = only(await world.planned(commit, keyed, resource={"id": "r-2"}))
    assert (three.content_hash, three.plan_key_id) == (four.content_hash, four.plan_key_id)
    assert KEY not in repr(three)


async def test_the_hash_can_be_computed_with_the_key(world: World) -> None:
    world.apply(thing())
    own = world.folder / "applied"
    (own / "main.tf").write_text(BACKEND + thing(body="input = 1.50"))
    assert world.call("plan", "-out=p", cwd=own) == 0
    theirs = hash_plan(parse(world.read_output("show", "-json", "p", cwd=own)), KEY.encode())
    ours = only(await world.plan(thing(body="input = 1.50"), planKey={"env": "PLAN_KEY"}))
    assert ours.content_hash == theirs


# Providers, out of a folder in place of a registry.


def a_provider(folder: Path) -> str:
    """Write a configuration with a provider that `init` finds in a folder. It can't be started."""
    packed = folder / "registry.test" / "acme" / "nothing"
    packed.mkdir(parents=True)
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    name = f"terraform-provider-nothing_1.0.0_{platform.system().lower()}_{machine}.zip"
    member = zipfile.ZipInfo("terraform-provider-nothing_v1.0.0")
    member.external_attr = 0o755 << 16
    with zipfile.ZipFile(packed / name, "w") as archive:
        archive.writestr(member, "#!/bin/sh\nexit 1\n")
    settings = (
        f'provider_installation {{\n  filesystem_mirror {{\n    path = "{folder}"\n  }}\n}}\n'
    )
    (folder / "users-cache").mkdir()
    cache = f'plugin_cache_dir = "{folder}/users-cache"\n'
    (folder / "cli.tfrc").write_text(settings + cache)
    return (
        "terraform {\n  required_providers {\n    nothing = {\n"
        '      source = "registry.test/acme/nothing"\n    }\n  }\n}\n'
    )


@pytest.fixture
def with_provider(world: World, tmp_path: Path) -> World:
    environ = {"TF_CLI_CONFIG_FILE": str(tmp_path / "registry" / "cli.tfrc")}
    tools = replace(world.tools, secrets=SecretResolver(environ, None))
    return World(world.program, tmp_path, tools)


async def test_locked_providers_are_shared_and_never_changed(
    with_provider: World,
) -> None:
    world, registry = with_provider, with_provider.folder / "registry"
    text = a_provider(registry) + thing()
    providers = world.folder / "cache" / "terraform" / "providers"

    async def planned() -> None:
        """As far as the provider, which is found and does not start."""
        error = await world.refused(text, env=["TF_CLI_CONFIG_FILE"])
        assert "plan failed" in error.message
        assert "terraform-provider-nothing" in error.message

    await planned()
    assert not providers.exists(), "without a lock file nothing says which versions are meant"
    module = world.repository / "infra"
    mirror = f"-fs-mirror={registry}"
    assert world.call("providers", "lock", mirror, cwd=module) == 0
    await planned()
    (shared,) = providers.iterdir()
    files = {path: path.stat() for path in shared.rglob("*")}
    assert any(path.name == "terraform-provider-nothing_v1.0.0" for path in files)
    assert not any(
        status.st_mode & 0o222 for path, status in files.items() if not path.is_symlink()
    )
    for archive in registry.rglob("*.zip"):
        archive.write_bytes(b"nobody unpacks this")
    await planned()
    assert {path: path.stat().st_mtime_ns for path in shared.rglob("*")} == {
        path: status.st_mtime_ns for path, status in files.items()
    }
    assert list((registry / "users-cache").iterdir()) == [], "several plans would write to it"
    remove(shared)
