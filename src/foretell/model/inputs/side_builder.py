"""Build a `Side`: an agent's input for the current or the proposed state of one target.

A target's side combines the config of the agent with the deployment's overrides and variables. A
variable can have a different value for each resource:

    variables:
      - key: replicas
        default: 1
        values:
          - {value: 5, resourceSelector: resource.metadata.region == "eu", priority: 10}
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from foretell.errors import InvalidRequest
from foretell.model.inputs.config_merge import merge_config
from foretell.model.inputs.context import Checkout, Side, Version
from foretell.model.inputs.inventory import (
    CLUSTER_LABEL,
    AgentSpec,
    Deployment,
    Resource,
    Variable,
    VariableValue,
)
from foretell.model.inputs.target import SelectorMatcher, Target
from foretell.model.plan import JsonObject

_CLUSTER_KEYS = ("server", "project", "annotations")


@dataclass(frozen=True, slots=True)
class SideBuilder:
    """Builds the sides of one deployment.

    Attributes:
        matches: Evaluates a selector, such as the `resourceSelector` above.
        checkout: The commit whose inventory defines the deployment, if it comes from git.
        clusters: The result of `list_argo_clusters` for that inventory.
    """

    deployment: Deployment
    matches: SelectorMatcher
    checkout: Checkout | None = None
    clusters: tuple[JsonObject, ...] = ()

    def build_side(
        self,
        target: Target,
        agent: AgentSpec,
        version: Version,
        *,
        request_config: JsonObject | None = None,
    ) -> Side:
        """Return the input of an agent for `version`.

        Args:
            request_config: The client's overrides of the agent's config.

        Raises:
            InvalidRequest: A variable has no value for the target, or an ambiguous one.
        """
        return Side(
            version=version,
            variables=resolve_variables(self.deployment.variables, target.resource, self.matches),
            agent_config=merge_config(agent.config, self.deployment.job_agent_config),
            deployment=self.deployment.to_dict(),
            environment=target.environment.to_dict(),
            resource=target.resource.to_dict(),
            checkout=self.checkout,
            request_config=request_config or {},
            clusters=self.clusters,
            guesses=target.resource.guesses,
        )


def resolve_variables(
    definitions: Sequence[Variable], resource: Resource, matches: SelectorMatcher
) -> dict[str, Any]:
    """Return the value of each variable for one resource.

    The resource's own value comes first, then the matching value with the highest priority, then
    the default. Raises InvalidRequest for two values of equal priority, and for a missing value.
    """
    return {
        definition.key: _resolve_variable(definition, resource, matches)
        for definition in definitions
    }


def _resolve_variable(definition: Variable, resource: Resource, matches: SelectorMatcher) -> Any:
    if definition.key in resource.variables:
        return resource.variables[definition.key]

    scope = {"resource": resource.to_dict()}
    matching = [value for value in definition.values if matches(value.resource_selector, scope)]
    if matching:
        return _pick_highest_priority(definition, matching, resource).value

    if definition.has_default:
        return definition.default
    raise InvalidRequest(
        f"variable {definition.key!r} has no value for resource {resource.identifier!r}: "
        "set it on the resource, add a value whose resourceSelector matches it, or set a default"
    )


def _pick_highest_priority(
    definition: Variable, matching: Sequence[VariableValue], resource: Resource
) -> VariableValue:
    max_priority = max(value.priority for value in matching)
    candidates = [value for value in matching if value.priority == max_priority]
    if len(candidates) > 1:
        first, second = (value.resource_selector or "(all resources)" for value in candidates[:2])
        raise InvalidRequest(
            f"variable {definition.key!r} has two values of priority {max_priority} for resource "
            f"{resource.identifier!r}: {first} and {second}; give one a higher priority"
        )
    return candidates[0]


def list_argo_clusters(resources: Sequence[Resource]) -> tuple[JsonObject, ...]:
    """Describe the resources labeled as Argo CD clusters, for ApplicationSet generators."""
    clusters: list[JsonObject] = []
    for resource in resources:
        if resource.metadata.get(CLUSTER_LABEL) == "cluster":
            config = {key: resource.config[key] for key in _CLUSTER_KEYS if key in resource.config}
            clusters.append({"name": resource.name, "labels": dict(resource.metadata), **config})
    return tuple(clusters)
