"""Check a request for a plan against the workspace's inventory, before the plan is saved.

`bodies.py` has already validated its form. A request can override the config of the deployment's
agents in `jobAgentConfig`. That input is untrusted: it must not refer to secrets, and can only set
the keys that each agent allows.
"""

from foretell.engine.targets.request_config import check_request_config, find_agents
from foretell.errors import InvalidRequest, Problem
from foretell.frozen import replace
from foretell.inventory.load import SupportsConfigCheck
from foretell.model.inputs.inventory import Deployment
from foretell.model.inputs.revision import require_commit
from foretell.model.inputs.secret_reference import reject_secret_references
from foretell.model.plan import PlanRequest
from foretell.server.api.requests import make_validation_error
from foretell.server.api.services import Services, require_deployment
from foretell.server.auth.dependencies import Access
from foretell.server.store.postgres import Tx


async def check_plan_request(
    services: Services, access: Access, request: PlanRequest
) -> tuple[Deployment, PlanRequest]:
    """Return the deployment in the URL, and the request to submit for it.

    Raises InvalidRequest if the deployment can't plan the request, or may not report to the GitHub
    repository that it names. That check also adds the number of the repository's other deployments
    to the returned request, and detaches it until a worker has resolved its version.
    """
    async with services.store.begin() as tx:
        deployment = await require_deployment(tx, access)
        if services.github_host is not None:
            request = await services.repositories.check_request(
                tx,
                services.github_host,
                request,
                workspace_id=access.workspace.id,
                deployment_id=deployment.id,
            )
            if request.github and await _reads_git(services, tx, access, deployment):
                request = replace(request, webhook=replace(request.webhook, is_detached=True))

    if deployment.repository:
        _check_repository_request(request)
    await _check_agent_config(services, access, deployment, request)
    return deployment, request


async def _reads_git(services: Services, tx: Tx, access: Access, deployment: Deployment) -> bool:
    """Return whether the deployment, or any agent in its workspace, reads a git repository."""
    inventory = await tx.get_inventory(access.workspace.id)
    agents = (services.agents.find(spec.type) for spec in inventory.agents)
    return bool(deployment.repository) or any(agent and agent.source_keys for agent in agents)


def _check_repository_request(request: PlanRequest) -> None:
    """Raise InvalidRequest unless a deployment with `repository` can plan the request."""
    require_commit(request)
    if request.job_agent_config:
        message = "remove it, because this deployment reads its config from the repository"
        raise make_validation_error([Problem("body", "jobAgentConfig", message)])


async def _check_agent_config(
    services: Services, access: Access, deployment: Deployment, request: PlanRequest
) -> None:
    """Raise InvalidRequest unless all agents of the deployment accept the request's config.

    The worker that creates the plan's targets checks again which keys the request may set, because
    the inventory may have changed by then.
    """
    if not request.job_agent_config:
        return
    reject_secret_references({"jobAgentConfig": request.job_agent_config})

    async with services.store.begin() as tx:
        inventory = await tx.get_inventory(access.workspace.id)
    try:
        agents = await services.selectors.run(find_agents, deployment, inventory, request)
    except InvalidRequest:  # a selector can't be evaluated, so check against every agent
        agents = list(inventory.agents)

    for spec in agents:
        check_request_config(request.job_agent_config, spec, services.agents)
        agent = services.agents.find(spec.type)
        if isinstance(agent, SupportsConfigCheck):
            errors = agent.find_config_errors(request.job_agent_config, partial=True)
            problems = [
                Problem("body", f"jobAgentConfig.{error.field}", error.message) for error in errors
            ]
            if problems:
                raise make_validation_error(problems)
