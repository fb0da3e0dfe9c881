"""Find the targets that a policy applies to, without planning them."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.inventory.selectors import Selectors, make_matcher
from foretell.model.inputs.context import AgentRef, TargetIdentity
from foretell.model.inputs.inventory import AgentSpec, Deployment, Environment, Inventory, Policy
from foretell.model.inputs.target import (
    SelectorMatcher,
    Target,
    select_agents,
    select_inventory_targets,
)
from foretell.model.plan import EnvironmentId, JsonObject, PlanRequest, UnusedPolicy


class PolicyTargets(Frozen):
    """The targets that a policy selects.

    Attributes:
        names: The selected targets, such as `web on production / eu-1`.
        total: The number of targets that have an agent, whether or not they are selected.
    """

    names: list[str]
    total: int


class _Candidate(NamedTuple):
    """A target, with each set of variables under which a policy can select it.

    Attributes:
        cluster_scopes: Those of its applications, if it turns out to be an Argo CD hub.
        has_all_scopes: False if a template computes the environments of its applications.
    """

    name: str
    own_scopes: list[JsonObject]
    cluster_scopes: list[JsonObject]
    has_all_scopes: bool


def find_policy_targets(policy: Policy, inventory: Inventory) -> PolicyTargets:
    """Return the targets for which the policy's selector matches with at least one agent."""
    matches = make_matcher(on_missing_key=True)
    candidates = list(_list_candidates([inventory], make_matcher()))
    names = []
    for candidate in candidates:
        if any(matches(policy.selector, scope) for scope in candidate.own_scopes):
            names.append(candidate.name)
        elif _selects(policy, candidate, matches):
            names.append(f"{candidate.name} if it deploys to the selected Argo CD clusters")
    return PolicyTargets(names, len(candidates))


def matches_any_target(policy: Policy, inventory: Inventory) -> bool:
    """Return whether a policy may apply to any target."""
    if not policy.selector:
        return True

    matches = make_matcher(on_missing_key=True)
    try:
        return any(
            _selects(policy, candidate, matches) or not candidate.has_all_scopes
            for candidate in _list_candidates([inventory], make_matcher())
        )
    except InvalidRequest:
        return True  # the policy applies if its selector fails, and the plan reports the error


async def check_policy_selectors(
    selectors: Selectors, policies: Sequence[Policy], inventories: Sequence[Inventory]
) -> tuple[UnusedPolicy, ...]:
    """Run `find_unused_policies` in the sandbox. A selector that fails there isn't reported."""
    if not _list_checked(policies):
        return ()
    try:
        return await selectors.run_untrusted(find_unused_policies, policies, inventories)
    except InvalidRequest:
        return ()  # the plan reports the errors of its own targets


def find_unused_policies(
    policies: Sequence[Policy], inventories: Sequence[Inventory], matches: SelectorMatcher
) -> tuple[UnusedPolicy, ...]:
    """Return the mandatory policies that select no target of any of the inventories.

    Returns none if there are no targets, or if some can't be known from the inventories.

    Args:
        matches: Evaluates the selectors of deployments and environments.
    """
    if any(one.repository for inventory in inventories for one in inventory.deployments):
        return ()  # only that repository has its targets

    matches_policy = make_matcher(on_missing_key=True)
    unused = _list_checked(policies)
    has_targets = False
    for candidate in _list_candidates(inventories, matches):
        has_targets = True
        unused = [policy for policy in unused if not _selects(policy, candidate, matches_policy)]
        if not (unused and candidate.has_all_scopes):
            return ()

    if not has_targets:
        return ()
    return tuple(UnusedPolicy(policy.name, policy.selector) for policy in unused)


def _list_checked(policies: Sequence[Policy]) -> list[Policy]:
    mandatory = (policy for policy in policies if any(rule.mandatory for rule in policy.rules))
    return [policy for policy in mandatory if policy.selector]


def _selects(policy: Policy, candidate: _Candidate, matches: SelectorMatcher) -> bool:
    scopes = (*candidate.own_scopes, *candidate.cluster_scopes)
    return any(matches(policy.selector, scope) for scope in scopes)


def _list_candidates(
    inventories: Sequence[Inventory], matches: SelectorMatcher
) -> Iterator[_Candidate]:
    unfiltered = PlanRequest(tag="")
    for inventory in inventories:
        for deployment in inventory.deployments:
            for target in select_inventory_targets(deployment, inventory, unfiltered, matches):
                if target.parent_key:
                    continue  # a `part-of` resource gets its parent's policies
                if agents := select_agents(deployment, target, inventory.agents, matches):
                    yield _make_candidate(deployment, target, agents)


def _make_candidate(
    deployment: Deployment, target: Target, agents: Sequence[AgentSpec]
) -> _Candidate:
    own_scopes: list[JsonObject] = []
    cluster_scopes: list[JsonObject] = []
    has_all_scopes = True
    for agent in agents:
        identity = TargetIdentity(
            deployment.to_dict(),
            target.environment.to_dict(),
            target.resource.to_dict(),
            AgentRef(agent.id, agent.name, agent.type),
        )
        own_scopes.append(identity.to_dict())
        for config in (agent.config, deployment.job_agent_config):
            for name in _list_cluster_environments(config):
                has_all_scopes = has_all_scopes and "{{" not in name
                environment = Environment(EnvironmentId(""), name)
                cluster_scopes.append(identity.in_environment(environment.to_dict()).to_dict())

    name = f"{deployment.slug} on {target.environment.name} / {target.resource.identifier}"
    return _Candidate(name, own_scopes, cluster_scopes, has_all_scopes)


def _list_cluster_environments(config: JsonObject) -> Iterator[str]:
    """Yield the environments to which an Argo CD hub deploys, or the templates that give them.

    >>> list(_list_cluster_environments({"clusters": [{"environment": "prod"}, {"name": "a"}]}))
    ['prod']
    """
    clusters = config.get("clusters", [])
    for cluster in clusters if isinstance(clusters, list) else [clusters]:
        name = cluster.get("environment") if isinstance(cluster, Mapping) else cluster
        if name:
            yield str(name)
