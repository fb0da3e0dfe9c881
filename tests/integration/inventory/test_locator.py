"""The inventory is `foretell.yaml`, or else an `inventory.yaml` in our format."""

from pathlib import Path

import pytest

from foretell.cli.app import run
from foretell.errors import InvalidRequest
from foretell.inventory.locator import InventoryLocator
from foretell.planning.local import describe_scope
from tests.support.git import run_git, write_files

NEW = "foretell.yaml"
OLD = "inventory.yaml"
SETTINGS = "discovery: {branch: main}"


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    run_git(tmp_path, "init")
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.parametrize(
    "text", [SETTINGS, "# empty", '{"policies": []}', "polices: []", "policies: [", " approvers: {"]
)
def test_the_old_name_is_found_with_a_warning(tmp_path: Path, text: str) -> None:
    write_files(tmp_path, {OLD: text})

    assert InventoryLocator().find(tmp_path) == tmp_path / OLD
    assert InventoryLocator().list_warnings(tmp_path)


@pytest.mark.parametrize(
    "text",
    [
        "all:\n  hosts: {db: {}}\n  vars: {resources: 1}",
        "all:\n  vars:\n    password: !vault x",
        "kind: Service\n---\nkind: Pod\nspec:\n  resources: {}",
        "workspaces: {hosts: {db: {}}}",
        "- apples",
    ],
)
def test_the_file_of_another_tool_is_ignored(tmp_path: Path, text: str) -> None:
    write_files(tmp_path, {OLD: text})
    assert InventoryLocator().find(tmp_path) is None

    write_files(tmp_path, {NEW: SETTINGS})
    assert InventoryLocator().find(tmp_path) == tmp_path / NEW


@pytest.mark.parametrize("name", [NEW, OLD])
def test_both_names_are_an_error_even_if_one_is_passed(tmp_path: Path, name: str) -> None:
    write_files(tmp_path, {OLD: SETTINGS, NEW: SETTINGS})

    with pytest.raises(InvalidRequest, match="both"):
        InventoryLocator((Path(name),)).find(tmp_path)


def test_passing_the_old_name_causes_no_warning(tmp_path: Path) -> None:
    write_files(tmp_path, {OLD: SETTINGS})
    assert not InventoryLocator((Path(OLD),)).list_warnings(tmp_path)


@pytest.mark.usefixtures("repository")
def test_the_scope_names_any_file_but_the_default() -> None:
    Path("infra").mkdir()

    assert describe_scope(Path(NEW), "") == ""
    assert describe_scope(Path("infra", NEW), "web") == "infra/foretell.yaml, web"


@pytest.mark.parametrize(
    ("command", "code"), [("inventory validate", 0), ("inventory discover", 0), ("init --force", 1)]
)
def test_commands_notice_the_old_name(
    repository: Path, capsys: pytest.CaptureFixture[str], command: str, code: int
) -> None:
    write_files(repository, {OLD: SETTINGS})

    assert run(command.split()) == code
    assert "rename it to foretell.yaml" in capsys.readouterr().err
