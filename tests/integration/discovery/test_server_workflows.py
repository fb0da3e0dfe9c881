"""A stack whose Atlantis workflow is defined on the server needs its variables declared."""

from pathlib import Path

import pytest

from foretell.discovery.init.starter import format_starter_inventory
from foretell.discovery.inventory_pair import RevisionInventories
from foretell.discovery.repository import RepositoryOrigin, discover_repository
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles
from tests.support.discovery import BACKEND, SIZE, Discover
from tests.support.git import write_files

ON_SERVER = "projects: [{dir: db, workspace: prod, workflow: custom}]\n"
DETECTED = "discovery: {overrides: {db: {plan: {enabled: true}}}}"
LISTED = "discovery: {stacks: {workspace: '{{ environment.name }}', paths: {db: [prod]}}}"
FILES = {"db/main.tf": BACKEND, "atlantis.yaml": ON_SERVER}

detected_or_listed = pytest.mark.parametrize("inventory", [DETECTED, LISTED])


def list_undeclared(inventories: RevisionInventories) -> list[str]:
    """Return the environments of the head's stacks that are Unknown because of the workflow."""
    resources = inventories.head.inventory.resources
    assert resources
    return [
        resource.metadata["environment"]
        for resource in resources
        if "`custom`" in resource.guesses.ambiguity and "`vars`" in resource.guesses.ambiguity
    ]


@detected_or_listed
@pytest.mark.parametrize("name", ["db/main.tf", "db/terragrunt.hcl"])
def test_the_stack_is_ambiguous(discover: Discover, inventory: str, name: str) -> None:
    code = BACKEND if name.endswith(".tf") else 'terraform { source = "tfr:///acme/db/aws" }'
    files = {name: code, "atlantis.yaml": ON_SERVER, "foretell.yaml": inventory}
    assert list_undeclared(discover(files))


@pytest.mark.parametrize("option", ["vars: {}", "varFiles: []"])
@pytest.mark.parametrize(
    "settings",
    [
        "overrides: {db: {plan: {enabled: true}, jobAgentConfig: {OPTION}}}",
        "stacks: {OPTION, paths: {db: [prod]}}",
        "stacks: {paths: {db: {OPTION, environments: [prod]}}}",
        "stacks: {paths: {db: [{name: prod, OPTION}]}}",
    ],
)
def test_an_empty_declaration_is_enough(discover: Discover, settings: str, option: str) -> None:
    inventory = f"discovery: {{{settings.replace('OPTION', option)}}}"
    [resource] = discover(FILES | {"foretell.yaml": inventory}).head.inventory.resources
    assert not resource.guesses.ambiguity


@detected_or_listed
@pytest.mark.parametrize(
    "known",
    [
        ON_SERVER.replace(", workflow: custom", ""),
        ON_SERVER.replace("custom", "default"),
        ON_SERVER + "workflows: {custom: null}",
    ],
)
def test_the_workflow_of_the_head_counts(discover: Discover, inventory: str, known: str) -> None:
    files = FILES | {"foretell.yaml": inventory}
    resolved = discover(files, {"atlantis.yaml": known, "db/new.tf": "# new"})
    [resource] = resolved.head.inventory.resources
    assert not resource.guesses.ambiguity
    assert not resolved.ambiguities
    assert list_undeclared(discover(files | {"atlantis.yaml": known}, FILES)) == ["prod"]


@detected_or_listed
@pytest.mark.parametrize("text", ["", "projects: 3", "projects: [{dir: db, workspace: dev}]"])
def test_removing_the_project_declares_nothing(
    discover: Discover, inventory: str, text: str
) -> None:
    inventories = discover(FILES | {"foretell.yaml": inventory}, {"atlantis.yaml": text})
    assert list_undeclared(inventories) == ["prod"]


@pytest.mark.parametrize("inventory", [DETECTED, LISTED.replace("[prod]", "[dev, prod]")])
@pytest.mark.parametrize("key", ["workspace", "name"])
def test_another_project_in_the_directory_is_unaffected(
    discover: Discover, inventory: str, key: str
) -> None:
    text = (
        "projects: [{dir: db, KEY: dev, workflow: own}, {dir: db, KEY: prod, workflow: custom}]\n"
        "workflows: {own: {plan: {steps: [{init: {extra_args: [-backend-config=key=dev]}}]}}}"
    )
    files = FILES | {"atlantis.yaml": text.replace("KEY", key), "foretell.yaml": inventory}
    assert list_undeclared(discover(files)) == ["prod"]


@pytest.mark.parametrize("directories", [["db"], ["dns", "web"], ["db", "dns", "web"]])
def test_a_generated_list_declares_nothing(
    discover: Discover, tmp_path: Path, directories: list[str]
) -> None:
    files = dict(FILES)
    for directory in directories:
        files |= {f"{directory}/main.tf": BACKEND, f"{directory}/prod.tfvars": SIZE}
    write_files(tmp_path, files)
    guessed = discover_repository(RepositoryFiles([tmp_path]), RepositoryOrigin(), DiscoveryModel())

    starter = format_starter_inventory(guessed, "schema.json").replace(": false", ": true")
    assert "`custom`" in starter
    inventories = discover(files | {"foretell.yaml": starter})
    assert list_undeclared(inventories) == ["prod"]
    for resource in inventories.head.inventory.resources:
        assert bool(resource.config["files"]) == (resource.config["path"] != "db")


@detected_or_listed
@pytest.mark.parametrize(
    ("glob", "matches"), [("d*", True), ("./**/d?/", True), ("db/**", True), ("db/*", False)]
)
def test_a_glob_names_directories(
    discover: Discover, inventory: str, glob: str, matches: bool
) -> None:
    files = {"atlantis.yaml": ON_SERVER.replace("db", f"'{glob}'"), "foretell.yaml": inventory}
    assert bool(list_undeclared(discover(FILES | files))) == matches


@pytest.mark.parametrize("field", ["workflow: null", "name: 123", "workspace: null"])
def test_a_field_can_be_null_or_a_number(discover: Discover, field: str) -> None:
    text = ON_SERVER.replace("]", f", {{dir: dns, {field}}}]")
    assert list_undeclared(discover(FILES | {"atlantis.yaml": text, "foretell.yaml": LISTED}))


@pytest.mark.parametrize("declaration", ["", "vars: {}, "])
def test_an_unreadable_file_requires_a_declaration(discover: Discover, declaration: str) -> None:
    inventory = LISTED.replace("paths", f"{declaration}paths")
    files = FILES | {"atlantis.yaml": "projects: 3", "foretell.yaml": inventory}
    [resource] = discover(files).head.inventory.resources
    assert ("can't read atlantis.yaml" in resource.guesses.ambiguity) == (not declaration)
