"""Collect the properties of the installed agents that are needed to build a plan's targets.

The inventory's *job agents* (`AgentSpec`) each configure an installed `Agent`, such as Helm.
Targets are built in a sandbox that has no `Agent` objects, so it receives this plain data instead.
"""

from collections.abc import Mapping
from datetime import timedelta

from foretell.engine.agent.interface import Agent, Agents, describe_missing_agent
from foretell.engine.planned import PlanInputs
from foretell.engine.targets.authority import AgentKeys
from foretell.engine.targets.request_config import check_request_config
from foretell.engine.targets.snapshots import SnapshotKeys, collect_snapshot_keys
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.model.inputs.config_merge import merge_config
from foretell.model.inputs.inventory import AgentSpec, Deployment
from foretell.model.plan import Plan, PlanRequest


class AgentCheck(Frozen):
    """Whether and how one job agent may run in a plan.

    Attributes:
        disabled_reason: Why its targets are skipped, or None.
        request_error: Why the request's `jobAgentConfig` is forbidden, or None. It fails only the
            targets that use this agent.
        reads_live_state: Whether it queries the target if no deployed version is recorded.
        snapshot_keys: None unless the old side of its diff comes from the record of a deployment.
        keys: The config keys that a pull request may change.
    """

    timeout: timedelta
    disabled_reason: str | None
    request_error: str | None
    reads_live_state: bool
    snapshot_keys: SnapshotKeys | None
    keys: AgentKeys


AgentChecks = Mapping[tuple[str, str], AgentCheck]
"""The check of each job agent, by its type and name."""


def check_agents(plan: Plan, inputs: PlanInputs, agents: Agents) -> AgentChecks:
    """Check the job agents of all revisions. If several define an agent, the head's is used."""
    specs: list[AgentSpec] = []
    # If a pull request edits the inventory, `base_configs` has the unedited configuration too.
    # Each configuration has an inventory for the head, and may have one for the base.
    for config in (*inputs.base_configs, inputs):
        if config.base:
            specs += config.base.agents
        specs += config.inventory.agents
    return {
        (spec.type, spec.name): _check_agent(spec, inputs, plan.request, agents) for spec in specs
    }


def _check_agent(
    spec: AgentSpec, inputs: PlanInputs, request: PlanRequest, agents: Agents
) -> AgentCheck:
    deployment = inputs.deployment
    agent = agents.find(spec.type)
    disabled_reason = _explain_why_disabled(deployment, agent)

    if agent is None:
        # If the changed files are known, skip the targets now instead of in the `invoke` step. Only
        # the target builder records whether they are affected, which mandatory rules depend on.
        if inputs.changes and not disabled_reason:
            disabled_reason = describe_missing_agent(spec.type, agents)
        return AgentCheck(
            timeout=deployment.plan.timeout or timedelta(0),
            disabled_reason=disabled_reason,
            request_error=None,
            reads_live_state=False,
            snapshot_keys=None,
            keys=AgentKeys(),
        )

    request_error = None
    try:
        check_request_config(request.job_agent_config, spec, agents)
    except InvalidRequest as error:
        request_error = error.message

    # On a server, a repository's own configs may not read the live state. They can be large, so
    # don't merge them outside the sandbox.
    is_from_repository = inputs.owner is not None
    config = {} if is_from_repository else merge_config(spec.config, deployment.job_agent_config)
    return AgentCheck(
        timeout=deployment.plan.timeout or agent.timeout,
        disabled_reason=disabled_reason,
        request_error=request_error,
        reads_live_state=agent.reads_live_state(config),
        snapshot_keys=collect_snapshot_keys([spec], agents).get(spec.type),
        keys=AgentKeys(
            repository_keys=agent.repository_keys,
            connection_keys=agent.connection_keys,
            opt_in=agent.opt_in,
            code_keys=agent.code_keys,
        ),
    )


def _explain_why_disabled(deployment: Deployment, agent: Agent | None) -> str | None:
    if deployment.plan.enabled is False:
        return "plans are turned off for this deployment (plan.enabled: false)"
    if deployment.plan.enabled is None and agent is not None and agent.opt_in:
        return (
            f"plans of {agent.type} are opt-in: set plan.enabled: true for this deployment "
            "to get them"
        )
    return None
