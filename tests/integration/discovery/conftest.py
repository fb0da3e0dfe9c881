"""Run auto-detection on two revisions of a repository."""

from pathlib import Path
from tempfile import mkdtemp
from typing import Any

import pytest

from foretell.discovery.inventory_pair import RevisionInventories
from foretell.discovery.repository import RepositoryOrigin
from foretell.discovery.revisions import RepositoryRevision, read_inventories
from foretell.inventory.locator import InventoryLocator
from tests.support.discovery import Discover
from tests.support.git import Files, write_files
from tests.support.kubernetes.gitops import URL


@pytest.fixture
def discover(tmp_path: Path) -> Discover:
    def read(
        files: Files, edits: Files | None = None, url: str = URL, **options: Any
    ) -> RevisionInventories:
        revisions = []
        for name, content in (("base", files), ("head", {**files, **(edits or {})})):
            directory = Path(mkdtemp(dir=tmp_path))
            write_files(directory, content)
            revisions.append(
                RepositoryRevision(name, directory, InventoryLocator().find(directory))
            )
        origin = RepositoryOrigin(url, directory_name="shop")
        return read_inventories(revisions[0], revisions[1], origin, **options)

    return read
