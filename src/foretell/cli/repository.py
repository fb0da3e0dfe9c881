"""The repository that a command runs in: its inventory, its remote and what it deploys."""

import asyncio
import os
from pathlib import Path

from foretell.discovery.revisions import (
    DEFAULT_FILE,
    DiscoveredRepository,
    RepositoryOrigin,
    discover_repository,
)
from foretell.errors import InvalidRequest
from foretell.inventory.load import LoadedInventory, add_items
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.system.git import Checkouts
from foretell.system.git.changes import find_branch, read_origin_url
from foretell.system.settings import read_settings
from foretell.system.tree import find_work_tree


def locate_inventory(file: Path | None) -> tuple[Path, list[Path]]:
    """Return the repository's work tree, and the paths in it at which to look for the inventory.

    The default is `inventory.yaml` in the current folder, or else at the top of the repository.
    """
    path = file.resolve() if file else Path.cwd() / DEFAULT_FILE
    root = find_work_tree(path if file else path.parent)
    # Keep the path as it was typed. A link in the work tree must not choose the base's inventory.
    shell_folder = Path(os.environ.get("PWD", "."))
    folder = shell_folder if shell_folder.resolve() == Path.cwd() else Path.cwd()
    typed = Path(os.path.abspath(folder / (file or DEFAULT_FILE)))
    top = next((item for item in (*reversed(typed.parents), typed) if item.resolve() == root), None)
    relative_path = typed.relative_to(top) if top else path.relative_to(root)
    return root, [relative_path, *([] if file else [Path(DEFAULT_FILE)])]


def describe_scope(file: Path | None, deployment: str) -> str:
    """Name the part of the repository that a job plans or applies, or return "" for all of it.

    It depends only on the job's options, so that a pull request's content can't rename the check.
    """
    path = locate_inventory(file)[1][0].as_posix()
    return ", ".join(filter(None, ("" if path == DEFAULT_FILE else path, deployment)))


async def read_origin(root: Path) -> RepositoryOrigin:
    """Return what git knows about the repository's remote."""
    url, branch = await asyncio.gather(read_origin_url(root), find_branch(root, "origin/HEAD"))
    return RepositoryOrigin(url, branch, root.name)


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
