"""The repository that a command runs in: its inventory, its remote and what it deploys."""

import asyncio
from pathlib import Path

from foretell.discovery.repository import DiscoveredRepository, discover_repository
from foretell.errors import InvalidRequest
from foretell.inventory.load import LoadedInventory, with_discovered_items
from foretell.inventory.load.schema import DEFAULT_FILE, DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import BASE, RepositoryFiles
from foretell.planning.local import read_origin
from foretell.system.git import Checkouts
from foretell.system.settings import read_settings
from foretell.system.tree import find_work_tree


def list_default_files() -> list[Path]:
    """Return the inventory of the current directory, for a command that has no file argument."""
    return [Path(DEFAULT_FILE)]


async def discover_work_tree(root: Path, settings: DiscoveryModel) -> DiscoveredRepository:
    """Return what the work tree deploys, without the files that git ignores."""
    copy = await Checkouts.unrestricted(read_settings().cache_dir).copy_worktree(root)
    return discover_repository(RepositoryFiles([copy]), await read_origin(root), settings)


def add_discovered_items(loaded: LoadedInventory, file: Path) -> LoadedInventory:
    """Add auto-detected deployments, if the inventory lists none and is in a git repository."""
    try:
        root = find_work_tree(file.resolve())
    except InvalidRequest:
        return loaded
    if loaded.lists_deployments:
        return loaded

    repository = asyncio.run(discover_work_tree(root, loaded.discovery))
    return with_discovered_items(loaded, repository.describe(BASE))
