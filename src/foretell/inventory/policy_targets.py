"""Find the targets that a policy applies to, without planning them."""

from foretell.frozen import Frozen
from foretell.inventory.load import make_policy_scope
from foretell.inventory.selectors import make_matcher
from foretell.model.inputs.inventory import Inventory, Policy
from foretell.model.inputs.target import select_agents, select_targets
from foretell.model.plan import PlanRequest


class PolicyTargets(Frozen):
    """The targets that a policy selects.

    Attributes:
        names: The selected targets, such as `web on production / eu-1`.
        total: The number of targets that have an agent, whether or not they are selected.
    """

    names: list[str]
    total: int


def find_policy_targets(policy: Policy, inventory: Inventory) -> PolicyTargets:
    """Return the targets for which the policy's selector matches with at least one agent."""
    matches = make_matcher(on_missing_key=True)
    unfiltered_request = PlanRequest(tag="")
    names = []
    total = 0
    for deployment in inventory.deployments:
        targets = select_targets(
            deployment,
            inventory.environments,
            inventory.resources,
            request=unfiltered_request,
            matches=matches,
        )
        for target in targets:
            if target.parent_key:
                continue  # a `part-of` resource gets its parent's policies

            agents = select_agents(deployment, target, inventory.agents, matches)
            scopes = [make_policy_scope(deployment, target, agent) for agent in agents]
            if scopes:
                total += 1
            if any(matches(policy.selector, scope) for scope in scopes):
                target_name = f"{target.environment.name} / {target.resource.identifier}"
                names.append(f"{deployment.slug} on {target_name}")

    return PolicyTargets(names, total)
