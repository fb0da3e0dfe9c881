"""Select the targets of several deployments without planning them, for a server's pages.

A target *needs a record* if a plan would otherwise lack its deployed state. Terraform and Argo CD,
for example, need none, because they compare with the live state.

The sandbox imports this module, so it's separate from the pages and their dependencies.
"""

from collections.abc import Iterable, Mapping, Sequence

from foretell.engine.agent.interface import Agents
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.inventory.selectors import Selectors
from foretell.model.inputs.config_merge import merge_config
from foretell.model.inputs.inventory import AgentSpec, Deployment, Inventory
from foretell.model.inputs.target import (
    SelectorMatcher,
    Target,
    TargetIds,
    select_agents,
    select_inventory_targets,
)
from foretell.model.plan import DeploymentId, PlanRequest

_RecordReaders = Mapping[DeploymentId, Sequence[AgentSpec]]
"""For each deployment, the job agents that would compare with a recorded version."""


class TargetSelection(Frozen):
    """Whether each target of a deployment needs a record, or else the error of a selector."""

    needs_record: Mapping[TargetIds, bool]
    error: str | None = None


async def select_all_targets(
    inventory: Inventory, agents: Agents, selectors: Selectors
) -> list[TargetSelection]:
    """Return a selection for each deployment of the inventory."""
    readers = {
        deployment.id: _list_record_readers(deployment, inventory.agents, agents)
        for deployment in inventory.deployments
    }
    return await _select_in_sandbox(selectors, inventory, readers)


def _list_record_readers(
    deployment: Deployment, specs: Iterable[AgentSpec], agents: Agents
) -> list[AgentSpec]:
    readers = []
    for spec in specs:
        agent = agents.find(spec.type)
        config = merge_config(spec.config, deployment.job_agent_config)
        if agent and agent.renders_records and not agent.reads_live_state(config):
            readers.append(spec)
    return readers


async def _select_in_sandbox(
    selectors: Selectors, inventory: Inventory, readers: _RecordReaders
) -> list[TargetSelection]:
    """Select all targets in one call, because each call copies the inventory to the sandbox."""
    try:
        return await selectors.run_untrusted(_select_targets, inventory, readers)
    except InvalidRequest as error:  # the call has exceeded a limit of the sandbox
        too_expensive = TargetSelection({}, error.message)
    if len(inventory.deployments) == 1:
        return [too_expensive]

    # Find the deployment that causes it. A second one suggests an environment's selector, for which
    # every further call would also run until the limit.
    selections: list[TargetSelection] = []
    for deployment in inventory.deployments:
        if selections.count(too_expensive) > 1:
            selections.append(too_expensive)
        else:
            single = replace(inventory, deployments=(deployment,))
            selections += await _select_in_sandbox(selectors, single, readers)
    return selections


def _select_targets(
    inventory: Inventory, readers: _RecordReaders, matches: SelectorMatcher
) -> list[TargetSelection]:
    unfiltered_request = PlanRequest(tag="")
    selections = []
    for deployment in inventory.deployments:
        try:
            targets = select_inventory_targets(deployment, inventory, unfiltered_request, matches)
        except InvalidRequest as error:
            selections.append(TargetSelection({}, error.message))
            continue

        needs_record = {}
        for target in targets:
            ids = target.environment.id, target.resource.id
            needs_record[ids] = _needs_record(deployment, target, readers, matches)
        selections.append(TargetSelection(needs_record))
    return selections


def _needs_record(
    deployment: Deployment, target: Target, readers: _RecordReaders, matches: SelectorMatcher
) -> bool:
    try:
        return bool(select_agents(deployment, target, readers[deployment.id], matches))
    except InvalidRequest:  # a plan reports the broken agent selector
        return True
