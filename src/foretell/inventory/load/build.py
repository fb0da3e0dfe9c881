"""Read inventory files, remember the line of each value, and build the inventory."""

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, TypeVar

import yaml

from foretell.domain.errors import Problem
from foretell.domain.inventory import (
    AgentSpec,
    CompareSettings,
    Deployment,
    Environment,
    Inventory,
    PlanSettings,
    Policy,
    PolicyRule,
    Resource,
    Variable,
    VariableValue,
)
from foretell.domain.plan import AgentId, DeploymentId, EnvironmentId, ResourceId
from foretell.formats.yaml import Limits, load_documents
from foretell.inventory.identity import make_item_id
from foretell.inventory.load.schema import (
    AgentPart,
    DeploymentPart,
    EnvironmentPart,
    IgnorePart,
    InventoryPart,
    OpaPart,
    PlanPart,
    PolicyPart,
    ResourcePart,
    VariablePart,
)
from foretell.inventory.validation import format_path
from foretell.ports import InventoryItem, InventoryKind

T = TypeVar("T", AgentPart, DeploymentPart, EnvironmentPart, PolicyPart, ResourcePart)
Item = TypeVar("Item", bound=InventoryItem)

Path = tuple[str | int, ...]
"""The keys and indexes that lead from the top of a file to a value."""

LIMITS = Limits(characters=16 * 1024 * 1024, documents=1, depth=60, alias_nodes=100_000)
"""An inventory of 10,000 resources has about 4 MB."""


@dataclass(frozen=True)
class SourceFile:
    """A file with its value, parsed as Kubernetes does, so that charts get the same numbers."""

    name: str
    value: Any
    text: str = field(repr=False)

    def make_problem(self, path: Path, message: str) -> Problem:
        """Return a problem with the value at `path`, with its line."""
        return Problem(f"{self.name}:{self.find_line(path)}", format_path(path), message)

    def find_line(self, path: Path) -> int:
        """Return the line (from 1) of the value at `path`, or of the map where it is missing."""
        node, line = self._root, 1
        for step in path:
            if node is None:
                break
            line = node.start_mark.line + 1
            node, line = _find_child(node, step, line)
        return node.start_mark.line + 1 if isinstance(node, yaml.ScalarNode) else line

    @cached_property
    def _root(self) -> yaml.Node | None:
        """Parse the file once more, with positions. Only a file with a problem needs that."""
        try:
            nodes = [*yaml.compose_all(self.text, Loader=yaml.CSafeLoader)]
        except yaml.YAMLError:
            return None  # JSON that isn't YAML: report the first line
        return next((node for node in nodes if isinstance(node, yaml.CollectionNode)), None)


def read_source(name: str, text: str, *, empty: Any) -> SourceFile:
    """Parse a file; `empty` is the value of a file without content.

    Raises InvalidRequest with file and line for invalid YAML.
    """
    documents = load_documents(text, source=name, limits=LIMITS)
    return SourceFile(name, documents[0].value if documents else empty, text)


def _find_child(node: yaml.Node, step: str | int, line: int) -> tuple[yaml.Node | None, int]:
    """Return the node at `step` and the line of its key, or (None, `line`) if it is missing."""
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            if key.value == step:
                return value, key.start_mark.line + 1
    elif isinstance(node, yaml.SequenceNode) and isinstance(step, int) and step < len(node.value):
        child = node.value[step]
        return child, child.start_mark.line + 1
    return None, line


ReadRule = Callable[[SourceFile, str], str]
"""Returns the text of a rule, given the inventory file and the `file` of the rule."""


def get_slug(part: DeploymentPart) -> str:
    """Return the deployment's slug, which is derived from its name by default."""
    return part.slug or re.sub(r"[^a-z0-9]+", "-", part.name.lower()).strip("-")[:63].rstrip("-")


class Parts:
    """The items of all files in order, each with its file and its path there."""

    def __init__(self) -> None:
        self.agents: list[tuple[SourceFile, Path, AgentPart]] = []
        self.deployments: list[tuple[SourceFile, Path, DeploymentPart]] = []
        self.environments: list[tuple[SourceFile, Path, EnvironmentPart]] = []
        self.policies: list[tuple[SourceFile, Path, PolicyPart]] = []
        self.resources: list[tuple[SourceFile, Path, ResourcePart]] = []
        self.ignore: list[tuple[SourceFile, Path, IgnorePart]] = []
        self.mask_names: list[str] = []
        self.show_names: list[str] = []

    def add(self, source: SourceFile, part: InventoryPart) -> None:
        """Add the items of a file."""
        self.agents += _attach_locations(source, "jobAgents", part.job_agents)
        self.deployments += _attach_locations(source, "deployments", part.deployments)
        self.environments += _attach_locations(source, "environments", part.environments)
        self.policies += _attach_locations(source, "policies", part.policies)
        self.resources += _attach_locations(source, "resources", part.resources)
        self.ignore += [(source, ("ignore", i), entry) for i, entry in enumerate(part.ignore)]
        self.mask_names += part.mask_names
        self.show_names += part.show_names

    def list_ignore_entries(self) -> Iterator[tuple[SourceFile, Path, IgnorePart]]:
        """Yield the ignore entries of the whole inventory, then those of each deployment."""
        yield from self.ignore
        for source, item_path, deployment in self.deployments:
            for i, entry in enumerate(deployment.plan.ignore):
                yield source, (*item_path, "plan", "ignore", i), entry

    def merge_compare_settings(self, part: PlanPart) -> CompareSettings:
        """Merge the inventory's comparison settings with those of a deployment."""
        ignore = [entry for _, _, entry in self.ignore] + part.ignore
        return CompareSettings(
            ignore=tuple(entry.to_domain() for entry in ignore),
            mask_names=tuple(dict.fromkeys((*self.mask_names, *part.mask_names))),
            show_names=tuple(dict.fromkeys((*self.show_names, *part.show_names))),
        )


def _attach_locations(
    source: SourceFile, key: str, parts: list[T]
) -> list[tuple[SourceFile, Path, T]]:
    """Return each item of the list at `key` as (file, path in the file, item)."""
    return [(source, (key, i), part) for i, part in enumerate(parts)]


def build_inventory(workspace: str, parts: Parts, read_rule: ReadRule) -> Inventory:
    """Return the inventory, with the items of each kind sorted by ref."""
    return Inventory(
        deployments=_sort_by_ref(
            _build_deployment(workspace, part, parts) for _, _, part in parts.deployments
        ),
        environments=_sort_by_ref(
            _build_environment(workspace, part) for _, _, part in parts.environments
        ),
        resources=_sort_by_ref(_build_resource(workspace, part) for _, _, part in parts.resources),
        agents=_sort_by_ref(_build_agent(workspace, part) for _, _, part in parts.agents),
        policies=_sort_by_ref(
            _build_policy(workspace, source, part, read_rule) for source, _, part in parts.policies
        ),
    )


def _sort_by_ref(items: Iterable[Item]) -> tuple[Item, ...]:
    return tuple(sorted(items, key=lambda item: item.ref))


def _build_deployment(workspace: str, part: DeploymentPart, parts: Parts) -> Deployment:
    slug = get_slug(part)
    return Deployment(
        id=DeploymentId(make_item_id(workspace, InventoryKind.DEPLOYMENT, slug)),
        slug=slug,
        name=part.name,
        resource_selector=part.resource_selector,
        job_agent_selector=part.job_agent_selector,
        job_agent_config=part.job_agent_config,
        variables=tuple(_build_variable(variable) for variable in part.variables),
        metadata=part.metadata,
        plan=PlanSettings(
            part.plan.enabled, part.plan.timeout, parts.merge_compare_settings(part.plan)
        ),
    )


def _build_variable(part: VariablePart) -> Variable:
    return Variable(
        key=part.key,
        values=tuple(
            VariableValue(value.value, value.resource_selector, value.priority)
            for value in part.values
        ),
        default=part.default,
        has_default="default" in part.model_fields_set,
    )


def _build_environment(workspace: str, part: EnvironmentPart) -> Environment:
    return Environment(
        id=EnvironmentId(make_item_id(workspace, InventoryKind.ENVIRONMENT, part.name)),
        name=part.name,
        resource_selector=part.resource_selector,
        metadata=part.metadata,
    )


def _build_resource(workspace: str, part: ResourcePart) -> Resource:
    return Resource(
        id=ResourceId(make_item_id(workspace, InventoryKind.RESOURCE, part.identifier)),
        identifier=part.identifier,
        name=part.name or part.identifier,
        kind=part.kind,
        version=part.version,
        config=part.config,
        metadata=part.metadata,
        variables=part.variables,
    )


def _build_agent(workspace: str, part: AgentPart) -> AgentSpec:
    return AgentSpec(
        id=AgentId(make_item_id(workspace, InventoryKind.AGENT, part.name)),
        name=part.name,
        type=part.type,
        config=part.config,
        request_keys=None if part.request_keys is None else tuple(part.request_keys),
    )


def _build_policy(
    workspace: str, source: SourceFile, part: PolicyPart, read_rule: ReadRule
) -> Policy:
    return Policy(
        id=make_item_id(workspace, InventoryKind.POLICY, part.name),
        name=part.name,
        selector=part.selector,
        rules=tuple(
            _build_rule(source, rule.plan_validation_opa, read_rule) for rule in part.rules
        ),
        overrides_role=part.overrides.role if part.overrides else "",
        overrides_count=part.overrides.count if part.overrides else 1,
    )


def _build_rule(source: SourceFile, part: OpaPart, read_rule: ReadRule) -> PolicyRule:
    return PolicyRule(
        name=part.name,
        rego=read_rule(source, part.file) if part.file is not None else part.rego or "",
        description=part.description,
        mandatory=part.enforcement == "mandatory",
    )
