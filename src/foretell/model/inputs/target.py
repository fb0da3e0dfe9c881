"""Select the targets of a plan, and the agents that plan each target.

A *target* is one deployment (an application or Terraform module) on one *resource* (a cluster or
Terraform workspace) in an environment. It has to match four selectors, which are CEL expressions:

    the deployment's resourceSelector     resource.kind == "Cluster"
    the environment's resourceSelector    resource.metadata.stage == "production"
    the request's environmentSelector     environment.name == "production"
    the request's resourceSelector        resource.identifier == "eu-1"

`inventory/selectors.py` evaluates them. The model can't import it, so callers pass in `matches`.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from foretell.frozen import replace
from foretell.model.inputs.inventory import AgentSpec, Deployment, Environment, Inventory, Resource
from foretell.model.plan import EnvironmentId, PlanRequest, ResourceId

SelectorMatcher = Callable[[str, Mapping[str, Any]], bool]
"""Evaluates a selector with the given variables, such as `resource`. An empty selector matches."""
PART_OF = "foretell/part-of"
"""A resource's metadata key for its parent's identifier, such as the cluster of an application."""

_MAX_TARGET_LIST_BYTES = 128 * 1024
_TARGET_LIST = re.compile(
    r"""
    (?: [ ]?
        (?: environment\.name | resource\.identifier
          | == | in | && | \|\| | [()\[\],]
          | "(?>[^"\\]|\\.)*+"(?!")    # a string with escapes, but not a triple-quoted one
        )
    ){1,4096}                          # the limit on the number of tokens
    """,
    re.VERBOSE,
)
TargetIds = tuple[EnvironmentId, ResourceId]


@dataclass(frozen=True, slots=True)
class Target:
    """An environment and a resource of a deployment. The API calls it a release target."""

    environment: Environment
    resource: Resource

    @property
    def key(self) -> tuple[str, str]:
        """Return a key that is stable across revisions of an inventory, unlike the ids."""
        return (self.environment.name, self.resource.identifier)

    @property
    def parent_key(self) -> tuple[str, str] | None:
        """Return the key of the parent target, such as the cluster of an application, or None."""
        identifier = self.resource.metadata.get(PART_OF)
        return (self.environment.name, str(identifier)) if identifier else None


def select_targets(
    deployment: Deployment,
    environments: Iterable[Environment],
    resources: Sequence[Resource],
    *,
    request: PlanRequest,
    matches: SelectorMatcher,
) -> tuple[Target, ...]:
    """Return all targets of the request, sorted by environment name and resource identifier."""
    if deployment.repository:
        return ()  # its targets belong to the deployments that the repository defines

    deployment_fields = deployment.to_dict()
    # Filter the resources first, so that there are fewer pairs to check.
    candidates = [
        resource
        for resource in resources
        if matches(
            deployment.resource_selector,
            {"deployment": deployment_fields, "resource": resource.to_dict()},
        )
    ]

    targets = []
    for environment in environments:
        environment_scope = {"deployment": deployment_fields, "environment": environment.to_dict()}
        if not matches(request.environment_selector, environment_scope):
            continue

        for resource in candidates:
            scope = {**environment_scope, "resource": resource.to_dict()}
            is_in_environment = matches(environment.resource_selector, scope)
            if is_in_environment and matches(request.resource_selector, scope):
                targets.append(Target(environment, resource))

    return tuple(sorted(targets, key=lambda target: target.key))


def select_inventory_targets(
    deployment: Deployment, inventory: Inventory, request: PlanRequest, matches: SelectorMatcher
) -> tuple[Target, ...]:
    """Return the targets of the request among all environments and resources."""
    return select_targets(
        deployment, inventory.environments, inventory.resources, request=request, matches=matches
    )


def explain_no_targets(
    deployment: Deployment, inventory: Inventory, request: PlanRequest, matches: SelectorMatcher
) -> str:
    """Explain why a plan has no targets: name the first selector that excludes all of them."""

    def has_targets(deployment: Deployment, request: PlanRequest) -> bool:
        return bool(select_inventory_targets(deployment, inventory, request, matches))

    # Start with only the environments' selectors, and add the others one at a time.
    unfiltered_request = PlanRequest(request.tag)
    if not has_targets(replace(deployment, resource_selector=""), unfiltered_request):
        return "No environment has a resource."
    if not has_targets(deployment, unfiltered_request):
        return (
            f"The deployment's resourceSelector matches no target: {deployment.resource_selector}"
        )
    if not has_targets(deployment, replace(request, resource_selector="")):
        return "The plan's environmentSelector matches no target of this deployment."
    if not has_targets(deployment, request):
        return "The plan's resourceSelector matches none of the remaining targets."
    return "The inventory has changed since this plan. A new plan would have targets."


def select_agents(
    deployment: Deployment, target: Target, agents: Iterable[AgentSpec], matches: SelectorMatcher
) -> tuple[AgentSpec, ...]:
    """Return the agents that plan this target, sorted by name. There may be none."""
    scope = {
        "deployment": deployment.to_dict(),
        "environment": target.environment.to_dict(),
        "resource": target.resource.to_dict(),
    }
    selected = [
        agent
        for agent in agents
        if matches(deployment.job_agent_selector, {**scope, "jobAgent": agent.to_dict()})
    ]
    return tuple(sorted(selected, key=lambda agent: agent.name))


def is_target_list(selector: str) -> bool:
    """Return whether a selector only lists targets by name, within the size limits for such lists.

    A plan's summary suggests such a selector for its changed targets. It can be long, so
    `inventory/selectors.py` exempts it from the usual length limit.

    >>> is_target_list('environment.name == "prod" && resource.identifier in ["eu-1", "us-1"]')
    True
    >>> is_target_list('resource.identifier.startsWith("eu-")')
    False
    """
    size = len(selector.encode())
    return size <= _MAX_TARGET_LIST_BYTES and bool(_TARGET_LIST.fullmatch(selector))
