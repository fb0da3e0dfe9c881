"""The list of Terraform stacks: how it's read and written, and what a pull request can do to it."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from foretell.cli.app import run
from foretell.discovery.init.starter import format_starter_inventory
from foretell.discovery.inventory_pair import RevisionInventories
from foretell.discovery.repository import RepositoryOrigin, discover_repository
from foretell.errors import InvalidRequest
from foretell.inventory.load import LoadedInventory, parse_inventory
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles
from foretell.model.inputs.inventory import Guesses
from tests.support.discovery import ATLANTIS, BACKEND, GUESSES_WITH_ROLE, SIZE, Discover
from tests.support.git import run_git, write_files
from tests.support.kubernetes.gitops import DEPLOYMENT

LIST = """\
discovery:
  stacks:
    varFiles: ["/environments/{{ environment.name }}.tfvars"]
    backendConfig: {bucket: states, key: "{{ environment.name }}/{{ directory.name }}"}
    env: [{name: TF_VAR_role, from: PROD_ROLE, environments: [prod]}]
    paths:
      components/gateway: [dev, prod]
      components/shutter: [dev]
"""
FILES = {
    "components/gateway/main.tf": BACKEND,
    "components/shutter/main.tf": BACKEND,
    "environments/dev.tfvars": SIZE,
    "environments/prod.tfvars": SIZE,
    "foretell.yaml": LIST,
}


def read_configs(loaded: LoadedInventory) -> dict[str, Any]:
    """Return the config of each resource, by `DEPLOYMENT/ENVIRONMENT`."""
    resources = loaded.inventory.resources
    return {item.identifier.rpartition("/")[0]: item.config for item in resources}


def read_guesses(loaded: LoadedInventory) -> dict[str, Guesses]:
    """Return the guesses about each resource, by `DEPLOYMENT/ENVIRONMENT`."""
    resources = loaded.inventory.resources
    return {item.identifier.rpartition("/")[0]: item.guesses for item in resources}


def join_ambiguities(inventories: RevisionInventories) -> str:
    return "\n".join(inventories.ambiguities)


def test_a_list_replaces_the_guesses_and_leaves_kubernetes_discovered(discover: Discover) -> None:
    head = discover(FILES | {"k8s/web.yaml": DEPLOYMENT}).head
    configs = read_configs(head)
    assert configs.keys() == {"gateway/dev", "gateway/prod", "shutter/dev", "fleet/fleet"}
    assert configs["gateway/prod"]["files"] == ["../../environments/prod.tfvars"]
    assert configs["gateway/prod"]["backendConfig"] == {"bucket": "states", "key": "prod/gateway"}
    assert not read_guesses(discover(FILES).head)["gateway/prod"].ambiguity_if_no_state
    gateway = next(item for item in head.inventory.deployments if item.slug == "gateway")
    assert gateway.plan.enabled
    assert gateway.job_agent_config["env"][0]["from"] == "PROD_ROLE"


def test_a_directory_and_an_environment_can_have_their_own_options(discover: Discover) -> None:
    line = """\
      components/shutter:
        environments: [dev, {name: prod/eu, backendConfig: {bucket: eu}, varFiles: []}]
        vars: {env: "{{ environment.name | upper }}"}
"""
    inventory = LIST.replace("      components/shutter: [dev]\n", line)
    config = read_configs(discover(FILES | {"foretell.yaml": inventory}).head)["shutter/prod"]
    assert config["backendConfig"] == {"bucket": "eu", "key": "prod/shutter"}
    assert (config["files"], config["vars"]) == ([], ["env=PROD"])


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (
            "directory.name",
            "directory.nme",
            "for components/gateway in dev: template backendConfig.key",
        ),
        ("bucket: states", "token: {env: SECRET}", "can't refer to a secret"),
        ("stacks:", "workspaces:", "list the workspaces under `discovery.stacks`"),
        ("    env:", "    vars: {version: 1.10}\n    env:", "quote it"),
        ("[dev]", "[dev, dev]", "listed twice"),
    ],
)
def test_an_invalid_list_says_what_is_wrong(
    discover: Discover, old: str, new: str, message: str
) -> None:
    with pytest.raises(InvalidRequest, match=message):
        discover(FILES, {"foretell.yaml": LIST.replace(old, new)})


def test_missing_paths_are_warnings(discover: Discover) -> None:
    inventory = LIST.replace('"/environments', '"environments') + "      typo: [dev]\n"
    notes = "\n".join(discover(FILES | {"foretell.yaml": inventory}).notes)
    assert "typo has no Terraform code" in notes
    assert "components/shutter/environments/dev.tfvars doesn't exist" in notes


def test_environments_with_one_state_are_an_ambiguity(discover: Discover) -> None:
    inventory = LIST.replace("{{ environment.name }}/{{", "{{")
    guesses = read_guesses(discover(FILES | {"foretell.yaml": inventory}).head)
    assert "dev, prod may share a state" in guesses["gateway/dev"].ambiguity


def test_a_root_module_that_the_list_lacks_is_reported_when_it_changes(discover: Discover) -> None:
    files = FILES | {
        "components/dns/main.tf": BACKEND + 'module "a" { source = "../../modules/a" }',
        "modules/a/main.tf": "",
    }
    assert not discover(files, {"components/gateway/new.tf": "# new"}).ambiguities
    text = join_ambiguities(discover(files, {"modules/a/main.tf": "# changed"}))
    assert "components/dns isn't planned" in text
    files["foretell.yaml"] += "      components/dns: []\n"
    assert not discover(files, {"modules/a/main.tf": "# changed"}).ambiguities


def test_a_change_can_add_an_environment_but_no_variable(discover: Discover) -> None:
    inventory = LIST.replace("[dev]", "[dev, qa]").replace("PROD_ROLE", "ADMIN_ROLE")
    inventories = discover(FILES, {"foretell.yaml": inventory, "environments/qa.tfvars": SIZE})
    added = read_configs(inventories.head).keys() - read_configs(inventories.base).keys()
    assert added == {"shutter/qa"}
    assert "ADMIN_ROLE" not in repr(inventories.head.inventory.deployments)


def test_only_deleting_its_files_destroys_a_listed_stack(discover: Discover) -> None:
    edits: dict[str, Any] = {"foretell.yaml": LIST.replace("[dev, prod]", "[dev]")}
    assert read_guesses(discover(FILES, edits).head)["gateway/prod"].ambiguity_if_no_state
    edits["environments/prod.tfvars"] = None
    assert "gateway/prod" not in read_configs(discover(FILES, edits).head)
    edits["archive/prod.tfvars"] = SIZE
    moved = read_guesses(discover(FILES, edits).head)["gateway/prod"]
    assert "no longer listed" in moved.ambiguity


def test_a_state_keeps_the_environment_that_rules_select(discover: Discover) -> None:
    renamed = "[dev, {name: lab, backendConfig: {key: prod/gateway}}]"
    head = discover(FILES, {"foretell.yaml": LIST.replace("[dev, prod]", renamed)}).head
    assert read_configs(head).keys() == {"gateway/dev", "gateway/prod", "shutter/dev"}


@pytest.mark.parametrize(
    ("edits", "is_denied"),
    [
        ({"playground/prod/main.tf": BACKEND}, True),
        ({"tools/prod.tfvars": SIZE}, True),
        ({"atlantis.yaml": "projects: [{dir: tools, workspace: prod}]"}, True),
        ({"live/prod/new/main.tf": BACKEND}, False),
        ({"playground/dev/main.tf": BACKEND}, False),
    ],
)
def test_credentials_go_only_to_the_directories_that_the_base_has_in_their_environment(
    discover: Discover, edits: dict[str, str], is_denied: bool
) -> None:
    files = {"live/prod/db/main.tf": BACKEND, "tools/main.tf": BACKEND}
    files["foretell.yaml"] = GUESSES_WITH_ROLE
    guesses = read_guesses(discover(files, edits).head).values()
    assert any("the credentials of prod" in item.ambiguity for item in guesses) is is_denied
    assert not discover(files, edits, trusts_head=True).newcomers


@pytest.mark.parametrize(
    ("line", "is_denied"), [("", True), ("      components/*: [prod]\n", False)]
)
def test_a_glob_of_the_base_gives_credentials_to_a_new_directory(
    discover: Discover, line: str, is_denied: bool
) -> None:
    edits = {
        "components/new/main.tf": BACKEND,
        "foretell.yaml": f"{LIST}{line}      components/new: [prod]\n",
    }
    inventories = discover(FILES | {"foretell.yaml": LIST + line}, edits)
    assert bool(read_guesses(inventories.head)["new/prod"].ambiguity) is is_denied


def test_a_list_resolves_an_ambiguity(discover: Discover) -> None:
    code = BACKEND + 'locals { a = terraform.workspace == "prod" }'
    files = {"db/main.tf": code, "foretell.yaml": GUESSES_WITH_ROLE}
    text = join_ambiguities(discover(files, {"db/new.tf": "# new"}))
    assert "list your stacks" in text
    assert "?" not in text

    line = "db: [default, {name: prod, workspace: prod}]"
    files["foretell.yaml"] = f"discovery: {{stacks: {{paths: {{{line}}}}}}}"
    answered = discover(files, {"db/new.tf": "# new"})
    assert not answered.ambiguities
    assert {item["workspace"] for item in read_configs(answered.head).values()} == {"prod", None}


def test_a_change_of_a_module_says_how_to_turn_terraform_on(discover: Discover) -> None:
    files = {"db/main.tf": BACKEND + 'module "a" { source = "../lib" }', "lib/main.tf": ""}
    assert "To turn it on" in join_ambiguities(discover(files, {"lib/main.tf": "# changed"}))


@pytest.mark.parametrize("directory", [".bootstrap", "services/archive"])
def test_a_root_module_in_a_skipped_directory_is_an_ambiguity(
    discover: Discover, directory: str
) -> None:
    files = {f"{directory}/main.tf": BACKEND, "foretell.yaml": GUESSES_WITH_ROLE}
    assert directory in join_ambiguities(discover(files, {f"{directory}/new.tf": "# new"}))


@pytest.mark.parametrize(
    "names",
    [
        ["a/main.tf", "b/main.tf", "a/dev.tfvars", "a/dev.s3.tfbackend", "b/env/prod.tfvars"],
        ["live/prod/db/main.tf", *(f"live/prod/db/{x}.s3.tfbackend" for x in ("eu", "us"))],
        ["live/dev/db/main.tf", *(f"live/dev/db/{x}.s3.tfbackend" for x in ("live", "db-2"))],
        ["main.tf", "vars/prod.tfvars", "common.tfvars"],
        ["db/main.tf", "atlantis.yaml", "settings/eu.tfvars", "settings/us.tfvars"],
        ["on/main.tf", "1.5/main.tf", "a b: c/main.tf", "vars/prod.tfvars"],
    ],
)
def test_the_list_that_init_writes_has_exactly_the_guessed_stacks(
    tmp_path: Path, names: list[str]
) -> None:
    texts = {".tf": BACKEND, ".yaml": ATLANTIS, ".tfbackend": 'key = "a"', ".tfvars": SIZE}
    write_files(tmp_path, {name: texts[Path(name).suffix] for name in names})
    files, origin = RepositoryFiles([tmp_path]), RepositoryOrigin()
    guessed = discover_repository(files, origin, DiscoveryModel())
    settings = yaml.safe_load(format_starter_inventory(guessed, "schema.json"))["discovery"]
    listed = discover_repository(files, origin, DiscoveryModel.model_validate(settings))
    assert settings["stacks"]["enabled"] is False
    old, new = (
        {target.names: target.variant.describe(target.path) for target in repository.targets}
        for repository in (guessed, listed)
    )
    assert old
    assert new == old


def test_a_generated_inventory_leaves_out_ambiguous_stacks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    shared_state = LIST.replace("{{ environment.name }}/{{", "{{")
    write_files(tmp_path, FILES | {"foretell.yaml": shared_state})
    run_git(tmp_path, "init")
    monkeypatch.chdir(tmp_path)

    assert run(["inventory", "discover", "--output=yaml"]) == 0

    output = capsys.readouterr()
    generated = parse_inventory({"generated.yaml": output.out})
    assert read_configs(generated).keys() == {"shutter/dev"}
    assert "dev, prod may share a state" in output.err
