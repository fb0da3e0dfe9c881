"""Which entries of `destroy` are requests, and which are mistakes. No Terraform runs."""

from pathlib import Path

import pytest

from foretell.discovery.repository import RepositoryOrigin
from foretell.errors import InvalidRequest
from foretell.inventory.load import parse_inventory
from foretell.inventory.locator import InventoryLocator
from foretell.model.inputs.context import Checkout
from foretell.planning.change import PlannedChange
from foretell.planning.pull_request import PullRequestFiles, read_pull_request
from foretell.system.reads import Changes
from tests.support.git import Files, write_files

CODE = 'terraform {\n  backend "s3" {}\n}\n'
LIST = "discovery: {stacks: {workspace: '{{ resource.name }}', paths: {db: [prod/eu, prod/us]}}}\n"
DEPLOYMENTS = """\
jobAgents:
  - {name: a, type: terraform, config: {repository: {url: ., path: "{{ deployment.name }}"}}}
environments: [{name: prod}]
resources: [{identifier: main}]
deployments: [{name: db}]
"""


def read(root: Path, inventory: str, edits: Files) -> PlannedChange:
    for name in ("base", "head"):
        write_files(root / name, {"foretell.yaml": inventory, "db/main.tf": CODE})
    write_files(root / "head", edits)

    changes = Changes.from_files(root / "base", root / "head", edits)
    checkouts = Checkout("", "base"), Checkout("", "head")
    locator = InventoryLocator((Path("foretell.yaml"),))
    return read_pull_request(PullRequestFiles(*checkouts, changes, RepositoryOrigin(), locator))


def list_destroyed(change: PlannedChange) -> list[str]:
    return sorted(name for inputs in change.all_inputs for _, name in inputs.to_destroy)


@pytest.mark.parametrize(
    ("entry", "destroyed"),
    [
        ("./db/", ["db/prod/eu", "db/prod/us"]),
        ("{path: db, environment: prod}", ["db/prod/eu", "db/prod/us"]),
        ("{path: db, environment: prod/eu}", ["db/prod/eu"]),
    ],
)
def test_a_request_selects_removed_stacks(tmp_path: Path, entry: str, destroyed: list[str]) -> None:
    change = read(tmp_path, LIST, {"db": None, "foretell.yaml": f"{LIST}destroy: [{entry}]"})
    assert list_destroyed(change) == destroyed
    assert not change.destroy_problems


def test_a_listed_deployment_is_selected_by_its_rendered_path(tmp_path: Path) -> None:
    inventory = DEPLOYMENTS.replace("[{name: db}]", "[]") + "destroy: [db]"
    change = read(tmp_path, DEPLOYMENTS, {"db": None, "foretell.yaml": inventory})
    assert list_destroyed(change) == ["main"]


def test_respelling_an_old_entry_requests_nothing(tmp_path: Path) -> None:
    edits = {"db": None, "foretell.yaml": f"{LIST}destroy: [{{path: /db}}]"}
    assert list_destroyed(read(tmp_path, f"{LIST}destroy: [db]", edits)) == []


@pytest.mark.parametrize(
    ("inventory", "deletions", "fix"),
    [
        (f"{LIST}destroy: [db]", {}, "both the stack's own files"),
        ("discovery: {stacks: {paths: {}}}\ndestroy: [db]", {}, "both the stack's own files"),
        (f"{LIST}destroy: [bd]", {}, "already merged, revert it"),
        (f"{LIST}destroy: [.]", {"db": None}, "`{path: db, environment: prod/eu}`"),
        (f"{LIST}destroy: [{{path: db, environment: eu}}]", {"db": None}, "Correct the entry"),
    ],
    ids=["still there", "only unlisted", "no stack", "a parent", "another environment"],
)
def test_a_request_without_a_removed_stack_is_an_error(
    tmp_path: Path, inventory: str, deletions: Files, fix: str
) -> None:
    change = read(tmp_path, LIST, {**deletions, "foretell.yaml": inventory})

    (problem,) = change.destroy_problems
    assert problem.fails
    assert fix in problem.message
    assert list_destroyed(change) == []


def test_a_request_names_the_environment_if_another_stays(tmp_path: Path) -> None:
    def list_environments(names: str) -> str:
        options = "backendFiles: ['{{ environment.name }}.tfbackend']"
        return f"discovery: {{stacks: {{{options}, paths: {{db: [{names}]}}}}}}\n"

    for name in ("base", "head"):
        write_files(tmp_path / name, {f"db/{one}.tfbackend": f'key = "{one}"' for one in "ab"})
    edits = {"db/b.tfbackend": None, "foretell.yaml": f"{list_environments('a')}destroy: [db]"}

    (problem,) = read(tmp_path, list_environments("a, b"), edits).destroy_problems

    assert problem.fails
    assert problem.message.endswith("Use `{path: db, environment: b}` instead")


def test_a_pattern_is_refused() -> None:
    with pytest.raises(InvalidRequest, match="exact directory"):
        parse_inventory({"foretell.yaml": "destroy: [live/*]"})
