"""Read inventory files, remember the line of each value, and build the inventory."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, TypeVar

import yaml

from foretell.errors import Problem
from foretell.inventory.identity import make_item_id
from foretell.inventory.load.rule_files import RuleFiles, read_conftest_directory, read_rule_file
from foretell.inventory.load.schema import (
    AgentModel,
    DeploymentModel,
    DiscoveryModel,
    EnvironmentModel,
    IgnoreModel,
    InventoryModel,
    OpaRuleModel,
    PlanSettingsModel,
    PolicyModel,
    RepositoryModel,
    ResourceModel,
    VariableModel,
)
from foretell.inventory.validation import format_path
from foretell.model.approvers import ApproverRule
from foretell.model.finding import Severity
from foretell.model.inventory import (
    COMPARE_ALL,
    AgentSpec,
    CompareSettings,
    Deployment,
    Environment,
    Inventory,
    InventoryItem,
    InventoryKind,
    PlanSettings,
    Policy,
    PolicyRule,
    RepositorySettings,
    Resource,
    Variable,
    VariableValue,
)
from foretell.model.plan import AgentId, DeploymentId, EnvironmentId, ResourceId
from foretell.text.yaml import YamlLimits, load_documents

T = TypeVar("T")
Item = TypeVar("Item", bound=InventoryItem)

KeyPath = tuple[str | int, ...]
"""The keys and indexes that lead from the top of a file to a value."""

LIMITS = YamlLimits(characters=16 * 1024 * 1024, documents=1, depth=60, alias_nodes=100_000)
"""An inventory of 10,000 resources has about 4 MB."""


@dataclass(frozen=True)
class SourceFile:
    """A file's text and its parsed value.

    The YAML is parsed as Helm and Kubernetes parse it, so a number such as `1e3` means the same
    here as in a chart's values file.
    """

    name: str
    value: Any
    text: str = field(repr=False)

    def make_problem(self, path: KeyPath, message: str) -> Problem:
        """Return a Problem that points to the file, line and field of the value at `path`."""
        return Problem(f"{self.name}:{self.find_line(path)}", format_path(path), message)

    def find_line(self, path: KeyPath) -> int:
        """Return the 1-based line of the value at `path`, or of its parent if it's missing."""
        node, line = self._root, 1
        for step in path:
            if node is None:
                break
            line = node.start_mark.line + 1
            node, line = _find_child(node, step, line)
        return node.start_mark.line + 1 if isinstance(node, yaml.ScalarNode) else line

    @cached_property
    def _root(self) -> yaml.Node | None:
        """Parse the file again, with line numbers. This runs only when a line is looked up."""
        try:
            nodes = [*yaml.compose_all(self.text, Loader=yaml.CSafeLoader)]
        except yaml.YAMLError:
            return None  # valid JSON, but invalid YAML: problems point to line 1
        return next((node for node in nodes if isinstance(node, yaml.CollectionNode)), None)


def parse_source_file(name: str, text: str, *, default: Any) -> SourceFile:
    """Parse a file; `default` is the value of an empty file.

    Raises InvalidRequest with file and line for invalid YAML.
    """
    documents = load_documents(text, source=name, limits=LIMITS)
    return SourceFile(name, documents[0].value if documents else default, text)


def _find_child(node: yaml.Node, step: str | int, line: int) -> tuple[yaml.Node | None, int]:
    """Return the node at `step` and the line of its key, or (None, `line`) if it is missing."""
    if isinstance(node, yaml.MappingNode):
        for key, value in reversed(node.value):  # if a key is repeated, the last value wins
            if key.value == step:
                return value, key.start_mark.line + 1
    elif isinstance(node, yaml.SequenceNode) and isinstance(step, int) and step < len(node.value):
        child = node.value[step]
        return child, child.start_mark.line + 1
    return None, line


Located = tuple[SourceFile, KeyPath, T]
"""A value with its file, and its path in that file."""


def get_slug(model: DeploymentModel) -> str:
    """Return the deployment's slug, which is derived from its name by default."""
    return model.slug or re.sub(r"[^a-z0-9]+", "-", model.name.lower()).strip("-")[:63].rstrip("-")


class ParsedInventory:
    """The items of all files in order, each with its file and its path there.

    `compare` has the comparison settings for all deployments.
    """

    def __init__(self, compare: CompareSettings = COMPARE_ALL) -> None:
        self.compare = compare
        self.agents: list[Located[AgentModel]] = []
        self.deployments: list[Located[DeploymentModel]] = []
        self.environments: list[Located[EnvironmentModel]] = []
        self.policies: list[Located[PolicyModel]] = []
        self.resources: list[Located[ResourceModel]] = []
        self.ignore: list[Located[IgnoreModel]] = []
        self.discovery: list[Located[DiscoveryModel]] = []
        self.approvers: list[Located[ApproverRule]] = []
        self.lists_deployments = False

    def add(self, source: SourceFile, model: InventoryModel) -> None:
        """Add the items of a file."""
        self.agents += _attach_locations(source, "jobAgents", model.job_agents)
        self.deployments += _attach_locations(source, "deployments", model.deployments)
        self.environments += _attach_locations(source, "environments", model.environments)
        self.policies += _attach_locations(source, "policies", model.policies)
        self.resources += _attach_locations(source, "resources", model.resources)
        self.ignore += _attach_locations(source, "ignore", model.ignore)
        for environment, approvers in model.approvers.items():
            self.approvers.append(
                (source, ("approvers", environment), approvers.to_rule(environment))
            )
        self.compare = self.merge_compare_settings(model)
        self.lists_deployments |= "deployments" in model.model_fields_set
        if "discovery" in model.model_fields_set:
            self.discovery.append((source, ("discovery",), model.discovery or DiscoveryModel()))

    def list_ignore_entries(self) -> Iterator[Located[IgnoreModel]]:
        """Yield the ignore entries of the whole inventory, then those of each deployment."""
        yield from self.ignore
        for source, item_path, deployment in self.deployments:
            for i, entry in enumerate(deployment.plan.ignore):
                yield source, (*item_path, "plan", "ignore", i), entry
        for source, item_path, discovery in self.discovery:
            for slug, override in discovery.overrides.items():
                for i, entry in enumerate(override.plan.ignore):
                    yield source, (*item_path, "overrides", slug, "plan", "ignore", i), entry

    def merge_compare_settings(self, model: PlanSettingsModel | InventoryModel) -> CompareSettings:
        """Merge the inventory's comparison settings with those of a deployment or another file."""
        compare = self.compare
        severities = {
            name: None if text == "off" else Severity(text) for name, text in model.checks.items()
        }
        return CompareSettings(
            ignore=(*compare.ignore, *(entry.to_model() for entry in model.ignore)),
            mask_names=tuple(dict.fromkeys((*compare.mask_names, *model.mask_names))),
            show_names=tuple(dict.fromkeys((*compare.show_names, *model.show_names))),
            checks=tuple((dict(compare.checks) | severities).items()),
        )


def _attach_locations(source: SourceFile, key: str, models: list[T]) -> list[Located[T]]:
    return [(source, (key, i), model) for i, model in enumerate(models)]


def build_inventory(workspace: str, parsed: ParsedInventory, rule_files: RuleFiles) -> Inventory:
    """Return the inventory, with the items of each kind sorted by ref."""
    return Inventory(
        deployments=_sort_by_ref(
            _build_deployment(workspace, model, parsed) for _, _, model in parsed.deployments
        ),
        environments=_sort_by_ref(
            _build_environment(workspace, model) for _, _, model in parsed.environments
        ),
        resources=_sort_by_ref(
            _build_resource(workspace, model) for _, _, model in parsed.resources
        ),
        agents=_sort_by_ref(_build_agent(workspace, model) for _, _, model in parsed.agents),
        policies=_sort_by_ref(
            _build_policy(workspace, source, model, rule_files)
            for source, _, model in parsed.policies
        ),
    )


def _sort_by_ref(items: Iterable[Item]) -> tuple[Item, ...]:
    return tuple(sorted(items, key=lambda item: item.ref))


def _build_deployment(
    workspace: str, model: DeploymentModel, parsed: ParsedInventory
) -> Deployment:
    slug = get_slug(model)
    return Deployment(
        id=DeploymentId(make_item_id(workspace, InventoryKind.DEPLOYMENT, slug)),
        slug=slug,
        name=model.name,
        resource_selector=model.resource_selector,
        job_agent_selector=model.job_agent_selector,
        job_agent_config=model.job_agent_config,
        variables=tuple(_build_variable(variable) for variable in model.variables),
        metadata=model.metadata,
        plan=PlanSettings(
            model.plan.enabled, model.plan.timeout, parsed.merge_compare_settings(model.plan)
        ),
        repository=_build_repository(model.repository) if model.repository else None,
    )


def _build_repository(model: RepositoryModel) -> RepositorySettings:
    fields = model.model_dump()
    return RepositorySettings(fields["url"], model.inventory, tuple(fields["allowed_sources"]))


def _build_variable(model: VariableModel) -> Variable:
    return Variable(
        key=model.key,
        values=tuple(
            VariableValue(value.value, value.resource_selector, value.priority)
            for value in model.values
        ),
        default=model.default,
        has_default="default" in model.model_fields_set,
    )


def _build_environment(workspace: str, model: EnvironmentModel) -> Environment:
    return Environment(
        id=EnvironmentId(make_item_id(workspace, InventoryKind.ENVIRONMENT, model.name)),
        name=model.name,
        resource_selector=model.resource_selector,
        metadata=model.metadata,
    )


def _build_resource(workspace: str, model: ResourceModel) -> Resource:
    return Resource(
        id=ResourceId(make_item_id(workspace, InventoryKind.RESOURCE, model.identifier)),
        identifier=model.identifier,
        name=model.name or model.identifier,
        kind=model.kind,
        version=model.version,
        config=model.config,
        metadata=model.metadata,
        variables=model.variables,
    )


def _build_agent(workspace: str, model: AgentModel) -> AgentSpec:
    return AgentSpec(
        id=AgentId(make_item_id(workspace, InventoryKind.AGENT, model.name)),
        name=model.name,
        type=model.type,
        config=model.config,
        request_keys=None if model.request_keys is None else tuple(model.request_keys),
    )


def _build_policy(
    workspace: str, source: SourceFile, model: PolicyModel, rule_files: RuleFiles
) -> Policy:
    return Policy(
        id=make_item_id(workspace, InventoryKind.POLICY, model.name),
        name=model.name,
        selector=model.selector,
        rules=tuple(
            _build_rule(source, rule.plan_validation_opa, rule_files) for rule in model.rules
        ),
        overrides_role=model.overrides.role if model.overrides else "",
        overrides_count=model.overrides.count if model.overrides else 1,
        warns_if_incomplete=model.on_incomplete == "warn",
        undeployed_paths=tuple(model.undeployed_paths),
    )


def _build_rule(source: SourceFile, model: OpaRuleModel, rule_files: RuleFiles) -> PolicyRule:
    rego = model.rego or ""
    if model.file is not None:
        rego = read_rule_file(rule_files, source.name, model.file)

    conftest = {}
    if model.conftest is not None:
        conftest = read_conftest_directory(rule_files, source.name, model.conftest)

    return PolicyRule(
        name=model.name,
        rego=rego,
        conftest=conftest,
        description=model.description,
        mandatory=model.enforcement == "mandatory",
    )
