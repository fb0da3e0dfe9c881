"""Select the targets of each deployment, and warn about settings that are probably mistakes.

Most warnings are about items that end up without a target, such as a policy whose selector has a
misspelled name. The inventory still loads with warnings. `errors.py` has the checks that reject it.

Selectors are evaluated in this process, without limits: see `inventory/selectors.py`.
"""

from collections.abc import Iterator, Mapping

from foretell.errors import InvalidRequest, Problem
from foretell.frozen import Frozen
from foretell.inventory.load.parsed import ParsedInventory, get_slug
from foretell.inventory.policy_targets import matches_any_target
from foretell.inventory.selectors import KEYS_BY_VARIABLE, make_matcher
from foretell.inventory.template import find_undefined_template_keys
from foretell.model.inputs.inventory import AgentSpec, Inventory
from foretell.model.inputs.target import PART_OF, Target, select_agents, select_targets
from foretell.model.plan import PlanRequest

_VERSION_KEYS = frozenset(("tag", "name", "config", "metadata"))


class DeploymentTargets(Frozen):
    """The targets of a deployment, and the agents that plan any of them, sorted by name."""

    targets: tuple[Target, ...]
    agents: tuple[AgentSpec, ...]


TargetsBySlug = Mapping[str, DeploymentTargets]
"""The targets of each deployment, by slug."""


def find_targets(inventory: Inventory) -> tuple[TargetsBySlug, Mapping[str, str]]:
    """Return two maps by deployment slug: the targets, and the selector errors.

    A deployment whose selectors fail is only in the second map.
    """
    targets_by_slug = {}
    errors_by_slug = {}
    matches = make_matcher()
    unfiltered = PlanRequest(tag="")
    for deployment in inventory.deployments:
        try:
            targets = select_targets(
                deployment,
                inventory.environments,
                inventory.resources,
                request=unfiltered,
                matches=matches,
            )
            agents = {
                agent.name: agent
                for target in targets
                for agent in select_agents(deployment, target, inventory.agents, matches)
            }
        except InvalidRequest as error:
            errors_by_slug[deployment.slug] = error.message
            continue

        targets_by_slug[deployment.slug] = DeploymentTargets(
            targets, tuple(agents[name] for name in sorted(agents))
        )
    return targets_by_slug, errors_by_slug


def find_warnings(
    parsed: ParsedInventory,
    inventory: Inventory,
    targets_by_slug: TargetsBySlug,
    selector_errors: Mapping[str, str],
) -> list[Problem]:
    """Return warnings about settings that are valid but probably mistakes."""
    return [
        *_make_selector_warnings(parsed, selector_errors),
        *_find_items_without_targets(parsed, targets_by_slug),
        *_find_unused_policies(parsed, inventory, targets_by_slug),
        *_find_undefined_keys(parsed),
        *_find_invalid_parents(parsed),
        *_find_keys_without_effect(parsed),
    ]


def _make_selector_warnings(
    parsed: ParsedInventory, errors_by_slug: Mapping[str, str]
) -> Iterator[Problem]:
    for deployment in parsed.deployments:
        if error := errors_by_slug.get(get_slug(deployment.model)):
            yield deployment.make_problem(f"plans will fail: {error}")


def _find_items_without_targets(
    parsed: ParsedInventory, targets_by_slug: TargetsBySlug
) -> Iterator[Problem]:
    """Yield deployments without targets, and environments without deployments."""
    if not parsed.resources or not parsed.environments:
        return

    for deployment in parsed.deployments:
        selection = targets_by_slug.get(get_slug(deployment.model))
        # A deployment with a `repository` is planned with that repository's own inventory.
        if selection is not None and not selection.targets and not deployment.model.repository:
            yield deployment.make_problem("has no targets: the selectors match no resource")

    used_environments = {
        target.environment.name
        for selection in targets_by_slug.values()
        for target in selection.targets
    }
    has_selector_errors = len(targets_by_slug) != len(parsed.deployments)
    if used_environments and not has_selector_errors:
        for environment in parsed.environments:
            if environment.model.name not in used_environments:
                yield environment.make_problem("no deployment has a target in this environment")


def _find_unused_policies(
    parsed: ParsedInventory, inventory: Inventory, targets_by_slug: TargetsBySlug
) -> Iterator[Problem]:
    """Yield policies whose selector matches no target, which usually means a misspelled name."""
    has_selector_errors = len(targets_by_slug) < len(inventory.deployments)
    if has_selector_errors or not any(selection.agents for selection in targets_by_slug.values()):
        return

    unused = {one.name for one in inventory.policies if not matches_any_target(one, inventory)}
    for policy in parsed.policies:
        if policy.model.name in unused:
            message = "matches no target, so the rules of this policy are never used"
            yield policy.make_problem(message, "selector")


def _find_undefined_keys(parsed: ParsedInventory) -> Iterator[Problem]:
    """Yield a problem for each template that uses an undefined key, such as `resource.nme`."""
    for config, variables in parsed.list_configs():
        variable_names = frozenset(variable.key for variable in variables)
        keys = {**KEYS_BY_VARIABLE, "version": _VERSION_KEYS, "variables": variable_names}
        for path, message in find_undefined_template_keys(config.model, keys):
            yield config.make_problem(f"template: {message}", *path)


def _find_invalid_parents(parsed: ParsedInventory) -> Iterator[Problem]:
    """Yield a problem for each `part-of` label that doesn't name a resource without that label."""
    top_level = {
        resource.model.identifier
        for resource in parsed.resources
        if not resource.model.metadata.get(PART_OF)
    }
    for resource in parsed.resources:
        parent = resource.model.metadata.get(PART_OF)
        if parent and str(parent) not in top_level:
            message = f"resource {parent!r} doesn't exist or has that label too, so plans will fail"
            yield resource.make_problem(message, "metadata", PART_OF)


def _find_keys_without_effect(parsed: ParsedInventory) -> Iterator[Problem]:
    """Yield a problem if the inventory mixes discovery with the keys of listed deployments."""
    if not parsed.discovery:
        return

    if parsed.lists_deployments:
        keys = parsed.discovery[0].model.model_fields_set
        if keys != {"exports"}:
            exception = " apart from `exports`" if "exports" in keys else ""
            message = f"has no effect{exception}, because the inventory lists deployments"
            yield parsed.discovery[0].make_problem(message)
        return

    for entries in (parsed.agents, parsed.environments, parsed.resources):
        if entries:
            first = entries[0]
            list_path = first.path[:1]  # `resources`, and not `resources[0]`
            yield first.source.make_problem(list_path, "has no effect on discovered deployments")
