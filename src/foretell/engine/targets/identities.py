"""Keep a pull request from escaping a policy by editing names or metadata.

A policy selects a target by its *identity*: the names and metadata of its deployment, environment,
resource and agent. An author could escape the selector `resource.metadata.tier == 'gold'` by
setting `tier: tin`. So policies also apply under the identities that the target has in the base
revision.
"""

from collections.abc import Iterable, Sequence

from foretell.engine.planned import PlanInputs
from foretell.frozen import replace
from foretell.model.inputs.context import AgentRef, TargetIdentity
from foretell.model.inputs.inventory import Deployment, Environment, Inventory, Resource
from foretell.model.inputs.target import SelectorMatcher, Target, select_targets
from foretell.model.plan import PlanRequest


class TargetIdentities:
    """Looks up the identities of one deployment's targets in both revisions."""

    def __init__(self, inputs: PlanInputs, matches: SelectorMatcher) -> None:
        base = inputs.base or Inventory()
        self._matches = matches
        self._head_deployment = inputs.deployment
        self._base_deployment = inputs.find_base_deployment() or inputs.deployment
        self._base_environments = {
            environment.name: environment for environment in base.environments
        }
        self._base_resources = {resource.identifier: resource for resource in base.resources}

    def make_head_identity(self, target: Target, agent: AgentRef) -> TargetIdentity:
        return _make_identity(self._head_deployment, target, agent)

    def list_base_identities(
        self, target: Target, base_agent: AgentRef, head_identity: TargetIdentity
    ) -> tuple[TargetIdentity, ...]:
        """Return the target's identities in the base revision that differ from `head_identity`."""
        identities = (
            _make_identity(self._base_deployment, base_target, base_agent)
            for base_target in self._list_base_targets(target)
        )
        # Compare the texts, because `True == 1` in Python would hide an edit from `true` to `1`.
        return tuple(identity for identity in identities if repr(identity) != repr(head_identity))

    def _list_base_targets(self, target: Target) -> Sequence[Target]:
        """Return the target with the base's environment and resource, as far as they exist."""
        base_environment = self._base_environments.get(target.environment.name)
        environment = base_environment or target.environment
        resource = self._base_resources.get(target.resource.identifier)
        if resource is None:
            return [Target(environment, target.resource)]

        if base_environment and self._match_environments(resource, [base_environment]):
            return [Target(base_environment, resource)]

        # The resource has moved, or `prod` was renamed to `live`. The policies of all its previous
        # environments still apply.
        previous_targets = self._match_environments(resource, self._base_environments.values())
        return previous_targets or [Target(environment, resource)]

    def _match_environments(
        self, resource: Resource, environments: Iterable[Environment]
    ) -> Sequence[Target]:
        """Return a target for each of the environments that contains the resource."""
        # Ignore the deployment's selector: the pull request may be adding the resource to it.
        deployment = replace(self._base_deployment, resource_selector="")
        return select_targets(
            deployment, environments, [resource], request=PlanRequest(tag=""), matches=self._matches
        )


def _make_identity(deployment: Deployment, target: Target, agent: AgentRef) -> TargetIdentity:
    environment, resource = target.environment.to_dict(), target.resource.to_dict()
    return TargetIdentity(deployment.to_dict(), environment, resource, agent)
