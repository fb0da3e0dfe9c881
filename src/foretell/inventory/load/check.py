"""Check an inventory for errors and probable mistakes.

The schema has already been validated. This module checks names, selectors, templates and rule
files, and looks for items that are never used.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from foretell.errors import InvalidRequest, Problem
from foretell.inventory.load.build import KeyPath, Located, ParsedInventory, SourceFile, get_slug
from foretell.inventory.load.rule_files import RuleFiles, read_conftest_directory, read_rule_file
from foretell.inventory.load.schema import DeploymentModel, OpaRuleModel, PolicyModel, VariableModel
from foretell.inventory.selectors import (
    KEYS_BY_VARIABLE,
    VARIABLES,
    check_selector,
    make_matcher,
)
from foretell.inventory.template import find_template_problems, find_undefined_template_keys
from foretell.model.inventory import AgentSpec, Deployment, Inventory, Policy
from foretell.model.plan import JsonObject, PlanRequest
from foretell.model.target import PART_OF, SelectorMatcher, Target, select_agents, select_targets

_VERSION_KEYS = frozenset(("tag", "name", "config", "metadata"))


@dataclass(frozen=True, slots=True)
class DeploymentTargets:
    """The targets of a deployment, and the agents that plan any of them, sorted by name."""

    targets: tuple[Target, ...]
    agents: tuple[AgentSpec, ...]


TargetsBySlug = Mapping[str, DeploymentTargets]
"""The targets of each deployment, by slug."""


def find_targets(inventory: Inventory) -> tuple[TargetsBySlug, Mapping[str, str]]:
    """Return two maps by deployment slug: the targets, and the selector errors.

    A deployment whose selectors fail is only in the second map.
    """
    targets_by_slug, errors_by_slug = {}, {}
    matches = make_matcher()
    for deployment in inventory.deployments:
        try:
            targets = select_targets(
                deployment, inventory.environments, inventory.resources, PlanRequest(""), matches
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


def make_policy_scope(deployment: Deployment, target: Target, agent: AgentSpec) -> dict[str, Any]:
    """Return the variables for the selector of a policy."""
    return {
        "deployment": deployment.to_dict(),
        "environment": target.environment.to_dict(),
        "resource": target.resource.to_dict(),
        "jobAgent": agent.to_dict(),
    }


def find_problems(parsed: ParsedInventory, rule_files: RuleFiles) -> list[Problem]:
    """Return the problems that can be found without the installed agents."""
    return [
        *_find_duplicate_names(parsed),
        *_find_invalid_selectors(parsed),
        *_find_invalid_templates(parsed),
        *_find_invalid_rules(parsed, rule_files),
        *_find_invalid_ignore_entries(parsed),
        *(
            source.make_problem(path, "another file of the inventory has this key too; keep one")
            for source, path, _ in parsed.discovery[1:]
        ),
    ]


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


def _find_keys_without_effect(parsed: ParsedInventory) -> Iterator[Problem]:
    """Yield a problem if the inventory mixes discovery with the keys of listed deployments."""
    if parsed.discovery and parsed.lists_deployments:
        source, path, _ = parsed.discovery[0]
        yield source.make_problem(path, "has no effect, because the inventory lists deployments")
    elif parsed.discovery:
        for source, path, _ in (
            *parsed.agents[:1],
            *parsed.environments[:1],
            *parsed.resources[:1],
        ):
            yield source.make_problem(path[:1], "has no effect on discovered deployments")


def _make_selector_warnings(
    parsed: ParsedInventory, errors_by_slug: Mapping[str, str]
) -> Iterator[Problem]:
    for source, item_path, deployment in parsed.deployments:
        if error := errors_by_slug.get(get_slug(deployment)):
            yield source.make_problem(item_path, f"plans will fail: {error}")


def _find_invalid_parents(parsed: ParsedInventory) -> Iterator[Problem]:
    """Yield a problem for each `part-of` label that doesn't name a top-level resource."""
    top_level = {item.identifier for *_, item in parsed.resources if not item.metadata.get(PART_OF)}
    for source, item_path, resource in parsed.resources:
        parent = resource.metadata.get(PART_OF)
        if parent and str(parent) not in top_level:
            message = f"resource {parent!r} doesn't exist or has that label too, so plans will fail"
            yield source.make_problem((*item_path, "metadata", PART_OF), message)


def _find_duplicate_names(parsed: ParsedInventory) -> Iterator[Problem]:
    """Yield a problem for each duplicate name, and for each deployment with an empty slug."""
    yield from _find_duplicates("job agent", parsed.agents, "name")
    yield from _find_duplicates("environment", parsed.environments, "name")
    yield from _find_duplicates("resource", parsed.resources, "identifier")
    yield from _find_duplicates("policy", parsed.policies, "name")
    yield from _find_duplicates("an entry for", parsed.approvers, "environment")
    yield from _find_duplicates("deployment", parsed.deployments, "slug")
    for source, item_path, deployment in parsed.deployments:
        if not get_slug(deployment):
            message = "required, because the name has no letters or digits to derive a slug from"
            yield source.make_problem((*item_path, "slug"), message)
        variables = [
            (source, (*item_path, "variables", i), variable)
            for i, variable in enumerate(deployment.variables)
        ]
        yield from _find_duplicates("variable", variables, "key")
    for source, item_path, policy in parsed.policies:
        yield from _find_duplicates("rule", _list_rules(source, item_path, policy), "name")


def _list_rules(
    source: SourceFile, path: KeyPath, policy: PolicyModel
) -> Iterator[Located[OpaRuleModel]]:
    for i, rule in enumerate(policy.rules):
        yield source, (*path, "rules", i, "planValidationOpa"), rule.plan_validation_opa


def _find_duplicates(kind: str, items: Iterable[Located[object]], key: str) -> Iterator[Problem]:
    seen: dict[str, tuple[SourceFile, KeyPath]] = {}
    for source, item_path, model in items:
        path = (*item_path, key)
        name = get_slug(model) if isinstance(model, DeploymentModel) else getattr(model, key)
        if name in seen:
            first_source, first_path = seen[name]
            location = f"{first_source.name}:{first_source.find_line(first_path)}"
            yield source.make_problem(
                path, f"{kind} {name!r} already exists at {location}; rename or remove one of them"
            )
        seen.setdefault(name, (source, path))


def _find_invalid_selectors(parsed: ParsedInventory) -> Iterator[Problem]:
    for source, path, text, available in _list_selectors(parsed):
        if text:
            try:
                check_selector(text, available)
            except InvalidRequest as error:
                yield source.make_problem(path, str(error))


def _list_selectors(
    parsed: ParsedInventory,
) -> Iterator[tuple[SourceFile, KeyPath, str, frozenset[str]]]:
    """Yield each selector with its location, and the variables that it can use."""
    for source, item_path, environment in parsed.environments:
        path = (*item_path, "resourceSelector")
        yield source, path, environment.resource_selector, VARIABLES - {"jobAgent"}
    for source, item_path, deployment in parsed.deployments:
        path = (*item_path, "resourceSelector")
        yield source, path, deployment.resource_selector, frozenset({"deployment", "resource"})
        yield source, (*item_path, "jobAgentSelector"), deployment.job_agent_selector, VARIABLES
        for i, variable in enumerate(deployment.variables):
            for j, value in enumerate(variable.values):
                path = (*item_path, "variables", i, "values", j, "resourceSelector")
                yield source, path, value.resource_selector, frozenset({"resource"})
    for source, item_path, policy in parsed.policies:
        yield source, (*item_path, "selector"), policy.selector, VARIABLES


def _list_configs(
    parsed: ParsedInventory,
) -> Iterator[tuple[SourceFile, KeyPath, JsonObject, Sequence[VariableModel]]]:
    """Yield each agent config with its location, and the variables that its templates can use."""
    all_variables = [variable for *_, model in parsed.deployments for variable in model.variables]
    for source, path, agent in parsed.agents:
        yield source, (*path, "config"), agent.config, all_variables
    for source, path, deployment in parsed.deployments:
        yield source, (*path, "jobAgentConfig"), deployment.job_agent_config, deployment.variables


def _find_invalid_templates(parsed: ParsedInventory) -> Iterator[Problem]:
    for source, item_path, config, _ in _list_configs(parsed):
        for path, problem in find_template_problems(config):
            yield source.make_problem((*item_path, *path), f"template: {problem}")


def _find_invalid_rules(parsed: ParsedInventory, rule_files: RuleFiles) -> Iterator[Problem]:
    for source, item_path, policy in parsed.policies:
        for _, path, rule in _list_rules(source, item_path, policy):
            yield from _find_rule_problems(source, path, rule, rule_files)


def _find_rule_problems(
    source: SourceFile, path: KeyPath, rule: OpaRuleModel, rule_files: RuleFiles
) -> Iterator[Problem]:
    keys = [key for key in ("rego", "file", "conftest") if getattr(rule, key) is not None]
    if len(keys) != 1:
        message = (
            "expected either rego (the rule's text), file (its path) or conftest (a directory)"
        )
        yield source.make_problem(path, message)
        return

    if rule.rego is not None and not rule.rego.strip():
        yield source.make_problem((*path, "rego"), "empty; expected a Rego module")

    try:
        if rule.file is not None:
            read_rule_file(rule_files, source.name, rule.file)
        if rule.conftest is not None:
            read_conftest_directory(rule_files, source.name, rule.conftest)
    except InvalidRequest as error:
        yield source.make_problem((*path, *keys), error.message)


def _find_invalid_ignore_entries(parsed: ParsedInventory) -> Iterator[Problem]:
    for source, item_path, model in parsed.list_ignore_entries():
        for path, message in model.find_problems():
            yield source.make_problem((*item_path, *path), message)


def _find_items_without_targets(
    parsed: ParsedInventory, targets_by_slug: TargetsBySlug
) -> Iterator[Problem]:
    """Yield deployments without targets, and environments without deployments."""
    if not parsed.resources or not parsed.environments:
        return
    for source, item_path, deployment in parsed.deployments:
        selection = targets_by_slug.get(get_slug(deployment))
        if selection is not None and not selection.targets and not deployment.repository:
            yield source.make_problem(item_path, "has no targets: the selectors match no resource")
    used_environments = {
        target.environment.name
        for selection in targets_by_slug.values()
        for target in selection.targets
    }
    has_selector_errors = len(targets_by_slug) != len(parsed.deployments)
    if used_environments and not has_selector_errors:
        for source, item_path, environment in parsed.environments:
            if environment.name not in used_environments:
                yield source.make_problem(
                    item_path, "no deployment has a target in this environment"
                )


def _find_unused_policies(
    parsed: ParsedInventory, inventory: Inventory, targets_by_slug: TargetsBySlug
) -> Iterator[Problem]:
    """Yield policies whose selector matches no target, which usually means a misspelled name."""
    has_selector_errors = len(targets_by_slug) < len(inventory.deployments)
    if has_selector_errors or not any(selection.agents for selection in targets_by_slug.values()):
        return
    matches = make_matcher(on_missing_key=True)
    for source, item_path, policy in parsed.policies:
        if policy.selector and not _matches_any_target(
            policy.selector, inventory, targets_by_slug, matches
        ):
            message = "matches no target, so the rules of this policy are never used"
            yield source.make_problem((*item_path, "selector"), message)


def matches_any_target(policy: Policy, inventories: Iterable[Inventory]) -> bool:
    """Return whether a policy applies to a target of any of the inventories."""
    matches = make_matcher(on_missing_key=True)
    return not policy.selector or any(
        _matches_any_target(policy.selector, inventory, find_targets(inventory)[0], matches)
        for inventory in inventories
    )


def _matches_any_target(
    selector: str, inventory: Inventory, targets_by_slug: TargetsBySlug, matches: SelectorMatcher
) -> bool:
    """Return whether a policy's selector matches a target. An error counts as a match."""
    try:
        return any(
            matches(selector, make_policy_scope(deployment, target, agent))
            for deployment in inventory.deployments
            for target in targets_by_slug[deployment.slug].targets
            if not target.parent_key  # a `part-of` resource gets its parent's policies
            for agent in targets_by_slug[deployment.slug].agents
        )
    except InvalidRequest:
        return True  # the policy applies if its selector fails, and the plan reports the error


def _find_undefined_keys(parsed: ParsedInventory) -> Iterator[Problem]:
    """Yield a problem for each template that uses an undefined key, such as `resource.nme`."""
    for source, item_path, config, variables in _list_configs(parsed):
        variable_names = frozenset(variable.key for variable in variables)
        keys = {**KEYS_BY_VARIABLE, "version": _VERSION_KEYS, "variables": variable_names}
        for path, problem in find_undefined_template_keys(config, keys):
            yield source.make_problem((*item_path, *path), f"template: {problem}")
