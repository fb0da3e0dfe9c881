"""A deployment's targets in the base and the head revision of an inventory.

A commit can add, remove or reconfigure a target, so each revision has its own definition.
"""

from collections.abc import Sequence

from foretell.engine.targets.template_inputs import ANY_VERSION, digest_config
from foretell.frozen import Frozen
from foretell.model.inputs.agent_pairs import AgentPair, pair_agents
from foretell.model.inputs.context import Checkout
from foretell.model.inputs.inventory import AgentSpec, Deployment, Inventory
from foretell.model.inputs.side_builder import SideBuilder, list_argo_clusters
from foretell.model.inputs.target import (
    SelectorMatcher,
    Target,
    select_agents,
    select_inventory_targets,
)
from foretell.model.plan import PlanRequest
from foretell.model.sides import Sides

TargetKey = tuple[str, str]
"""`Target.key`: the environment's name and the resource's identifier."""


class RevisionTarget(Frozen):
    """A target as one revision defines it.

    Attributes:
        side_builder: Builds an agent's input for this revision.
        all_agents: All agents of the revision's inventory.
    """

    target: Target
    side_builder: SideBuilder
    all_agents: Sequence[AgentSpec]

    def select_agents(self) -> tuple[AgentSpec, ...]:
        """Return the agents that plan the target. Raises InvalidRequest for a broken selector."""
        builder = self.side_builder
        return select_agents(builder.deployment, self.target, self.all_agents, builder.matches)

    def digest_configs(self) -> set[str]:
        """Return a digest of the config of each agent that plans the target."""
        return {
            digest_config(agent.type, self.side_builder.build_side(self.target, agent, ANY_VERSION))
            for agent in self.select_agents()
        }


class TargetPair(Sides[RevisionTarget]):
    """Both definitions of a target. `base` is also None if the plan has no base revision."""

    @property
    def target(self) -> Target:
        """The head's target, or the base's if it's removed."""
        return self.head_or_base.target

    def pair_agents(self) -> tuple[AgentPair, ...]:
        """Match the head's agents with the base's. Raises InvalidRequest for a broken selector."""
        base_agents = self.base.select_agents() if self.base else ()
        if self.head is None:
            return tuple(AgentPair(proposed=None, current=agent) for agent in base_agents)

        head_agents = self.head.select_agents()
        if self.base is None:
            # The same agent renders the deployed version, if there is one.
            return tuple(AgentPair(proposed=agent, current=agent) for agent in head_agents)
        if not head_agents:
            return ()  # the target is reported as skipped, and not as deleted
        return pair_agents(head_agents, base_agents)


class InventoryRevision:
    """A deployment and its inventory at one revision."""

    def __init__(
        self,
        deployment: Deployment,
        inventory: Inventory,
        checkout: Checkout | None,
        matches: SelectorMatcher,
    ) -> None:
        self._inventory = inventory
        clusters = list_argo_clusters(inventory.resources)
        self._side_builder = SideBuilder(deployment, matches, checkout, clusters)

    def select_targets(self, request: PlanRequest) -> dict[TargetKey, RevisionTarget]:
        """Return the targets that the request selects, sorted by key."""
        builder = self._side_builder
        inventory = self._inventory
        targets = select_inventory_targets(builder.deployment, inventory, request, builder.matches)
        return {target.key: self.define(target) for target in targets}

    def define(self, target: Target) -> RevisionTarget:
        """Return a target with this revision's config, even if no selector matches it."""
        return RevisionTarget(target, self._side_builder, self._inventory.agents)
