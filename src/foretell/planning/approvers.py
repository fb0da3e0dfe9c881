"""Check the setting `approvers` against the stacks, and report a change that weakens it."""

from collections.abc import Collection, Iterable, Iterator

from foretell.discovery.inventory_pair import RevisionInventories, split_by_deployment
from foretell.discovery.target import Tool
from foretell.errors import InvalidRequest
from foretell.inventory.load import LoadedInventory
from foretell.inventory.selectors import make_matcher
from foretell.inventory.validation import suggest
from foretell.model.inputs.approvers import ApproverRule, describe_weakenings
from foretell.model.inputs.target import select_agents, select_targets
from foretell.model.plan import PlanRequest
from foretell.text.wording import join_names


def check_environments(rules: Iterable[ApproverRule], environments: Collection[str]) -> None:
    """Raise InvalidRequest unless each rule names one of the `environments` that have a stack.

    With a misspelled name, any writer could approve the environment that was meant.
    """
    for rule in rules:
        if rule.environment not in environments:
            hint = "turn on Terraform, or remove the entry"
            if environments:
                hint = suggest(rule.environment, sorted(environments))
            raise InvalidRequest(
                f"the inventory's approvers.{rule.environment} matches no Terraform stack: {hint}"
            )


def check_approvers(rules: Collection[ApproverRule], loaded: LoadedInventory) -> None:
    """Run `check_environments` on an inventory whose deployments are listed or discovered."""
    if rules:
        check_environments(rules, _group_stacks_by_environment(loaded))


def list_weakenings(
    old_rules: Collection[ApproverRule],
    new_rules: Collection[ApproverRule],
    inventories: RevisionInventories,
) -> Iterator[str]:
    """Yield a line for each weaker rule, and for stacks that may move out of a rule's reach.

    A moved stack can have a new name. So it's enough that a protected environment loses any stack
    while another environment gains one.
    """
    if not old_rules:
        return
    yield from describe_weakenings(old_rules, new_rules)

    old_stacks = _group_stacks_by_environment(inventories.base)
    new_stacks = _group_stacks_by_environment(inventories.head)
    growing = {name for name, stacks in new_stacks.items() if stacks - old_stacks.get(name, set())}

    for rule in old_rules:
        environment = rule.environment
        leaving = old_stacks.get(environment, set()) - new_stacks.get(environment, set())
        destinations = growing - {environment}
        if leaving and destinations:
            deployments = sorted({deployment for deployment, _ in leaving})
            yield (
                f"approvers of {environment} may be weakened: it loses {join_names(deployments)}, "
                f"and a stack is added to {join_names(sorted(destinations))}"
            )


def _group_stacks_by_environment(loaded: LoadedInventory) -> dict[str, set[tuple[str, str]]]:
    """Return the deployment and the resource of each target that the agent `terraform` plans."""
    matches = make_matcher()
    inventories = split_by_deployment(loaded)

    stacks: dict[str, set[tuple[str, str]]] = {}
    for deployment in loaded.inventory.deployments:
        inventory = inventories[deployment.slug]
        targets = select_targets(
            deployment,
            inventory.environments,
            inventory.resources,
            request=PlanRequest(""),
            matches=matches,
        )
        for target in targets:
            agents = select_agents(deployment, target, inventory.agents, matches)
            if any(agent.type == Tool.TERRAFORM for agent in agents):
                stack = deployment.slug, target.resource.identifier
                stacks.setdefault(target.environment.name, set()).add(stack)
    return stacks
