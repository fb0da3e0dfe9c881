"""Check for drift: differences between a commit's Terraform files and the real infrastructure.

A drift check is an ordinary plan of a commit against itself. Terraform compares with the real
state, so it still finds changes. Agents such as `helm` only compare two revisions, and would
falsely report that nothing differs, so they are left out.
"""

from dataclasses import replace

from foretell.engine.agent.interface import Agents
from foretell.engine.planned import PlanInputs
from foretell.planning.change import PlannedChange


def make_drift_check(change: PlannedChange, agents: Agents) -> PlannedChange:
    """Keep only the agents that detect drift, and no rules, because nobody proposes a change."""
    all_inputs = [_keep_drift_agents(inputs, agents) for inputs in change.all_inputs]
    return replace(change, all_inputs=all_inputs, policies=())


def _keep_drift_agents(inputs: PlanInputs, agents: Agents) -> PlanInputs:
    # Null removes a key from the config. Without approvals, the job doesn't need the plan key.
    config = {**inputs.deployment.job_agent_config, "planKey": None}
    deployment = replace(inputs.deployment, job_agent_config=config)

    specs = tuple(
        spec
        for spec in inputs.inventory.agents
        if (agent := agents.find(spec.type)) and agent.detects_drift
    )
    inventory = replace(inputs.inventory, deployments=(deployment,), agents=specs)
    return replace(inputs, deployment=deployment, inventory=inventory, base=inventory)
