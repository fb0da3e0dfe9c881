"""The inventory is `foretell.yaml`, unless the user passes another path."""

from pathlib import Path

import pytest

from foretell.inventory.locator import InventoryLocator
from foretell.planning.local import describe_scope
from tests.support.git import run_git, write_files

DEFAULT = "foretell.yaml"
SETTINGS = "discovery: {branch: main}"


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    run_git(tmp_path, "init")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_another_name_is_read_only_if_it_is_passed(tmp_path: Path) -> None:
    write_files(tmp_path, {"inventory.yaml": SETTINGS})
    assert InventoryLocator().find(tmp_path) is None

    write_files(tmp_path, {DEFAULT: SETTINGS})
    assert InventoryLocator().find(tmp_path) == tmp_path / DEFAULT
    assert InventoryLocator((Path("inventory.yaml"),)).find(tmp_path) == tmp_path / "inventory.yaml"


@pytest.mark.usefixtures("repository")
def test_the_scope_names_any_file_but_the_default() -> None:
    Path("infra").mkdir()

    assert describe_scope(Path(DEFAULT), "") == ""
    assert describe_scope(Path("infra", DEFAULT), "web") == "infra/foretell.yaml, web"
