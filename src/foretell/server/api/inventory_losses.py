"""Warn of what a new inventory takes away, although the list of its changes doesn't show that."""

from dataclasses import replace

from foretell.engine.store.interface import Tx
from foretell.engine.store.inventory import Workspace
from foretell.errors import Problem
from foretell.inventory.changes import index_items
from foretell.inventory.repository import OWNER_LABEL, REPO_LABEL, find_repositories
from foretell.model.inventory import Inventory, InventoryKind
from foretell.server.api.services import Services
from foretell.text.wording import pluralize


async def find_lost_versions(tx: Tx, old: Inventory, new: Inventory) -> list[Problem]:
    """Return a warning for each deleted inventory item that has recorded versions."""
    warnings = []
    for kind in (InventoryKind.DEPLOYMENT, InventoryKind.ENVIRONMENT, InventoryKind.RESOURCE):
        kept = index_items(new, kind)
        deleted = {
            str(item.id): ref for ref, item in index_items(old, kind).items() if ref not in kept
        }
        if not deleted:
            continue
        for id, count in (await tx.count_recorded_versions(list(deleted))).items():
            message = (
                f"deleting {deleted[id]} also deletes {pluralize(count, 'deployed version')}. If "
                "it only has a new name, record what is deployed again"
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
    if host is None or services.repositories.workspace_slugs:
        return []
    own, shared = _list_repositories(new, host), set[str]()
    for other in await tx.list_workspaces():
        if own and other.id != workspace.id:
            shared |= own & _list_repositories(await tx.get_inventory(other.id), host)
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
    configs: list[object] = []
    for deployment in inventory.deployments:
        if deployment.plan.enabled is False:
            continue
        metadata = deployment.metadata
        configs.append({"owner": metadata.get(OWNER_LABEL), "repo": metadata.get(REPO_LABEL)})
        configs.append(deployment.job_agent_config)
        if deployment.repository:
            configs.append({"url": deployment.repository.url})
    if configs:
        configs += (agent.config for agent in inventory.agents)
    names = set()
    for repository in find_repositories(configs):
        name = f"{repository.owner}/{repository.name}"
        if repository.is_same(replace(repository, host=host)) and "{" not in name:
            names.add(name)
    return names
