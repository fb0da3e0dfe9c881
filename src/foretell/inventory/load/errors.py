"""Find the errors in an inventory that its schema can't express.

The schema has already been validated. This module checks names, selectors, templates, rule files
and ignore entries. Any problem here rejects the inventory, while `check.py` only warns.
"""

from collections.abc import Iterable, Iterator

from foretell.errors import InvalidRequest, Problem
from foretell.inventory.load.parsed import Located, ParsedInventory, get_slug
from foretell.inventory.load.rule_files import RuleFiles, read_conftest_directory, read_rule_file
from foretell.inventory.load.schema import DeploymentModel, OpaRuleModel, PolicyModel
from foretell.inventory.selectors import VARIABLES, check_selector
from foretell.inventory.template import find_template_problems


def find_problems(parsed: ParsedInventory, rule_files: RuleFiles) -> list[Problem]:
    """Return the problems that can be found without the installed agents."""
    return [
        *_find_invalid_names(parsed),
        *_find_invalid_selectors(parsed),
        *_find_invalid_templates(parsed),
        *_find_invalid_rules(parsed, rule_files),
        *_find_invalid_ignore_entries(parsed),
        *_find_repeated_discovery(parsed),
    ]


def _find_invalid_names(parsed: ParsedInventory) -> Iterator[Problem]:
    """Yield a problem for each duplicate name, and for each deployment with an empty slug."""
    yield from _find_duplicates("job agent", parsed.agents, "name")
    yield from _find_duplicates("environment", parsed.environments, "name")
    yield from _find_duplicates("resource", parsed.resources, "identifier")
    yield from _find_duplicates("policy", parsed.policies, "name")
    yield from _find_duplicates("an entry for", parsed.approvers, "environment")
    yield from _find_duplicates("deployment", parsed.deployments, "slug")

    for deployment in parsed.deployments:
        if not get_slug(deployment.model):
            message = "required, because the name has no letters or digits to derive a slug from"
            yield deployment.make_problem(message, "slug")
        variables = deployment.locate_each(deployment.model.variables, "variables")
        yield from _find_duplicates("variable", variables, "key")

    for policy in parsed.policies:
        yield from _find_duplicates("rule", _list_rules(policy), "name")


def _find_duplicates[T](label: str, entries: Iterable[Located[T]], key: str) -> Iterator[Problem]:
    """Yield a problem for each repeated value of `key`. `label` starts the message."""
    first_by_name: dict[str, Located[T]] = {}
    for entry in entries:
        model = entry.model
        name = get_slug(model) if isinstance(model, DeploymentModel) else getattr(model, key)
        if name not in first_by_name:
            first_by_name[name] = entry
            continue

        first = first_by_name[name]
        location = f"{first.source.name}:{first.source.find_line((*first.path, key))}"
        message = f"{label} {name!r} already exists at {location}; rename or remove one of them"
        yield entry.make_problem(message, key)


def _find_invalid_selectors(parsed: ParsedInventory) -> Iterator[Problem]:
    for selector, available in _list_selectors(parsed):
        if selector.model:
            try:
                check_selector(selector.model, available)
            except InvalidRequest as error:
                yield selector.make_problem(str(error))


def _list_selectors(parsed: ParsedInventory) -> Iterator[tuple[Located[str], frozenset[str]]]:
    """Yield each selector, and the variables that it can use."""
    for environment in parsed.environments:
        selector = environment.locate(environment.model.resource_selector, "resourceSelector")
        yield selector, VARIABLES - {"jobAgent"}

    for deployment in parsed.deployments:
        model = deployment.model
        selector = deployment.locate(model.resource_selector, "resourceSelector")
        yield selector, frozenset({"deployment", "resource"})
        yield deployment.locate(model.job_agent_selector, "jobAgentSelector"), VARIABLES

        for variable in deployment.locate_each(model.variables, "variables"):
            for value in variable.locate_each(variable.model.values, "values"):
                selector = value.locate(value.model.resource_selector, "resourceSelector")
                yield selector, frozenset({"resource"})

    for policy in parsed.policies:
        yield policy.locate(policy.model.selector, "selector"), VARIABLES


def _find_invalid_templates(parsed: ParsedInventory) -> Iterator[Problem]:
    for config, _ in parsed.list_configs():
        for path, message in find_template_problems(config.model):
            yield config.make_problem(f"template: {message}", *path)


def _find_invalid_rules(parsed: ParsedInventory, rule_files: RuleFiles) -> Iterator[Problem]:
    for policy in parsed.policies:
        for rule in _list_rules(policy):
            yield from _find_rule_problems(rule, rule_files)


def _list_rules(policy: Located[PolicyModel]) -> Iterator[Located[OpaRuleModel]]:
    for rule in policy.locate_each(policy.model.rules, "rules"):
        yield rule.locate(rule.model.plan_validation_opa, "planValidationOpa")


def _find_rule_problems(rule: Located[OpaRuleModel], rule_files: RuleFiles) -> Iterator[Problem]:
    """Yield a problem unless the rule has exactly one source of Rego, which can be read."""
    model = rule.model
    source_keys = [key for key in ("rego", "file", "conftest") if getattr(model, key) is not None]
    if len(source_keys) != 1:
        yield rule.make_problem(
            "expected either rego (the rule's text), file (its path) or conftest (a directory)"
        )
        return

    if model.rego is not None and not model.rego.strip():
        yield rule.make_problem("empty; expected a Rego module", "rego")

    try:
        if model.file is not None:
            read_rule_file(rule_files, rule.source.name, model.file)
        if model.conftest is not None:
            read_conftest_directory(rule_files, rule.source.name, model.conftest)
    except InvalidRequest as error:
        yield rule.make_problem(error.message, source_keys[0])


def _find_invalid_ignore_entries(parsed: ParsedInventory) -> Iterator[Problem]:
    for entry in parsed.list_ignore_entries():
        for path, message in entry.model.find_problems():
            yield entry.make_problem(message, *path)


def _find_repeated_discovery(parsed: ParsedInventory) -> Iterator[Problem]:
    for discovery in parsed.discovery[1:]:
        yield discovery.make_problem("another file of the inventory has this key too; keep one")
