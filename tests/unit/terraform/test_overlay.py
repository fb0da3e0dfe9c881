"""The copy of a commit that has a job's prepared files."""

import errno
import os
import shutil
from pathlib import Path

import pytest

from foretell.engine.agent.errors import mask_errors
from foretell.errors import AgentUnavailable
from foretell.system.tree import list_entries
from foretell.terraform.prepared import JobFiles


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    tree = tmp_path / "commit"
    (tree / "app/submodule").mkdir(parents=True)
    (tree / "app/main.tf").write_text("# committed")
    (tree / "current").symlink_to("app")
    return tree


def test_an_overlay_has_the_files_links_and_submodules_of_the_commit(tree: Path) -> None:
    overlay = JobFiles(tree.parent, {}).make_overlay(tree)

    assert set(list_entries(overlay, "")) == {"app/main.tf", "app/submodule", "current"}
    assert (overlay / "current/main.tf").read_text() == "# committed"


def test_a_full_temporary_directory_is_named_as_the_cause(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def write_to_full_disk(*_: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "link", write_to_full_disk)
    monkeypatch.setattr(shutil, "copy2", write_to_full_disk)

    with pytest.raises(AgentUnavailable, match="No space left on device"), mask_errors():
        JobFiles(tree.parent, {}).make_overlay(tree)
