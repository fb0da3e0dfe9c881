"""In which workspaces, and with which files, a discovered root module is planned."""

import json
from pathlib import Path
from typing import Any

import pytest

from foretell.discovery.repository import RepositoryOrigin, discover_repository
from foretell.discovery.terraform.atlantis import read_atlantis_config
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import (
    RepositoryFiles,
    RevisionTree,
    open_checkouts,
)
from foretell.terraform.graph.units import Unit, read_unit
from tests.support.discovery import ATLANTIS, BACKEND, SIZE
from tests.support.git import write_files


def list_stacks(
    tmp_path: Path, *revisions: dict[str, str], revision: int = -1, **settings: object
) -> list[str]:
    """Describe a revision's targets: directory, `@workspace`, files, and `?` for an ambiguity."""
    directories = [tmp_path / str(position) for position in range(len(revisions))]
    for directory, files in zip(directories, revisions, strict=True):
        write_files(directory, files)
    enabled = {"overrides": {"agent:terraform": {"plan": {"enabled": True}}}}
    model = DiscoveryModel.model_validate(enabled | settings)
    repository = discover_repository(RepositoryFiles(directories), RepositoryOrigin(), model)
    items = repository.describe(revision % len(revisions))
    lines = []
    for resource in items.content["resources"]:
        config = resource["config"]
        guesses = items.guesses[resource["identifier"]]
        workspace = f"@{config['workspace']}" if config["workspace"] else ""
        inputs = (
            *config["files"],
            *config["backendFiles"],
            *config["backendConfig"].values(),
            *(item.partition("=")[2] for item in config["vars"]),
        )
        words = config["path"], workspace, *inputs, "?" * bool(guesses.ambiguity)
        lines.append(" ".join(filter(None, words)))
    return sorted(lines)


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("# terraform.workspace", ["db"]),
        ("locals { a = terraform.workspace }", ["db ?"]),
        ('module "m" { source = "../lib" }', ["db ?"]),
        ('locals { a = terraform.workspace == "prod" }', ["db ?", "db @prod"]),
        (
            "locals {\n env = terraform.workspace\n m = { qa = 1, live = 2 }\n"
            " a = local.m[local.env]\n}",
            ["db @live", "db @qa"],
        ),
        (
            "locals {\n m = { qa = 1 }\n a = lookup(local.m, terraform.workspace, 2)\n}",
            ["db ?", "db @qa"],
        ),
    ],
)
def test_workspaces_in_the_code(tmp_path: Path, code: str, expected: list[str]) -> None:
    module = "locals { a = terraform.workspace }"
    files = {"db/main.tf": BACKEND + code}
    files |= {"lib/main.tf": module} if "lib" in code else {}
    assert list_stacks(tmp_path, files) == expected


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (["db/config/production.tfvars.json"], ["db config/production.tfvars.json"]),
        (["db/terraform.tfvars", "db/example.tfvars", "db/tests/a.tfvars"], ["db"]),
        (["db/terraform.tfvars", "db/local.tfvars"], ["db local.tfvars ?"]),
        (["db/dev.tfvars", "db/prod.tfvars"], ["db dev.tfvars ?", "db prod.tfvars ?"]),
        (
            ["db/common.tfvars", "db/env/prod.tfvars", "db/env/prod.local.tfbackend"],
            ["db common.tfvars env/prod.tfvars env/prod.local.tfbackend"],
        ),
        (
            [
                f"db/{x}/{name}"
                for x in ("eu", "us")
                for name in ("terraform.tfvars", "backend.hcl")
            ],
            ["db eu/terraform.tfvars eu/backend.hcl", "db us/terraform.tfvars us/backend.hcl"],
        ),
        (
            ["db/production.tfvars", "db/backend-prod.hcl"],
            ["db backend-prod.hcl ?", "db production.tfvars ?"],
        ),
        (
            ["dns/main.tofu", "vars/db/prod.tfvars", "vars/backend.tfvars"],
            ["db ../vars/db/prod.tfvars ../vars/backend.tfvars", "dns ../vars/backend.tfvars"],
        ),
        (["envs/prod/main.tf", "envs/prod/prod.tfvars"], ["db", "envs/prod prod.tfvars"]),
        (["db/backends/eu.tfvars"], ["db backends/eu.tfvars backends/eu.tfvars"]),
        (["db/nginx/backend.conf", "shared.tfvars", "db/shared.auto.tfvars"], ["db"]),
        (["dns/main.tf.json"], ["db", "dns"]),
    ],
)
def test_conventions_for_files(tmp_path: Path, names: list[str], expected: list[str]) -> None:
    texts = {
        ".tf": BACKEND,
        ".tofu": BACKEND,
        ".tf.json": '{"terraform": {"backend": {"s3": {}}}}',
        "backend.tfvars": 'bucket = "states"',
        "backend.hcl": 'bucket = "states"',
        "backend-prod.hcl": 'key = "prod"',
        "backends/eu.tfvars": f'key = "eu"\n{SIZE}',
    }
    files = {
        name: next((texts[suffix] for suffix in texts if name.endswith(suffix)), SIZE)
        for name in ("db/main.tf", *names)
    }
    assert list_stacks(tmp_path, files) == expected


@pytest.mark.parametrize(("test", "mark"), [(' == "default"', ""), ("", " ?")])
def test_an_environment_with_a_backend_file_is_no_workspace(
    tmp_path: Path, test: str, mark: str
) -> None:
    code = f"locals {{ a = terraform.workspace{test} }}"
    files = {"db/main.tf": BACKEND + code, "db/prod.s3.tfbackend": ""}
    assert list_stacks(tmp_path, files) == [f"db prod.s3.tfbackend{mark}"]


def test_a_variables_file_can_name_the_workspaces(tmp_path: Path) -> None:
    code = "locals {\n env = lower(terraform.workspace)\n a = var.size[local.env]\n}"
    files = {"db/main.tf": BACKEND + code, "db/terraform.tfvars.json": '{"size": {"qa": 1}}'}
    assert list_stacks(tmp_path, files) == ["db @qa"]


@pytest.mark.parametrize(("other", "mark"), [("default", ""), ("prod-eu", " ?")])
def test_variables_files_name_workspaces(tmp_path: Path, other: str, mark: str) -> None:
    files = {f"db/{name}.tfvars": SIZE for name in (other, "prod")}
    files["db/main.tf"] = BACKEND + "locals { a = terraform.workspace }"
    expected = [f"db @{name} {name}.tfvars{mark}" for name in (other, "prod")]
    assert list_stacks(tmp_path, files) == sorted(expected)


def test_a_first_variables_file_destroys_no_workspace(tmp_path: Path) -> None:
    base = {"db/main.tf": BACKEND + 'locals { a = terraform.workspace == "prod" }'}
    assert list_stacks(tmp_path, base, base | {"db/qa.tfvars": SIZE}, revision=0) == ["db ?"]


def test_a_change_of_the_code_removes_no_workspace(tmp_path: Path) -> None:
    base = {"db/main.tf": BACKEND + 'locals { a = terraform.workspace == "prod" }'}
    assert list_stacks(tmp_path, base, {"db/main.tf": BACKEND}) == ["db ?", "db @prod"]


def test_each_side_is_read_with_its_own_atlantis_file(tmp_path: Path) -> None:
    base = {"db/main.tf": "", "atlantis.yaml": ATLANTIS}
    added = "  - {name: asia, dir: db, workspace: asia, workflow: own}\nworkflows:"
    head = base | {"atlantis.yaml": ATLANTIS.replace("workflows:", added).replace("settings", "x")}
    assert list_stacks(tmp_path, base, head, revision=0) == [
        "db @america ../settings/us.tfvars us b c",
        "db @default ../settings/eu.tfvars eu b c",
    ]
    assert list_stacks(tmp_path, base, head) == [
        "db @america ../x/us.tfvars us b c",
        "db @asia ../x/asia.tfvars asia b c",
        "db @default ../x/eu.tfvars eu b c",
    ]


@pytest.mark.parametrize("text", ["projects: []", "projects: [{dir: db, workspace: dev}]"])
def test_a_project_that_is_only_unlisted_is_not_destroyed(tmp_path: Path, text: str) -> None:
    projects = "projects: [{dir: db, workspace: dev}, {dir: db, workspace: prod}]"
    base = {"db/main.tf": BACKEND, "atlantis.yaml": projects}
    assert list_stacks(tmp_path, base, base | {"atlantis.yaml": text}) == ["db @dev", "db @prod"]


def test_a_directory_and_a_file_of_different_stages_are_an_ambiguity(tmp_path: Path) -> None:
    files = {"staging/db/main.tf": BACKEND, "staging/db/prod.tfvars": SIZE}
    assert list_stacks(tmp_path, files) == ["staging/db prod.tfvars ?"]


@pytest.mark.parametrize("pattern", [".bootstrap", "services/archive", "services"])
def test_an_included_root_module_is_a_stack(tmp_path: Path, pattern: str) -> None:
    files = {".bootstrap/main.tf": BACKEND, "services/archive/main.tf": BACKEND}
    expected = "services/archive" if "services" in pattern else pattern
    assert list_stacks(tmp_path, files, include=[pattern]) == [expected]


@pytest.mark.parametrize("text", ["projects: 3", ATLANTIS.replace("PROJECT_NAME", "REGION")])
def test_an_atlantis_file_that_is_unclear_is_an_ambiguity(tmp_path: Path, text: str) -> None:
    stacks = list_stacks(tmp_path, {"db/main.tf": BACKEND, "atlantis.yaml": text})
    assert {stack[-1] for stack in stacks} == {"?"}


def test_a_unit_is_evaluated_again_only_if_a_file_of_it_differs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unit = 'terraform { source = "tfr:///acme/vpc/aws" }'
    files = {"a/terragrunt.hcl": unit, "b/terragrunt.hcl": unit}
    write_files(tmp_path / "base", files)
    write_files(tmp_path / "head", files | {"b/terragrunt.hcl": f"{unit}\ninputs = {{}}"})
    directories = []

    def read_and_count(tree: Any, directory: str) -> Unit | None:
        directories.append(directory)
        return read_unit(tree, directory)

    monkeypatch.setattr("foretell.terraform.graph.units.read_unit", read_and_count)
    both = open_checkouts(tmp_path / "base", tmp_path / "head")
    for revisions in (RepositoryFiles(both.revisions[:1]), both, both):
        discover_repository(revisions, RepositoryOrigin("infra"), DiscoveryModel())
    assert directories == ["a", "b", "b"]


@pytest.mark.parametrize(
    "step", ["env: {name: TF_VAR_stage, value: prod}", "plan: {extra_args: [-destroy]}"]
)
def test_other_settings_of_an_atlantis_workflow_are_an_ambiguity(tmp_path: Path, step: str) -> None:
    text = f"projects: [{{dir: db}}]\nworkflows: {{default: {{plan: {{steps: [{{{step}}}]}}}}}}"
    files = {"db/main.tf": BACKEND, "atlantis.yaml": text}
    assert list_stacks(tmp_path, files) == ["db @default ?"]


def test_a_file_that_atlantis_does_not_pass_is_an_ambiguity(tmp_path: Path) -> None:
    files = {
        "db/main.tf": BACKEND,
        "db/test.tfvars": SIZE,
        "atlantis.yaml": "projects: [{dir: db}]",
    }
    assert list_stacks(tmp_path, files) == ["db test.tfvars ?"]


def test_a_shared_file_fits_an_environment_with_an_underscore(tmp_path: Path) -> None:
    files = {"prod_eu/db/main.tf": BACKEND, "vars/prod_eu.tfvars": SIZE, "vars/dev.tfvars": SIZE}
    assert list_stacks(tmp_path, files) == ["prod_eu/db ../../vars/prod_eu.tfvars"]


def test_atlantis_projects_keep_their_names_however_dir_is_spelled(tmp_path: Path) -> None:
    write_files(tmp_path, {"atlantis.yaml": ATLANTIS.replace("workspace: america, ", "")})
    projects = read_atlantis_config(RevisionTree(tmp_path)).projects["db"]
    assert [project.name for project in projects] == ["eu", "us"]


@pytest.mark.parametrize("comment", ["don't edit", "-var-file old.tfvars"])
def test_a_shell_comment_in_an_atlantis_step_is_ignored(tmp_path: Path, comment: str) -> None:
    steps = f"""[{{run: "true # {comment}"}}, {{run: "terraform plan -var 'a=b #c'"}}]"""
    text = f"projects: [{{dir: db}}]\nworkflows: {{default: {{plan: {{steps: {steps}}}}}}}"
    files = {"db/main.tf": BACKEND, "atlantis.yaml": text}
    assert list_stacks(tmp_path, files) == ["db @default b #c"]


@pytest.mark.parametrize("names", [("prod-eu", "prod-us"), ("prod_eu", "prod_us")])
def test_a_stack_gets_no_variables_of_another_region(
    tmp_path: Path, names: tuple[str, str]
) -> None:
    files = {f"{name}/db/main.tf": BACKEND for name in names}
    files |= {f"vars/{name}.tfvars": SIZE for name in names}

    assert list_stacks(tmp_path, files) == [f"{name}/db ../../vars/{name}.tfvars" for name in names]


@pytest.mark.parametrize("command", ["echo ${X%% #*};", r"echo a\ #b;", "true;# don't\n"])
def test_only_a_real_comment_hides_the_flags_of_a_step(tmp_path: Path, command: str) -> None:
    steps = json.dumps([{"run": f"{command} terraform plan -var a=b"}])
    text = f"projects: [{{dir: db}}]\nworkflows: {{default: {{plan: {{steps: {steps}}}}}}}"

    assert list_stacks(tmp_path, {"db/main.tf": BACKEND, "atlantis.yaml": text}) == [
        "db @default b"
    ]


@pytest.mark.parametrize(
    ("block", "own_files", "expected"),
    [
        ('key = "db"', {}, ["infra/db ../scripts/prod.s3.tfbackend"]),
        ('\nassume_role = { a = 1 }\nbucket = "db"\n', {}, ["infra/db"]),
        ("", {"backend.hcl": 'bucket = "db"'}, ["infra/db backend.hcl"]),
        ('bucket = "db"', {}, ["infra/db"]),
        ("", {"dev.s3.tfbackend": 'bucket = "db"'}, ["infra/db dev.s3.tfbackend"]),
        ("", {"prod.s3.tfbackend": 'bucket = "db"'}, ["infra/db prod.s3.tfbackend"]),
        ("", {"prod.tfvars": ""}, ["infra/db prod.tfvars ../scripts/prod.s3.tfbackend"]),
    ],
)
def test_a_shared_backend_file_adds_no_stack_to_a_modules_own(
    tmp_path: Path, block: str, own_files: dict[str, str], expected: list[str]
) -> None:
    files = {f"infra/db/{name}": text for name, text in own_files.items()}
    files["infra/db/main.tf"] = f'terraform {{\n backend "s3" {{ {block} }}\n}}\n'
    files["infra/scripts/prod.s3.tfbackend"] = 'bucket = "states"'
    assert list_stacks(tmp_path, files) == expected


def test_a_directory_of_backends_overrides_a_modules_default(tmp_path: Path) -> None:
    files = {f"backends/{name}.tfbackend": f'bucket = "{name}"' for name in ("dev", "prod")}
    expected = [f"db ../{path}" for path in files]
    files["db/main.tf"] = 'terraform {\n backend "s3" { bucket = "dev" }\n}\n'
    assert list_stacks(tmp_path, files) == expected


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (
            {"common/prod.tfvars": "size = 1", "db/prod.tfvars": "size = 2"},
            "db ../common/prod.tfvars prod.tfvars",
        ),
        (
            {"eu/prod.tfvars": "size = 1", "db/eu-prod.tfbackend": ""},
            "db ../eu/prod.tfvars eu-prod.tfbackend",
        ),
        (
            {
                "common/prod.tfbackend": 'bucket = "a"\nregion = "eu"',
                "db/prod.tfbackend": 'key = "db"\nregion = "eu"',
            },
            "db ../common/prod.tfbackend prod.tfbackend",
        ),
    ],
    ids=["precedence", "region", "partial backends"],
)
def test_a_shared_file_complements_a_modules_own(
    tmp_path: Path, files: dict[str, str], expected: str
) -> None:
    code = 'terraform {\n backend "s3" {}\n}\nvariable "size" {}\n'
    assert list_stacks(tmp_path, {**files, "db/main.tf": code}) == [expected]
