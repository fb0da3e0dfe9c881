"""Evaluate a change under the base's config too, if the head has another (ADR 30)."""

import os
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from foretell.engine.coverage.config_paths import list_required_paths
from foretell.engine.store.rows import PlanInputs, PlannedTarget
from foretell.engine.targets.authority import digest_config
from foretell.model.context import AgentRef, DispatchContext, TargetIdentity
from foretell.model.inventory import Deployment, Environment, Inventory
from foretell.model.plan import PlanRequest
from foretell.model.target import SelectorMatcher, Target, select_targets
from foretell.system.reads import Changes


def add_base_config_targets(
    targets: Sequence[PlannedTarget], others: Iterable[PlannedTarget], changes: Changes
) -> tuple[PlannedTarget, ...]:
    """Return `targets`, and those `others` that would plan something else.

    A target whose chart, directory or values file is deleted can't be deployed as the target branch
    configures it, so the head's config replaces it.
    """
    configs = {target.target.key: set(_list_configs(target)) for target in targets}
    added = []
    for target in others:
        planned = configs.get(target.target.key)
        if planned is None:
            configs[target.target.key] = set(_list_configs(target))
            added.append(target)
        elif not (planned.issuperset(_list_configs(target)) or _lacks_files(target, changes)):
            added.append(_mark_as_base_config(target))
    return (*targets, *added)


def _list_contexts(target: PlannedTarget) -> Iterator[DispatchContext]:
    return (invocation.context for invocation in target.invocations if invocation.context)


def _list_configs(target: PlannedTarget) -> Iterator[tuple[str, ...]]:
    for context in _list_contexts(target):
        sides = (context.current, context.proposed)
        clusters = repr([side and side.clusters for side in sides])
        yield clusters, *(digest_config(context.agent.type, side) for side in sides)


def _lacks_files(target: PlannedTarget, changes: Changes) -> bool:
    """Return whether the change deletes a path of each of the target's agents."""
    return all(
        any(
            path in changes.paths and not os.path.lexists(changes.head / path)
            for path in list_required_paths(context.side)
        )
        for context in _list_contexts(target)
    )


def _mark_as_base_config(planned: PlannedTarget) -> PlannedTarget:
    resource = planned.target.resource
    labeled = replace(resource, name=f"{resource.name} (base config)")
    return replace(planned, target=replace(planned.target, resource=labeled), is_base_config=True)


class BaseIdentities:
    """Finds the names and metadata that the base revision has for a target of the head."""

    def __init__(self, inputs: PlanInputs, matches: SelectorMatcher) -> None:
        base, self._matches = inputs.base or Inventory(), matches
        self._deployment = inputs.deployment
        self._base_deployment = next(
            (item for item in base.deployments if item.slug == inputs.deployment.slug),
            inputs.deployment,
        )
        self._environments = {item.name: item for item in base.environments}
        self._resources = {item.identifier: item for item in base.resources}

    def list_identities(
        self, target: Target, agent: AgentRef, base_agent: AgentRef
    ) -> list[TargetIdentity]:
        """Return the target's own identity, followed by the base's if they differ."""
        own = _make_identity(self._deployment, target, agent)
        others = (
            _make_identity(self._base_deployment, other, base_agent)
            for other in self._list_base_targets(target)
        )
        # Compare the texts, because `True == 1`.
        return [own, *(other for other in others if repr(other) != repr(own))]

    def _list_base_targets(self, target: Target) -> Sequence[Target]:
        """Return the target with the base's items. A resource stays in its old environments."""
        environment = self._environments.get(target.environment.name, target.environment)
        resource = self._resources.get(target.resource.identifier)
        if resource is None:
            return [Target(environment, target.resource)]
        deployment = replace(self._base_deployment, resource_selector="")

        def select(environments: Iterable[Environment]) -> Sequence[Target]:
            request = PlanRequest("")
            return select_targets(deployment, environments, [resource], request, self._matches)

        same = select([environment]) if environment.name in self._environments else ()
        return same or select(self._environments.values()) or [Target(environment, resource)]


def _make_identity(deployment: Deployment, target: Target, agent: AgentRef) -> TargetIdentity:
    environment, resource = target.environment.to_dict(), target.resource.to_dict()
    return TargetIdentity(deployment.to_dict(), environment, resource, agent)
