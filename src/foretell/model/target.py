"""Targets: the environments and resources that a plan reaches, and the job agents that plan them.

A target is an environment and a resource that all selectors match: those of the environment, the
deployment and the request. Selectors are passed as functions.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from foretell.model.inventory import AgentSpec, Deployment, Environment, Inventory, Resource
from foretell.model.plan import PlanRequest

SelectorMatcher = Callable[[str, Mapping[str, Any]], bool]
"""Evaluates a selector with the given variables, such as `resource`. An empty selector matches."""
PART_OF = "foretell/part-of"
"""A resource's metadata key for its parent's identifier, such as the cluster of an application."""
MAX_TARGET_LIST_BYTES = 128 * 1024
_TARGET_LIST = re.compile(
    r"""(?:[ ]?(?: environment\.name | resource\.identifier | == | in | && | \|\| | [()\[\],]
                 | "(?>[^"\\]|\\.)*+"(?!") )){1,4096}""",
    re.VERBOSE,
)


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


def is_target_list(selector: str) -> bool:
    """Return whether a selector only lists targets by name, in at most 128 KiB and 4,096 tokens.

    Such a selector may exceed the usual limit of 4,096 bytes.
    """
    size = len(selector.encode())
    return size <= MAX_TARGET_LIST_BYTES and bool(_TARGET_LIST.fullmatch(selector))


def select_targets(
    deployment: Deployment,
    environments: Iterable[Environment],
    resources: Sequence[Resource],
    request: PlanRequest,
    matches: SelectorMatcher,
) -> tuple[Target, ...]:
    """Return all targets of the request, sorted by environment name and resource identifier."""
    if deployment.repository:
        return ()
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
    targets = [
        Target(environment, resource)
        for environment in environments
        if matches(
            request.environment_selector,
            {"deployment": deployment_fields, "environment": environment.to_dict()},
        )
        for resource in candidates
        if _matches_resource_selectors(deployment_fields, environment, resource, request, matches)
    ]
    return tuple(sorted(targets, key=lambda target: target.key))


def select_inventory_targets(
    deployment: Deployment, inventory: Inventory, request: PlanRequest, matches: SelectorMatcher
) -> tuple[Target, ...]:
    """Return the targets of the request among all environments and resources."""
    return select_targets(deployment, inventory.environments, inventory.resources, request, matches)


def explain_no_targets(
    deployment: Deployment, inventory: Inventory, request: PlanRequest, matches: SelectorMatcher
) -> str:
    """Explain why a plan has no targets: name the first selector that excludes all of them."""
    unfiltered_request = PlanRequest(request.tag)
    checks = (
        (
            replace(deployment, resource_selector=""),
            unfiltered_request,
            "No environment has a resource.",
        ),
        (
            deployment,
            unfiltered_request,
            f"The deployment's resourceSelector matches no target: {deployment.resource_selector}",
        ),
        (
            deployment,
            replace(request, resource_selector=""),
            "The plan's environmentSelector matches no target of this deployment.",
        ),
        (deployment, request, "The plan's resourceSelector matches none of the remaining targets."),
    )
    for checked_deployment, checked_request, explanation in checks:
        if not select_inventory_targets(checked_deployment, inventory, checked_request, matches):
            return explanation
    return "The inventory has changed since this plan. A new plan would have targets."


def _matches_resource_selectors(
    deployment_fields: Mapping[str, Any],
    environment: Environment,
    resource: Resource,
    request: PlanRequest,
    matches: SelectorMatcher,
) -> bool:
    """Return whether both the environment's and the request's selector match the resource."""
    scope = {
        "deployment": deployment_fields,
        "environment": environment.to_dict(),
        "resource": resource.to_dict(),
    }
    in_environment = matches(environment.resource_selector, scope)
    return in_environment and matches(request.resource_selector, scope)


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
