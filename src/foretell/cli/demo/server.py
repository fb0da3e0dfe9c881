"""Set up the example on a server: its inventory, and a release that is already deployed.

`foretell serve --demo` opens its backend with `prepare_demo_settings`, and then calls `start_demo`.
"""

import json
import shutil
from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING

from foretell.cli.demo.repository import BASE_TAG, HEAD_TAG, make_repository
from foretell.cli.demo.tools import find_demo_helm
from foretell.cli.shared.options import get_command_name
from foretell.errors import Conflict
from foretell.frozen import Frozen, NoRepr
from foretell.inventory.changes import list_items
from foretell.inventory.load import load_inventory
from foretell.inventory.selectors import make_matcher
from foretell.model.inputs.context import Version
from foretell.model.inputs.inventory import Inventory
from foretell.model.inputs.target import select_inventory_targets
from foretell.model.plan import PlanRequest, WorkspaceId, make_page_path
from foretell.model.roles import Role
from foretell.system.ids import new_id
from foretell.system.settings import Settings

if TYPE_CHECKING:
    from foretell.server.setup import Backend

_WORKSPACE_SLUG = "demo"
_WORKSPACE_NAME = "Demo"


class _DemoAccess(Frozen):
    """The user's credentials for the demo workspace.

    Attributes:
        token: A temporary admin token for that workspace.
        login_path: A URL path that signs the user in once, and opens the plan.
    """

    token: NoRepr[str]
    login_path: NoRepr[str]


async def prepare_demo_settings(settings: Settings) -> Settings:
    """Return settings with the path of helm, and with permission to read the demo repository.

    Downloads helm if it's neither configured nor installed.
    """
    overrides = {
        "helm": await find_demo_helm(settings),
        "chart_roots": (*settings.chart_roots, _get_repository_directory(settings)),
    }
    return settings.model_copy(update=overrides)


async def start_demo(backend: Backend, url: str) -> str:
    """Create the example, submit its plan, and return how to see it on the server at `url`."""
    inventory = await create_example(backend)
    access = await _submit_demo_plan(backend)
    link = (backend.settings.public_url or url) + access.login_path
    return _format_next_steps(url, link, access.token, inventory)


async def create_example(backend: Backend) -> Path:
    """Create the demo repository and workspace, and return the inventory file.

    Deletes the repository that an earlier `foretell serve --demo` created, even if it was edited.
    Raises Conflict if the user has a workspace of their own with the demo's slug.
    """
    workspace_id = await _find_or_create_workspace(backend)
    directory = _get_repository_directory(backend.settings)
    shutil.rmtree(directory, ignore_errors=True)
    await make_repository(directory)

    file = write_server_inventory(directory)
    inventory = await _save_inventory(backend, workspace_id, load_inventory([file]).inventory)
    await _record_base_version_as_deployed(backend, workspace_id, inventory)
    return file


async def _submit_demo_plan(backend: Backend) -> _DemoAccess:
    """Submit the demo plan, and create the credentials to see it."""
    from foretell.server.auth.sessions import SESSION_TTL, create_login_code
    from foretell.server.auth.tokens import Grant, create_token
    from foretell.server.steps.submit import Submission, submit

    store = backend.store
    clock = backend.clock
    workspace_id = await _find_or_create_workspace(backend)
    grant = Grant("demo", Role.ADMIN, workspace_id, clock.now() + SESSION_TTL)
    secret, token = await create_token(store, clock, grant)
    async with store.begin() as tx:
        code = await create_login_code(tx, token.id, clock.now())
        deployment = await tx.find_deployment(workspace_id, "storefront")
    assert deployment is not None, "`create_example` saves this deployment"

    submission = Submission(workspace_id, deployment.id, PlanRequest(HEAD_TAG))
    plan = await submit(
        store, backend.tasks.selectors, clock, limits=backend.tasks.limits, submission=submission
    )
    page_path = make_page_path(_WORKSPACE_SLUG, deployment.slug, plan.id)
    return _DemoAccess(token=secret, login_path=f"/login?code={code}&next={page_path}")


def _get_repository_directory(settings: Settings) -> Path:
    return settings.cache_dir / "demo" / "storefront"


def write_server_inventory(repository: Path) -> Path:
    """Write the server's inventory into the demo repository, which has its rule, and return it."""
    name = "server-inventory.yaml"
    template = (files("foretell.cli.demo") / "files" / name).read_text()
    file = repository / name
    file.write_text(template.replace("REPOSITORY", json.dumps(str(repository), ensure_ascii=False)))
    return file


async def _find_or_create_workspace(backend: Backend) -> WorkspaceId:
    from foretell.server.auth.slugs import list_named_slugs, save_workspace
    from foretell.server.store.inventory import Workspace

    async with backend.store.begin() as tx:
        await tx.lock_workspace_slugs()
        workspace = await tx.find_workspace(_WORKSPACE_SLUG)
        if workspace is None:
            workspace = Workspace(WorkspaceId(new_id()), _WORKSPACE_SLUG, _WORKSPACE_NAME)
            await save_workspace(tx, list_named_slugs(backend.settings), old=None, new=workspace)

    if workspace.name != _WORKSPACE_NAME:
        raise Conflict(
            f"the workspace {_WORKSPACE_SLUG} isn't the example, and --demo would overwrite it. "
            "Give it another slug, or start the server without --demo"
        )
    return workspace.id


async def _save_inventory(
    backend: Backend, workspace_id: WorkspaceId, inventory: Inventory
) -> Inventory:
    """Add or replace the inventory's items, and return them with their stored ids."""
    from foretell.server.store.item_ids import assign_ids

    async with backend.store.begin() as tx:
        stored = await tx.get_inventory(workspace_id)
        inventory = assign_ids(inventory, stored=stored)
        await tx.put_items(workspace_id, list_items(inventory))
    return inventory


async def _record_base_version_as_deployed(
    backend: Backend, workspace_id: WorkspaceId, inventory: Inventory
) -> None:
    from foretell.server.steps.record import Recording, record

    tasks = backend.tasks
    for deployment in inventory.deployments:
        targets = select_inventory_targets(
            deployment, inventory, PlanRequest(BASE_TAG), make_matcher()
        )
        recording = Recording(
            workspace_id=workspace_id,
            deployment=deployment,
            inventory=inventory,
            targets=targets,
            version=Version(BASE_TAG),
            recorded_by="demo",
        )
        await record(tasks.store, tasks.agents, tasks.selectors, tasks.clock, recording=recording)


def _format_next_steps(url: str, link: str, token: str, inventory: Path) -> str:
    """Return what to try next. `link` opens the plan's page, and `token` is for the example."""
    name = get_command_name(absolute=True)
    return f"""
The workspace `demo` holds an example: release {BASE_TAG} runs on nine clusters.

To see what {HEAD_TAG} would change, open this page. The link signs you in once:

    {link}

To ask the API for the same plan, run this in another terminal:

    curl -sS -X POST {url}/v1/workspaces/demo/deployments/storefront/plan \\
      -H "Authorization: Bearer {token}" \\
      -H "Prefer: wait=30" -d '{{"tag": "{HEAD_TAG}"}}'

To use the command line, or to change the targets and rules in the inventory:

    export FORETELL_URL={url}
    export FORETELL_TOKEN={token}
    {name} plan -w demo -d storefront --tag {HEAD_TAG}
    {name} inventory apply {inventory}

Press Ctrl-C to stop the server."""
