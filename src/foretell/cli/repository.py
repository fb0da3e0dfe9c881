"""The repository that a command runs in: its inventory, its remote and what it deploys."""

import asyncio
from pathlib import Path

from foretell.discovery.revisions import (
    DEFAULT_FILE,
    DiscoveredRepository,
    discover_repository,
)
from foretell.errors import InvalidRequest
from foretell.inventory.load import LoadedInventory, add_items
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.planning.local import locate_inventory, read_origin
from foretell.system.git import Checkouts
from foretell.system.settings import read_settings
from foretell.system.tree import find_work_tree


def describe_scope(file: Path | None, deployment: str) -> str:
    """Name the part of the repository that a job plans or applies, or return "" for all of it.

    It depends only on the job's options, so that a pull request's content can't rename the check.
    """
    path = locate_inventory(file)[1][0].as_posix()
    return ", ".join(filter(None, ("" if path == DEFAULT_FILE else path, deployment)))


async def discover_work_tree(root: Path, settings: DiscoveryModel) -> DiscoveredRepository:
    """Return what the work tree deploys, without the files that git ignores."""
    copy = await Checkouts(read_settings().cache_dir / "checkouts").copy_worktree(root)
    return discover_repository(RepositoryFiles([copy]), await read_origin(root), settings)


def add_discovered_items(loaded: LoadedInventory, file: Path) -> LoadedInventory:
    """Add the deployments of the file's repository, if it has one and the file lists none."""
    try:
        root = find_work_tree(file.resolve())
    except InvalidRequest:
        return loaded
    if loaded.lists_deployments:
        return loaded
    repository = asyncio.run(discover_work_tree(root, loaded.discovery))
    return add_items(loaded, repository.describe(revision=0))
