"""The repository that a command runs in: its inventory, its remote and what it deploys."""

import asyncio
from pathlib import Path

import typer

from foretell.discovery.repository import DiscoveredRepository, discover_repository
from foretell.errors import InvalidRequest
from foretell.inventory.load import LoadedInventory, with_discovered_items
from foretell.inventory.load.schema import DEFAULT_FILE, DiscoveryModel
from foretell.inventory.locator import DEFAULT_NAMES, OLD_FILE, InventoryLocator
from foretell.kubernetes.sources.files import BASE, RepositoryFiles
from foretell.planning.local import locate_inventory, read_origin
from foretell.system.git import Checkouts
from foretell.system.settings import read_settings
from foretell.system.tree import find_work_tree
from foretell.text.invisible import escape_invisible


def describe_scope(file: Path | None, deployment: str) -> str:
    """Name the part of the repository that a CI job plans or applies, or return "" for all of it.

    For example, `--file infra/prod.yaml --deployment web` gives `infra/prod.yaml, web`. The scope
    depends only on the job's options, so that a pull request's content can't rename its check.
    """
    _, locator = locate_inventory(file)
    path = locator.paths[0]
    if path.name in DEFAULT_NAMES:
        # The default file was once called inventory.yaml. Signed comments and the names of required
        # checks contain the scope, so renaming the file to foretell.yaml must not change it.
        path = path.with_name(OLD_FILE)

    parts = []
    if path != Path(OLD_FILE):
        parts.append(path.as_posix())
    if deployment:
        parts.append(deployment)
    return ", ".join(parts)


def warn_about_old_name(locator: InventoryLocator, checkout: Path) -> None:
    """Print a warning if the checkout's inventory still has the former default name."""
    for warning in locator.list_warnings(checkout):
        typer.echo(escape_invisible(f"warning: {warning}"), err=True)


def find_default_files() -> list[Path]:
    """Return the inventory of the current directory, for a command that has no file argument."""
    locator = InventoryLocator()
    warn_about_old_name(locator, Path.cwd())
    return [locator.find_relative(Path.cwd()) or Path(DEFAULT_FILE)]


async def discover_work_tree(root: Path, settings: DiscoveryModel) -> DiscoveredRepository:
    """Return what the work tree deploys, without the files that git ignores."""
    copy = await Checkouts(read_settings().cache_dir / "checkouts").copy_worktree(root)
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
