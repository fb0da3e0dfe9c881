"""Two more deployments for the workspace `demo`, so that its matrix has each kind of cell."""

from foretell.cli.demo.repository import BASE_TAG, HEAD_TAG
from foretell.frozen import replace
from foretell.model.plan import DeploymentId
from foretell.system.ids import new_id
from tests.support.server.live_server import LiveServer

_RESOURCE_SELECTORS = {"outlet": "", "wholesale": 'resource.metadata.stage != "staging"'}
_RECORDS = (
    ("outlet", HEAD_TAG, ""),
    ("outlet", BASE_TAG, 'environment.name == "production" && resource.metadata.region != "ap"'),
    ("wholesale", HEAD_TAG, 'environment.name == "development"'),
)


async def add_rollouts(server: LiveServer) -> None:
    """Add copies of the storefront: one partly rolled out, and one with missing records."""
    async with server.backend.store.begin() as tx:
        workspace = await tx.find_workspace("demo")
        assert workspace
        storefront = await tx.find_deployment(workspace.id, "storefront")
        assert storefront
        copies = [
            replace(
                storefront,
                id=DeploymentId(new_id()),
                slug=slug,
                name=slug.title(),
                resource_selector=selector,
                metadata={},
            )
            for slug, selector in _RESOURCE_SELECTORS.items()
        ]
        await tx.put_items(workspace.id, copies)

    for slug, tag, selector in _RECORDS:
        path = f"/v1/workspaces/demo/deployments/{slug}/current"
        response = await server.client.put(path, json={"tag": tag, "resourceSelector": selector})
        response.raise_for_status()
