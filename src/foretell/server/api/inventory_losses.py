"""Warn about side effects of replacing an inventory that its list of changes doesn't show.

Deleting an item also deletes the versions that were recorded as deployed for it. Referring to a
repository that another workspace uses stops both workspaces from planning its pull requests.
"""

from dataclasses import replace

from foretell.errors import Problem
from foretell.inventory.changes import index_items
from foretell.inventory.repository import OWNER_LABEL, REPO_LABEL, find_repositories
from foretell.model.inventory import Inventory, InventoryKind
from foretell.server.api.services import Services
from foretell.server.store.inventory import Workspace
from foretell.server.store.postgres import Tx
from foretell.text.wording import pluralize


async def find_lost_versions(tx: Tx, old: Inventory, new: Inventory) -> list[Problem]:
    """Return a warning for each deleted inventory item that has recorded versions."""
    warnings = []
    for kind in (InventoryKind.DEPLOYMENT, InventoryKind.ENVIRONMENT, InventoryKind.RESOURCE):
        new_items = index_items(new, kind)
        deleted_refs_by_id = {
            str(item.id): ref
            for ref, item in index_items(old, kind).items()
            if ref not in new_items
        }
        if not deleted_refs_by_id:
            continue

        version_counts = await tx.count_recorded_versions(list(deleted_refs_by_id))
        for id, count in version_counts.items():
            message = (
                f"deleting {deleted_refs_by_id[id]} also deletes "
                f"{pluralize(count, 'deployed version')}. If it only has a new name, record what "
                "is deployed again"
            )
            warnings.append(Problem("body", str(kind), message))
    return warnings


async def find_shared_repositories(
    tx: Tx, services: Services, workspace: Workspace, new: Inventory
) -> list[Problem]:
    """Return a warning for each repository that another workspace refers to as well.

    It doesn't name that workspace, which the caller may not be allowed to see.
    """
    host = services.github_host
    if host is None:
        return []  # without GitHub credentials, no pull requests are planned
    if services.repositories.workspace_slugs:
        return []  # FORETELL_GITHUB_REPOSITORIES assigns each repository to one workspace

    repositories = _list_repositories(new, host)
    shared: set[str] = set()
    for other in await tx.list_workspaces():
        if repositories and other.id != workspace.id:
            shared |= repositories & _list_repositories(await tx.get_inventory(other.id), host)

    warnings = []
    for name in sorted(shared):
        message = (
            f"another workspace refers to the repository {name} too, so neither plans its pull "
            "requests. Remove it from one, or ask a server admin to assign it in "
            "FORETELL_GITHUB_REPOSITORIES"
        )
        warnings.append(Problem("body", "deployments", message))
    return warnings


def _list_repositories(inventory: Inventory, host: str) -> set[str]:
    """Return `OWNER/NAME` of the repositories on this host that are named without a template."""
    names = set()
    for repository in find_repositories(_collect_configs(inventory)):
        name = f"{repository.owner}/{repository.name}"
        is_on_host = repository.is_same(replace(repository, host=host))  # "" matches any host
        is_template = "{" in name
        if is_on_host and not is_template:
            names.add(name)
    return names


def _collect_configs(inventory: Inventory) -> list[object]:
    """Return the settings that can name a repository, in a form that `find_repositories` reads."""
    configs: list[object] = []
    for deployment in inventory.deployments:
        if deployment.plan.enabled is False:
            continue
        metadata = deployment.metadata
        configs.append({"owner": metadata.get(OWNER_LABEL), "repo": metadata.get(REPO_LABEL)})
        configs.append(deployment.job_agent_config)
        if deployment.repository:
            configs.append({"url": deployment.repository.url})

    if configs:  # job agents only matter if at least one deployment is planned
        configs += (agent.config for agent in inventory.agents)
    return configs
