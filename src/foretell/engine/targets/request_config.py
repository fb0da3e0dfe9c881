"""Limit the agent settings that an API request can override with its `jobAgentConfig`."""

from foretell.engine.agent.interface import Agents
from foretell.errors import InvalidRequest, Problem
from foretell.model.inputs.inventory import AgentSpec, Deployment, Inventory
from foretell.model.inputs.target import SelectorMatcher, select_agents, select_inventory_targets
from foretell.model.plan import JsonObject, PlanRequest


def check_request_config(config: JsonObject, spec: AgentSpec, agents: Agents) -> None:
    """Raise InvalidRequest unless a request may override the agent's config with `config`.

    A request must not control where the server connects, what it reads or which credentials it
    sends. So it can only set keys that the agent supports and the inventory allows, such as Helm's
    `revision` and `values`.
    """
    agent = agents.find(spec.type)
    if agent is None:
        return  # the agent isn't installed, so the config is never used

    supported = agent.request_keys | agent.optional_request_keys
    allowed = agent.request_keys
    if spec.request_keys is not None:  # the inventory's `requestKeys` replaces the default
        allowed = supported.intersection(spec.request_keys)

    problems = []
    for key in config:
        if key in allowed:
            continue
        if key in supported:
            hint = f"To allow it, add {key!r} to the agent's requestKeys in the inventory"
        else:
            hint = "Set it in the inventory"
        message = f"a request can't set this for job agent {spec.name!r}. {hint}"
        problems.append(Problem("body", f"jobAgentConfig.{key}", message))

    if problems:
        details = "; ".join(f"{problem.field}: {problem.message}" for problem in problems)
        raise InvalidRequest(details, problems)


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
