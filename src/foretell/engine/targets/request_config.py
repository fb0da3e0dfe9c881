"""Check which agent settings a request overrides."""

from foretell.engine.agent.interface import Agents
from foretell.errors import InvalidRequest, Problem
from foretell.model.inventory import AgentSpec, Deployment, Inventory
from foretell.model.plan import JsonObject, PlanRequest
from foretell.model.target import SelectorMatcher, select_agents, select_inventory_targets


def check_request_config(config: JsonObject, spec: AgentSpec, agents: Agents) -> None:
    """Raise InvalidRequest unless a request may override the agent's config with `config`.

    A request must not control where the server connects, what it reads or which credentials it
    sends. So it can only set keys that the agent supports and the inventory allows, such as Helm's
    `revision` and `values`.
    """
    agent = agents.find(spec.type)
    if agent is None:
        return
    supported = agent.request_keys | agent.optional_request_keys
    allowed = agent.request_keys if spec.request_keys is None else supported & {*spec.request_keys}
    problems = [
        Problem(
            "body", f"jobAgentConfig.{key}", _explain_forbidden_key(key, key in supported, spec)
        )
        for key in config
        if key not in allowed
    ]
    if problems:
        details = "; ".join(f"{problem.field}: {problem.message}" for problem in problems)
        raise InvalidRequest(details, problems)


def _explain_forbidden_key(key: str, can_be_allowed: bool, spec: AgentSpec) -> str:
    if can_be_allowed:
        return (
            f"a request can't set this for job agent {spec.name!r}. To allow it, add {key!r} to "
            "the agent's requestKeys in the inventory"
        )
    return f"a request can't set this for job agent {spec.name!r}. Set it in the inventory"


def find_agents(
    deployment: Deployment, inventory: Inventory, request: PlanRequest, matches: SelectorMatcher
) -> list[AgentSpec]:
    """Return every job agent that plans a target of the request.

    If the deployment has no agent selector, returns all agents. Raises InvalidRequest for a
    selector that can't be evaluated.
    """
    if not deployment.job_agent_selector:
        return list(inventory.agents)
    targets = select_inventory_targets(deployment, inventory, request, matches)
    agents = {
        agent.name: agent
        for target in targets
        for agent in select_agents(deployment, target, inventory.agents, matches)
    }
    return [agents[name] for name in sorted(agents)]
