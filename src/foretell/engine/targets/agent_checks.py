"""Look up what the installed agents mean for a plan, before its targets are built."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta

from foretell.engine.agent.interface import Agent, Agents, describe_missing_agent
from foretell.engine.store.rows import PlanInputs
from foretell.engine.targets.authority import AgentKeys
from foretell.engine.targets.request_config import check_request_config
from foretell.errors import InvalidRequest
from foretell.model.config_merge import merge_config
from foretell.model.inventory import AgentSpec, Deployment
from foretell.model.plan import Plan, PlanRequest


@dataclass(frozen=True, slots=True)
class AgentCheck:
    """What the installed agent means for a plan. The sandbox that builds targets has no agents."""

    timeout: timedelta
    disabled_reason: str
    request_error: str
    reads_live_state: bool
    keys: AgentKeys


AgentChecks = Mapping[tuple[str, str], AgentCheck]
"""The check of each job agent, by its type and name."""


def check_agents(plan: Plan, inputs: PlanInputs, agents: Agents) -> AgentChecks:
    """Return the check of each job agent in the plan's inventories."""
    configs = (*inputs.base_configs, inputs)
    inventories = filter(None, (side for item in configs for side in (item.base, item.inventory)))
    specs = (spec for inventory in inventories for spec in inventory.agents)
    return {
        (spec.type, spec.name): _check_agent(spec, inputs, plan.request, agents) for spec in specs
    }


def _check_agent(
    spec: AgentSpec, inputs: PlanInputs, request: PlanRequest, agents: Agents
) -> AgentCheck:
    deployment, agent = inputs.deployment, agents.find(spec.type)
    timeout = deployment.plan.timeout or (agent.timeout if agent else timedelta(0))
    request_error = ""
    try:
        check_request_config(request.job_agent_config, spec, agents)
    except InvalidRequest as error:
        request_error = error.message
    # A repository's own configs can be large, and they can't read the live state.
    config = {} if inputs.owner else merge_config(spec.config, deployment.job_agent_config)
    disabled_reason = _explain_why_disabled(deployment, agent)
    if agent is None and inputs.changes:  # only now can rules learn whether the target may change
        disabled_reason = disabled_reason or describe_missing_agent(spec.type, agents)
    return AgentCheck(
        timeout,
        disabled_reason,
        request_error,
        reads_live_state=agent is not None and agent.reads_live_state(config),
        keys=AgentKeys(agent.repository_keys, agent.connection_keys, agent.opt_in, agent.code_keys)
        if agent
        else AgentKeys(),
    )


def _explain_why_disabled(deployment: Deployment, agent: Agent | None) -> str:
    """Return why this agent doesn't plan the deployment, or ""."""
    if deployment.plan.enabled is False:
        return "plans are turned off for this deployment (plan.enabled: false)"
    if deployment.plan.enabled is None and agent is not None and agent.opt_in:
        return (
            f"plans of {agent.type} are opt-in: set plan.enabled: true for this deployment "
            "to get them"
        )
    return ""
